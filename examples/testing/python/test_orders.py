"""Run with `pytest`. The `kontiki` fixture comes with Kontiki's wheel."""

from confluent_kafka import Producer


def test_a_lost_acknowledgement_writes_no_duplicate(kontiki):
    kontiki.run("dev fault lose-ack --topic orders --times 1")

    producer = Producer({"bootstrap.servers": kontiki.bootstrap, "enable.idempotence": True})
    producer.produce("orders", b"order-1")
    assert producer.flush(60) == 0

    assert list(kontiki.fault_hits().values()) == [1]
    assert kontiki.run("consume orders --until-end") == "order-1\n"
