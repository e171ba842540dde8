"""Kafka and Kontiki with tiering, and the Java clients. `make bench-tier` uses them too."""

import contextlib
import json
import os
import re
import subprocess
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cluster import DEADLINE
from libraries import POMS, compiled, jars
from systems import SMALL_JVM, Client, Driver, Kafka, Kontiki, Settings, until

POMS["kafka-store"] = "tests/tier"
MIB = 1 << 20
# The special times of ListOffsets.
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)
TIERED = {"remote.storage.enable": "true"}
QUICK = {"remote.log.manager.task.interval.ms": 200, "log.retention.check.interval.ms": 200}


class TierDriver(Driver):
    def __init__(self, root: Path, jvm: Sequence[str] = SMALL_JVM) -> None:
        class_path = compiled("kafka-4.4", "tests/tier/TierDriver.java", "tests/tier/Records.java")
        command = ["java", *jvm, "-Dorg.slf4j.simpleLogger.showDateTime=true"]
        with (root / "driver.log").open("w") as log:
            self.process = subprocess.Popen(
                [*command, "-cp", class_path, "TierDriver"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )


class TierClient(Client):
    def __init__(self, driver: Driver, bootstrap: str) -> None:
        super().__init__(driver, {"bootstrap.servers": bootstrap})

    def create(self, topic: str, replicas: Sequence[Sequence[int]], configs: Settings) -> None:
        """`replicas` has the brokers of each partition."""
        self("create", topic=topic, replicas=replicas, configs=configs)
        last = len(replicas) - 1
        until(f"{topic} exists", lambda: self.offset(topic, LATEST, last) == 0, pause=0.05)

    def offset(self, topic: str, time: int, partition: int = 0) -> int:
        return int(self("offset", topic=topic, partition=partition, time=time)[0])

    def read(self, topic: str, isolation: str = "read_uncommitted") -> Any:
        self("start-reading", {"isolation.level": isolation}, name=topic, topic=topic)
        return self("finish-reading", name=topic)


class TieredKafka(Kafka):
    """Kafka 4.4 with LocalTieredStorage."""

    def __init__(self, root: Path, count: int, jvm: Sequence[str] = SMALL_JVM) -> None:
        super().__init__(root, "4.4", count, jvm)
        self.java = ("java", *jvm, "-cp", jars("kafka-4.4") + os.pathsep + jars("kafka-store"))

    def launch_on(self, store: Path, settings: Settings) -> None:
        plug_in = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
        tiering = {
            "remote.log.storage.system.enable": "true",
            "remote.log.storage.manager.class.name": plug_in,
            "rsm.config.dir": store,
            "remote.log.metadata.manager.listener.name": "PLAINTEXT",
            "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
            "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
            "rlmm.config.remote.log.metadata.topic.min.isr": 1,
            "log.initial.task.delay.ms": 0,
        }
        self.launch({**tiering, **settings})

    def restart(self, node: int) -> None:
        stop(self.processes[node])
        self.start(node)

    def segments(self, node: int, topic: str, partition: int = 0) -> dict[int, int]:
        return segments(self.root / f"kafka-{node}", topic, partition)


class TieredKontiki(Kontiki):
    def __init__(self, root: Path, count: int = 3) -> None:
        root.mkdir(exist_ok=True)
        super().__init__(root, count)

    def launch_on(self, store: Path, settings: Settings) -> None:
        self.launch({"remote.storage.url": store.as_uri(), **settings})

    def restart(self, node: int) -> None:
        stop(self.processes[node])
        self.start(node, *self.flags)

    def segments(self, node: int, topic: str, partition: int = 0) -> dict[int, int]:
        return segments(self.root / str(node), topic, partition)

    def tiers(self, topic: str) -> list[dict[str, Any]]:
        """The rows of `tier describe`, by partition. It may exit with an error in an outage."""
        return sorted(self.describe(topic)["partitions"], key=lambda it: it["partition"])

    def describe(self, *topic: str) -> Any:
        done = self.attempt("tier", "describe", *topic, "--output", "json")
        assert done.stdout, self.outputs[-1]
        return json.loads(done.stdout)

    def metric(self, node: int, name: str) -> float:
        """The sum over all labels."""
        with urllib.request.urlopen(f"{self.url(node)}/metrics", timeout=30) as response:
            values = re.findall(rf"(?m)^{name}(?:{{.*}})? (\S+)$", response.read().decode())
        assert values, f"node {node} has no metric {name}"
        return sum(map(float, values))

    def total(self, name: str) -> float:
        return sum(self.metric(node, name) for node in self.voters)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    process.wait(DEADLINE)


def segments(data: Path, topic: str, partition: int) -> dict[int, int]:
    """The size of each local segment by its base offset, in order."""
    found = {}
    for file in data.glob(f"**/{topic}-{partition}/*.log"):
        with contextlib.suppress(FileNotFoundError):
            found[int(file.stem)] = file.stat().st_size
    return dict(sorted(found.items()))


if __name__ == "__main__":
    jars("kafka-4.4")
    jars("kafka-store")
