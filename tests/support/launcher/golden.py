"""The nodes on which the writers in tests/golden make their directories.

Node 1 writes enough metadata for a snapshot. Node 2 joins from that snapshot, so its directory stays small, and takes over.
"""

import http.client
import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from cluster import BINARY, Nodes, free_port, run

SNAPSHOT_ENTRIES = 20_020
SETTINGS = [
    "default.replication.factor=1",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "log.journal.bytes=32768",
    "remote.log.manager.task.interval.ms=50",
    "remote.log.delete.delay.ms=100",
]
FOREVER_MS = 1000 * 365 * 86_400_000
# Nothing may expire, and a mirror fails once it has been behind for delete.retention.ms.
TIMELESS = f"--partitions 1 -c retention.ms=-1 -c delete.retention.ms={FOREVER_MS}"
TIERED = "-c remote.storage.enable=true -c local.retention.ms=0"
ID = {"name": "id", "type": "long"}
NOTE = {"name": "note", "type": "string", "default": ""}


def registry() -> str:
    return f"schema.registry.listeners=http://127.0.0.1:{free_port()}"


def avro(name: str, *fields: object) -> str:
    return json.dumps({"type": "record", "name": name, "fields": fields})


class Site(Nodes):
    def __init__(self, root: Path, first: int, *settings: str) -> None:
        root.mkdir()
        super().__init__(root, 4, voters=[first])
        self.asked, self.settings = first, [*SETTINGS, *settings]
        self.headers = {"Content-Type": "application/json"}

    def cli(self, line: str, text: str = "") -> str:
        return run(BINARY, *line.split(), "--bootstrap", self.client[self.asked], input=text)

    def show(self, line: str) -> Any:
        return json.loads(self.cli(f"{line} --output json"))

    def launch(self, node: int, *settings: str) -> None:
        self.start(node, *(f"--set={it}" for it in [*self.settings, *settings]))
        self.asked = node
        self.eventually(run, "curl", "-fsS", "--noproxy", "*", f"{self.url(node)}/readyz")

    def stop(self, node: int) -> None:
        process = self.processes.pop(node)
        process.terminate()
        assert process.wait() == 0

    def produce(self, topic: str, start: int, end: int, options: str = "") -> None:
        lines = "".join(f"k{it}={topic}-{it}\n" for it in range(start, end))
        self.cli(f"produce {topic} --key-separator = {options}", lines)

    def upload(self, topic: str, start: int, end: int, options: str = "") -> None:
        self.produce(topic, start, end, options)
        self.eventually(self.assert_evicted, topic, end)

    def register(self, subject: str, extension: str, text: str, options: str = "") -> None:
        file = self.root / f"schema.{extension}"
        file.write_text(text)
        self.eventually(self.cli, f"schema register {subject} {file} {options}")

    def assert_evicted(self, topic: str, end: int) -> None:
        assert self.show(f"tier describe {topic}")["partitions"][0]["local_start_offset"] == end

    def assert_prints(self, line: str, expected: str) -> None:
        assert expected in self.cli(line)

    def assert_moved(self) -> None:
        """A move by broker leaves out deleted topics, whose names begin with `~`."""
        left = [it for it in self.root.glob("1/logs/*-0") if not it.name.startswith(("~", "kontiki-spare"))]
        assert not left, left

    def assert_backed_up(self, since: float) -> None:
        assert ((self.show("tier describe")["backups"] or {}).get("taken_ms") or 0) > since * 1000

    def fill_metadata_log(self) -> None:
        self.configure_events({"max.message.bytes": str(2_000_001 + it)} for it in range(SNAPSHOT_ENTRIES))

    def configure_events(self, changes: Iterable[dict[str, str]]) -> None:
        connection = http.client.HTTPConnection(self.admin[self.asked])
        for configs in changes:
            body = json.dumps({"configs": configs})
            connection.request("PATCH", "/v1/topics/events", body, self.headers)
            response = connection.getresponse()
            answer = response.read()
            assert response.status < 300, answer
        connection.close()

    def take_over(self, *settings: str) -> None:
        self.launch(2, *settings)
        self.eventually(self.cli, "quorum add 2")
        self.cli("partition move --from 1 --to 2")
        self.eventually(self.assert_moved)
        self.eventually(self.cli, "quorum transfer 2")

    def hand_over(self, *settings: str) -> None:
        self.take_over(*settings)
        self.eventually(self.cli, "quorum remove 1")
        self.stop(1)
        self.eventually(self.cli, "broker decommission 1")


def copy_directories(root: Path, out: Path) -> None:
    assert (root / "site/2/meta/snapshots/metadata.snapshot").exists()
    for name, path in {"data": "site/2", "source": "source/2", "bucket": "bucket", "backup": "backup"}.items():
        # `reserve` and the empty `overflow` are spare space, which a node allocates again.
        shutil.copytree(root / path, out / name, ignore=shutil.ignore_patterns("reserve", "overflow", "*.deleted"))
