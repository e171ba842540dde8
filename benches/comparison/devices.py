"""`make bench-devices`: the cost of durability when each node has a device of its own.

A device is ext4 in memory. Each sync takes a fixed time longer, and syncs may overlap.
"""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import run

from brokers import Brokers
from results import Results, between, options, run_interruptibly
from workloads import measure

SIZE = "4G"
WORKLOADS = ["sync-1", "sync-4p-large", "5MBs-100p", "load-20MBs", "max-100B", "max-100p"]


@contextmanager
def mounted(path: Path, *source: str | Path) -> Iterator[None]:
    path.mkdir()
    run("mount", *source, path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


@contextmanager
def cluster(work: Path, count: int, durability: str, sync_ms: int) -> Iterator[Brokers]:
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory(dir=work)), "memory")
        stack.enter_context(mounted(root, "-t", "tmpfs", "-o", "size=75%", "tmpfs"))
        for node in range(1, count + 1):
            image = root / f"{node}.img"
            run("mkfs.ext4", "-q", image, SIZE)
            stack.enter_context(mounted(root / str(node), "-o", "loop", image))
        brokers = stack.enter_context(Brokers(root, count))
        for node in brokers.voters:
            brokers.start(node, "--set", f"log.durability={durability}")
            parent = brokers.processes[node].stdin
            assert parent
            os.write(parent.fileno(), f"sync-delay {sync_ms}\n".encode())
        brokers.wait_until_ready()
        yield brokers


def main() -> None:
    parser = options("bench-devices", WORKLOADS, has_size=False)
    add, modes = parser.add_argument, ["fsync", "page-cache"]
    add("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3], help="cluster sizes")
    add("--durability", nargs="+", choices=modes, default=modes, help="what to compare")
    add("--sync-ms", type=between(0, 100), default=2, help="added to each sync")
    args = parser.parse_args()
    if os.geteuid():
        parser.error("mounting the devices needs root")
    results = Results(args)
    for _, count, mode in product(range(args.runs), args.nodes, args.durability):
        with cluster(results.out, count, mode, args.sync_ms) as brokers:
            for name in args.workloads:
                measurement = partial(measure, brokers, name, args.seconds, 0)
                results.record(f"nodes-{count}", name, mode, measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
