"""The few Kafka and native messages that the load needs, encoded by hand so that thousands of clients are cheap."""

import asyncio
import struct
import time
from collections.abc import Iterable, Sequence

Topics = Sequence[tuple[str, int]]
"""Names and partition counts."""

NULL, NO_TAGS = b"\0", b"\0"
NATIVE_PREFACE = b"\xffKT1"


def varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return struct.pack(">i", len(listed)) + b"".join(listed)


def compact_text(value: str) -> bytes:
    return varint(len(value) + 1) + value.encode()


def compact_array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return varint(len(listed) + 1) + b"".join(listed)


def request(key: int, version: int, body: bytes, *, flexible: bool = False) -> bytes:
    head = struct.pack(">hhi", key, version, 1) + text("load") + (NO_TAGS if flexible else b"")
    return struct.pack(">i", len(head) + len(body)) + head + body


def by_topic(topics: Topics, rest: bytes = b"") -> bytes:
    def rows(count: int) -> bytes:
        return array(struct.pack(">i", index) + rest for index in range(count))

    return array(text(name) + rows(count) for name, count in topics)


def create_topics(topics: Topics) -> bytes:
    rows = (text(name) + struct.pack(">ihii", count, 1, 0, 0) for name, count in topics)
    return request(19, 2, array(rows) + struct.pack(">ib", 120_000, 0))


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(producer: bytes = b"") -> bytes:
    """One record with the value x. With a producer id and epoch, the first of a transaction."""
    now_ms = int(time.time() * 1000)
    attributes, writer = (16, producer + bytes(4)) if producer else (0, b"\xff" * 14)
    checked = struct.pack(">hiqq14si", attributes, 0, now_ms, now_ms, writer, 1)
    checked += b"\x0e\0\0\0\1\2x\0"
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def produce(topics: Topics, transaction: bytes = b"\xff\xff", producer: bytes = b"") -> bytes:
    """One batch to each partition, with acks=all."""
    records = struct.pack(">i", len(batch())) + batch(producer)
    return request(0, 3, transaction + struct.pack(">hi", -1, 60_000) + by_topic(topics, records))


def commit(group: str, topics: Topics) -> bytes:
    head = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">q", -1)
    return request(8, 2, head + by_topic(topics, struct.pack(">q", 0) + text("")))


def fetch(topics: Topics, wait_ms: int) -> bytes:
    """Opens a session."""
    head = struct.pack(">iiiibii", -1, wait_ms, 1, 50 << 20, 0, 0, 0)
    partition = struct.pack(">iqqi", -1, 0, -1, 1 << 20)
    return request(1, 11, head + by_topic(topics, partition) + array([]) + text(""))


def share_fetch(group: str, member: str, topics: Sequence[tuple[bytes, int]]) -> bytes:
    def topic(topic_id: bytes, count: int) -> bytes:
        rows = (struct.pack(">i", it) + compact_array([]) + NO_TAGS for it in range(count))
        return topic_id + compact_array(rows) + NO_TAGS

    head = compact_text(group) + compact_text(member)
    limits = struct.pack(">6i", 0, 5000, 1, 1 << 20, 500, 500)
    asked = compact_array(topic(*it) for it in topics) + compact_array([])
    return request(78, 1, head + limits + asked + NO_TAGS, flexible=True)


def describe_configs(topics: Topics) -> bytes:
    rows = (b"\2" + text(name) + struct.pack(">i", -1) for name, _ in topics)
    return request(32, 3, array(rows) + b"\1\1")


def set_group_configs(groups: Iterable[str]) -> bytes:
    config = array([text("consumer.session.timeout.ms") + b"\0" + text("50000")])
    return request(44, 0, array(b"\x20" + text(it) + config for it in groups) + b"\0")


def describe_consumer_groups(groups: Iterable[str]) -> bytes:
    return request(69, 0, compact_array(map(compact_text, groups)) + b"\0" + NO_TAGS, flexible=True)


def consumer_heartbeat(group: str, member: str, names: bytes, regex: str | None) -> bytes:
    head = compact_text(group) + compact_text(member) + struct.pack(">ibbi", 0, 0, 0, 300_000)
    subscription = names + NULL if regex is None else NULL + compact_text(regex)
    return request(68, 1, head + subscription + NULL + compact_array([]) + NO_TAGS, flexible=True)


def share_heartbeat(group: str, member: str, names: bytes) -> bytes:
    head = compact_text(group) + compact_text(member) + struct.pack(">ib", 0, 0)
    return request(76, 1, head + names + NO_TAGS, flexible=True)


def streams_heartbeat(group: str, member: str, names: bytes) -> bytes:
    head = compact_text(group) + compact_text(member) + struct.pack(">iibbi", 0, 0, 0, 0, 300_000)
    empty = compact_array([])
    subtopology = compact_text("0") + names + 5 * empty + NO_TAGS
    topology = b"\1" + struct.pack(">i", 0) + compact_array([subtopology]) + NO_TAGS
    rest = 3 * empty + compact_text(member) + b"\xff" + 3 * NULL + b"\0" + NO_TAGS
    return request(88, 0, head + topology + rest, flexible=True)


def join_group(group: str, metadata: bytes) -> bytes:
    protocol = text("range") + struct.pack(">i", len(metadata)) + metadata
    head = text(group) + struct.pack(">ii", 300_000, 300_000) + text("") + text("consumer")
    return request(11, 2, head + array([protocol]))


def native(kind: int, body: bytes) -> bytes:
    return struct.pack(">IHHQI", 16 + len(body), 2, kind, 1, len(body)) + body


NATIVE_HELLO = NATIVE_PREFACE + native(1, struct.pack("<bbIQ", 0, 0, 3, 4) + b"load")
NATIVE_METADATA = native(64, b"\0")


def native_fetch(topics: Sequence[tuple[bytes, int]], wait_ms: int) -> bytes:
    rows = [
        topic_id + struct.pack("<iiiqI", index, -1, -1, 0, 1 << 20)
        for topic_id, count in topics
        for index in range(count)
    ]
    return native(66, struct.pack("<IIIbQ", wait_ms, 1, 1 << 20, 0, len(rows)) + b"".join(rows))


async def read_frame(reader: asyncio.StreamReader, keep: int = 1 << 10) -> bytes:
    """Returns the first `keep` bytes, and discards the rest."""
    (size,) = struct.unpack(">i", await reader.readexactly(4))
    head = await reader.readexactly(min(size, keep))
    for start in range(len(head), size, 1 << 16):
        await reader.readexactly(min(size - start, 1 << 16))
    return head
