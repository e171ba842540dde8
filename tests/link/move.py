"""An application moves from two Kafka brokers to Kontiki, through kills on both sides."""

from pathlib import Path

from application import COMPACTED, PATIENT, PLAIN, TOPICS, TRANSACTIONAL, Application
from logs import read, values
from stage import Stage, started
from systems import until


def move(version: str, root: Path) -> None:
    with started(root, version, brokers=2) as stage:
        application = Application(stage)
        application.create_topics()
        trim_start(stage)
        application.start_producers(stage.source)
        application.start_consumers(stage.source, reset="earliest")
        application.wait_for_progress()
        until(
            "Kafka has compacted",
            lambda: all(it.has_gaps() for it in read(stage.source, COMPACTED).values()),
        )
        stage.create_link()
        stage.wait_until_copied()
        kill_both_sides(stage, application)
        change_source(stage)
        application.wait_until_groups_have_all_partitions(stage.source)
        application.stop_consumers()
        application.stop_producers()
        hold_transaction(stage, application)

        stage.wait_until_copied()
        stage.verify()
        stage.promote()
        for topic in (*TOPICS, "late"):
            stage.compare(topic, is_compacted=topic == COMPACTED)
        application.expect_same_offsets()

        application.start_producers(stage.target)
        application.start_consumers(stage.target)
        application.wait_for_progress()
        application.stop_consumers()
        application.wait_for_progress(groups=())
        application.stop_producers()
        application.start_consumers(stage.target, is_slow=False)
        application.finish(stage.target)


def trim_start(stage: Stage) -> None:
    """As after retention, the logs start above 0."""
    stage.source("write", name="expired", topic=PLAIN, limit=120)
    stage.driver("join", name="expired")
    for partition in range(3):
        stage.source("trim", topic=PLAIN, partition=partition, offset=-1)


def kill_both_sides(stage: Stage, application: Application) -> None:
    """Each broker of Kafka is down together with a node of Kontiki. Node 1 copies the offsets."""
    kontiki = stage.kontiki
    for broker, node in ((2, 1), (1, 2), (None, 3)):
        kontiki.kill(node)
        print(f"        kill -9 of Kontiki's node {node}", flush=True)
        if broker:
            stage.kill_broker(broker)
            stage.restart_broker(broker, [*TOPICS, "__consumer_offsets", "__transaction_state"])
        application.wait_for_progress()
        stage.wait_until_copied()
        kontiki.start(node, *kontiki.flags)
        kontiki.wait_until_healthy()


def change_source(stage: Stage) -> None:
    """A new topic, new partitions, a config and a log start inside a batch follow."""
    stage.create("late", 1)
    until("the new topic is mirrored", lambda: "late" in stage.target("topics"))
    stage.source("grow", topic="late", partitions=2)
    stage.source("configure", topic="late", configs={"retention.ms": 864_000_000})
    until("Kafka has the partition", lambda: len(read(stage.source, "late")) == 2)
    stage.source("write", {"linger.ms": 100}, name="late", topic="late", limit=120)
    stage.driver("join", name="late")
    until("the new partition is mirrored", lambda: len(values(read(stage.target, "late"))) == 120)
    stage.source("trim", topic="late", partition=0, offset=8)
    until("the start follows", lambda: read(stage.target, "late")["late-0"].start == 8)
    until(
        "the config follows",
        lambda: stage.target("config", topic="late", key="retention.ms") == "864000000",
    )


def hold_transaction(stage: Stage, application: Application) -> None:
    """An open transaction is invisible here, and holds up the promotion."""
    properties = {**PATIENT, "transactional.id": "slow", "transaction.timeout.ms": 300_000}
    stage.source("write", properties, name="held", topic=TRANSACTIONAL, holds=True)
    until("a transaction is open", lambda: stage.driver.count("held"))
    until(
        "its records are mirrored",
        lambda: "held-1" in values(read(stage.target, TRANSACTIONAL, "read_uncommitted")),
    )
    assert "held-1" not in values(read(stage.target, TRANSACTIONAL))
    problems = stage.link("promote", "--producers-stopped", "--dry-run", status=1)["problems"]
    assert any("a transaction is open" in it for it in problems), problems
    application.written[TRANSACTIONAL] += stage.driver("stop", name="held")
    until("it is committed", lambda: "held-1" in values(read(stage.target, TRANSACTIONAL)))
