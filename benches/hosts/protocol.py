"""A blocking connection that speaks a few old versions of Kafka's requests."""

import io
import socket
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from wire import array, crc32c, request, text, varint

NULL_TEXT = b"\xff\xff"
TOPIC_ALREADY_EXISTS = 36


class Refused(OSError):
    """A response with an error code."""


class Response(io.BytesIO):
    def number(self, size: int) -> int:
        return int.from_bytes(self.read(size), signed=True)

    def text(self) -> str:
        return self.read(max(self.number(2), 0)).decode()

    def numbers(self) -> list[int]:
        return [self.number(4) for _ in range(self.number(4))]

    def skip(self, size: int) -> Self:
        self.read(size)
        return self

    def check(self, *accepted: int) -> Self:
        if (code := self.number(2)) not in (0, *accepted):
            raise Refused(f"error code {code}")
        return self

    def first_topic(self) -> Self:
        self.skip(4).text()
        return self

    def first_partition(self) -> Self:
        return self.first_topic().skip(8)


@dataclass(frozen=True)
class Partition:
    leader: int
    leader_epoch: int
    replicas: list[int]
    isr: list[int]


def batch(value: bytes, producer: bytes = b"", *, transactional: bool = False) -> bytes:
    """One record. With a producer id and epoch, it has sequence 0."""
    now_ms = int(time.time() * 1000)
    writer = producer + bytes(4) if producer else b"\xff" * 14
    record = b"\0\0\0\1" + varint(2 * len(value)) + value + b"\0"
    checked = struct.pack(">hiqq14si", 16 * transactional, 0, now_ms, now_ms, writer, 1)
    checked += varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def sized(content: bytes) -> bytes:
    return struct.pack(">i", len(content)) + content


def produce(topic: str, partition: int, records: bytes, transaction: bytes = NULL_TEXT) -> bytes:
    topics = array([text(topic) + array([struct.pack(">i", partition) + sized(records)])])
    return request(0, 3, transaction + struct.pack(">hi", -1, 30_000) + topics)


class Connection:
    def __init__(self, address: str, timeout: float) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def close(self) -> None:
        self.socket.close()

    def _read(self, size: int) -> bytes:
        content = b""
        while len(content) < size:
            if not (more := self.socket.recv(size - len(content))):
                raise ConnectionError("closed by the broker")
            content += more
        return content

    def receive(self) -> Response:
        return Response(self._read(int.from_bytes(self._read(4)))).skip(4)

    def exchange(self, frame: bytes) -> Response:
        self.socket.sendall(frame)
        return self.receive()

    def call(self, key: int, version: int, body: bytes) -> Response:
        return self.exchange(request(key, version, body))

    def partitions(self, topic: str) -> dict[int, Partition]:
        response = self.call(3, 7, array([text(topic)]) + b"\0").skip(4)
        for _ in range(response.number(4)):
            response.skip(4).text()  # Id and host.
            response.skip(4).text()  # Port and rack.
        response.text()  # Cluster id.
        response.skip(8).check().text()
        found = {}
        for _ in range(response.skip(1).number(4)):
            index, leader, leader_epoch = struct.unpack(">2x3i", response.read(14))
            found[index] = Partition(leader, leader_epoch, response.numbers(), response.numbers())
            response.numbers()  # Offline replicas.
        return found

    def create_topic(self, topic: str, assignment: Sequence[Sequence[int]]) -> None:
        rows = (
            struct.pack(f">ii{len(replicas)}i", index, len(replicas), *replicas)
            for index, replicas in enumerate(assignment)
        )
        row = text(topic) + struct.pack(">ih", -1, -1) + array(rows) + array([])
        response = self.call(19, 2, array([row]) + struct.pack(">ib", 10_000, 0))
        response.skip(4).first_topic().check(TOPIC_ALREADY_EXISTS)


def rotations(nodes: Sequence[int], replicas: int = 3) -> list[list[int]]:
    """An assignment in which each node leads one partition."""
    return [[*nodes, *nodes][first : first + replicas] for first in range(len(nodes))]
