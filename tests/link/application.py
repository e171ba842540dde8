"""Producers and consumer groups that move between clusters, and remember what they wrote and read."""

from collections import defaultdict
from collections.abc import Sequence

from logs import Record, expect_once, expect_sequence, read, values
from stage import Stage
from systems import Client, Settings, until

PLAIN, COMPACTED, TRANSACTIONAL = TOPICS = ("orders", "customers", "payments")
COMPACTION = {"cleanup.policy": "compact", "segment.ms": 500, "min.cleanable.dirty.ratio": 0.01}
PATIENT = {"max.block.ms": 140_000, "delivery.timeout.ms": 140_000, "request.timeout.ms": 20_000}
PRODUCERS: dict[str, Settings] = {
    PLAIN: {"compression.type": "lz4"},
    COMPACTED: {"compression.type": "zstd"},
    TRANSACTIONAL: {
        "compression.type": "gzip",
        "transactional.id": "cashier",
        "transaction.timeout.ms": 300_000,
    },
}
# `billing` keeps up. `audit` falls behind, so its offsets lie inside batches and transactions.
GROUPS = ("billing", "audit")


class Application:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.driver = stage, stage.driver
        self.writers: dict[str, str] = {}
        self.starts = 0
        self.written: dict[str, list[str]] = defaultdict(list)
        self.read: dict[str, dict[str, list[Record]]] = {it: defaultdict(list) for it in GROUPS}

    def create_topics(self) -> None:
        for topic in TOPICS:
            self.stage.create(topic, 3, COMPACTION if topic == COMPACTED else {})

    def start_producers(self, client: Client) -> None:
        self.starts += 1
        for topic, properties in PRODUCERS.items():
            name = self.writers[topic] = f"{topic}.{self.starts}"
            keys = 50 if topic == COMPACTED else 0
            client("write", {**PATIENT, **properties}, name=name, topic=topic, keys=keys)

    def stop_producers(self, op: str = "stop") -> None:
        """`join` waits until a fence has stopped them."""
        while self.writers:
            topic, name = self.writers.popitem()
            self.written[topic] += self.driver(op, name=name)

    def start_consumers(self, client: Client, reset: str = "none", is_slow: bool = True) -> None:
        """With `none`, a missing or invalid offset is an error."""
        for group in GROUPS:
            lags = is_slow and group == "audit"
            has_new_protocol = group == "audit" and self.stage.kafka.version == "4.4"
            properties = {
                "group.id": group,
                "group.protocol": "consumer" if has_new_protocol else "classic",
                "auto.offset.reset": reset,
                "isolation.level": "read_committed",
                "max.poll.records": 7 if lags else 500,
            }
            topics, pause_ms = [PLAIN, TRANSACTIONAL], 200 if lags else 50
            client("consume", properties, name=group, topics=topics, pause_ms=pause_ms)

    def stop_consumers(self) -> None:
        for group in GROUPS:
            for partition, records in self.driver("stop", name=group).items():
                self.read[group][partition] += [Record(*it) for it in records]

    def wait_for_progress(self, groups: Sequence[str] = GROUPS) -> None:
        goals = {it: self.driver.count(it) + 50 for it in [*self.writers.values(), *groups]}
        until(
            "the clients make progress",
            lambda: all(self.driver.count(name) >= goal for name, goal in goals.items()),
        )

    def wait_until_groups_have_all_partitions(self, client: Client) -> None:
        until(
            "the groups have offsets in all partitions",
            lambda: all(len(client("committed", group=it)) == 6 for it in GROUPS),
        )

    def expect_same_offsets(self) -> None:
        for group in GROUPS:
            there = self.stage.source("committed", group=group)
            here = self.stage.target("committed", group=group)
            assert there and here == there, f"{group}: {there} on Kafka, {here} on Kontiki"

    def finish(self, client: Client, has_same_offsets: bool = True) -> None:
        """Lets the groups read to the end. Each must have read each committed record once."""
        logs = {topic: read(client, topic) for topic in (PLAIN, TRANSACTIONAL)}
        for topic, found in logs.items():
            expect_once(topic, self.written[topic], values(found))
        total = sum(len(values(it)) for it in logs.values())
        left = {it: total - sum(map(len, self.read[it].values())) for it in GROUPS}
        last = {name: it.records[-1] for x in logs.values() for name, it in x.items()}

        def is_at_end(group: str) -> bool:
            self.driver.count(group)
            committed = client("committed", group=group)
            return all(committed[name][0] > it.offset for name, it in last.items())

        assert all(left.values()), f"a group has nothing left to read: {left}"
        until("the groups have read to the end", lambda: all(map(is_at_end, GROUPS)))
        self.stop_consumers()
        fields = slice(0 if has_same_offsets else 1, None)
        for group in GROUPS:
            for name, log in (logs[PLAIN] | logs[TRANSACTIONAL]).items():
                expected, found = (
                    [it[fields] for it in x] for x in (log.records, self.read[group][name])
                )
                expect_sequence(f"{name} as read by {group}", expected, found)
        print(f"        both groups have read each of {total} records once, in order", flush=True)
