"""One scenario on a new cluster: warm-up, fault and repair."""

import time
from contextlib import ExitStack, closing
from math import inf
from typing import Any

from cluster import wait

from hosts import Hosts, Kontiki
from observers import Ideal, Status, Stock
from outcome import CALM_SECONDS, Outcome, gaps, latency_recovery
from protocol import rotations
from scenarios import SCENARIOS, Fault, Target

TOPIC = "probe"
REPAIR_SECONDS = 90
# Conditions that say why a running node does not work.
CAUSES = {
    "node-unreachable",
    "node-cannot-connect",
    "node-stalling",
    "metadata-stale",
    "disk-slow",
    "disk-stalled",
    "link-broken",
    "disk-full",
    "clock-skew",
}


def codes(answer: dict[str, Any], node: int) -> list[str]:
    return [it["code"] for it in answer.get("conditions", []) if node in it.get("nodes", [])]


def diagnosis(status: Status, node: int, targets: Target) -> tuple[str, float]:
    """The first condition that names the node, and when it came. Without one, the last verdict."""
    verdict = "no answer"
    for at, answer in status.answers:
        for code in codes(answer, node) if Target.NAMED in targets else ():
            if code in CAUSES or Target.CAUSE not in targets:
                return f"`{code}`", at
        if "healthy" in answer:
            verdict = "healthy" if answer["healthy"] else "unhealthy"
    return verdict, inf


def time_until_whole(hosts: Hosts, ideal: Ideal, node: int) -> float:
    def is_healthy() -> bool:
        if not isinstance(hosts, Kontiki):
            return True
        answer = hosts.ask("cluster", "status")
        return bool(answer.get("healthy")) and CAUSES.isdisjoint(codes(answer, node))

    repaired = time.monotonic()
    while time.monotonic() < repaired + REPAIR_SECONDS:
        time.sleep(0.3)
        if ideal.is_in_sync() and all(it[-1] > repaired for it in ideal.wrote) and is_healthy():
            return time.monotonic() - repaired
    return inf


def warm_up(ideal: Ideal, stock: dict[str, Stock]) -> None:
    def is_served() -> bool:
        for name, client in stock.items():
            assert client.process.poll() is None, f"{name} has ended"
        events = (it.events[event] for it in stock.values() for event in ("wrote", "read"))
        now = time.monotonic()
        pauses = (max(gaps(it, now - CALM_SECONDS, now)) for it in (ideal.wrote, *events))
        return ideal.is_in_sync() and max(pauses) < 1

    wait("all clients are served", is_served, retried=OSError, seconds=120, pause=0.5)


def measure(hosts: Hosts, system: str, name: str, clients: list[str], seconds: int) -> Outcome:
    scenario = SCENARIOS[name]
    for node in hosts.nodes:
        hosts.start(node)
    # This succeeds once all brokers have registered.
    hosts.create_topic(1, "started", [hosts.brokers])
    _, controller = hosts.eventually(hosts.quorum)
    holders = [it for it in hosts.brokers if not (scenario.spares_controller and it == controller)]
    hosts.create_topic(1, TOPIC, rotations(holders))
    with ExitStack() as stack:
        ideal = stack.enter_context(closing(Ideal(hosts, TOPIC, len(holders))))
        # Stock producers would build up a backlog while a broker's JVM is cold.
        wait("first writes", lambda: min(map(len, ideal.wrote)) > 10, retried=OSError, seconds=120)
        stock = {
            it: stack.enter_context(closing(Stock(hosts, it, TOPIC, len(holders))))
            for it in clients
        }
        warm_up(ideal, stock)
        term, controller = hosts.eventually(hosts.quorum)
        leaders = {ideal.leader(it) for it in range(len(holders))} - {controller}
        assert leaders, "the active controller leads every partition"
        node = controller if scenario.hits_controller else min(leaders)
        outcome = Outcome(name, system, node, controller)
        status = stack.enter_context(closing(Status(hosts))) if isinstance(hosts, Kontiki) else None

        print(f"{time.strftime('%T')}: fault at node {node}; the active controller is {controller}")
        start = time.monotonic()
        fault = Fault(hosts, node, controller, start + seconds)
        scenario.inject(fault)
        time.sleep(max(0, fault.ends - time.monotonic()))
        end = time.monotonic()

        if status:
            status.close()
            outcome.status, named_at = diagnosis(status, node, scenario.targets)
            outcome.named = named_at - start
        hosts.repair()
        outcome.whole = time_until_whole(hosts, ideal, node)
        outcome.terms = hosts.eventually(hosts.quorum)[0] - term
        outcome.demotions = hosts.demotions() if isinstance(hosts, Kontiki) else None
        outcome.new_topic = fault.new_topic_seconds
        outcome.writes["ideal"] = gaps(ideal.wrote, start, end)
        if Target.LATENCY in scenario.targets:
            outcome.latency = latency_recovery(ideal, start, end)
        for label, client in stock.items():
            assert client.process.poll() is None, f"{label} has ended"
            outcome.writes[label] = gaps(client.events["wrote"], start, end)
            outcome.reads[label] = gaps(client.events["read"], start, end)
            outcome.failed_writes += sum(map(len, client.events["failed"]))
        return outcome
