"""A source and a Kontiki cluster with the link `old` between them, and the steps that cases share."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from logs import Logs, expect_same, expect_same_latest, read
from systems import Client, Driver, Kafka, Kontiki, Settings, until

LINK = "old"
STARTED = re.compile(r"\[KafkaServer id=\d+\] started|Kafka Server started")


@dataclass
class Stage:
    root: Path
    kafka: Kafka
    kontiki: Kontiki
    driver: Driver
    source: Client
    target: Client

    def create(self, topic: str, partitions: int, configs: Settings | None = None) -> None:
        replicas = len(self.kafka.brokers)
        self.source(
            "create", topic=topic, partitions=partitions, replicas=replicas, configs=configs or {}
        )
        until(f"{topic} exists on Kafka", lambda: self.source.has_in_sync([topic], replicas))

    def link(self, verb: str, *flags: str | Path, status: int = 0) -> Any:
        return self.kontiki.ask("link", verb, LINK, *flags, status=status)

    def create_link(self) -> None:
        self.link("create", "--source", self.kafka.bootstrap())

    def wait_until_copied(self) -> Any:
        """Until the mirrors have what the source has now."""
        link = self.link("describe", "--wait")
        assert link["state"] == "ACTIVE", link
        return link

    def verify(self) -> None:
        found = self.link("verify")
        assert found["equal"] and not found["problems"], found
        assert any(it["bytes"] for it in found["partitions"]), found

    def promote(self, *flags: str) -> None:
        report = self.link("promote", *(flags or ["--producers-stopped"]))
        assert {it["state"] for it in report["partitions"]} == {"STOPPED"}, report
        print(f"        promoted {len(report['partitions'])} partitions", flush=True)

    def compare(self, topic: str, is_compacted: bool = False) -> Logs:
        """With Kafka's consumer, at both isolation levels. Returns the committed records."""
        expect = expect_same_latest if is_compacted else expect_same
        for isolation in ("read_uncommitted", "read_committed"):
            mirrored = read(self.target, topic, isolation)
            expect(read(self.source, topic, isolation), mirrored)
        return mirrored

    def kill_broker(self, node: int) -> None:
        self.kafka.kill(node)
        print(f"        kill -9 of Kafka's broker {node}", flush=True)
        if self.kafka.has_zookeeper:
            # The broker cannot start again while ZooKeeper has its old session.
            log = self.kafka.log_files["zookeeper"]
            size = len(log.read_text())
            until("its session has expired", lambda: "Expiring session" in log.read_text()[size:])
        elif node != 1:
            # Broker 1 is the controller, without which there is no failover.
            until("Kafka has failed over", lambda: node not in self.source("brokers"))

    def restart_broker(self, node: int, topics: Sequence[str]) -> None:
        log = self.kafka.log_files[node]
        size = len(log.read_text())
        self.kafka.start(node)
        until(f"broker {node} has started", lambda: STARTED.search(log.read_text(), size))
        replicas = len(self.kafka.brokers)
        until("Kafka is in sync", lambda: self.source.has_in_sync(topics, replicas))

    def expect_no_error(self) -> None:
        for node, process in self.kontiki.processes.items():
            assert process.poll() is None, f"Kontiki's node {node} has exited"
        for line in "".join(self.kontiki.logs()).splitlines():
            assert "panicked" not in line and " ERROR " not in line, line


@contextmanager
def started(
    root: Path,
    version: str,
    brokers: int = 1,
    kafka_settings: Settings | None = None,
    kafka_listeners: Mapping[int, str] | None = None,
    kontiki_settings: Settings | None = None,
    kontiki_listeners: Mapping[int, str] | None = None,
) -> Iterator[Stage]:
    with Kafka(root, version, brokers) as kafka, Kontiki(root) as kontiki, Driver(root) as driver:
        kafka.launch(kafka_settings or {}, kafka_listeners)
        kontiki.launch(kontiki_settings or {}, kontiki_listeners)
        source, target = (
            Client(driver, {"bootstrap.servers": it.bootstrap()}) for it in (kafka, kontiki)
        )
        until(f"Kafka {version} is up", lambda: source("brokers") == list(kafka.brokers))
        kontiki.wait_until_healthy()
        stage = Stage(root, kafka, kontiki, driver, source, target)
        yield stage
        stage.expect_no_error()
