"""The loads that ranking.py describes, with librdkafka."""

import itertools
import json
import os
import sys
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

PARTITIONS, STEADY_PRODUCERS, RECORDS, RECORD_BYTES = 3, 100, 300, 20_000
LOAD, BOOTSTRAP = sys.argv[1:]


def producer(settings: dict[str, Any]) -> Producer:
    # Unlike the other libraries, it asks for no producer id by default.
    return Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True, **settings})


def send(sender: Producer, topic: str, turn: int, size: int) -> None:
    sender.produce(topic, os.urandom(size), partition=turn % PARTITIONS)
    sender.poll(0)


def steady() -> None:
    producers = [producer({"client.id": f"steady-{n}-app"}) for n in range(STEADY_PRODUCERS)]
    for turn in itertools.count():
        send(producers[turn % STEADY_PRODUCERS], "events", turn, 100)
        time.sleep(0.03)


def wasteful() -> None:
    for turn in itertools.count():
        sender = producer({})
        send(sender, "events", turn, 100)
        sender.flush()
        del sender
        time.sleep(0.2)


def reporting(client_id: str, statistics: dict[str, Any]) -> dict[str, Any]:
    """The settings of a client that keeps `statistics` current while it is polled."""
    return {
        "client.id": client_id,
        "statistics.interval.ms": 100,
        "stats_cb": lambda text: statistics.update(json.loads(text)),
    }


def write() -> int:
    statistics: dict[str, Any] = {}
    sender = producer(reporting("writer", statistics))
    for turn in range(RECORDS):
        send(sender, "bytes", turn, RECORD_BYTES)
    sender.flush()
    while statistics.get("txmsgs", 0) < RECORDS:
        sender.poll(0.1)
    return int(statistics["txmsg_bytes"])


def read() -> int:
    statistics: dict[str, Any] = {}
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": "reader", "enable.auto.commit": False}
    consumer = Consumer({**settings, **reporting("reader", statistics)})
    consumer.assign([TopicPartition("bytes", it, OFFSET_BEGINNING) for it in range(PARTITIONS)])
    while statistics.get("rxmsgs", 0) < RECORDS:
        consumer.poll(0.1)
    consumer.close()
    return int(statistics["rxmsg_bytes"])


if __name__ == "__main__":
    {"steady": steady, "wasteful": wasteful, "bytes": lambda: print(write(), read())}[LOAD]()
