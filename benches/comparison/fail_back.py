"""`make bench-fail-back`: a fail-back between Kontiki clusters, and a distant Kafka's cut-overs."""

import argparse
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import urlopen

from systems import Client, Driver, Kafka, Kontiki, until

from distance import Distance
from results import Figures, Results, options, run_interruptibly

BATCHES, GROUPS = 24_000, 1000


@contextmanager
def cluster(root: Path, nodes: int) -> Iterator[Kontiki]:
    with TemporaryDirectory(dir=root) as own, Kontiki(Path(own), nodes) as kontiki:
        kontiki.launch({})
        kontiki.wait_until_healthy()
        yield kontiki


@contextmanager
def distant_kafka(root: Path, version: str) -> Iterator[tuple[Client, Distance]]:
    with (
        Kafka(root, version, 1) as kafka,
        Distance(kafka.bootstrap()) as distance,
        Driver(root) as driver,
    ):
        kafka.launch({"advertised.listeners": f"PLAINTEXT://{distance.address}"})
        source = Client(driver, {"bootstrap.servers": distance.address})
        until("Kafka is up", lambda: source("brokers"))
        source("create", topic="t", partitions=1, replicas=1, configs={})
        until("the topic exists", lambda: source("end", topic="t") == 0)
        yield source, distance


def timed(kontiki: Kontiki, line: str) -> float:
    start = time.monotonic()
    kontiki.ask(*line.split())
    return time.monotonic() - start


def copied_bytes(kontiki: Kontiki, node: int) -> float:
    with urlopen(f"{kontiki.url(node)}/metrics", timeout=60) as answer:
        found = re.findall(r"(?m)^kontiki_link_copied_bytes\S* (\S+)", answer.read().decode())
    assert found, "the link has no metrics"
    return sum(map(float, found))


def fail_back(args: argparse.Namespace, root: Path) -> Figures:
    write = "bench produce t -s 1000 --payload random -n"
    with cluster(root, args.nodes) as primary, cluster(root, args.nodes) as standby:
        timed(primary, "topic create t --partitions 12")
        timed(standby, f"link create l --source {primary.bootstrap()}")
        timed(primary, f"{write} {args.megabytes * 1000}")
        timed(standby, "link promote l --producers-stopped")
        timed(primary, f"{write} 1000")
        timed(standby, f"{write} 1000")
        seconds = timed(standby, "link reverse l --truncate") + timed(primary, "link promote l --producers-stopped")
        copied = sum(copied_bytes(primary, it) for it in primary.voters)
        timed(primary, "link verify l")
        return {"seconds": seconds, "copied_mb": copied / 1e6}


def rollback(args: argparse.Namespace, root: Path) -> Figures:
    with distant_kafka(root, "4.4") as (source, distance), cluster(root, args.nodes) as kontiki:
        timed(kontiki, f"link create l --source {distance.address}")
        timed(kontiki, "link promote l --producers-stopped")
        target = Client(source.driver, {"bootstrap.servers": kontiki.bootstrap()})
        target("write", {"batch.size": 0, "linger.ms": 0}, name="w", topic="t", limit=BATCHES)
        source.driver("join", name="w")
        distance.round_trip = 0.02
        estimate = kontiki.ask("link", "rollback", "l", "--dry-run")["estimated_seconds"]
        seconds = timed(kontiki, "link rollback l")
        assert source("end", topic="t") == BATCHES
        return {"seconds": seconds, "estimate_s": estimate, "batches_s": BATCHES / seconds}


def groups(args: argparse.Namespace, root: Path) -> Figures:
    with distant_kafka(root, "2.8") as (source, distance), cluster(root, args.nodes) as kontiki:
        for number in range(GROUPS):
            source("commit", topic="t", group=f"g{number}")
        distance.round_trip = 0.07
        timed(kontiki, f"link create l --source {distance.address}")
        seconds = timed(kontiki, "link promote l --producers-stopped")
        assert kontiki.ask("link", "describe", "l")["group_count"] == GROUPS
        return {"seconds": seconds}


def main() -> None:
    workloads = {"fail-back": fail_back, "rollback": rollback, "groups": groups}
    parser = options("bench-fail-back", tuple(workloads))
    parser.set_defaults(runs=1, megabytes=5000)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="of each cluster")
    args = parser.parse_args()
    results = Results(args)
    for name in list(args.workloads) * args.runs:
        with TemporaryDirectory(dir=results.out) as root:
            results.record(name, name, "link", partial(workloads[name], args, Path(root)))
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
