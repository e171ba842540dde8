"""Runs librdkafka for the requests that drivers.py describes."""

import contextlib
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

KINDS = {
    KafkaError._AUTHENTICATION: "refused",
    KafkaError.TOPIC_AUTHORIZATION_FAILED: "topic-denied",
    KafkaError.GROUP_AUTHORIZATION_FAILED: "group-denied",
}


def kind(error):
    return "refused" if "SSL alert" in error.str() else KINDS.get(error.code(), "error")


def raise_refusal(errors):
    """librdkafka retries failed logins for ever, and reports them only to its error callback."""
    for error in errors:
        if kind(error) != "error":
            raise KafkaException(error)


def produce(settings, topic, count):
    errors, reports = [], []
    producer = Producer(settings | {"error_cb": errors.append, "enable.idempotence": True})
    for number in range(int(count)):
        producer.produce(topic, str(number), on_delivery=lambda error, _: reports.append(error))
        while not reports:
            producer.poll(0.1)
            raise_refusal(errors)
        if error := reports.pop():
            raise KafkaException(error)
        time.sleep(0.1)
    return ""


def consume(settings, topic, count, group):
    errors, values = [], []
    own = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | own | {"error_cb": errors.append})) as consumer:
        consumer.subscribe([topic])
        while len(values) < int(count):
            for message in consumer.consume(timeout=0.1):
                if message.error():
                    raise KafkaException(message.error())
                values.append(message.value().decode())
            raise_refusal(errors)
        consumer.commit(asynchronous=False)
    return ",".join(values)


def main():
    for line in sys.stdin:
        action, file, *arguments = line.rstrip("\n").split("\t")
        settings = dict(it.split("=", 1) for it in Path(file).read_text().splitlines())
        try:
            answer = "ok " + {"produce": produce, "consume": consume}[action](settings, *arguments)
        except KafkaException as error:
            answer = f"{kind(error.args[0])} {error}"
        print(answer.replace("\n", " "), flush=True)


if __name__ == "__main__":
    main()
