"""`make bench-link`: a cluster link and MirrorMaker 2 copy the same topics from Apache Kafka."""

import argparse
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import BINARY, DEADLINE, run, write_properties
from libraries import compiled, jars
from systems import SMALL_JVM, Client, Driver, Kafka, Kontiki, Settings, until

from brokers import JVM, cpu_seconds
from results import Figures, Results, between, options, run_interruptibly

WORKLOADS = ("copy", "lag", "cut-over", "memory")
LINK, MIRRORMAKER = COPIERS = ("link", "mirrormaker")
KAFKA_ALONE, KONTIKI_ALONE = ALONE = ("kafka-alone", "kontiki-alone")
SYSTEMS = COPIERS + ALONE
RECORD_SIZE = 1000
LAG_WARM_UP_SECONDS = 15
MIRRORMAKER_SETTINGS = {
    "clusters": "kafka, kontiki",
    "kafka->kontiki.enabled": "true",
    "kafka->kontiki.topics": "events, live",
    "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    "emit.heartbeats.enabled": "false",
    "sync.topic.acls.enabled": "false",
    "offset-syncs.topic.replication.factor": 1,
    "tasks.max": os.cpu_count(),
    "kontiki.producer.enable.idempotence": "true",
    "kontiki.producer.batch.size": 256 << 10,
}


def arguments() -> argparse.Namespace:
    parser = options("bench-link", WORKLOADS)
    parser.set_defaults(runs=1, seconds=15, megabytes=1000)
    add, codecs = parser.add_argument, ["gzip", "snappy", "lz4", "zstd"]
    add("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS, help="what to compare")
    add("--nodes", type=int, choices=[1, 3], default=3, help="nodes and replicas of Kontiki")
    add("--durability", choices=["fsync", "page-cache"], default="fsync", help="of Kontiki")
    add("--compression", choices=codecs, default="lz4", help="codec of the copied batches")
    add("--rate", type=between(1, 1000), default=10, help="MB/s of the lag workload")
    add("--partitions", type=between(1, 10_000), default=1000, help="partitions to cut over")
    return parser.parse_args()


@dataclass
class Bench:
    args: argparse.Namespace
    kafka: Kafka
    source: Client

    def create(self, topic: str, partitions: int, configs: Settings | None = None) -> None:
        self.source("create", topic=topic, partitions=partitions, replicas=1, configs=configs or {})
        until(f"{topic} exists", lambda: self.source("end", topic=topic) == 0)

    def produce(self, topic: str, records: int, flags: str, to: str = "") -> float:
        """Writes to Kafka by default. Returns the MB/s that it reached."""
        line = f"bench produce {topic} -n {records} -s {RECORD_SIZE} {flags} --timeout 120"
        servers = to or self.kafka.bootstrap()
        report = run(BINARY, *line.split(), "--bootstrap", servers, "--output=json")
        return float(json.loads(report)["produce"]["mb_per_second"])

    def fill(self, topic: str, megabytes: int, flags: str) -> None:
        self.create(topic, 12)
        self.produce(topic, megabytes * 1_000_000 // RECORD_SIZE, flags)
        os.sync()

    @contextmanager
    def cluster(self) -> Iterator[Kontiki]:
        with (
            TemporaryDirectory(dir=self.kafka.root) as root,
            Kontiki(Path(root), self.args.nodes) as kontiki,
        ):
            kontiki.launch({"log.durability": self.args.durability})
            kontiki.wait_until_healthy()
            yield kontiki

    def target(self, kontiki: Kontiki) -> Client:
        return Client(self.source.driver, {"bootstrap.servers": kontiki.bootstrap()})

    def link(self, kontiki: Kontiki, name: str, topic: str) -> None:
        kontiki.ask("link", "create", name, "--source", self.kafka.bootstrap(), "--topic", topic)

    def start_mirrormaker(self, kontiki: Kontiki) -> None:
        factors = ["", "checkpoints.topic.", "heartbeats.topic."]
        factors += ["offset.storage.", "status.storage.", "config.storage."]
        settings = {
            **MIRRORMAKER_SETTINGS,
            **{f"{it}replication.factor": self.args.nodes for it in factors},
            "kafka.bootstrap.servers": self.kafka.bootstrap(),
            "kontiki.bootstrap.servers": kontiki.bootstrap(),
            "kontiki.producer.compression.type": self.args.compression,
        }
        file = write_properties(kontiki.root / "mirrormaker.properties", settings)
        main = "org.apache.kafka.connect.mirror.MirrorMaker"
        java = ("java", *JVM, "-cp", jars("mirrormaker"))
        kontiki.spawn(MIRRORMAKER, file.with_suffix(".log"), *java, main, file)

    def wait_for_records(self, kontiki: Kontiki, topic: str, records: int) -> int:
        target = self.target(kontiki)

        def reached() -> int:
            end: int = target("end", topic=topic)
            return end if end >= records else 0

        return int(until(f"{topic} has {records} records", reached, pause=0.05))

    def copy(self, kontiki: Kontiki, system: str) -> Figures:
        """MirrorMaker's start and first third are left out. The link's creation is counted."""

        def sample() -> tuple[float, float, float]:
            pids = {name: it.pid for name, it in kontiki.processes.items()}
            worker = [pids[MIRRORMAKER]] if MIRRORMAKER in pids else []
            return time.monotonic(), cpu_seconds(pids.values()), cpu_seconds(worker)

        total = self.source("end", topic="events")
        skipped = 0 if system == LINK else self.wait_for_records(kontiki, "events", total // 3)
        assert skipped < total, "the copy ended within its warm-up; raise --megabytes"
        before = sample()
        if system == LINK:
            self.link(kontiki, "events", "events")
        self.wait_for_records(kontiki, "events", total)
        seconds, cpu, worker = (after - it for after, it in zip(sample(), before, strict=True))
        megabytes = (total - skipped) * RECORD_SIZE / 1e6
        figures = {"mb_s": megabytes / seconds, "seconds": seconds, "mb_s_core": megabytes / cpu}
        return figures | ({"mb_s_worker_core": megabytes / worker} if worker else {})

    def lag(self, kontiki: Kontiki, system: str) -> Figures:
        written = (kontiki if system == KONTIKI_ALONE else self.kafka).bootstrap()
        read = (self.kafka if system == KAFKA_ALONE else kontiki).bootstrap()
        if system == LINK:
            self.link(kontiki, "live", "live")
        elif system == KONTIKI_ALONE:
            config = "message.timestamp.type=LogAppendTime"
            kontiki.ask("topic", "create", "live", "--partitions=100", "--config", config)
        self.produce("live", 1000, "--keys 1000000", written)
        if system in COPIERS:
            self.wait_for_records(kontiki, "live", self.source("end", topic="live"))
        rate = self.args.rate * 1_000_000 // RECORD_SIZE
        counts = (LAG_WARM_UP_SECONDS * rate, self.args.seconds * rate)
        java = ["java", *SMALL_JVM, "-cp", compiled("kafka-4.4", "benches/comparison/Lag.java")]
        java += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
        command = [*java, "Lag", read, "live", *map(str, counts)]
        os.sync()
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as reader:
            try:
                assert reader.stdout and reader.stdout.readline() == "ready\n", "the reader failed"
                flags = f"--rate {rate} --payload random --linger-ms 5 --keys 1000000"
                reached = self.produce("live", sum(counts), flags, written)
                assert reader.wait(DEADLINE) == 0, "the reader failed"
                figures: Figures = json.loads(reader.stdout.read())
            finally:
                reader.kill()
        return figures | {"mb_s": reached}

    def cut_over(self, verb: str) -> Figures:
        with self.cluster() as kontiki:
            self.link(kontiki, "wide", "wide")
            kontiki.ask("link", "describe", "wide", "--wait")
            start = time.monotonic()
            report = kontiki.ask("link", verb, "wide", *(["--producers-stopped"] if verb == "promote" else []))
            seconds = time.monotonic() - start
        assert sum(it["state"] == "STOPPED" for it in report["partitions"]) == self.args.partitions
        return {"seconds": seconds}

    def memory(self, topic: str) -> Figures:
        with self.cluster() as kontiki:
            start = time.monotonic()
            self.link(kontiki, "backlog", topic)
            records = self.wait_for_records(kontiki, topic, self.source("end", topic=topic))
            rate = records * RECORD_SIZE / 1e6 / (time.monotonic() - start)
            peak = max(peak_megabytes(it.pid) for it in kontiki.processes.values())
        return {"mb_s": rate, "peak_mb": peak}


def peak_megabytes(pid: int) -> float:
    found = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found, "the node has exited"
    return int(found[1]) * 1024 / 1e6


def compare(bench: Bench, results: Results) -> None:
    """`copy` comes first, because it warms MirrorMaker up for `lag`."""
    args = bench.args
    if "copy" in args.workloads:
        bench.fill("events", args.megabytes, f"--payload events --compression {args.compression}")
    for system in list(args.systems) * args.runs:
        bench.create("live", 100, {"message.timestamp.type": "LogAppendTime"})
        with bench.cluster() as kontiki:
            if system == MIRRORMAKER:
                bench.start_mirrormaker(kontiki)
            for name, measure in (("copy", bench.copy), ("lag", bench.lag)):
                if name in args.workloads and (name == "lag" or system in COPIERS):
                    results.record(name, name, system, partial(measure, kontiki, system))
        bench.source("delete", topic="live")
        until("live is deleted", lambda: "live" not in bench.source("topics"))


def measure_link(bench: Bench, results: Results) -> None:
    args = bench.args
    if "cut-over" in args.workloads:
        bench.create("wide", args.partitions)
        bench.produce("wide", 20 * args.partitions, "--keys 1000000")
        for verb in ["promote", "failover"] * args.runs:
            workload = f"{verb}-{args.partitions}p"
            results.record("cut-over", workload, LINK, partial(bench.cut_over, verb))
    if "memory" in args.workloads:
        for megabytes in sorted({max(1, args.megabytes // 4), args.megabytes}):
            topic = f"behind-{megabytes}MB"
            bench.fill(topic, megabytes, "--payload random")
            for _ in range(args.runs):
                results.record("memory", topic, LINK, partial(bench.memory, topic))


def main() -> None:
    args = arguments()
    results = Results(args)
    with (
        TemporaryDirectory(dir=results.out) as work,
        Kafka(Path(work), "4.4", 1, JVM) as kafka,
        Driver(Path(work)) as driver,
    ):
        # Deleted topics must not be unlinked during a later workload.
        kafka.launch({"log.segment.delete.delay.ms": 0})
        bench = Bench(args, kafka, Client(driver, {"bootstrap.servers": kafka.bootstrap()}))
        until("Kafka is up", lambda: bench.source("brokers"))
        if {"copy", "lag"} & set(args.workloads):
            compare(bench, results)
        if LINK in args.systems:
            measure_link(bench, results)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
