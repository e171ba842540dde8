"""Confluent's Python client and serializers. See ../failover.py for the arguments and the output."""

import base64
import json
import sys
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

WRITE_URL, READ_URL, MARK = sys.argv[1:]
RECORD = {"item": {"sku": "a-1"}}


def client(url: str = WRITE_URL) -> Any:
    """A new one for each call, so that no answer comes from a cache."""
    return SchemaRegistryClient({"url": url, "max.retries": 8})


def refusal(call: Any, *arguments: object) -> int | None:
    try:
        call(*arguments)
    except SchemaRegistryError as error:
        return int(error.error_code)
    return None


def round_trip(topic: str, order: Schema, ids: list[int]) -> None:
    record: Any = RECORD
    reader = client(READ_URL)
    if order.schema_type == "AVRO":
        write, read = AvroSerializer(client(), order), AvroDeserializer(reader)
    elif order.schema_type == "JSON":
        write = JSONSerializer(order, client())
        read = JSONDeserializer(None, schema_registry_client=reader)
    else:
        pool = descriptor_pool.DescriptorPool()
        for it in ids:
            text = client().get_schema(it, fmt="serialized").schema_str
            file = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(text))
            file.name = "order.proto" if file.dependency else "item.proto"
            pool.Add(file)
        message = message_factory.GetMessageClass(pool.FindMessageTypeByName(f"shop.{MARK}"))
        record = message(**RECORD)
        write = ProtobufSerializer(message, client())
        read = ProtobufDeserializer(message, schema_registry_client=reader)
    context = SerializationContext(topic, MessageField.VALUE)
    data = write(record, context)
    assert read(data, context) == record
    assert int.from_bytes(data[1:5]) == ids[-1], "the serializer's schema has another id"


def exercise(kind: str, texts: dict[str, str]) -> None:
    topic, name = f"{MARK}-{kind}", texts["name"]
    subject = f"{topic}-value"
    order = Schema(texts["order"], kind, [SchemaReference(name, name, 1)])
    breaking = Schema(texts["breaking"], kind)
    item_id = client().register_schema(name, Schema(texts["item"], kind))
    order_id = client().register_schema(subject, order)
    print(order_id, kind)
    served = client(READ_URL).get_schema(order_id)
    assert served.references == order.references
    assert client(READ_URL).lookup_schema(subject, served).schema_id == order_id
    round_trip(topic, order, [item_id, order_id])

    assert not client().test_compatibility(subject, breaking)
    assert refusal(client().register_schema, subject, breaking) == 409
    client().set_compatibility(subject, "NONE")
    assert client().get_compatibility(subject) == "NONE"
    breaking_id = client().register_schema(subject, breaking)
    print(breaking_id, "deleted")
    assert client(READ_URL).get_latest_version(subject).schema_id == breaking_id

    assert refusal(client().delete_version, name, 1) == 42206
    assert client().delete_version(subject, 2) == 2
    assert client().delete_version(subject, 2, permanent=True) == 2
    assert client().delete_subject(subject) == [1]
    assert refusal(client().get_versions, subject) == 40401


if __name__ == "__main__":
    for case in json.load(sys.stdin).items():
        exercise(*case)
