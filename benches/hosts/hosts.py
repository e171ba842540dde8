"""A cluster of Kontiki or Apache Kafka with one network namespace per node."""

import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster import BINARY, Authority, Processes, run, wait, write_properties
from libraries import jars

from network import Network, host_name
from programs import JAVA, shim
from protocol import Connection

CLIENT_PORT, BROKER_PORT, CONTROLLER_PORT = 9092, 9093, 9192


@dataclass(frozen=True)
class Layout:
    brokers: int
    dedicated: bool
    tls: bool
    settings: dict[str, str]
    has_small_disks: bool = False


class Hosts(Processes):
    """What both systems share. Data goes in `root`, and logs in `out`."""

    def __init__(self, layout: Layout, root: Path, out: Path) -> None:
        super().__init__()
        self.layout, self.root, self.out = layout, root, out
        self.brokers = list(range(1, layout.brokers + 1))
        self.voters = [11, 12, 13] if layout.dedicated else self.brokers
        self.nodes = sorted({*self.brokers, *self.voters})
        self.network = Network(self.nodes, root)
        self.preload = ["env", f"LD_PRELOAD={shim()}", f"NAMES_DIR={root}"]
        self.bootstrap = ",".join(f"{host_name(it)}:{CLIENT_PORT}" for it in self.brokers)
        self.authority = Authority(root / "ca") if layout.tls else None
        self.shifted: set[int] = set()
        self.disks = [root / str(it) for it in self.nodes if layout.has_small_disks]
        for disk in self.disks:
            disk.mkdir()
            run("mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", disk)

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self.network.close()
        for disk in self.disks:
            run("umount", disk)

    def server_command(self, node: int) -> list[str | Path]:
        raise NotImplementedError

    def quorum(self) -> tuple[int, int]:
        """The term and the active controller."""
        raise NotImplementedError

    def properties(self, node: int, extra: dict[str, str]) -> Path:
        roles = []
        ports: dict[str, int] = {}
        if node in self.brokers:
            roles.append("broker")
            ports.update(CLIENT=CLIENT_PORT, BROKER=BROKER_PORT)
        if node in self.voters:
            roles.append("controller")
            ports.update(CONTROLLER=CONTROLLER_PORT)
        inner, host = "SSL" if self.authority else "PLAINTEXT", host_name(node)
        voters = (f"{it}@{host_name(it)}:{CONTROLLER_PORT}" for it in self.voters)
        settings = {
            "node.id": node,
            "process.roles": ",".join(roles),
            "controller.quorum.voters": ",".join(voters),
            "controller.listener.names": "CONTROLLER",
            "listeners": ",".join(f"{it}://0.0.0.0:{ports[it]}" for it in ports),
            "advertised.listeners": ",".join(f"{it}://{host}:{ports[it]}" for it in ports),
            "listener.security.protocol.map": f"CLIENT:PLAINTEXT,BROKER:{inner},CONTROLLER:{inner}",
            "inter.broker.listener.name": "BROKER",
            "log.dirs": self.root / str(node),
            "offsets.topic.num.partitions": 3,
        }
        if self.authority:
            settings |= {
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": self.authority.issue(f"node-{node}", [host]),
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": self.authority.certificate,
            }
        file = self.root / f"node-{node}.properties"
        return write_properties(file, {**settings, **extra, **self.layout.settings})

    def start(self, node: int) -> None:
        prefix = [*self.network.inside(node), *self.preload, f"SYNC_MS_FILE={self.sync_file(node)}"]
        self.spawn(node, self.out / f"node-{node}.log", *prefix, *self.server_command(node))

    def connect(self, node: int, timeout: float) -> Connection:
        return Connection(f"{self.network.address[node]}:{CLIENT_PORT}", timeout)

    def create_topic(self, through: int, topic: str, assignment: Sequence[Sequence[int]]) -> None:
        def create() -> bool:
            with closing(self.connect(through, 15)) as connection:
                connection.create_topic(topic, assignment)
            return True

        wait(f"created {topic}", create, retried=OSError, seconds=120, pause=0.5)

    def sync_file(self, node: int) -> Path:
        return self.root / f"sync-ms-{node}"

    def delay_syncs(self, nodes: Iterable[int], ms: int) -> None:
        for node in nodes:
            self.sync_file(node).write_text(str(ms))

    def filler(self, node: int) -> Path:
        return self.root / str(node) / "filler"

    def fill_disk(self, node: int) -> None:
        """Leaves half of the default log.dirs.min.free."""
        with self.filler(node).open("wb") as file:
            disk = shutil.disk_usage(self.filler(node))
            os.posix_fallocate(file.fileno(), 0, disk.free - disk.total // 40)

    def shift_clock(self, node: int, ms: int) -> None:
        """Only for Kontiki, whose nodes read the shift from their standard input."""
        pipe = self.processes[node].stdin
        assert pipe
        pipe.write(f"{ms}\n".encode())
        pipe.flush()
        self.shifted.add(node)

    def stall(self, node: int, seconds: float) -> None:
        self.processes[node].send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        self.processes[node].send_signal(signal.SIGCONT)

    def repair(self) -> None:
        self.network.repair()
        for node in self.nodes:
            self.sync_file(node).unlink(missing_ok=True)
            self.filler(node).unlink(missing_ok=True)
            if node in self.shifted:
                self.shift_clock(node, 0)
            code = self.processes[node].poll()
            assert code in (None, -signal.SIGKILL), f"node {node} ended with exit code {code}"
            if code:
                self.start(node)


class Kontiki(Hosts):
    def server_command(self, node: int) -> list[str | Path]:
        file = self.properties(node, {"allow.unauthenticated.listeners": "true"})
        return [BINARY, "server", "--no-env", "--exit-with-parent", file]

    def ask(self, *words: str) -> dict[str, Any]:
        command = [*self.preload, BINARY, *words, "--bootstrap", self.bootstrap, "--output", "json"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        return dict(json.loads(done.stdout)) if done.stdout else {"error": done.stderr}

    def quorum(self) -> tuple[int, int]:
        status = self.ask("quorum", "status")
        assert status.get("leader_id"), f"no active controller: {status}"
        return status["term"], status["leader_id"]

    def demotions(self) -> int:
        return sum(log.count("demoting a broker") for log in self.logs())


class Kafka(Hosts):
    def server_command(self, node: int) -> list[str | Path]:
        file = self.properties(node, {"min.insync.replicas": "2"})
        java = [*JAVA, "-Xmx1G", "-cp", jars("kafka-4.4")]
        if not (self.root / str(node)).exists():
            tool = [*self.preload, *java, "kafka.tools.StorageTool"]
            run(*tool, "format", "-t", "comparisonBenchmark00Q", "-c", file)
        return [*java, "kafka.Kafka", file]

    def quorum(self) -> tuple[int, int]:
        files = self.root.glob("*/__cluster_metadata-0/quorum-state")
        states = [json.loads(it.read_text()) for it in files]
        term, controller = max((it["leaderEpoch"], it["leaderId"]) for it in states)
        assert controller > 0, "no active controller"
        return term, controller


SYSTEMS: dict[str, type[Hosts]] = {"kontiki": Kontiki, "kafka": Kafka}
