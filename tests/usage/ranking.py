"""Checks `kontiki client list` against each library, on three new nodes.

Each program in clients/ takes a load and the bootstrap addresses, and writes to the partitions in turn:

  bytes     `writer` produces large records to the topic `bytes`, and `reader` fetches them. Prints the
            bytes of each, from the library's statistics.
  steady    100 producers, `steady-N-app`, each write to `events` every three seconds.
  wasteful  Makes a producer with the library's default client id for each record, up to five a second.
"""

import json
import os
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import BINARY, DEADLINE, Nodes, run, wait

TOOLS = os.environ["TOOLS"]
STEADY_PRODUCERS = 100
RANK_SECONDS = 60
TOLERANCE = 0.01

Clients = dict[str, Any]
"""The rows of `client list` by their client ids, in the order of the list."""


class Unanswered(AssertionError):
    """A running broker is missing from the list."""


@dataclass(frozen=True)
class Library:
    command: list[str]
    software: str
    default_client_id: str


JAVA = [
    "java",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    "-cp",
    f"{TOOLS}/classes:{TOOLS}/libs/*",
]
LIBRARIES = {
    "java": Library([*JAVA, "Load"], "apache-kafka-java", "producer-*"),
    "librdkafka": Library(
        [sys.executable, "clients/librdkafka.py"], "confluent-kafka-python", "rdkafka"
    ),
    "franz": Library([f"{TOOLS}/franz"], "kgo", "kgo"),
}


def total(clients: Clients, client_id: str, counter: str) -> int:
    return int(clients[client_id][counter]["total"]) if client_id in clients else 0


def count_steady_writers(before: Clients, now: Clients) -> int:
    steady = (it for it in now if it.startswith("steady-"))
    return sum(total(now, it, "bytes_in") > total(before, it, "bytes_in") for it in steady)


class Scenario(Nodes):
    def __init__(self, root: Path, name: str) -> None:
        super().__init__(root, 3)
        self.name, self.library = name, LIBRARIES[name]

    def cli(self, *words: str) -> str:
        return run(BINARY, *words, "--bootstrap", self.bootstrap(), "--timeout", "60")

    def clients(self) -> Clients:
        listing = self.cli("client", "list", "--sort", "new-producers", "--output", "json")
        # The commands of this test are clients too.
        rows = [it for it in json.loads(listing)["clients"] if it["topics"]]
        running = {it for it in self.voters if self.processes[it].poll() is None}
        if {broker for it in rows for broker in it["brokers"]} != running:
            raise Unanswered(f"not the clients of the brokers {running}: {listing}")
        clients = {it["client_id"]: it for it in rows}
        assert len(clients) == len(rows), f"a client has several rows: {listing}"
        return clients

    def until(self, what: str, condition: Callable[[], object], seconds: float) -> None:
        what = f"{self.name}: {what}"
        wait(what, condition, self.check_loads, retried=Unanswered, seconds=seconds, pause=1)

    def check_loads(self) -> None:
        for load in {"steady", "wasteful"} & self.processes.keys():
            assert self.processes[load].poll() is None, f"the {load} load has ended"

    def check_brokers_are_active(self) -> None:
        """A broker that is not yet active would lead no partition of a new topic."""
        rows = self.cli("broker", "list").splitlines()
        assert sum(it.split()[1:2] == ["active"] for it in rows) == len(self.voters), rows

    def start_load(self, load: str) -> None:
        self.spawn(load, self.root / f"{load}.log", *self.library.command, load, self.bootstrap())

    def compare_bytes(self) -> None:
        written, read = map(int, run(*self.library.command, "bytes", self.bootstrap()).split())
        clients = self.clients()
        for client_id, counter, own in (
            ("writer", "bytes_in", written),
            ("reader", "bytes_out", read),
        ):
            counted = total(clients, client_id, counter)
            result = f"{self.name}: {counter} is {counted}, and {own} by the client"
            print(f"        {result} ({counted / own - 1:+.2%})")
            assert abs(counted - own) <= TOLERANCE * own, result

    def await_first_rank(self, when: str, before: Clients, started: float) -> None:
        """Requires new producers and steady writes since `before`, so that an old rate cannot pass."""
        wasteful = self.library.default_client_id

        def ranks_first() -> bool:
            now = self.clients()
            if count_steady_writers(before, now) < STEADY_PRODUCERS:
                return False
            made = total(now, wasteful, "new_producers") - total(before, wasteful, "new_producers")
            others = max(total(now, it, "new_producers") for it in now if it != wasteful)
            return next(iter(now)) == wasteful and made > others

        self.until(f"{wasteful} ranks first {when}", ranks_first, RANK_SECONDS)
        seconds = time.monotonic() - started
        row = self.cli("client", "list", "--sort", "new-producers").splitlines()[1]
        print(f"        after {seconds:.1f} s: {' '.join(row.split())}")
        assert seconds <= RANK_SECONDS, f"it took {seconds:.0f} s"
        _principal, client_id, _address, software, *_ = row.split()
        assert (client_id, software) == (wasteful, self.library.software), row

    def play(self) -> None:
        for node in self.voters:
            self.start(node)
        self.eventually(self.check_brokers_are_active)
        assignment = ["--assign", "0=1,2,3", "--assign", "1=2,3,1", "--assign", "2=3,1,2"]
        for topic in "bytes", "events":
            self.cli("topic", "create", topic, *assignment)
        self.compare_bytes()

        self.start_load("steady")
        self.until(
            f"{STEADY_PRODUCERS} steady producers write",
            lambda: count_steady_writers({}, self.clients()) == STEADY_PRODUCERS,
            DEADLINE,
        )
        before, started = self.clients(), time.monotonic()
        self.start_load("wasteful")
        self.await_first_rank("among them", before, started)

        started = time.monotonic()
        self.kill(1)
        self.await_first_rank("without broker 1", self.clients(), started)


def main(names: list[str]) -> None:
    if not set(names) <= LIBRARIES.keys():
        sys.exit(f"usage-test: the clients are {', '.join(LIBRARIES)}")
    for name in names or LIBRARIES:
        with tempfile.TemporaryDirectory() as root, Scenario(Path(root), name) as scenario:
            scenario.play()
    print("usage-test: passed")


if __name__ == "__main__":
    main(sys.argv[1:])
