"""Overloads a node that has 512 MiB, one form of load at a time. It must stay up, take writes, and start again.

    scenario.py [FORM[=COUNT] ...]

BIN names the binary. Needs Linux, `prlimit` and 20,000 file descriptors.
"""

import asyncio
import contextlib
import re
import resource
import socket
import struct
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

from cluster import BINARY, Processes, free_port

import wire
from wire import Topics

LOAD_IN_PROGRESS, SESSION_LIMIT, POLICY_VIOLATION = 14, 133, 44
WIDE = [(f"wide-{number}", 100) for number in range(20)]
# The first partition's error code, in a response that begins with the topics of WIDE.
FIRST_CODE_AT = 16 + len(wire.text(WIDE[0][0]))
MANY = [(f"{number:040}", 1) for number in range(1000)]
NAMES = wire.compact_array(wire.compact_text(name) for name, _ in MANY)
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Node:
    def __init__(self, processes: Processes, directory: Path) -> None:
        self.processes, self.directory = processes, directory
        self.port, self.peer_port, self.admin_port = free_port(), free_port(), free_port()

    def start(self) -> None:
        settings = {
            "node.id": 1,
            "data.dir": self.directory / "data",
            "listeners": f"127.0.0.1:{self.port}",
            "peer.listener": f"127.0.0.1:{self.peer_port}",
            "admin.listener": f"127.0.0.1:{self.admin_port}",
            "group.initial.rebalance.delay.ms": 0,
            # Members must outlive the run, although they send only one heartbeat.
            **{
                f"group.{kind}.{limit}session.timeout.ms": 1_800_000
                for kind in ("consumer", "share", "streams")
                for limit in ("", "max.")
            },
        }
        options = [part for key, value in settings.items() for part in ("--set", f"{key}={value}")]
        command = ["prlimit", "--data=536870912", BINARY, "server", "--exit-with-parent", *options]
        self.processes.spawn("node", self.directory / "log", *command)
        self.processes.eventually(self.http, "/readyz")

    def http(self, path: str) -> bytes:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.admin_port}{path}") as response:
                return bytes(response.read())
        except OSError as error:
            raise AssertionError(f"{path}: {error}") from None

    def peak_mebibytes(self) -> int:
        process = self.processes.processes["node"]
        assert process.poll() is None, "the node has ended"
        status = Path(f"/proc/{process.pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) >> 10

    async def connect(self, port: int | None = None, *, is_slow: bool = False) -> Connection:
        client = socket.socket()
        client.setblocking(False)
        if is_slow:
            # Keeps the kernel from taking whole replies.
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
        await asyncio.get_running_loop().sock_connect(client, ("127.0.0.1", port or self.port))
        return await asyncio.open_connection(sock=client, limit=4096 if is_slow else 1 << 16)

    async def call(self, frame: bytes, keep: int = 1 << 10) -> bytes:
        reader, writer = await self.connect()
        with contextlib.closing(writer):
            writer.write(frame)
            return await wire.read_frame(reader, keep)

    async def create(self, topics: Topics) -> None:
        for start in range(0, len(topics), 500):
            await self.call(wire.create_topics(topics[start : start + 500]))

    async def with_ids(self, topics: Topics) -> list[tuple[bytes, int]]:
        listed = await self.call(wire.request(3, 12, bytes(4), flexible=True), keep=1 << 30)
        names = [(wire.compact_text(name), count) for name, count in topics]
        return [(listed.partition(name)[2][:16], count) for name, count in names]

    async def coordinate(self, key_type: int) -> None:
        """Waits until every shard of the groups (0) or the transactions (1) is loaded."""
        find = wire.request(10, 1, wire.text("any") + bytes([key_type]))
        listing, at = wire.request(16, 0, b""), 4
        if key_type:
            listing, at = wire.request(66, 0, b"\1\1\0", flexible=True), 9
        while code(await self.call(find), 8) or code(await self.call(listing), at):
            await asyncio.sleep(0.2)

    async def init_producer(self, name: bytes) -> bytes:
        """Returns the producer id and epoch of a transactional id."""
        return (await self.call(wire.request(22, 0, name + struct.pack(">i", 900_000))))[10:20]

    async def write(self) -> None:
        started = time.monotonic()
        response = await self.call(wire.produce([("probe", 1)]))
        assert code(response, 8 + len(wire.text("probe")) + 8) == 0, response
        print(f"  a write took {time.monotonic() - started:.2f} s")


def code(response: bytes, at: int) -> int:
    return int(struct.unpack_from(">h", response, at)[0])


async def at_once(
    node: Node, frames: Iterable[bytes], *, replies: int = 1, keep: int = 32
) -> list[bytes]:
    """Sends each frame on its own connection, and writes meanwhile. Returns the last reply of each."""

    async def read(reader: asyncio.StreamReader) -> bytes:
        return [await wire.read_frame(reader, keep) for _ in range(replies)][-1]

    with contextlib.ExitStack() as connections:
        reads = []
        for frame in frames:
            reader, writer = await node.connect()
            connections.callback(writer.close)
            writer.write(frame)
            reads.append(asyncio.create_task(read(reader)))
        answers, _ = await asyncio.gather(asyncio.gather(*reads), node.write())
        return answers


def abort(writer: asyncio.StreamWriter) -> None:
    if not writer.is_closing():
        writer.transport.abort()


async def unread(node: Node, frame: bytes, count: int, port: int | None = None) -> None:
    """Clients that never read. Once they have left, the same request must be answered."""
    with contextlib.ExitStack() as connections:
        for _ in range(count):
            _, writer = await node.connect(port, is_slow=True)
            connections.callback(abort, writer)
            writer.write(frame)
        await asyncio.sleep(20)
        await node.write()
    reader, writer = await node.connect(port)
    with contextlib.closing(writer):
        writer.write(frame)
        await reader.readexactly(100)


async def in_turn(node: Node, frames: Iterable[bytes], at: int) -> Counter[int]:
    """Sends the frames over 16 connections. Counts the error codes at byte `at` of the responses."""
    codes, waiting = Counter[int](), iter(frames)

    async def client() -> None:
        reader, writer = await node.connect()
        with contextlib.closing(writer):
            for frame in waiting:
                writer.write(frame)
                codes[code(await wire.read_frame(reader), at)] += 1

    try:
        await asyncio.gather(*(client() for _ in range(16)))
    finally:
        print(f"  error codes: {dict(codes)}")
    return codes


async def fetches(node: Node, count: int) -> None:
    await node.create(WIDE)
    answers = await at_once(node, [wire.fetch(WIDE, 10_000)] * count)
    assert {code(it, 8) for it in answers} == {0}


async def unread_fetches(node: Node, count: int) -> None:
    await node.create(WIDE)
    await unread(node, wire.fetch(WIDE, 500), count)


async def native_fetches(node: Node, count: int) -> None:
    await node.create(WIDE)
    frame = wire.NATIVE_HELLO + wire.native_fetch(await node.with_ids(WIDE), 10_000)
    assert {code(it, 2) for it in await at_once(node, [frame] * count, replies=2)} == {66}


async def share_fetches(node: Node, count: int) -> None:
    await node.create(WIDE)
    await node.coordinate(0)
    topics = await node.with_ids(WIDE)
    names = wire.compact_array(wire.compact_text(name) for name, _ in WIDE)
    await in_turn(
        node, (wire.share_heartbeat(f"g{it // 25}", f"m{it}", names) for it in range(count)), 9
    )
    frames = (wire.share_fetch(f"g{it // 25}", f"m{it}", topics) for it in range(count))
    assert {code(it, 9) for it in await at_once(node, frames)} <= {0, SESSION_LIMIT}


async def commits(node: Node, count: int) -> None:
    """Consumers that each commit 1,000 partitions."""
    await node.create(WIDE[:10])
    await node.coordinate(0)
    frames = [wire.commit(f"g{number}", WIDE[:10]) for number in range(50)]
    answers = await at_once(node, (frames[it % 50] for it in range(count)))
    assert {code(it, FIRST_CODE_AT) for it in answers} == {0}


async def transactional_commits(node: Node, count: int) -> None:
    """Open transactions that each hold 2,000 offsets which their group has committed before."""
    await node.create(WIDE)
    await node.coordinate(0)
    await node.coordinate(1)
    await node.call(wire.commit("g", WIDE))
    group, offsets = wire.text("g"), wire.by_topic(WIDE, bytes(10))

    async def begin(name: bytes) -> bytes:
        producer = await node.init_producer(name)
        await node.call(wire.request(25, 0, name + producer + group))
        return wire.request(28, 0, name + group + producer + offsets)

    frames = [await begin(wire.text(f"t{number}")) for number in range(count)]
    codes = await in_turn(node, frames, 4 + FIRST_CODE_AT)
    assert codes[0] and set(codes) <= {0, LOAD_IN_PROGRESS}


async def aborted_fetches(node: Node, count: int) -> None:
    """`read_committed` consumers of a partition with 6,000 aborted transactions."""
    topic = [("aborted", 1)]
    await node.create(topic)
    await node.coordinate(1)

    async def abort_some(first: int) -> None:
        for name in (wire.text(f"t{number}") for number in range(first, first + 200)):
            producer = await node.init_producer(name)
            await node.call(wire.request(24, 0, name + producer + wire.by_topic(topic)))
            await node.call(wire.produce(topic, name, producer))
            assert code(await node.call(wire.request(26, 0, name + producer + b"\0")), 8) == 0

    await asyncio.gather(*map(abort_some, range(0, 6000, 200)))
    head = struct.pack(">iiiib", -1, 5000, 5 << 20, 50 << 20, 1)
    fetch = wire.request(1, 4, head + wire.by_topic(topic, struct.pack(">qi", 0, 1 << 20)))
    answers = await at_once(node, [fetch] * count, keep=51)
    assert all(code(it, 29) == 0 and code(it, 49) > 0 for it in answers)


async def describe_configs(node: Node, count: int) -> None:
    await node.create(MANY)
    answers = await at_once(node, [wire.describe_configs(MANY)] * count)
    assert {code(it, 12) for it in answers} == {0}


async def unread_configs(node: Node, count: int) -> None:
    await node.create(MANY)
    await unread(node, wire.describe_configs(MANY), count)


async def unread_listings(node: Node, count: int) -> None:
    """Metadata, DescribeLogDirs, ListOffsets and OffsetFetch for 20,000 partitions."""
    topics = [(f"huge-{number}", 5000) for number in range(4)]
    for topic in topics:
        await node.create([topic])
    await node.coordinate(0)
    everything = struct.pack(">i", -1)
    for frame in [
        wire.request(3, 8, everything + bytes(3)),
        wire.request(35, 1, everything),
        wire.request(2, 1, everything + wire.by_topic(topics, struct.pack(">q", -1))),
        wire.request(9, 5, wire.text("g") + wire.by_topic(topics)),
        wire.NATIVE_HELLO + wire.NATIVE_METADATA * 4,
    ]:
        await unread(node, frame, count)


async def unread_http(node: Node, count: int) -> None:
    await node.create([("huge", 9000)])
    frame = b"GET /v1/topics/huge/partitions HTTP/1.1\r\nHost: localhost\r\n\r\n"
    assert len(node.http("/v1/topics/huge/partitions")) > 1 << 20
    await unread(node, frame, count, node.admin_port)


async def topics(node: Node, count: int) -> None:
    """Up to `max.partitions` topics with long names, and the configs of all in one request."""
    named = [(f"{number:0200}", 1) for number in range(count)]
    await node.create(named)
    await at_once(
        node, [wire.describe_configs(named[:26_000]), wire.request(3, 1, b"\xff" * 4)] * 2
    )


async def configs(node: Node, count: int) -> None:
    batches = (range(start, start + 5000) for start in range(0, count, 5000))
    for numbers in batches:
        response = await node.call(wire.set_group_configs(f"{it:0100}" for it in numbers))
        assert code(response, 12) in (0, POLICY_VIOLATION)


def members(join: Callable[[int], bytes], at: int) -> Callable[[Node, int], Awaitable[None]]:
    async def run(node: Node, count: int) -> None:
        await node.create(MANY)
        await node.coordinate(0)
        codes = await in_turn(node, map(join, range(count)), at)
        assert codes[0] and set(codes) <= {0, LOAD_IN_PROGRESS}
        groups = [f"g{number}" for number in range(min(count, 5000))]
        describe_classic = wire.request(15, 0, wire.array(map(wire.text, groups)))
        await at_once(node, [describe_classic, wire.describe_consumer_groups(groups)] * 5)

    return run


async def transactions(node: Node, count: int) -> None:
    """Open transactions of 2,000 partitions each."""
    await node.create(WIDE)
    await node.coordinate(1)
    partitions = wire.by_topic(WIDE)

    async def add(name: bytes) -> bytes:
        return wire.request(24, 0, name + await node.init_producer(name) + partitions)

    frames = [await add(wire.text(f"t{number}")) for number in range(count)]
    codes = await in_turn(node, frames, 4 + FIRST_CODE_AT)
    assert codes[0] and set(codes) <= {0, LOAD_IN_PROGRESS}


FORMS: dict[str, tuple[Callable[[Node, int], Awaitable[None]], int]] = {
    "fetches": (fetches, 5000),
    "unread-fetches": (unread_fetches, 5000),
    "native-fetches": (native_fetches, 6000),
    "share-fetches": (share_fetches, 2000),
    "aborted-fetches": (aborted_fetches, 6000),
    "commits": (commits, 5000),
    "transactional-commits": (transactional_commits, 11_000),
    "describe-configs": (describe_configs, 1000),
    "unread-configs": (unread_configs, 1000),
    "unread-listings": (unread_listings, 4000),
    "unread-http": (unread_http, 250),
    "topics": (topics, 100_000),
    "configs": (configs, 2_000_000),
    "consumer-members": (
        members(lambda it: wire.consumer_heartbeat(f"g{it // 25}", f"m{it}", NAMES, None), 9),
        45_000,
    ),
    "regex-members": (
        members(lambda it: wire.consumer_heartbeat(f"g{it}", "m", b"", "0.*"), 9),
        15_000,
    ),
    "share-members": (
        members(lambda it: wire.share_heartbeat(f"g{it // 25}", f"m{it}", NAMES), 9),
        45_000,
    ),
    "streams-members": (
        members(lambda it: wire.streams_heartbeat(f"g{it}", "m", NAMES), 9),
        23_000,
    ),
    "classic-members": (members(lambda it: wire.join_group(f"g{it}", NAMES * 10), 8), 12_000),
    "transactions": (transactions, 50_000),
}


async def check(name: str, count: int) -> None:
    print(f"{name}={count}", flush=True)
    started = time.monotonic()
    with tempfile.TemporaryDirectory() as directory, Processes() as processes:
        node = Node(processes, Path(directory))
        node.start()
        await node.create([("probe", 1)])
        await FORMS[name][0](node, count)
        await node.write()
        peak = node.peak_mebibytes()
        processes.kill("node")
        node.start()
        await node.coordinate(0)
        await node.coordinate(1)
        await node.write()
        took = time.monotonic() - started
        print(
            f"  peak {peak} MiB, {node.peak_mebibytes()} MiB after a restart, {took:.0f} s",
            flush=True,
        )


def main() -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for argument in sys.argv[1:] or FORMS:
        name, _, count = argument.partition("=")
        if name not in FORMS:
            sys.exit(f"unknown form {name}; choose from {', '.join(FORMS)}")
        asyncio.run(check(name, int(count or FORMS[name][1])))


if __name__ == "__main__":
    main()
