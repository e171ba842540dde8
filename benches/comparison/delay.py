"""`make bench-delay`: three nodes with a delay between them, and none to the client."""

import argparse
import json
import os
import time
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import DEADLINE, free_port, run, write_properties

from brokers import Brokers, cpu_seconds
from results import Figures, Results, between, options, run_interruptibly
from workloads import WIDE_WORKLOADS, fill, measure

WORKLOADS = ["sync-1", "max-1p", "max-100p", *WIDE_WORKLOADS, "move", "catch-up"]
POLL_SECONDS = 0.05


class DistantBrokers(Brokers):
    """Each node advertises a relay as its peer address."""

    def __init__(self, root: Path, relay: Path, round_trip_ms: int, rate: int = 0) -> None:
        super().__init__(root, 3)
        self.relay, self.limits = relay, (str(round_trip_ms * 500), str(rate))

    def start(self, node: int, *arguments: str | Path) -> None:
        port = str(free_port())
        settings = {
            "node.id": node,
            "log.dirs": self.root / str(node),
            "listeners": self.client[node],
            "admin.listener": self.admin[node],
            "peer.listener": f"127.0.0.1:{port}",
            "advertised.peer.listener": self.peer[node],
            "controller.quorum.voters": ",".join(f"{it}@{self.peer[it]}" for it in self.voters),
            "log.segment.delete.delay.ms": 0,
        }
        relay = (self.relay, self.peer[node].split(":")[1], port, *self.limits)
        self.spawn(("relay", node), self.root / f"relay-{node}.log", *relay)
        file = write_properties(self.root / f"node-{node}.properties", settings)
        self.spawn_node(node, file.with_suffix(".log"), file, *arguments)

    def stop(self, node: int) -> None:
        """Also stops the relay, so that the peers' connections are refused."""
        self.processes[node].terminate()
        self.processes[node].wait(DEADLINE)
        self.kill(("relay", node))

    def relay_cpu_seconds(self) -> float:
        return cpu_seconds(self.processes["relay", node].pid for node in self.voters)

    def wait_for_isr(self, topic: str, nodes: set[int]) -> None:
        deadline = time.monotonic() + DEADLINE
        # Node 1 is never stopped, so its metadata is current.
        describe = ("topic", "describe", topic, "--output=json", "--bootstrap", self.client[1])
        while set(json.loads(run(self.binary, *describe))[0]["partitions"][0]["isr"]) != nodes:
            assert time.monotonic() < deadline, f"the ISR of {topic} did not become {nodes}"
            time.sleep(POLL_SECONDS)


def build_relay(directory: str) -> Path:
    relay = Path(directory, "relay")
    run("cc", "-std=c23", "-O2", "-pthread", "-o", relay, Path(__file__).with_name("relay.c"))
    return relay


def move(brokers: DistantBrokers, megabytes: int) -> float:
    """Seconds from the request until node 3 has replaced node 2."""
    brokers.ask("topic create move --assign 0=1,2")
    fill(brokers, "move", megabytes)
    os.sync()
    start = time.monotonic()
    brokers.ask("partition move move 0 --to 1,3")
    brokers.wait_for_isr("move", {1, 3})
    return time.monotonic() - start


def catch_up(brokers: DistantBrokers, megabytes: int) -> float:
    """Seconds from the start of a follower's process until it is in the ISR."""
    brokers.ask("topic create catch-up --assign 0=1,2,3")
    brokers.stop(3)
    brokers.wait_for_isr("catch-up", {1, 2})
    fill(brokers, "catch-up", megabytes)
    os.sync()
    start = time.monotonic()
    brokers.start(3)
    brokers.wait_for_isr("catch-up", {1, 2, 3})
    return time.monotonic() - start


def measure_delayed(brokers: DistantBrokers, name: str, args: argparse.Namespace) -> Figures:
    if copy := {"move": move, "catch-up": catch_up}.get(name):
        seconds = copy(brokers, args.megabytes)
        brokers.ask(f"topic delete --yes {name}")
        return {"seconds": seconds, "mb_s": args.megabytes / seconds}
    start, before = time.monotonic(), brokers.relay_cpu_seconds()
    figures = measure(brokers, name, args.seconds, args.megabytes)
    figures["relay_cores"] = (brokers.relay_cpu_seconds() - before) / (time.monotonic() - start)
    return figures


def main() -> None:
    parser = options("bench-delay", WORKLOADS)
    add = parser.add_argument
    add("--delays", nargs="+", type=between(0, 1000), default=[0, 2, 30], help="round trips in ms")
    args = parser.parse_args()
    results = Results(args)
    with TemporaryDirectory(dir=results.out) as work:
        relay = build_relay(work)
        for _, delay in product(range(args.runs), args.delays):
            with (
                TemporaryDirectory(dir=work) as root,
                DistantBrokers(Path(root), relay, delay) as brokers,
            ):
                for node in brokers.voters:
                    brokers.start(node)
                brokers.wait_until_ready()
                for name in (it for it in WORKLOADS if it in args.workloads):
                    measurement = partial(measure_delayed, brokers, name, args)
                    results.record("delay", name, f"{delay} ms", measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
