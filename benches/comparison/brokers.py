"""Clusters of Kontiki and of Apache Kafka on loopback. BIN is the client of both."""

import json
import os
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from cluster import BINARY, Nodes, run, write_properties

KAFKA_POM = Path(__file__).resolve().parents[2] / "tests/compat/power-loss/pom.xml"
# The heap and collector of kafka-server-start.sh.
JVM = ("-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20")
RETENTION_CHECK = ("log.retention.check.interval.ms", "10000")


def cpu_seconds(pids: Iterable[int]) -> float:
    # Linux's clock id of a process, as clock_getcpuclockid makes it. /proc counts only in 10 ms.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def install_kafka(work: Path) -> Path:
    libs = Path(os.environ.get("LIBS", work / "libs")).resolve()
    if not libs.is_dir():
        goal = ["validate", "dependency:copy-dependencies", f"-DoutputDirectory={libs}"]
        subprocess.run(["mvn", "-q", "-B", "-f", str(KAFKA_POM), *goal], check=True)
    return libs


class Brokers(Nodes):
    """Combined nodes, each of which holds a replica of every partition."""

    def __init__(self, root: Path, count: int, binary: str = BINARY) -> None:
        super().__init__(root, count, range(1, count + 1))
        self.count, self.binary = count, binary
        self.kafka_libs: Path | None = None
        self.flushes = False

    @property
    def topic_configs(self) -> list[str]:
        # Deleted topics must not be unlinked during a later workload.
        return ["file.delete.delay.ms=0", *(["flush.messages=1"] if self.flushes else [])]

    def spawn_node(self, name: object, log: Path, *arguments: str | Path) -> None:
        self.spawn(name, log, self.binary, "server", "--no-env", "--exit-with-parent", *arguments)

    def start_kafka(self, node: int, libs: Path) -> None:
        self.kafka_libs = libs
        settings = {
            "node.id": node,
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(f"{it}@{self.peer[it]}" for it in self.voters),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.client[node]},CONTROLLER://{self.peer[node]}",
            "log.dirs": self.root / str(node),
            RETENTION_CHECK[0]: RETENTION_CHECK[1],
            "min.insync.replicas": min(self.count, 2),
            "transaction.state.log.replication.factor": self.count,
            "transaction.state.log.min.isr": min(self.count, 2),
        }
        file = write_properties(self.root / f"node-{node}.properties", settings)
        java = ("java", *JVM, "-cp", f"{libs}/*")
        run(*java, "kafka.tools.StorageTool", "format", "-t", "comparisonBenchmark00Q", "-c", file)
        self.spawn(node, file.with_suffix(".log"), *java, "kafka.Kafka", file)

    def wait_until_ready(self) -> None:
        self.eventually(self.ask, f"bench produce -n 1 -p 1 -r {self.count}")

    def command(self, line: str) -> list[str]:
        return [BINARY, *line.split(), "--bootstrap", self.bootstrap(), "--output", "json"]

    def ask(self, line: str) -> Any:
        return json.loads(run(*self.command(line)))

    def change_topic(self, verb: str, topic: str, *flags: str) -> None:
        """Uses each system's own tool, because `kontiki topic` speaks only to Kontiki."""
        if self.kafka_libs:
            tool = ("java", "-cp", f"{self.kafka_libs}/*", "org.apache.kafka.tools.TopicCommand")
            run(*tool, f"--{verb}", "--topic", topic, *flags, "--bootstrap-server", self.client[1])
        else:
            run(self.binary, "topic", verb, topic, *flags, "--bootstrap", self.client[1])

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.processes[node].pid for node in self.voters)
