"""The roles that scenario.py describes, with librdkafka."""

import itertools
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer

role, bootstrap, topic = sys.argv[1:]
common = {"bootstrap.servers": bootstrap, "log_level": 3}
ended = threading.Event()


def write() -> None:
    is_transactional = role == "transactional"
    own = {"transactional.id": role} if is_transactional else {"enable.idempotence": True}
    producer = Producer(common | own)
    if is_transactional:
        producer.init_transactions()
    for number in itertools.count():
        if ended.wait(0.05):
            return
        value, errors = f"{role}-{number}", []
        try:
            if is_transactional:
                producer.begin_transaction()
            producer.produce(topic, value, on_delivery=lambda error, _, to=errors: to.append(error))
            producer.flush()
            if is_transactional:
                producer.commit_transaction()
        except KafkaException as failure:
            if failure.args[0].fatal():
                raise
            errors.append(failure)
            if is_transactional:
                producer.abort_transaction()
        print(value if errors == [None] else f"failed: {errors}", flush=True)


def read() -> None:
    own = {"group.id": role, "group.protocol": role, "auto.offset.reset": "earliest"}
    consumer = Consumer(common | own)
    consumer.subscribe([topic])
    while not ended.is_set():
        if (message := consumer.poll(0.1)) is not None:
            print(message.error() or message.value().decode(), flush=True)
    consumer.close()


threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
if role in ("classic", "consumer"):
    read()
else:
    write()
