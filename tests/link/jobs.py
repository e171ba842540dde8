"""Exactly-once jobs of Kafka Streams and Flink that continue on Kontiki with the state they had."""

from collections import Counter
from pathlib import Path

from application import PATIENT
from cluster import DEADLINE, Processes, free_port
from libraries import REPOSITORY, compiled
from logs import expect_once, expect_sequence, read, values
from stage import Stage, started
from systems import SMALL_JVM, Client, until

FLINK = "examples/integrations/flink"


class Input:
    """A topic that starts above 0, so that a copy with other offsets would show."""

    def __init__(self, stage: Stage, topic: str) -> None:
        self.topic, self.driver = topic, stage.driver
        self.written: list[str] = []
        stage.create(topic, 3)
        self.write(stage.source, "expired")
        for partition in range(3):
            stage.source("trim", topic=topic, partition=partition, offset=-1)
        self.written.clear()

    def start(self, client: Client, name: str) -> None:
        client("write", PATIENT, name=name, topic=self.topic)

    def stop(self, name: str) -> None:
        self.written += self.driver("stop", name=name)

    def write(self, client: Client, name: str) -> None:
        client("write", PATIENT, name=name, topic=self.topic, limit=600)
        self.written += self.driver("join", name=name)


class Jobs(Processes):
    def wait_for_output(self, client: Client, topic: str, records: int) -> None:
        def has_output() -> bool:
            assert all(it.poll() is None for it in self.processes.values()), "a job has exited"
            return len(values(read(client, topic))) >= records

        until(f"{topic} has {records} records", has_output)

    def end(self, name: str, is_killed: bool = False) -> None:
        process = self.processes.pop(name)
        (process.kill if is_killed else process.terminate)()
        process.communicate(timeout=DEADLINE)


def streams(root: Path) -> None:
    """One job is closed and keeps its local state. The other is killed, and restores it."""
    java = ("java", *SMALL_JVM, "-cp", compiled("streams", "tests/link/Count.java"), "Count")
    protocols = {"closed": "classic", "killed": "streams"}
    with started(root, "4.4") as stage, Jobs() as jobs:

        def start_jobs(bootstrap: str) -> None:
            for name, protocol in protocols.items():
                state = root / f"{name}.state"
                jobs.spawn(name, root / f"{name}.log", *java, bootstrap, name, state, protocol)

        events = Input(stage, "events")
        for name in protocols:
            stage.create(name, 3)
        stage.create_link()
        start_jobs(stage.kafka.bootstrap())
        events.start(stage.source, "before")
        for name in protocols:
            jobs.wait_for_output(stage.source, name, 1000)
        jobs.end("killed", is_killed=True)
        jobs.end("closed")
        events.stop("before")
        events.write(stage.source, "backlog")

        stage.promote()
        stage.verify()
        start_jobs(stage.kontiki.bootstrap())
        events.write(stage.target, "after")
        for name in protocols:
            jobs.wait_for_output(stage.target, name, len(events.written))
        for name in protocols:
            until(
                f"{name} has committed all input",
                lambda it=name: has_no_lag(stage.target, it, "events"),
            )
            jobs.end(name)
            counts = [it for log in read(stage.target, name).values() for it in log.records]
            for digit, total in Counter(it[-1] for it in events.written).items():
                found = [int(it.value or 0) for it in counts if it.key == digit]
                expect_sequence(f"{name}: counts of {digit}", range(1, total + 1), found)
        print(f"        both jobs have counted each of {len(events.written)} records once")


def has_no_lag(client: Client, group: str, topic: str) -> bool:
    committed = client("committed", group=group)
    return all(committed.get(name, [0])[0] == it.end for name, it in read(client, topic).items())


def flink(root: Path) -> None:
    """The job of the Flink example is restored from a checkpoint that it took on Kafka."""
    class_path = compiled("flink", f"{FLINK}/CopyOrders.java")
    java = ("java", *SMALL_JVM, "-Xmx768m", "-cp", class_path, "CopyOrders")
    config = (REPOSITORY / FLINK / "config.yaml").read_text().replace("@WORK@", str(root))
    config = config.replace("@PORT_A@", str(free_port()))

    def last_checkpoint() -> Path:
        return max(root.glob("checkpoints/*/chk-*/_metadata"), key=number)

    def number(checkpoint: Path) -> int:
        return int(checkpoint.parent.name.removeprefix("chk-"))

    with started(root, "4.4") as stage, Jobs() as jobs:
        orders = Input(stage, "orders")
        stage.create("copy", 3)
        stage.create_link()
        (root / "config.yaml").write_text(config)
        jobs.spawn("flink", root / "flink.log", *java, stage.kafka.bootstrap(), root)
        orders.start(stage.source, "before")
        jobs.wait_for_output(stage.source, "copy", 1000)
        orders.stop("before")
        jobs.wait_for_output(stage.source, "copy", len(orders.written))
        until("Flink has committed all input", lambda: has_no_lag(stage.source, "flink", "orders"))
        # A restore commits the checkpoint's transactions again, which only their cluster can do.
        busy = number(last_checkpoint())
        until("a checkpoint has no transaction", lambda: number(last_checkpoint()) > busy)
        jobs.end("flink", is_killed=True)
        orders.write(stage.source, "backlog")

        stage.promote()
        stage.verify()
        # The job must take its offsets from the checkpoint.
        stage.kontiki.ask("group", "delete", "flink")
        restore = f"execution.state-recovery.path: file://{last_checkpoint()}\n"
        (root / "config.yaml").write_text(config + restore)
        jobs.spawn("flink", root / "flink.log", *java, stage.kontiki.bootstrap(), root)
        orders.write(stage.target, "after")
        jobs.wait_for_output(stage.target, "copy", len(orders.written))
        until("Flink has committed all input", lambda: has_no_lag(stage.target, "flink", "orders"))
        busy = number(last_checkpoint())
        until("its last transaction has ended", lambda: number(last_checkpoint()) > busy)
        jobs.end("flink")
        expect_once("copy", orders.written, values(read(stage.target, "copy")))
        print(f"        the copy has each of {len(orders.written)} records once")
