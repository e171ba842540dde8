"""write.py OUT: writes OUT/data and OUT/backup with the binary BIN. See tests/golden/README.md.

Node 1 writes enough metadata for a snapshot. Node 2 joins from that snapshot, so its directory stays small, and takes over.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from cluster import BINARY, Nodes, run

HERE = Path(__file__).resolve().parent
SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "default.replication.factor=1",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "log.journal.bytes=32768",
]
TOPICS = {
    "orders": "--partitions 2",
    "settings": "-c cleanup.policy=compact -c segment.ms=500 -c min.cleanable.dirty.ratio=0",
    "payments": "",
    "jobs": "",
    "words": "",
    "moving": "",
    "journaled": "",
}


class Writer(Nodes):
    def __init__(self, root: Path) -> None:
        super().__init__(root, 2, voters=[1])
        self.asked = 1

    def cli(self, line: str, text: str = "") -> str:
        return run(BINARY, *line.split(), "--bootstrap", self.client[self.asked], input=text)

    def show(self, line: str) -> Any:
        return json.loads(self.cli(f"{line} --output json"))

    def java(self, step: str) -> None:
        command = ["java", "-cp", "libs/*", str(HERE / "Clients.java"), self.client[self.asked], step]
        subprocess.run(command, cwd=self.root, check=True, timeout=1200)

    def launch(self, node: int) -> None:
        self.start(node, *(f"--set={setting}" for setting in SETTINGS))
        self.asked = node
        self.eventually(run, "curl", "-fsS", "--noproxy", "*", f"{self.url(node)}/readyz")

    def stop(self, node: int) -> None:
        process = self.processes.pop(node)
        process.terminate()
        assert process.wait() == 0

    def write_snapshot(self) -> None:
        self.launch(1)
        for name, options in TOPICS.items():
            self.cli(f"topic create {name} -c retention.ms=-1 {options}")
        self.cli("user create alice --password-stdin", "alice-secret\n")
        self.cli("acl add --user alice --operation read,describe --topic orders")
        self.cli("acl add --user bob --operation read --topic-prefix pay")
        self.cli("quota set --user alice producer_byte_rate=1048576")
        self.cli("group config workers --set share.auto.offset.reset=earliest")
        self.java("metadata")

    def hand_over(self) -> None:
        self.launch(2)
        self.eventually(self.cli, "quorum add 2")
        self.cli("partition move --from 1 --to 2")
        self.eventually(self.assert_moved)
        self.eventually(self.cli, "quorum transfer 2")
        self.eventually(self.cli, "quorum remove 1")
        self.stop(1)

    def assert_moved(self) -> None:
        topics = self.show(f"topic describe {' '.join(TOPICS)}")
        assert all(it["replicas"] == [2] for topic in topics for it in topic["partitions"]), topics

    def write_metadata_after_the_snapshot(self) -> None:
        self.cli("user create bob --mechanism SCRAM-SHA-512 --iterations 8192 --password-stdin", "bob-secret\n")
        self.cli("acl add --user bob --deny --operation write --topic payments --host 10.8.0.0/16")
        self.cli("quota set --user bob --client-id billing consumer_byte_rate=2097152")
        self.cli("quota set --default-ip connection_creation_rate=5000")
        self.cli("group config counter --set streams.num.standby.replicas=1")

    def write_records(self) -> None:
        self.cli("produce orders -p 0 --key-separator = -H source=web --compression zstd", "k0=a\nk1=b\nk2=c\n")
        self.cli("produce orders -p 1", "d\ne\n")
        self.cli("topic trim orders -p 0 --to 1")
        self.cli("group reset-offsets auditors --topic orders --partition 0 --to 2")
        self.cli("produce jobs", "".join(f"job-{it}\n" for it in range(6)))
        self.cli("produce words --key-separator =", "sea=1\nraft=1\nsea=1\n")
        self.cli("produce moving", "cargo\n")
        self.cli("produce journaled", "in-the-segment\n")
        self.cli("produce settings --key-separator =", "a=stale\nb=stale\n")
        self.cli("produce settings --key-separator =", "a=1\nb=2\n")
        self.eventually(self.assert_compacted)
        # The next start must not compact or roll by the clock.
        self.cli("topic config settings --unset segment.ms --unset min.cleanable.dirty.ratio")
        self.java("records")

    def assert_compacted(self) -> None:
        # The active segment is compacted only after a write has rolled it.
        self.cli("produce settings --key filler", "filler\n")
        assert "stale" not in self.cli("consume settings --until-end")

    def start_operation(self) -> None:
        """It waits for node 1, which is down."""
        plan = self.root / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [1]}]}))
        self.cli(f"partition reassign {plan} --throttle 1000000")

    def lose_power(self) -> None:
        """Kills the node after a write, and takes that write out of its segment, which was not synced."""
        self.stop(2)
        segment = self.root / "2/logs/journaled-0/00000000000000000000.log"
        synced = segment.read_bytes()
        self.launch(2)
        self.cli("produce journaled", "only-in-the-journal-1\n")
        self.cli("produce journaled", "only-in-the-journal-2\n")
        self.kill(2)
        segment.write_bytes(synced)
        assert b"only-in-the-journal-2" in (self.root / "2/logs/kontiki-journal").read_bytes()


def main(out: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="kontiki-golden-") as scratch, Writer(Path(scratch)) as writer:
        pom = HERE.parents[2] / "compat/exactly-once/pom.xml"
        run("mvn", "-q", "-B", "-f", pom, "validate", "dependency:copy-dependencies", f"-DoutputDirectory={scratch}/libs")
        writer.write_snapshot()
        writer.hand_over()
        writer.write_metadata_after_the_snapshot()
        writer.write_records()
        writer.cli(f"backup create {scratch}/backup")
        writer.start_operation()
        writer.lose_power()
        assert Path(scratch, "2/meta/snapshots/metadata.snapshot").exists()
        # `reserve` is spare space, which a node allocates again.
        shutil.copytree(f"{scratch}/2", out / "data", ignore=shutil.ignore_patterns("reserve", "*.deleted"))
        shutil.copytree(f"{scratch}/backup", out / "backup")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
