"""Topics, groups, producers and connections that are each used once."""

import struct
import time
import uuid
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import closing

import wire
from wire import array, text

from protocol import NULL_TEXT, Connection, Refused, batch, produce, rotations, sized

LASTING = "lasting"
LIVE_TOPICS = 20
RETRY_SECONDS = 60
UNKNOWN_TOPIC = 3
GROUP, TRANSACTION = b"\0", b"\1"
SESSION_MS = 6000


class Load:
    def __init__(self, addresses: Mapping[int, str]) -> None:
        self.addresses = addresses
        self.connections: dict[int, Connection] = {}
        self.counts: Counter[str] = Counter()
        self.rounds = 0
        self.repeat(1, "topics", lambda _: self.node(1).create_topic(LASTING, [[1, 2, 3]]))

    @property
    def topic(self) -> str:
        return f"topic-{self.rounds}"

    def round(self) -> None:
        self.rounds += 1
        self.repeat(1, "topics", lambda _: self.replace_topic())
        # The metadata log reaches its full size only with the second snapshot, at 40,000 entries.
        self.repeat(14, "config changes", lambda _: self.configure())
        self.repeat(4, "groups", self.commit)
        self.repeat(1, "groups", self.join_classic)
        self.repeat(1, "groups", self.join_consumer)
        self.repeat(1, "producer ids", lambda _: self.write(self.topic))
        self.repeat(6, "producer ids", lambda _: self.write(LASTING))
        self.repeat(2, "transactional ids", self.transact)
        self.repeat(3, "connections", lambda _: self.connect())

    def repeat(self, times: int, what: str, step: Callable[[str], None]) -> None:
        """Each attempt gets a new name."""
        deadline, goal = time.monotonic() + RETRY_SECONDS, self.counts[what] + times
        while self.counts[what] < goal:
            try:
                step(str(uuid.uuid4()))
                self.counts[what] += 1
            except OSError as error:
                if time.monotonic() > deadline:
                    raise
                self.counts["retries"] += 1
                while self.connections and not isinstance(error, Refused):
                    self.connections.popitem()[1].close()
                time.sleep(0.1)

    def node(self, node: int) -> Connection:
        if node not in self.addresses:
            raise Refused("no leader")
        if node not in self.connections:
            self.connections[node] = Connection(self.addresses[node], 15)
        return self.connections[node]

    def leader(self, topic: str) -> Connection:
        return self.node(self.node(1).partitions(topic)[0].leader)

    def coordinator(self, name: str, kind: bytes) -> Connection:
        response = self.node(2).call(10, 1, text(name) + kind).skip(4).check()
        response.text()
        return self.node(response.number(4))

    def replace_topic(self) -> None:
        self.node(1).create_topic(self.topic, [rotations([1, 2, 3])[self.rounds % 3]])
        if self.rounds > LIVE_TOPICS:
            body = array([text(f"topic-{self.rounds - LIVE_TOPICS}")]) + struct.pack(">i", 10_000)
            self.node(2).call(20, 1, body).skip(4).first_topic().check(UNKNOWN_TOPIC)

    def configure(self) -> None:
        config = text("retention.ms") + b"\0" + text(str(60_000 + self.counts["config changes"]))
        body = array([b"\2" + text(self.topic) + array([config])]) + b"\0"
        self.node(1).call(44, 0, body).skip(8).check()

    def commit(self, group: str) -> None:
        # Half of the offsets expire, and half go with their topic.
        topic = LASTING if self.counts["groups"] % 2 else self.topic
        frame = wire.commit(group, [(topic, 1)])
        self.coordinator(group, GROUP).exchange(frame).first_partition().check()

    def join_classic(self, group: str) -> None:
        subscription = bytes(2) + array([text(self.topic)]) + sized(b"")
        body = text(group) + struct.pack(">ii", SESSION_MS, SESSION_MS) + text("")
        body += text("consumer") + array([text("range") + sized(subscription)])
        self.coordinator(group, GROUP).call(11, 2, body).skip(4).check()

    def join_consumer(self, group: str) -> None:
        names = wire.compact_array([wire.compact_text(self.topic)])
        frame = wire.consumer_heartbeat(group, group, names, None)
        self.coordinator(group, GROUP).exchange(frame).skip(5).check()

    def write(self, topic: str) -> None:
        leader = self.leader(topic)
        records = batch(b"x", init_producer(leader, NULL_TEXT))
        leader.exchange(produce(topic, 0, records)).first_partition().check()

    def transact(self, name: str) -> None:
        coordinator = self.coordinator(name, TRANSACTION)
        producer = init_producer(coordinator, text(name))
        added = coordinator.call(24, 0, text(name) + producer + wire.by_topic([(LASTING, 1)]))
        added.skip(4).first_partition().check()
        frame = produce(LASTING, 0, batch(b"x", producer, transactional=True), text(name))
        self.leader(LASTING).exchange(frame).first_partition().check()
        commits = bytes([self.counts["transactional ids"] % 2])
        coordinator.call(26, 0, text(name) + producer + commits).skip(4).check()

    def connect(self) -> None:
        """Leaves a fetch session behind."""
        address = self.addresses[1 + self.counts["connections"] % 3]
        with closing(Connection(address, 15)) as connection:
            connection.exchange(wire.fetch([(self.topic, 1)], 0)).skip(4).check()


def init_producer(connection: Connection, transaction: bytes) -> bytes:
    """Returns the producer id and epoch."""
    return connection.call(22, 0, transaction + struct.pack(">i", 10_000)).skip(4).check().read(10)
