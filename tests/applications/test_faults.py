"""Each fault, as a Kafka client sees it."""

import time
import uuid

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition


@pytest.fixture
def topic(kontiki):
    name = uuid.uuid4().hex
    kontiki.run(f"topic create {name} --partitions 1")
    return name


def write(kontiki, topic, client="a"):
    producer, errors = Producer({"bootstrap.servers": kontiki.bootstrap, "client.id": client}), []
    producer.produce(topic, b"x", on_delivery=lambda error, _: errors.append(error and error.code()))
    producer.flush(120)
    return errors[0]


def member(kontiki, topic, protocol="classic"):
    settings = {"group.id": topic, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    return Consumer({"bootstrap.servers": kontiki.bootstrap, **settings})


def poll_until(consumer, holds):
    deadline = time.monotonic() + 120
    while not holds(consumer.poll(0.1)):
        assert time.monotonic() < deadline


@pytest.mark.parametrize(("fault", "copies"), [("lose-ack", 3), ("disconnect", 1), ("leader-change", 1)])
def test_a_producer_without_idempotence(kontiki, topic, fault, copies):
    kontiki.run(f"dev fault {fault} --topic {topic} --times 2")
    assert write(kontiki, topic) is None
    assert kontiki.run(f"consume {topic} --until-end") == "x\n" * copies
    assert list(kontiki.fault_hits().values()) == [2]


def test_errors_and_delays_select_their_client(kontiki, topic):
    kontiki.run("dev fault error --code 29 --client-id refused")
    kontiki.run("dev fault delay --delay 3s --client-id slow")
    assert write(kontiki, topic, "refused") == KafkaError.TOPIC_AUTHORIZATION_FAILED
    start = time.monotonic()
    assert write(kontiki, topic, "slow") is None
    assert time.monotonic() - start >= 3


def test_a_client_can_read_the_error_of_each_api(kontiki, topic):
    write(kontiki, topic)
    groups = ["FindCoordinator", "JoinGroup", "SyncGroup", "Heartbeat", "OffsetCommit"]
    for api in [*groups, "InitProducerId", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn"]:
        kontiki.run(f"dev fault error --api {api} --code NOT_COORDINATOR --times 1")
    # librdkafka does not retry an OffsetFetch after NOT_COORDINATOR.
    kontiki.run("dev fault error --api OffsetFetch --code UNSTABLE_OFFSET_COMMIT --times 1")
    for api in ["Fetch", "ListOffsets"]:
        kontiki.run(f"dev fault error --api {api} --code NOT_LEADER_OR_FOLLOWER --topic {topic} --times 1")
    consumer = member(kontiki, topic)
    consumer.subscribe([topic])
    poll_until(consumer, lambda record: record is not None and record.value() == b"x")
    producer = Producer({"bootstrap.servers": kontiki.bootstrap, "transactional.id": topic})
    producer.init_transactions(120)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, 1)], consumer.consumer_group_metadata(), 120)
    producer.commit_transaction(120)
    poll_until(consumer, lambda _: set(kontiki.fault_hits().values()) == {1})
    consumer.close()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_rebalance_takes_the_partitions_and_gives_them_back(kontiki, topic, protocol):
    consumer, events = member(kontiki, topic, protocol), []
    consumer.subscribe(
        [topic], on_assign=lambda _, own: own and events.append("+"), on_revoke=lambda *_: events.append("-")
    )
    poll_until(consumer, lambda _: events)
    kontiki.run(f"dev fault rebalance --group {topic}")
    poll_until(consumer, lambda _: events == ["+", "-", "+"])
    consumer.close()
