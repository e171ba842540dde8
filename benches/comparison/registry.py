"""`make bench-registry`: the schema registry of three nodes, with 50,000 versions."""

import argparse
import json
import statistics
import tempfile
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from registry_nodes import RegistryNodes, Rest, avro

from brokers import cpu_seconds

VERSION_COUNT = 50_000
ROUNDS = 5
VALIDATED = "validated"


def record(subject: str, version: int, schema_id: int) -> str:
    place = {"subject": subject, "version": version}
    key = {"keytype": "SCHEMA", **place, "magic": 1}
    value = {
        **place,
        "id": schema_id,
        **avro(subject.removesuffix("-value"), 5 + version),
        "deleted": False,
    }
    return "\t".join(json.dumps(it, separators=(",", ":")) for it in (key, value)) + "\n"


def fill(nodes: RegistryNodes) -> None:
    """Writes `_schemas` with the registry off, and stops the nodes."""
    for node in nodes.voters:
        nodes.start(node)
    create = ("topic", "create", "_schemas", "-p1", "-r3", "--if-not-exists")
    nodes.eventually(nodes.cli, *create, "-c", "cleanup.policy=compact")
    # A value of zeros, which `kontiki bench produce` can write, names the id 0.
    lines = [record(f"{VALIDATED}-value", 1, 0)]
    lines += [record(f"s{n // 10}", n % 10 + 1, n + 1) for n in range(VERSION_COUNT)]
    nodes.cli("produce", "_schemas", "--key-separator", "\t", input="".join(lines))
    nodes.leader()
    for process in nodes.processes.values():
        process.terminate()
    for process in nodes.processes.values():
        process.wait()


def load(nodes: RegistryNodes) -> None:
    start = time.monotonic()
    nodes.serve(*nodes.voters)
    nodes.eventually(nodes.cli, "topic", "list")
    started = time.monotonic() - start
    for node in nodes.voters:
        nodes.rest(node).insist(f"/schemas/ids/{VERSION_COUNT}")
    print(
        f"start with {VERSION_COUNT:,} versions: topics are listed after {started:.2f} s, "
        f"and all nodes serve the last id after {time.monotonic() - start:.2f} s"
    )


def timed(rest: Rest, path: str, body: object = None) -> float:
    start = time.monotonic()
    rest.call(path, body)
    return time.monotonic() - start


def show(what: str, seconds: Iterable[float]) -> None:
    cuts = statistics.quantiles(seconds, n=100)
    print(f"{what}: p50 {cuts[49] * 1000:.2f} ms, p99 {cuts[98] * 1000:.2f} ms")


def latency(nodes: RegistryNodes) -> None:
    leader = nodes.leader()
    for role, node in {"leader": leader, "follower": leader % 3 + 1}.items():
        rest = nodes.rest(node)
        versions = [(f"{role}{n // 10}", 5 + n % 10) for n in range(1000)]
        show(
            f"register at the {role}",
            (timed(rest, f"/subjects/{it}/versions", avro(it, size)) for it, size in versions),
        )
        ids = range(1, VERSION_COUNT, 5)
        show(f"read by id at the {role}", (timed(rest, f"/schemas/ids/{it}") for it in ids))


def slowest_read(rest: Rest, stop: threading.Event) -> float:
    slowest = 0.0
    while not stop.wait(0.005):
        slowest = max(slowest, timed(rest, "/schemas/ids/1"))
    return slowest


def kills(nodes: RegistryNodes) -> None:
    pauses, reads = [], []
    for count in range(ROUNDS):
        leader = nodes.leader()
        survivor, stop = leader % 3 + 1, threading.Event()
        with ThreadPoolExecutor() as threads:
            reader = threads.submit(slowest_read, nodes.rest(survivor), stop)
            try:
                start = time.monotonic()
                nodes.kill(leader)
                nodes.rest(survivor).insist("/subjects/kill/versions", avro("kill", count))
                pauses.append(time.monotonic() - start)
            finally:
                stop.set()
        reads.append(reader.result())
        nodes.serve(leader)
        nodes.rest(leader).insist(f"/schemas/ids/{VERSION_COUNT}")
    print(
        f"leader killed {ROUNDS} times: registrations resume after a median of "
        f"{statistics.median(pauses):.2f} s, at most {max(pauses):.2f} s; "
        f"no read failed, and the slowest took {max(reads) * 1000:.0f} ms"
    )


def produce(nodes: RegistryNodes, size: int, setting: str) -> tuple[float, float]:
    """Records per second, and the nodes' CPU seconds per record."""
    nodes.cli("topic", "create", VALIDATED, "-p3", "-r3", "-c", setting)
    pids, count = [it.pid for it in nodes.processes.values()], 200_000_000 // size
    before = cpu_seconds(pids)
    result = json.loads(
        nodes.cli("bench", "produce", VALIDATED, "--payload=zeros", f"-s{size}", f"-n{count}")
    )
    used = cpu_seconds(pids) - before
    assert result["errors"] == 0, result["first_error"]
    nodes.cli("topic", "delete", VALIDATED, "--yes")
    return result["produce"]["records_per_second"], used / result["produce"]["records"]


def validation(nodes: RegistryNodes) -> None:
    settings = [f"confluent.value.schema.validation={it}" for it in ("false", "true")]
    for size in (100, 1000):
        rounds = [{it: produce(nodes, size, it) for it in settings} for _ in range(ROUNDS)]
        for setting in settings:
            rates, costs = zip(*(it[setting] for it in rounds), strict=True)
            print(
                f"{size} bytes, {setting}: {statistics.median(rates):,.0f} records/s "
                f"({min(rates):,.0f} to {max(rates):,.0f}), "
                f"{statistics.median(costs) * 1e9:.0f} ns of the nodes' CPU per record"
            )


def main() -> None:
    parts = {it.__name__: it for it in (latency, validation, kills)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", nargs="?", choices=parts)
    chosen = parser.parse_args().part
    with tempfile.TemporaryDirectory() as root, RegistryNodes(Path(root)) as nodes:
        fill(nodes)
        load(nodes)
        for name in [chosen] if chosen else parts:
            parts[name](nodes)


if __name__ == "__main__":
    main()
