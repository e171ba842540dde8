"""The three parties of a case, all on loopback: Apache Kafka, Kontiki and Kafka's Java clients."""

import json
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from cluster import BINARY, DEADLINE, Nodes, Processes, free_port, run, wait, write_properties
from libraries import compiled, jars

Settings = Mapping[str, object]
SMALL_JVM = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData")
PROTOCOLS = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT"


class DriverError(Exception):
    """An exception of the Java client."""


def until(what: str, condition: Callable[[], Any], pause: float = 0.25) -> Any:
    return wait(what, condition, retried=DriverError, seconds=DEADLINE, pause=pause)


class Driver:
    """Driver.java, which ends when its input closes."""

    def __init__(self, root: Path) -> None:
        class_path = compiled("kafka-4.4", "tests/link/Driver.java", "tests/link/Load.java")
        command = ["java", *SMALL_JVM, "-Dorg.slf4j.simpleLogger.showDateTime=true"]
        with (root / "driver.log").open("w") as log:
            self.process = subprocess.Popen(
                [*command, "-cp", class_path, "Driver"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.communicate()

    def __call__(self, op: str, **arguments: object) -> Any:
        assert self.process.stdin and self.process.stdout
        print(json.dumps({"op": op, **arguments}), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, "the Java driver has exited; see driver.log"
        answer = json.loads(line)
        if "error" in answer:
            raise DriverError(f"{op}: {answer['error']}")
        return answer["result"]

    def count(self, name: str) -> int:
        """The records of a load so far. A load that has failed fails the case."""
        try:
            return int(self("count", name=name))
        except DriverError as error:
            raise AssertionError(f"{name}: {error}") from None


class Client:
    """The driver's requests with the client properties of one cluster."""

    def __init__(self, driver: Driver, properties: Settings) -> None:
        self.driver, self.properties = driver, properties

    def __call__(self, op: str, extra: Settings | None = None, **arguments: object) -> Any:
        return self.driver(op, client={**self.properties, **(extra or {})}, **arguments)

    def has_in_sync(self, topics: Sequence[str], replicas: int) -> bool:
        partitions = [it for topic in topics for it in self("partitions", topic=topic)]
        return all(it["leader"] >= 0 and it["isr"] == replicas for it in partitions)


class Kafka(Processes):
    """Brokers 1 to `count`. Broker 1 is also the controller, except in 2.8, which has ZooKeeper."""

    def __init__(self, root: Path, version: str, count: int, jvm: Sequence[str] = SMALL_JVM):
        super().__init__()
        self.root, self.version, self.brokers = root, version, range(1, count + 1)
        self.java = ("java", *jvm, "-cp", jars(f"kafka-{version}"))
        self.client = {node: f"127.0.0.1:{free_port()}" for node in self.brokers}
        self.quorum_port = free_port()
        self.has_zookeeper = version == "2.8"

    def bootstrap(self) -> str:
        return ",".join(self.client.values())

    def launch(self, settings: Settings, listeners: Mapping[int, str] | None = None) -> None:
        """`listeners` has one more listener for each broker."""
        if self.has_zookeeper:
            self._start_zookeeper()
        for node in self.brokers:
            own = self._settings(node, [listeners[node]] if listeners else [])
            file = write_properties(self.root / f"kafka-{node}.properties", {**own, **settings})
            if not self.has_zookeeper:
                tool = ("kafka.tools.StorageTool", "format", "-t", "sourceOfAClusterLink0Q")
                run(*self.java, *tool, "-c", file)
            self.start(node)

    def start(self, node: int) -> None:
        file = self.root / f"kafka-{node}.properties"
        self.spawn(node, file.with_suffix(".log"), *self.java, "kafka.Kafka", file)

    def _start_zookeeper(self) -> None:
        settings = {
            "dataDir": self.root / "zookeeper",
            "clientPortAddress": "127.0.0.1",
            "clientPort": self.quorum_port,
            "admin.enableServer": "false",
        }
        file = write_properties(self.root / "zookeeper.properties", settings)
        server = "org.apache.zookeeper.server.ZooKeeperServerMain"
        self.spawn("zookeeper", file.with_suffix(".log"), *self.java, server, file)

    def _settings(self, node: int, listeners: list[str]) -> dict[str, object]:
        quorum, count = f"127.0.0.1:{self.quorum_port}", len(self.brokers)
        listeners = [f"PLAINTEXT://{self.client[node]}", *listeners]
        settings: dict[str, object] = {
            "advertised.listeners": ",".join(listeners),
            "log.dirs": self.root / f"kafka-{node}",
            "auto.create.topics.enable": "false",
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": count,
            "transaction.state.log.num.partitions": 3,
            "transaction.state.log.replication.factor": count,
            "transaction.state.log.min.isr": 1,
            "log.cleaner.backoff.ms": 500,
            "log.cleaner.dedupe.buffer.size": 8 << 20,
        }
        if self.has_zookeeper:
            settings |= {"broker.id": node, "zookeeper.connect": quorum}
            settings["zookeeper.session.timeout.ms"] = 8000
            settings["zookeeper.connection.timeout.ms"] = DEADLINE * 1000
        else:
            listeners += [f"CONTROLLER://{quorum}"] if node == 1 else []
            settings |= {
                "node.id": node,
                "process.roles": "broker,controller" if node == 1 else "broker",
                "controller.quorum.voters": f"1@{quorum}",
                "controller.listener.names": "CONTROLLER",
                "listener.security.protocol.map": PROTOCOLS,
                "initial.broker.registration.timeout.ms": DEADLINE * 1000,
            }
        return settings | {"listeners": ",".join(listeners)}


class Kontiki(Nodes):
    """Combined nodes and the command line. `outputs` keeps all that the commands have printed."""

    def __init__(self, root: Path, count: int = 3) -> None:
        super().__init__(root, count, range(1, count + 1))
        self.flags: list[str] = []
        self.outputs: list[str] = []

    def launch(self, settings: Settings, listeners: Mapping[int, str] | None = None) -> None:
        """`listeners` has one more listener for each node."""
        self.more_listeners = listeners or {}
        self.flags = [it for key, value in settings.items() for it in ("--set", f"{key}={value}")]
        for node in self.voters:
            self.start(node, *self.flags)

    def attempt(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command = [BINARY, *arguments, "--bootstrap", self.bootstrap(), "--timeout", "120"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        self.outputs.append(
            f"$ kontiki {' '.join(map(str, arguments))}\n{done.stdout}{done.stderr}"
        )
        with (self.root / "commands.log").open("a") as log:
            print(self.outputs[-1], file=log)
        return done

    def ask(self, *arguments: str | Path, status: int = 0) -> Any:
        done = self.attempt(*arguments, "--output", "json")
        assert done.returncode == status, f"exit {done.returncode}: {self.outputs[-1]}"
        return json.loads(done.stdout)

    def wait_until_healthy(self) -> None:
        def is_healthy() -> bool:
            assert all(it.poll() is None for it in self.processes.values()), "a node has exited"
            return self.attempt("cluster", "status").returncode == 0

        until("Kontiki is healthy", is_healthy)
