"""Sends orders, bills them in batches, and checks that each is billed once.

    kontiki dev --chaos --apply ../topics.yaml -- python billing.py [--no-idempotence] [--commit-early]

Each flag adds an ordinary bug that a quiet cluster does not show.
"""

import argparse
import os
import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

from confluent_kafka import Consumer, KafkaException, Producer

CLUSTER = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "log_level": 0}
ORDERS = 400
BATCH_SIZE = 50
END = b"end"


def send_orders(idempotent: bool) -> None:
    producer = Producer({**CLUSTER, "enable.idempotence": idempotent})
    for order in range(ORDERS):
        producer.produce("orders", str(order).encode(), partition=0)
        time.sleep(0.02)
    producer.flush()
    producer.produce("orders", END, partition=0)
    producer.flush()


def bill_orders(commit_early: bool, sender: Future[None]) -> list[bytes]:
    # Stands for a database. With the offset as its key, a record that is delivered again is billed once.
    ledger: dict[int, bytes] = {}
    batch: dict[int, bytes] = {}
    group = {"group.id": "billing", "heartbeat.interval.ms": 1000, "session.timeout.ms": 6000}
    consumer = Consumer({**CLUSTER, **group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    # The next owner of the partition continues at the committed offset.
    consumer.subscribe(["orders"], on_revoke=lambda *_: batch.clear())
    while END not in ledger.values():
        if sender.done():
            sender.result()
        record = consumer.poll(1)
        if record is None or record.error():
            continue
        batch[record.offset()] = record.value()
        is_full = len(batch) == BATCH_SIZE or record.value() == END
        if is_full:
            ledger.update(batch)
            batch.clear()
        if is_full or commit_early:
            with suppress(KafkaException):
                consumer.commit(record)
    consumer.close()
    return [order for order in ledger.values() if order != END]


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--no-idempotence", action="store_true")
    parser.add_argument("--commit-early", action="store_true")
    bugs = parser.parse_args()
    with ThreadPoolExecutor() as threads:
        billed = bill_orders(bugs.commit_early, threads.submit(send_orders, not bugs.no_idempotence))
    twice, lost = len(billed) - len(set(billed)), ORDERS - len(set(billed))
    print(f"{ORDERS} orders: {twice} billed twice, {lost} lost")
    return 1 if twice or lost else 0


if __name__ == "__main__":
    sys.exit(main())
