"""The faults of `make bench-faults`, and the targets that apply to each."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from enum import Flag, auto
from itertools import cycle
from math import inf

from hosts import BROKER_PORT, CONTROLLER_PORT, Hosts
from network import CLIENTS
from observers import Ideal
from protocol import batch, produce, rotations

PEER_PORT = f"tcp dport {{ {BROKER_PORT}, {CONTROLLER_PORT} }}"
HOUR_MS = 3_600_000


class Target(Flag):
    """Besides these, the cluster must become whole after every repair."""

    NONE = 0
    WRITES = auto()
    NAMED = auto()
    CAUSE = auto()
    LATENCY = auto()
    NO_DEMOTION = auto()
    # The node keeps failing, so it may return only after a back-off.
    BACK_OFF = auto()
    DOWN = WRITES | NAMED
    PARTIAL = WRITES | NAMED | CAUSE
    DISK = LATENCY | NAMED | CAUSE


class Fault:
    """Injects faults. `node` is the faulty node; `peer` is a broker and not the active controller."""

    def __init__(self, hosts: Hosts, node: int, controller: int, ends: float) -> None:
        self.hosts, self.network = hosts, hosts.network
        self.node, self.controller, self.ends = node, controller, ends
        self.others = [it for it in hosts.nodes if it != node]
        self.followers = [it for it in hosts.brokers if it not in (node, controller)]
        self.peer = self.followers[0]
        self.new_topic_seconds: float | None = None

    def every(self, seconds: float, nodes: Sequence[int]) -> Iterator[int]:
        for node in cycle(nodes):
            if (due := time.monotonic() + seconds) > self.ends + seconds / 2:
                return
            yield node
            time.sleep(max(0, due - time.monotonic()))

    def cut(self, others: list[int], match: str = "") -> None:
        self.network.cut(self.node, others, match)

    def drop(self, match: str, verdict: str = "drop") -> None:
        self.network.drop([self.node], match, verdict)

    def drop_calls(self) -> None:
        self.network.drop(self.others, f"{self.network.sent_by([self.node])} {PEER_PORT}")

    def lose(self, nodes: list[int], percent: int) -> None:
        self.network.drop(nodes, f"numgen random mod 100 < {percent}")

    def stall(self, nodes: list[int], seconds: float, period: float) -> None:
        for node in self.every(period, nodes):
            self.hosts.stall(node, seconds)

    def flap(self) -> None:
        for node in self.every(5, [self.node]):
            self.network.plug(node, connected=False)
            time.sleep(2)
            self.network.plug(node, connected=True)

    def withhold_metadata(self) -> None:
        self.drop(f"{self.network.sent_by([self.controller])} {PEER_PORT}")
        time.sleep(10)
        self.hosts.create_topic(self.peer, "new", rotations(self.hosts.brokers))
        created = time.monotonic()
        with closing(Ideal(self.hosts, "new", len(self.hosts.brokers))) as client:
            while not all(client.wrote) and time.monotonic() < max(self.ends, created + 10):
                time.sleep(0.1)
        self.new_topic_seconds = time.monotonic() - created if all(client.wrote) else inf

    def drop_untracked(self) -> None:
        """Tracking starts with this rule. While it is loose, it adopts existing connections."""
        nodes = self.hosts.nodes
        self.network.drop(nodes, f"{self.network.sent_by(nodes)} ct state invalid")

    def forget_connections(self) -> None:
        self.network.set_tracking("loose", 0)
        self.drop_untracked()

    def forget_idle_connections(self) -> None:
        self.network.set_tracking("timeout_established", 8)
        self.drop_untracked()
        time.sleep(8)
        self.network.set_tracking("loose", 0)

    def renumber(self) -> None:
        self.network.set_address(self.node, 100 + self.node)

    def restart_renumbered(self) -> None:
        self.hosts.kill(self.node)
        self.renumber()
        self.hosts.start(self.node)

    def catch_up(self) -> None:
        third = next(it for it in self.hosts.brokers if it not in (self.node, self.peer))
        self.hosts.create_topic(self.peer, "bulk", [[self.peer, third, self.node]])
        self.hosts.kill(self.node)
        frame = produce("bulk", 0, batch(bytes(100_000)))
        with closing(self.hosts.connect(self.peer, 60)) as connection:
            for _ in range(1000):
                connection.exchange(frame).first_partition().check()
        self.network.limit(self.node, "50mbit")
        self.hosts.start(self.node)


@dataclass(frozen=True)
class Scenario:
    title: str
    targets: Target
    inject: Callable[[Fault], None]
    seconds: int = 25
    hits_controller: bool = False
    # The active controller holds no replica, which takes a fourth node.
    spares_controller: bool = False
    # Each node has a file system of its own, which can be filled.
    has_small_disks: bool = False
    runs_on_kafka: bool = True


SCENARIOS = {
    "kill": Scenario("Leader killed", Target.DOWN, lambda it: it.hosts.kill(it.node)),
    "vanish": Scenario(
        "Leader's host vanishes",
        Target.DOWN,
        lambda it: it.network.plug(it.node, connected=False),
        seconds=75,
    ),
    "isolate": Scenario(
        "Leader cut from nodes, not from clients", Target.DOWN, lambda it: it.cut(it.others)
    ),
    "controller-deaf": Scenario(
        "Controller gets no packet from nodes",
        Target.DOWN,
        lambda it: it.drop(it.network.sent_by(it.others)),
        hits_controller=True,
    ),
    "broker-link": Scenario(
        "Two brokers cut from each other", Target.PARTIAL, lambda it: it.cut([it.peer])
    ),
    "controller-link": Scenario(
        "Broker and controller cut from each other", Target.DOWN, lambda it: it.cut([it.controller])
    ),
    "leader-calls": Scenario("Leader cannot call out", Target.DOWN, Fault.drop_calls),
    "controller-calls": Scenario(
        "Controller cannot call out", Target.DOWN, Fault.drop_calls, hits_controller=True
    ),
    "controller-port": Scenario(
        "Controller's peer port closed",
        Target.PARTIAL,
        lambda it: it.drop(PEER_PORT),
        hits_controller=True,
    ),
    "leader-port": Scenario(
        "Leader's peer port closed", Target.PARTIAL, lambda it: it.drop(PEER_PORT)
    ),
    "leader-refuses": Scenario(
        "Leader's peer port refuses",
        Target.PARTIAL,
        lambda it: it.drop(PEER_PORT, "reject with tcp reset"),
    ),
    "followers": Scenario(
        "Leader cut from followers only",
        Target.PARTIAL,
        lambda it: it.cut(it.followers),
        spares_controller=True,
    ),
    "jumbo": Scenario(
        "Leader's jumbo frames dropped",
        Target.PARTIAL,
        lambda it: it.cut(it.others, "meta length > 1500"),
        seconds=60,
    ),
    "no-metadata": Scenario(
        "Controller cannot call one broker", Target.PARTIAL, Fault.withhold_metadata
    ),
    "clients": Scenario(
        "Clients cut from one broker", Target.NONE, lambda it: it.drop(f"ip saddr {CLIENTS}")
    ),
    "loss-1": Scenario("1% loss at one host", Target.NO_DEMOTION, lambda it: it.lose([it.node], 1)),
    "loss-5": Scenario(
        "5% loss at all hosts",
        Target.NO_DEMOTION,
        lambda it: it.lose(it.hosts.nodes, 5),
        seconds=60,
    ),
    "loss-10": Scenario("10% loss at one host", Target.WRITES, lambda it: it.lose([it.node], 10)),
    "forget": Scenario(
        "Firewall forgets all peer connections", Target.WRITES, Fault.forget_connections
    ),
    "forget-idle": Scenario(
        "Firewall forgets connections idle for 8 s", Target.WRITES, Fault.forget_idle_connections
    ),
    "flap": Scenario("Link down for 2 s in every 5", Target.WRITES | Target.BACK_OFF, Fault.flap),
    "restart-ip": Scenario("Restart at a new IP address", Target.WRITES, Fault.restart_renumbered),
    "controller-ip": Scenario(
        "Running controller gets a new IP address",
        Target.WRITES,
        Fault.renumber,
        hits_controller=True,
    ),
    "catch-up": Scenario("Catch-up fills a 50 Mbit/s link", Target.WRITES, Fault.catch_up),
    "short-stalls": Scenario(
        "Some node stalls for 0.3 s every second",
        Target.NO_DEMOTION,
        lambda it: it.stall(it.hosts.nodes, 0.3, 1),
    ),
    "stalls-in-turn": Scenario(
        "Nodes stall in turn for 1 s in every 3",
        Target.WRITES | Target.BACK_OFF,
        lambda it: it.stall(it.hosts.nodes, 1, 3),
        seconds=36,
    ),
    "stalls": Scenario(
        "One node stalls for 2 s in every 5",
        Target.PARTIAL | Target.BACK_OFF,
        lambda it: it.stall([it.node], 2, 5),
    ),
    "sync-400": Scenario(
        "One node's syncs take 0.4 s", Target.DISK, lambda it: it.hosts.delay_syncs([it.node], 400)
    ),
    "sync-2000": Scenario(
        "One node's syncs take 2 s", Target.DISK, lambda it: it.hosts.delay_syncs([it.node], 2000)
    ),
    "controller-sync": Scenario(
        "Controller's syncs take 10 s",
        Target.DISK | Target.BACK_OFF,
        lambda it: it.hosts.delay_syncs([it.node], 10_000),
        hits_controller=True,
    ),
    "full-disk": Scenario(
        "Another program fills the leader's disk",
        Target.PARTIAL,
        lambda it: it.hosts.fill_disk(it.node),
        has_small_disks=True,
        runs_on_kafka=False,
    ),
    "clock-behind": Scenario(
        "Leader's clock steps two hours back",
        Target.PARTIAL,
        lambda it: it.hosts.shift_clock(it.node, -2 * HOUR_MS),
        runs_on_kafka=False,
    ),
    "clock-ahead": Scenario(
        "Leader's clock steps eight days ahead",
        Target.PARTIAL,
        lambda it: it.hosts.shift_clock(it.node, 8 * 24 * HOUR_MS),
        runs_on_kafka=False,
    ),
    "all-syncs": Scenario(
        "All nodes' syncs take 0.4 s",
        Target.NO_DEMOTION,
        lambda it: it.hosts.delay_syncs(it.hosts.nodes, 400),
    ),
}
