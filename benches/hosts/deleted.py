"""Measures what many deleted topics cost one node that removes purged files at once.

Usage: deleted.py [PART...]. The parts are mass, beside, memory and idle. BIN names the binary.
"""

import json
import statistics
import struct
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import wire
from brokers import cpu_seconds
from cluster import BINARY, DEADLINE, Nodes, run

from protocol import Connection

ROUNDS = 3
HTTP_CALLERS = 32
IDLE_SECONDS = 30


class Node(Nodes):
    def __init__(self, root: Path) -> None:
        super().__init__(root, 1, voters=[1])
        self.start(1, "--set", "log.segment.delete.delay.ms=0")
        self.pid = self.processes[1].pid
        self.cli("cluster", "status", "--timeout", "20")
        self.kafka = Connection(self.bootstrap(), 600)

    def cli(self, *words: str) -> str:
        return run(BINARY, *words, "--bootstrap", self.bootstrap())

    def http(self, method: str, path: str) -> bytes:
        body = b"{}" if method == "POST" else None
        headers = {"Content-Type": "application/json"}
        call = urllib.request.Request(f"{self.url(1)}/v1/{path}", body, headers, method=method)
        with urllib.request.urlopen(call) as answer:
            return bytes(answer.read())

    def fill(self, names: Sequence[str]) -> None:
        """Creates topics with one record each."""
        for start in range(0, len(names), 1000):
            topics = [(name, 1) for name in names[start : start + 1000]]
            self.kafka.exchange(wire.create_topics(topics))
            answer = self.kafka.exchange(wire.produce(topics))
            for _ in range(answer.number(4)):
                answer.text()
                answer.skip(8).check().skip(16)

    def delete(self, names: Sequence[str]) -> None:
        """Deletes topics by Kafka's protocol."""
        for start in range(0, len(names), 2000):
            body = wire.array(map(wire.text, names[start : start + 2000]))
            answer = self.kafka.call(20, 1, body + struct.pack(">i", 120_000)).skip(4)
            for _ in range(answer.number(4)):
                answer.text()
                answer.check()

    def await_directories(self, pattern: str, count: int) -> None:
        deadline = time.monotonic() + DEADLINE
        while (found := sum(1 for _ in self.root.glob(f"1/logs/{pattern}"))) != count:
            assert time.monotonic() < deadline, f"{found} directories match {pattern}, not {count}"
            time.sleep(0.05)

    def figure(self, file: str, name: str) -> int:
        lines = Path(f"/proc/{self.pid}/{file}").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))

    def cost(self, work: Callable[[], object], hidden: int) -> tuple[float, float, float]:
        """Seconds, CPU seconds and megabytes written, until that many directories are hidden."""

        def now() -> tuple[float, float, float]:
            return time.monotonic(), cpu_seconds([self.pid]), self.figure("io", "wchar") / 1e6

        before = now()
        work()
        self.await_directories("~*-0", hidden)
        seconds, cpu, written = (after - it for after, it in zip(now(), before, strict=True))
        return seconds, cpu, written


@contextmanager
def started() -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as root, Node(Path(root)) as node:
        yield node


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix}-{number}" for number in range(count)]


def mass(count: int) -> None:
    """Deletes many topics and undeletes them, through each interface."""
    names = numbered("topic", count)
    with started() as node, ThreadPoolExecutor(HTTP_CALLERS) as pool:

        def undelete_by_http() -> None:
            topics = json.loads(node.http("GET", "deleted-topics"))["topics"]
            paths = (f"deleted-topics/{it['topic_id']}/undelete" for it in topics)
            list(pool.map(lambda path: node.http("POST", path), paths))

        def delete_by_http() -> None:
            list(pool.map(lambda name: node.http("DELETE", f"topics/{name}?force=true"), names))

        def undelete_by_command() -> None:
            node.cli("topic", "undelete", "--since", "1d")

        pairs = {
            "protocol, then command": (lambda: node.delete(names), undelete_by_command),
            "command": (lambda: node.cli("topic", "delete", "--yes", *names), undelete_by_command),
            "HTTP": (delete_by_http, undelete_by_http),
        }
        node.fill(names)
        for interface, (delete, undelete) in pairs.items():
            rounds = [(node.cost(delete, count), node.cost(undelete, 0)) for _ in range(ROUNDS)]
            for what, costs in zip(("delete", "undelete"), zip(*rounds, strict=True), strict=True):
                seconds, cpu, written = map(statistics.median, zip(*costs, strict=True))
                figures = f"{seconds:.2f} s, {cpu:.2f} s of CPU, {written:.1f} MB written"
                print(f"{count} topics, {interface}: {what} in {figures}")


def beside(count: int) -> None:
    """Creates, writes and deletes one name again and again, beside that many deleted topics."""
    cycles = 200
    with started() as node:
        node.fill(others := numbered("other", count))
        node.cost(lambda: node.delete(others), count)

        def churn() -> None:
            for _ in range(cycles):
                node.fill(["test"])
                node.delete(["test"])

        seconds, cpu, written = (it * 1000 / cycles for it in node.cost(churn, count + cycles))
        print(f"a topic beside {count}: {seconds:.1f} ms, {cpu:.1f} ms of CPU, {written:.0f} kB")


def memory() -> None:
    with started() as node:
        sizes = []
        for number in range(10):
            node.fill(names := numbered(f"round-{number}", 1000))
            node.delete(names)
            node.cli("topic", "purge", "--all", "--yes")
            node.await_directories("~*", 0)
            sizes.append(node.figure("status", "RssAnon") / 1000)
        print("MB after each round:", *(f"{it:.1f}" for it in sizes))
        print(f"the last round has {sizes[-1] / sizes[1]:.2f} times the memory of the second")


def idle(count: int) -> None:
    with started() as node:
        node.fill(names := numbered("topic", count))
        node.cost(lambda: node.delete(names), count)
        time.sleep(IDLE_SECONDS)
        seconds, cpu, _ = node.cost(lambda: time.sleep(IDLE_SECONDS), count)
        print(f"idle with {count} deleted topics: {100 * cpu / seconds:.2f}% of a core")


PARTS: dict[str, Callable[[], object]] = {
    "mass": lambda: list(map(mass, (200, 2000))),
    "beside": lambda: list(map(beside, (0, 3000))),
    "memory": memory,
    "idle": lambda: list(map(idle, (0, 5000))),
}

if __name__ == "__main__":
    for part in sys.argv[1:] or PARTS:
        PARTS[part]()
