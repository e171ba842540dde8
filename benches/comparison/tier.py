"""`make bench-tier`: tiered storage of Kontiki, and of Apache Kafka with LocalTieredStorage."""

import argparse
import json
import math
import os
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from cluster import BINARY, wait
from systems import DriverError, Settings, until
from tests.tier.slow_s3 import slow_s3
from tests.tier.tiered import (
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MIB,
    TIERED,
    TierClient,
    TierDriver,
    TieredKafka,
    TieredKontiki,
)

from brokers import JVM
from results import COLUMNS, Figures, Results, between, options, run_interruptibly

KONTIKI, KAFKA = SYSTEMS = ("kontiki", "kafka")
RECORD_SIZE = 1000
# What Kontiki takes for a tiered topic that sets none. Kafka would take 1 GiB.
SEGMENT_BYTES = 128 * MIB
PATIENCE_SECONDS = 1800
COLUMNS.update(
    copied_mb="Copied MB",
    uploading_ratio="p99 uploading / untiered",
    outage_ratio="p99 in outage / untiered",
    noise_ratio="p99 untiered again / untiered",
    first_ms="First record ms",
    gets="GETs",
    downloaded_mb="Downloaded MB",
    idle_mb="Idle MB",
    upload_peak_mb="Peak MB of the upload",
    cache_mb="Cache MB",
    backup_seconds="Backup s",
    restore_seconds="Restore s",
    readable_seconds="All partitions read s",
    objects="Objects",
    upload_rate="Objects per partition and minute",
    failover_seconds="Failover s",
    untiered_seconds="Untiered failover s",
    check_seconds="Check s",
)


def arguments() -> argparse.Namespace:
    parser = options("bench-tier", WORKLOADS)
    parser.set_defaults(runs=1, seconds=30, megabytes=2000)
    add = parser.add_argument
    add("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="what to compare")
    add("--replica-mib", type=between(8, 1 << 20), default=10_240, help="size of `replica`")
    add("--nodes", type=int, choices=[1, 3], default=3, help="brokers and replicas of `produce`")
    add("--rate", type=between(1, 1000), default=10, help="MB/s of `produce`")
    add("--windows", type=between(1, 100), default=3, help="of --seconds in each phase of `produce`")
    add("--outage-seconds", type=between(2, 3600), help="of `produce`, instead of --windows")
    add("--partitions", type=between(1, 10_000), default=100, help="of `cold` and `objects`")
    add("--objects", type=between(1, 10_000_000), default=100_000, help="of `objects`")
    add("--get-ms", type=between(0, 10_000), default=50, help="delay of a GET of the S3 mock")
    add("--cache-mib", type=between(1, 4096), default=256, help="remote.log.cache.bytes")
    add("--restore-partitions", type=between(1, 10_000), default=1000, help="of `restore`")
    add("--restore-tail-mib", type=between(1, 1 << 16), default=512, help="all tails of `restore`")
    add("--store", type=Path, help="an existing directory for the store, if not --out")
    add("--durability", choices=["fsync", "page-cache"], default="fsync", help="of Kontiki")
    return parser.parse_args()


@dataclass
class Bench:
    system: TieredKafka | TieredKontiki
    client: TierClient
    store: Path

    def run(self, line: str) -> Any:
        """`kontiki bench` is the client of both systems."""
        command = [BINARY, "bench", *line.split(), "--bootstrap", self.system.bootstrap()]
        command += ["--timeout", "120", "--output", "json"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{line}: exit {done.returncode}: {done.stderr}"
        report = json.loads(done.stdout)
        assert not report["errors"], f"{line}: {report['first_error']}"
        return report[report["mode"]]

    def write(self, topic: str, size: int, flags: str = "") -> int:
        records = size // RECORD_SIZE
        self.run(f"produce {topic} -n {records} -s {RECORD_SIZE} --payload random {flags}")
        return records

    def read(self, topic: str, records: int) -> Figures:
        report = self.run(f"consume {topic} -n {records}")
        assert report["records"] >= records, f"read {report['records']} of {records} records"
        return {"mb_s": report["mb_per_second"], "seconds": report["seconds"]}

    def tier(self, topic: str, partitions: int, size: int) -> int:
        """Writes a topic to the store, and leaves none of it on the broker. Returns its records."""
        self.client.create(topic, [[1]] * partitions, {**TIERED, "segment.bytes": SEGMENT_BYTES})
        records = self.write(topic, size)
        self.evict(topic, partitions)
        return records

    def evict(self, topic: str, partitions: int) -> None:
        self.client("configure", topic=topic, configs={"local.retention.ms": 1})
        local = set(range(partitions))

        def is_evicted() -> bool:
            offset = partial(self.client.offset, topic)
            local.difference_update(
                [it for it in local if offset(EARLIEST_LOCAL, it) == offset(LATEST, it)]
            )
            return not local

        patiently(f"{topic} is evicted", is_evicted)
        os.sync()

    @contextmanager
    def outage(self) -> Iterator[None]:
        """A file takes the directory's place, because Kafka would create it again."""
        away = self.store.rename(self.store.with_name("away"))
        self.store.touch()
        try:
            yield
        finally:
            self.store.unlink()
            away.rename(self.store)


def patiently(what: str, condition: Callable[[], bool], pause: float = 0.5) -> None:
    wait(what, condition, retried=DriverError, seconds=PATIENCE_SECONDS, pause=pause)


@contextmanager
def started(
    args: argparse.Namespace, name: str, nodes: int, own: Settings | None = None
) -> Iterator[Bench]:
    intervals = ("remote.log.manager.task.interval.ms", "log.retention.check.interval.ms")
    settings: dict[str, object] = dict.fromkeys(intervals, 1000)
    if name == KAFKA:
        settings["follower.fetch.last.tiered.offset.enable"] = "true"
        settings["log.segment.delete.delay.ms"] = 0
    else:
        settings["remote.log.cache.bytes"] = args.cache_mib * MIB
        settings["log.durability"] = args.durability
    with (
        TemporaryDirectory(dir=args.out.resolve()) as work,
        TemporaryDirectory(dir=(args.store or args.out).resolve()) as stores,
    ):
        root, store = Path(work), Path(stores, "store")
        store.mkdir()
        system = TieredKafka(root, nodes, JVM) if name == KAFKA else TieredKontiki(root, nodes)
        with system, TierDriver(root, JVM) as driver:
            system.launch_on(store, {**settings, **(own or {})})
            client = TierClient(driver, system.bootstrap())
            until(f"{name} is up", lambda: len(client("brokers")) == nodes)
            yield Bench(system, client, store)


def replica(args: argparse.Namespace, name: str) -> Figures:
    size = args.replica_mib * MIB
    configs = {
        "segment.bytes": min(SEGMENT_BYTES, size // 8),
        "local.retention.bytes": size // 4,
    }
    with started(args, name, 2) as bench:
        system, client = bench.system, bench.client
        client.create("large", [[1]], {**TIERED, **configs})
        bench.write("large", size)
        tail = max(system.segments(1, "large"))
        patiently("it is uploaded", lambda: client.offset("large", LATEST_TIERED) >= tail - 1)
        os.sync()

        def is_in_sync() -> bool:
            return 2 in client("partitions", topic="large")[0]["isr"]

        start = time.monotonic()
        client("reassign", topic="large", replicas=[1, 2])
        patiently("the new replica is in sync", is_in_sync, pause=0.02)
        seconds = time.monotonic() - start
        if isinstance(system, TieredKontiki):
            copied = system.metric(2, "kontiki_broker_replicated_in_bytes_total")
        else:
            copied = sum(system.segments(2, "large").values())
    return {"seconds": seconds, "copied_mb": copied / 1e6}


def produce(args: argparse.Namespace, name: str) -> Figures:
    """Compares medians of equal windows, in each of which a partition rolls about five times."""
    nodes, rate = list(range(1, args.nodes + 1)), args.rate * 1_000_000 // RECORD_SIZE
    replicas = [nodes[it:] + nodes[:it] for it in range(3)]
    segment = max(MIB, min(SEGMENT_BYTES, args.rate * args.seconds * MIB // 16))
    with started(args, name, args.nodes) as bench:

        def p99(topic: str) -> float:
            os.sync()
            flags = f"--rate {rate} -s {RECORD_SIZE} --payload random --warmup 2s -d {args.seconds}s"
            return float(bench.run(f"produce {topic} {flags}")["latency_ms"]["p99"])

        def wait_until_uploaded(topic: str) -> None:
            def is_uploaded(it: int) -> bool:
                tail = max(bench.system.segments(replicas[it][0], topic, it))
                return bench.client.offset(topic, LATEST_TIERED, it) >= tail - 1 >= 0

            until(f"{topic} is uploaded", lambda: all(map(is_uploaded, range(3))))

        for topic, configs in (("untiered", {}), ("uploading", TIERED), ("outage", TIERED)):
            bench.client.create(topic, replicas, {"segment.bytes": segment, **configs})
        p99("uploading")
        before, uploading = [], []
        for _ in range(args.windows):
            wait_until_uploaded("uploading")
            before.append(p99("untiered"))
            uploaded = bench.client.offset("uploading", LATEST_TIERED)
            uploading.append(p99("uploading"))
            assert bench.client.offset("uploading", LATEST_TIERED) > uploaded, "nothing was uploaded"
        wait_until_uploaded("uploading")
        with bench.outage():
            windows = math.ceil(args.outage_seconds / args.seconds) if args.outage_seconds else args.windows
            outage = [p99("outage") for _ in range(windows)]
            assert bench.client.offset("outage", LATEST_TIERED) < 0, "the outage had no effect"
        wait_until_uploaded("outage")
        after = [p99("untiered") for _ in range(args.windows)]
    print(f"p99 ms of each window: {before=} {uploading=} {outage=} {after=}", flush=True)
    untiered = median(before + after)
    return {
        "p99_ms": untiered,
        "uploading_ratio": median(uploading) / median(before),
        "outage_ratio": median(outage) / untiered,
        "noise_ratio": median(after) / median(before),
    }


def cold(args: argparse.Namespace, name: str) -> Figures:
    """A tenth as large a topic is read first, which warms up Kafka's JVM."""
    size = args.megabytes * 1_000_000
    with started(args, name, 1) as bench:
        bench.read("warm-up", bench.tier("warm-up", 1, size // 10))
        return bench.read("cold", bench.tier("cold", args.partitions, size))


def slow_store(args: argparse.Namespace, name: str) -> Figures:
    """Kafka's consumer reads, after it has warmed up on an untiered topic."""
    size = args.megabytes * 1_000_000
    with slow_s3(args.get_ms / 1000) as store, started(args, name, 1, store.settings()) as bench:
        bench.client.create("warm-up", [[1]], {})
        bench.client("drain", topic="warm-up", records=bench.write("warm-up", size // 10))
        records = bench.tier("cold", 1, size)
        store.gets.clear()
        figures: Figures = bench.client("drain", topic="cold", records=records)
        return figures | {"gets": len(store.gets), "downloaded_mb": sum(store.gets) / 1e6}


def small_objects(args: argparse.Namespace, name: str) -> Figures:
    with slow_s3(0) as store, started(args, name, 1, store.settings()) as bench:
        bench.client.create("small", [[1]], {**TIERED, "segment.ms": 1})
        records = sum(bench.write("small", RECORD_SIZE) for _ in range(300))
        bench.evict("small", 1)
        store.delay = args.get_ms / 1000
        store.gets.clear()
        start = time.monotonic()
        bench.read("small", records)
        seconds = time.monotonic() - start
        stored = sum(it.endswith(".data") for it in store.objects.copy())
        return {"seconds": seconds, "gets": len(store.gets), "objects": stored}


def replay(args: argparse.Namespace, name: str) -> Figures:
    """The records are older than the local retention when they arrive."""
    partitions, minutes = 20, 2.5
    with started(args, name, 1) as bench:
        configs = {**TIERED, "local.retention.ms": 3_600_000}
        bench.client.create("replay", [[1]] * partitions, configs)
        end = time.monotonic() + 60 * minutes
        while time.monotonic() < end:
            old = [int(time.time() - 7200) * 1000]
            bench.client("write", topic="replay", rounds=1, records=5, size=100, timestamps=old)
            time.sleep(1)
        stored = len(list(bench.store.glob("**/*.data")))
        assert stored, "nothing was uploaded"
        return {"objects": stored, "upload_rate": stored / partitions / minutes}


def memory(args: argparse.Namespace, name: str) -> Figures:
    with started(args, name, 1) as bench:
        pid = bench.system.processes[1].pid
        figures = {"cache_mb": args.cache_mib * MIB / 1e6, "idle_mb": megabytes(pid)}
        with peak(pid, figures, "upload_peak_mb"):
            records = bench.tier("cold", 10, 10 * args.cache_mib * MIB)
        with peak(pid, figures, "peak_mb"):
            figures["mb_s"] = bench.read("cold", records)["mb_s"]
    return figures


def restore(args: argparse.Namespace, name: str) -> Figures:
    topic, count = "restore", args.restore_partitions
    replicas = [[1 + (it + rank) % 3 for rank in range(3)] for it in range(count)]

    def end_offsets(client: TierClient) -> list[int]:
        return [client.offset(topic, LATEST, it) for it in range(count)]

    with started(args, name, 3) as bench:
        old = bench.system
        assert isinstance(old, TieredKontiki)

        def spread(size: int) -> None:
            """Batches rotate over the partitions, so each gets several."""
            batch = max(RECORD_SIZE, min(256 << 10, size // count // 4))
            bench.write(topic, size, f"--batch-size {batch}")

        bench.client.create(topic, replicas, {**TIERED, "segment.bytes": SEGMENT_BYTES})
        spread(args.megabytes * 1_000_000)
        bench.evict(topic, count)
        uploaded = end_offsets(bench.client)
        assert all(uploaded), "a partition has no object; raise --megabytes"
        bench.client("configure", topic=topic, configs={"local.retention.ms": None})
        spread(args.restore_tail_mib * MIB)
        ends = end_offsets(bench.client)
        tails = [ends[it["partition"]] - it["tiered_end_offset"] for it in old.tiers(topic)]
        assert all(tails), "a partition has no tail; raise --restore-tail-mib"
        # This warms up the consumer's JVM.
        bench.client("first-records", topic=topic)
        os.sync()

        flags = list(old.flags)
        backup_seconds = back_up_once(old)
        for node in old.voters:
            old.kill(node)
        os.sync()

        with TieredKontiki(old.root / "new") as new:
            for node in new.voters:
                new.start(node, *flags)
            new.wait_until_healthy()
            client = TierClient(bench.client.driver, new.bootstrap())
            start = time.monotonic()
            report = new.ask("restore", bench.store.as_uri())
            restored = time.monotonic()
            firsts = client("first-records", topic=topic)
            read = time.monotonic()
            assert report["tiered_size"] > 0, "the backup refers to no object"
            assert firsts == [0] * count, "a partition does not begin at offset 0"
            assert end_offsets(client) == ends, "the end offsets differ"
    return {
        "backup_seconds": backup_seconds,
        "restore_seconds": restored - start,
        "readable_seconds": read - start,
    }


def objects(args: argparse.Namespace, name: str) -> Figures:
    """Node 1 leads every partition of a tiered and an untiered topic, and is killed."""
    count, topics = args.partitions, ("tiered", "untiered")
    with started(args, name, 3, {"remote.log.manager.task.interval.ms": 200}) as bench:
        system, client = bench.system, bench.client
        assert isinstance(system, TieredKontiki)
        client.create("untiered", [[1, 2, 3]] * count, {})
        # A segment, and so an object, gets a few records.
        configs = {**TIERED, "segment.ms": 1, "file.delete.delay.ms": 0}
        client.create("tiered", [[1]] * count, configs)
        stored = 0
        while stored < args.objects:
            bench.run(f"produce tiered -n {min(args.objects, 200 * count)} -s 10 --batch-size 1")
            bench.evict("tiered", count)
            stored = sum(it["objects"] for it in system.tiers("tiered"))
        for partition in range(count):
            client("reassign", topic="tiered", partition=partition, replicas=[1, 2, 3])
        patiently(
            "the new replicas are in sync",
            lambda: all(len(it["isr"]) == 3 for it in client("partitions", topic="tiered")),
        )

        def write_to_all(topic: str) -> float:
            bench.run(f"produce {topic} -n {count} -s 10 --batch-size 1")
            return time.monotonic() - start

        figures: Figures = {"objects": stored}
        with peak(system.processes[2].pid, figures, "peak_mb"), ThreadPoolExecutor(2) as pool:
            start = time.monotonic()
            system.kill(1)
            figures["failover_seconds"], figures["untiered_seconds"] = pool.map(
                write_to_all, topics
            )
            assert client("first-records", topic="tiered") == [0] * count, "a record is missing"
            figures["readable_seconds"] = time.monotonic() - start
            system.ask("tier", "check", "tiered")
            figures["check_seconds"] = time.monotonic() - start - figures["readable_seconds"]
    return figures


def back_up_once(system: TieredKontiki) -> float:
    """Restarts node 1 with a schedule whose first backup is due at once. Times it from its cut."""
    system.flags += ["--set", "remote.backup.interval.ms=86400000"]
    system.restart(1)
    log = system.log_files[1]
    patiently("it is backed up", lambda: "scheduled backup written" in log.read_text(), pause=0.05)
    written = time.time()
    taken_ms = until("it is reported", lambda: (system.describe()["backups"] or {}).get("taken_ms"))
    return written - float(taken_ms) / 1000


def megabytes(pid: int) -> float:
    """Resident memory and memfd files. Those that are mapped count once."""
    status = Path(f"/proc/{pid}/status").read_text()
    resident = sum(map(int, re.findall(r"Rss(?:Anon|File):\s+(\d+) kB", status)))
    assert resident, "the node has exited"
    blocks = {}
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if os.readlink(link).startswith("/memfd:"):
                found = link.stat()
                blocks[found.st_ino] = found.st_blocks
    return (resident * 1024 + sum(blocks.values()) * 512) / 1e6


@contextmanager
def peak(pid: int, figures: Figures, key: str) -> Iterator[None]:
    is_over = threading.Event()

    def sample() -> float:
        largest = megabytes(pid)
        while not is_over.wait(0.02):
            largest = max(largest, megabytes(pid))
        return max(largest, megabytes(pid))

    with ThreadPoolExecutor(1) as pool:
        sampled = pool.submit(sample)
        try:
            yield
        finally:
            is_over.set()
        figures[key] = sampled.result()


# Each measure, and the systems that have it.
WORKLOADS: dict[str, tuple[Callable[[argparse.Namespace, str], Figures], tuple[str, ...]]] = {
    "replica": (replica, SYSTEMS),
    "produce": (produce, SYSTEMS),
    "cold": (cold, SYSTEMS),
    "slow-store": (slow_store, (KONTIKI,)),
    "small-objects": (small_objects, (KONTIKI,)),
    "replay": (replay, (KONTIKI,)),
    "memory": (memory, (KONTIKI,)),
    "restore": (restore, (KONTIKI,)),
    "objects": (objects, (KONTIKI,)),
}


def main() -> None:
    args = arguments()
    results = Results(args)
    for workload in args.workloads:
        measure, systems = WORKLOADS[workload]
        for name in [it for it in args.systems if it in systems] * args.runs:
            results.record(workload, workload, name, partial(measure, args, name))
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
