"""`make bench-devices`: the cost of durability when each node has a device of its own.

A device is ext4 in memory. Each sync takes a fixed time longer, and syncs may overlap. The devices
can also stall in turn, or one of them can become slow.
"""

import os
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle, product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from cluster import run

from brokers import Brokers
from results import Figures, Results, between, options, run_interruptibly
from workloads import WORKLOADS as COMMANDS
from workloads import measure, writing

SIZE = "4G"
WORKLOADS = ["sync-1", "sync-4p-large", "5MBs-100p", "load-5MBs", "load-20MBs", "max-100B", "max-100p"]
MODES = {
    "fsync": "log.durability=fsync",
    "majority": "log.sync.replicas=majority",
    "page-cache": "log.durability=page-cache",
}
STALL_MS = 150
SLOW_SYNC_MS = 400
# The seconds of a workload before a device becomes slow.
CALM_SECONDS = 4


@contextmanager
def mounted(path: Path, *source: str | Path) -> Iterator[None]:
    path.mkdir()
    run("mount", *source, path)
    try:
        yield
    finally:
        run("umount", "--lazy", path)


def delay_syncs(brokers: Brokers, node: int, sync_ms: int) -> None:
    parent = brokers.processes[node].stdin
    assert parent
    os.write(parent.fileno(), f"sync-delay {sync_ms}\n".encode())


@contextmanager
def cluster(work: Path, count: int, mode: str, sync_ms: int) -> Iterator[Brokers]:
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory(dir=work)), "memory")
        stack.enter_context(mounted(root, "-t", "tmpfs", "-o", "size=75%", "tmpfs"))
        for node in range(1, count + 1):
            image = root / f"{node}.img"
            run("mkfs.ext4", "-q", image, SIZE)
            stack.enter_context(mounted(root / str(node), "-o", "loop", image))
        brokers = stack.enter_context(Brokers(root, count))
        for node in brokers.voters:
            brokers.start(node, "--set", MODES[mode])
            delay_syncs(brokers, node, sync_ms)
        brokers.wait_until_ready()
        yield brokers


def measure_stalling(brokers: Brokers, name: str, seconds: int, sync_ms: int) -> Figures:
    """Once a second, the next device stalls the syncs that begin within 20 ms."""
    done = threading.Event()

    def stall() -> None:
        for node in cycle(brokers.voters):
            delay_syncs(brokers, node, STALL_MS)
            done.wait(0.02)
            delay_syncs(brokers, node, sync_ms)
            if done.wait(0.98):
                return

    thread = threading.Thread(target=stall)
    thread.start()
    try:
        return measure(brokers, name, seconds, 0)
    finally:
        done.set()
        thread.join()


def measure_slow(brokers: Brokers, name: str, seconds: int, sync_ms: int) -> Figures:
    """One device becomes slow. Counts the seconds in which the median write takes twice as long."""
    slowdown = threading.Timer(CALM_SECONDS, delay_syncs, (brokers, 1, SLOW_SYNC_MS))
    slowdown.start()
    try:
        report = brokers.ask(writing(brokers, COMMANDS[name], CALM_SECONDS + seconds))
    finally:
        slowdown.cancel()
        delay_syncs(brokers, 1, sync_ms)
    # A second without an acknowledgement has no latency.
    latencies = [it["produce"]["latency_ms"] for it in report["intervals"][:-1]]
    medians = [it["p50"] if it else 1000 for it in latencies]
    usual = median(medians[: CALM_SECONDS - 1])
    slow = sum(it > 2 * usual for it in medians[CALM_SECONDS - 1 :])
    return {"seconds": slow, "p50_ms": usual, "worst_p50_ms": max(medians[CALM_SECONDS - 1 :])}


def measure_calm(brokers: Brokers, name: str, seconds: int, _sync_ms: int) -> Figures:
    return measure(brokers, name, seconds, 0)


DISKS = {"calm": measure_calm, "stalling": measure_stalling, "slow": measure_slow}


def main() -> None:
    parser = options("bench-devices", WORKLOADS, has_size=False)
    add = parser.add_argument
    add("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3], help="cluster sizes")
    add("--durability", nargs="+", choices=MODES, default=list(MODES), help="what to compare")
    add("--disks", nargs="+", choices=DISKS, default=["calm"], help="how the devices behave")
    add("--sync-ms", type=between(0, 100), default=2, help="added to each sync")
    args = parser.parse_args()
    if os.geteuid():
        parser.error("mounting the devices needs root")
    results = Results(args)
    for _, count, mode, disks in product(range(args.runs), args.nodes, args.durability, args.disks):
        if mode == "majority" and count == 1:
            continue
        section = f"nodes-{count}" if disks == "calm" else f"nodes-{count}-{disks}"
        with cluster(results.out, count, mode, args.sync_ms) as brokers:
            for name in args.workloads:
                measurement = partial(DISKS[disks], brokers, name, args.seconds, args.sync_ms)
                results.record(section, name, mode, measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
