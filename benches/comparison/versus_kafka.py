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
from brokers import Brokers, install_kafka
from results import Figures, Results, between, options, run_interruptibly
from workloads import WARM_UPS, WORKLOADS, measure, writing

SYSTEMS = ["kontiki", "kontiki-cache", "kafka", "kafka-flush"]


def arguments() -> argparse.Namespace:
    parser = options("bench-kafka", WORKLOADS)
    add = parser.add_argument
    add("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="what to compare")
    add("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3], help="cluster sizes")
    add("--baseline", metavar="BINARY", help="also measure this Kontiki, with its defaults")
    add("--warmup", type=between(0, 120), default=20, help="seconds of each of three warm-up loads")
    args = parser.parse_args()
    needs_java = any(it.startswith("kafka") for it in args.systems)
    for program in filter(None, [BINARY, args.baseline, "java" if needs_java else None]):
        if not shutil.which(program):
            parser.error(f"cannot run {program}")
    if args.baseline:
        args.systems = [*args.systems, "baseline"]
    return args


@contextmanager
def warm_cluster(
    args: argparse.Namespace, work: Path, system: str, count: int
) -> Iterator[Brokers]:
    binary = args.baseline if system == "baseline" else BINARY
    with TemporaryDirectory(dir=work) as root, Brokers(Path(root), count, binary) as brokers:
        if system == "kafka-flush":
            brokers.topic_configs.append("flush.messages=1")
        for node in brokers.voters:
            if system.startswith("kafka"):
                brokers.start_kafka(node, install_kafka(work))
            elif system == "kontiki-cache":
                brokers.start(node, "--set", "log.durability=page-cache")
            else:
                brokers.start(node)
        brokers.wait_until_ready()
        for line in WARM_UPS if args.warmup else ():
            brokers.ask(writing(brokers, line, args.warmup))
        yield brokers


def disk_limit(work: Path, count: int, seconds: int) -> Figures:
    return {"mb_s": disk.limit_mb_s(work, count, seconds)}


def main() -> None:
    args = arguments()
    results = Results(args)
    with TemporaryDirectory(dir=results.out) as work:
        # Systems take turns, so that a slow period of the machine does not hit one in every run.
        for _, count in product(range(args.runs), args.nodes):
            record = partial(results.record, f"nodes-{count}")
            record("disk-limit", "disk", partial(disk_limit, Path(work), count, args.seconds))
            for system in args.systems:
                with warm_cluster(args, Path(work), system, count) as brokers:
                    for name in (it for it in WORKLOADS if it in args.workloads):
                        run = partial(measure, brokers, name, args.seconds, args.megabytes)
                        record(name, system, run)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
