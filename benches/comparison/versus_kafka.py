"""`make bench-kafka`: the same workloads in the same order against Kontiki and Apache Kafka."""

import argparse
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import BINARY

import disk
from brokers import RETENTION_CHECK, Brokers, install_kafka
from results import Figures, Results, between, options, run_interruptibly
from workloads import WARM_UPS, WORKLOADS, measure, writing

SYSTEMS = ["kontiki", "kontiki-cache", "kafka", "kafka-flush"]
REFERENCES = ("kontiki-cache", "baseline")
# Kontiki compiles nothing at run time: its warm-up only creates the journal and internal topics.
KONTIKI_WARM_UP_SECONDS = 2


def arguments() -> argparse.Namespace:
    parser = options("bench-kafka", WORKLOADS)
    add = parser.add_argument
    add("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="what to compare")
    add("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3], help="cluster sizes")
    add("--baseline", metavar="BINARY", help="also measure this Kontiki, with its defaults")
    add("--warmup", type=between(0, 120), default=20, help="seconds of each of Kafka's warm-ups")
    add(
        "--reference-workloads",
        nargs="+",
        choices=WORKLOADS,
        default=list(WORKLOADS),
        metavar="NAME",
        help="those of the workloads that kontiki-cache and the baseline run",
    )
    args = parser.parse_args()
    needs_java = any(it.startswith("kafka") for it in args.systems)
    for program in filter(None, [BINARY, args.baseline, "java" if needs_java else None]):
        if not shutil.which(program):
            parser.error(f"cannot run {program}")
    if args.baseline:
        args.systems = [*args.systems, "baseline"]
    return args


def clusters(systems: list[str]) -> dict[str, list[str]]:
    """The systems that each cluster serves. `flush.messages` is a topic config."""
    shared: dict[str, list[str]] = {}
    for system in systems:
        shared.setdefault(system.removesuffix("-flush"), []).append(system)
    return shared


@contextmanager
def warm_cluster(args: argparse.Namespace, work: Path, kind: str, count: int) -> Iterator[Brokers]:
    binary = args.baseline if kind == "baseline" else BINARY
    retention = ("--set", "=".join(RETENTION_CHECK))
    with TemporaryDirectory(dir=work) as root, Brokers(Path(root), count, binary) as brokers:
        for node in brokers.voters:
            if kind == "kafka":
                brokers.start_kafka(node, install_kafka(work))
            elif kind == "kontiki-cache":
                brokers.start(node, *retention, "--set", "log.durability=page-cache")
            else:
                brokers.start(node, *retention)
        brokers.wait_until_ready()
        seconds = args.warmup if kind == "kafka" else min(args.warmup, KONTIKI_WARM_UP_SECONDS)
        for line in WARM_UPS if seconds else ():
            brokers.ask(writing(brokers, line, seconds))
        yield brokers


def schedule(args: argparse.Namespace, systems: list[str]) -> Iterator[tuple[str, str]]:
    """Workloads and systems of one cluster, with all latency runs before the bulk runs."""
    for name, system in product(WORKLOADS, systems):
        is_left_out = system in REFERENCES and name not in args.reference_workloads
        if name in args.workloads and not is_left_out:
            yield name, system


def disk_limit(work: Path, count: int, seconds: int) -> Figures:
    return {"mb_s": disk.limit_mb_s(work, count, seconds)}


def main() -> None:
    args = arguments()
    results = Results(args)
    with TemporaryDirectory(dir=results.out) as work:
        # Systems take turns, so that a slow period of the machine does not hit one in every run.
        for _, count in product(range(args.runs), args.nodes):
            record = partial(results.record, f"nodes-{count}")
            for kind, systems in clusters(args.systems).items():
                with warm_cluster(args, Path(work), kind, count) as brokers:
                    for name, system in schedule(args, systems):
                        brokers.flushes = system == "kafka-flush"
                        run = partial(measure, brokers, name, args.seconds, args.megabytes)
                        record(name, system, run)
        # Last, because freeing its files stalls the disk for the next workload.
        for _, count in product(range(args.runs), args.nodes):
            limit = partial(disk_limit, Path(work), count, args.seconds)
            results.record(f"nodes-{count}", "disk-limit", "disk", limit)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
