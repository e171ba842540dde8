"""librdkafka's producer and consumer. `observers.Stock` describes the input and output."""

import os
import sys
import threading
import time
from importlib import import_module
from typing import Any

# It is installed when the benchmark runs, so the type checker does not see it.
kafka = import_module("confluent_kafka")
TOPIC, PARTITIONS = os.environ["TOPIC"], range(int(os.environ["PARTITIONS"]))
RATE = int(os.environ.get("RATE", "7"))
CONFIG = dict(it.split("=", 1) for it in sys.argv[1:])
CONFIG["bootstrap.servers"] = os.environ["BOOTSTRAP"]


def on_delivery(error: object, message: Any) -> None:
    sys.stdout.write(f"{'failed' if error else 'wrote'} {message.partition()}\n")


def produce() -> None:
    producer = kafka.Producer(CONFIG)
    while True:
        for partition in PARTITIONS:
            producer.produce(TOPIC, os.urandom(2000), partition=partition, on_delivery=on_delivery)
        due = time.monotonic() + 1 / RATE
        while (left := due - time.monotonic()) > 0.001:
            producer.poll(left)


def consume() -> None:
    consumer = kafka.Consumer({**CONFIG, "group.id": "probe", "enable.auto.commit": False})
    consumer.assign([kafka.TopicPartition(TOPIC, it, kafka.OFFSET_END) for it in PARTITIONS])
    while True:
        message = consumer.poll(1)
        if message is not None and not message.error():
            sys.stdout.write(f"read {message.partition()}\n")


for task in (produce, consume):
    threading.Thread(target=task, daemon=True).start()
sys.stdin.read()
os._exit(0)
