"""Writes fixtures.json with confluent-kafka's serializers, against a registry on loopback.

    pip install 'confluent-kafka[schemaregistry,avro,protobuf,json]==2.16.2' grpcio-tools==1.86.0
    python tests/data/schemas/generate.py
"""

import datetime as dt
import json
import sys
import sysconfig
import tempfile
import threading
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from uuid import UUID

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import ParseDict
from grpc_tools import protoc

HERE = Path(__file__).resolve().parent
FILES = HERE / "files"
ORDER = {"id": 7, "customer": {"name": "Ada", "city": "London"}, "note": "<b>bold</b> \u202egnp.exe"}
TREE = {"label": "root", "children": [{"label": "é", "children": [{"label": "leaf", "children": []}]}]}
IN_HEADER = {"schema.id.serializer": header_schema_id_serializer}

subjects, routes, records = {}, {}, []


class Registry(BaseHTTPRequestHandler):
    """Keeps one version of each subject."""

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        subject = self.path.split("?")[0].split("/")[2]
        if subject not in subjects:
            number = len(subjects) + 1
            guid = str(UUID(int=number))
            subjects[subject] = {**body, "id": number, "guid": guid, "subject": subject, "version": 1}
            routes[f"/schemas/guids/{guid}" if "header" in subject else f"/schemas/ids/{number}"] = body
            routes[f"/subjects/{subject}/versions/{'latest' if subject.endswith('-value') else 1}"] = subjects[subject]
        self.reply(subjects[subject])

    def do_GET(self):
        self.reply(routes.get(self.path.split("?")[0]))

    def reply(self, body):
        self.send_response(200 if body else 404)
        self.end_headers()
        self.wfile.write(json.dumps(body or {"error_code": 404, "message": "Not found"}).encode())

    def log_message(self, *_):
        pass


def add(name, serializer, value, shown=None):
    context = SerializationContext(name, MessageField.VALUE, {})
    data = serializer(value, context)
    subject = f"{name}-value"
    record = {"name": name, "subject": subject, "id": subjects[subject]["id"], "hex": data.hex(), "json": shown or value}
    if context.headers:
        record["header"] = context.headers["__value_schema_id"].hex()
    records.append(record)


def record_type(type_name, **fields):
    fields = [{"name": name, "type": kind} for name, kind in fields.items()]
    return json.dumps({"type": "record", "name": type_name, "namespace": "shop", "fields": fields})


def avro(client):
    client.register_schema("avro/a customer", Schema(record_type("Customer", name="string", city="string"), "AVRO"))
    order = record_type("Order", id="long", customer="shop.Customer", note=["null", "string"])
    order = Schema(order, "AVRO", [SchemaReference("shop.Customer", "avro/a customer", 1)])
    add("avro-order", AvroSerializer(client, order), ORDER)
    add("avro-header", AvroSerializer(client, order, conf=IN_HEADER), ORDER)
    add("avro-tree", AvroSerializer(client, (FILES / "tree.avsc").read_text()), TREE)
    add("avro-string", AvroSerializer(client, '"string"'), "a key")
    add("avro-bytes", AvroSerializer(client, '"bytes"'), b"raw", "cmF3")

    def logical(kind, logical_type, **more):
        return {"type": kind, "logicalType": logical_type, **more}

    moment = dt.datetime(1969, 7, 20, 20, 17, 40, 123000)
    # The type, the value, and its JSON if that differs.
    kinds = {
        "flag": ("boolean", True),
        "large": ("long", -(2**63)),
        "ratio": ("float", 0.1),
        "endless": ("double", float("-inf"), "-Infinity"),
        "blob": ("bytes", b"\0\xff", "AP8="),
        "pair": ({"type": "fixed", "name": "Pair", "size": 2}, b"ab", "YWI="),
        "color": ({"type": "enum", "name": "Color", "symbols": ["RED", "GREEN"]}, "GREEN"),
        "mixed": ({"type": "array", "items": ["null", "int", "Color"]}, [None, 1, "RED"]),
        "counts": ({"type": "map", "values": "int"}, {"a": 1}),
        "price": (logical("bytes", "decimal", precision=30, scale=2), Decimal("-1234567890123456789.50"), "-1234567890123456789.50"),
        "rate": (logical("fixed", "decimal", name="Rate", size=8, precision=12, scale=9), Decimal("1e-9"), "0.000000001"),
        "same_rate": ("Rate", Decimal("-2"), "-2.000000000"),
        "day": (logical("int", "date"), moment.date(), "1969-07-20"),
        "time": (logical("long", "time-micros"), moment.time(), "20:17:40.123"),
        "at": (logical("long", "timestamp-millis"), moment.replace(tzinfo=dt.timezone.utc), "1969-07-20T20:17:40.123Z"),
        "local": (logical("long", "local-timestamp-micros"), moment, "1969-07-20T20:17:40.123"),
        "never": (logical("long", "timestamp-millis"), 2**63 - 1),
        "uuid": (logical("string", "uuid"), UUID(int=5), str(UUID(int=5))),
    }
    types, value, shown = ({name: row[column] for name, row in kinds.items()} for column in (0, 1, -1))
    add("avro-kinds", AvroSerializer(client, record_type("Kinds", **types)), value, shown)


def protobuf(client):
    with tempfile.TemporaryDirectory() as out:
        includes = [FILES, Path(protoc.__file__).parent / "_proto", sysconfig.get_path("purelib")]
        sources = [path.name for path in FILES.glob("*.proto")]
        assert protoc.main(["protoc", *(f"-I{path}" for path in includes), f"--python_out={out}", *sources]) == 0
        sys.path.append(out)
        from order_pb2 import Order
        from tree_pb2 import Outer, Tree
    kinds = {
        "large_count": 2**64 - 1,
        "steps": [-1, 2],
        "ratios": [0.1, "Infinity"],
        "blob": "AP8=",
        "color": "RED",
        "trees": {"-3": TREE},
        "flag": False,
        "at": "1969-07-20T20:17:40.123Z",
        "extra": {"list": [1.5, None, {"a": "b"}]},
        "any": {"@type": "type.googleapis.com/forest.Tree", **TREE},
        "price": {"currency_code": "EUR", "units": 3, "nanos": 0},
        "order": ORDER,
    }
    cases = [("order", Order, ORDER, {}), ("header", Order, ORDER, IN_HEADER), ("tree", Tree, TREE, {}), ("kinds", Outer.Kinds, kinds, {})]
    for name, message, value, conf in cases:
        add(f"protobuf-{name}", ProtobufSerializer(message, client, conf), ParseDict(value, message()), value)


def json_schema(client):
    client.register_schema("customer.json", Schema((FILES / "customer.json").read_text(), "JSON"))
    order = Schema((FILES / "order.json").read_text(), "JSON", [SchemaReference("customer.json", "customer.json", 1)])
    add("json-order", JSONSerializer(order, client), ORDER)
    tree = {"title": "Tree", "properties": {"label": {"type": "string"}, "children": {"items": {"$ref": "#"}}}}
    add("json-tree", JSONSerializer(json.dumps(tree), client), TREE)


def main():
    server = HTTPServer(("127.0.0.1", 0), Registry)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    client = SchemaRegistryClient({"url": f"http://127.0.0.1:{server.server_port}"})
    for write in avro, protobuf, json_schema:
        write(client)
    route_lines = ",\n".join(f"{json.dumps(path)}: {json.dumps(body)}" for path, body in routes.items())
    record_lines = ",\n".join(map(json.dumps, records))
    (HERE / "fixtures.json").write_text(f'{{"routes": {{\n{route_lines}\n}}, "records": [\n{record_lines}\n]}}\n')


if __name__ == "__main__":
    main()
