"""Compares a registry with Java's Avro on generated pairs: validity, text and compatibility.

The registry's compatibility level must be BACKWARD. Each pair leaves a subject behind.
Validity is compared with validateNewSchemas on and off, and the rest with it off.
A schema whose meaning Java changes (see avro/Judge.java) must be refused, and is counted apart.
"""

import argparse
import copy
import http.client
import json
import random
import subprocess
import sys
import uuid
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL: list[dict[str, Any]] = [
    {"type": "int", "logicalType": "date"},
    {"type": "long", "logicalType": "timestamp-millis"},
    {"type": "string", "logicalType": "uuid"},
    {"type": "bytes", "logicalType": "decimal", "scale": 2, "precision": 9},
    {"type": "bytes", "logicalType": "decimal", "precision": -1},
]
NAMESPACES = ["", "a", "b", "a.b"]
VALUES = [
    None,
    True,
    0,
    -1,
    2**40,
    1.5,
    1e7,
    1e-4,
    "1.5",
    "NaN",
    "A",
    'é\n\x1f"',
    [],
    [1],
    {"z": 1, "a": None},
]
FAULTS = [*VALUES, "", "a-b", "1a", "a..b", "int", "map", ["A", "A"], ["a-b"], [["int"]]]


def places(node: Any, key: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the container and key of the type `node[key]` and of every type in it."""
    yield node, key
    schema = node[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for field in schema.get("fields", []):
            yield from places(field, "type")
        for inner in ("items", "values"):
            if inner in schema:
                yield from places(schema, inner)


class Generator(random.Random):
    """Makes a schema and a mutation of it."""

    names: list[str]

    def pair(self) -> list[str]:
        self.names = []
        first = self.named("record", 3, "") if self.random() < 0.7 else self.schema(3, "")
        both = [first, copy.deepcopy(first)]
        for _ in range(self.randint(1, 3)):
            node, key = self.choice(list(places(both, 1)))
            node[key] = self.mutate(node[key])
        if self.random() < 0.15:
            self.damage(*self.choice(list(places(both, 1))))
        self.shuffle(both)
        return [json.dumps(it) for it in both]

    def schema(self, depth: int, namespace: str) -> Any:
        nested = ["record", "record", "union", "union", "array", "map"] if depth > 0 else []
        match kind := self.choice(
            ["primitive", "primitive", "logical", "enum", "fixed", "mention", *nested]
        ):
            case "record" | "enum" | "fixed":
                return self.named(kind, depth, namespace)
            case "array" | "map":
                return {
                    "type": kind,
                    "items" if kind == "array" else "values": self.schema(depth - 1, namespace),
                }
            case "union":
                branches = [self.schema(depth - 1, namespace) for _ in range(self.randint(0, 3))]
                return [it for it in branches if not isinstance(it, list)]
            case "mention" if self.names:
                return self.choice(self.names)
            case "logical":
                return dict(self.choice(LOGICAL))
        return self.choice(PRIMITIVES)

    def named(self, kind: str, depth: int, namespace: str) -> dict[str, Any]:
        schema: dict[str, Any] = {"type": kind}
        if self.random() < 0.4:
            namespace = schema["namespace"] = self.choice(NAMESPACES)
        name = self.choice(["T", "É", "map"])
        if f"{namespace}.{name}".lstrip(".") in self.names or self.random() < 0.5:
            name += str(len(self.names))
        self.names.append(f"{namespace}.{name}".lstrip("."))
        schema["name"] = self.choice([name, self.names[-1]])
        if kind == "record":
            schema["fields"] = [
                self.field(it, depth - 1, namespace) for it in "abcd"[: self.randint(0, 4)]
            ]
        elif kind == "enum":
            schema["symbols"] = ["A", *self.sample("BCD", 2)]
        else:
            schema["size"] = self.randint(0, 2)
        return self.decorate(schema, default=["A"], aliases=[["Old", "b.T"], []])

    def field(self, name: str, depth: int, namespace: str) -> dict[str, Any]:
        field = {"name": name, "type": self.schema(depth, namespace)}
        return self.decorate(field, default=VALUES, order=["ascending", "descending", "IGNORE"])

    def decorate(self, node: dict[str, Any], **options: list[Any]) -> dict[str, Any]:
        for key, values in {"doc": VALUES, "p": VALUES, "q": VALUES, **options}.items():
            if self.random() < (0.4 if key == "default" else 0.1):
                node[key] = self.choice(values)
        return dict(self.sample(list(node.items()), len(node)))

    def mutate(self, schema: Any) -> Any:
        if isinstance(schema, list):
            self.shuffle(schema)
            return self.choice([schema[1:], [*schema, self.schema(0, "")], *schema[:1]])
        if not isinstance(schema, dict) or "name" not in schema or self.random() < 0.1:
            return self.choice([["null", schema], self.choice(PRIMITIVES[2:]), self.schema(1, "")])
        fields = schema.get("fields")
        match self.randrange(7):
            case 0:
                self.rename(schema)
            case 1:
                schema["namespace"] = self.choice(NAMESPACES)
            case 2 if fields:
                self.rename(self.choice(fields))
            case 3 if fields:
                self.shuffle(fields)
            case 4 if fields:
                fields.append({**self.choice(fields), "name": "again"})
            case _ if fields is not None:
                fields.append(self.field(self.choice("uvwxyz"), 1, ""))
            case _ if "size" in schema:
                schema["size"] += 1
            case _:
                schema["symbols"] = ["A", *self.sample("BCD", self.randint(0, 3))]
        return schema

    def rename(self, node: dict[str, Any]) -> None:
        node["aliases"] = [self.choice(["", "", "", "a."]) + node["name"]]
        node["name"] += "_"

    def damage(self, node: Any, key: Any) -> None:
        if isinstance(node[key], dict):
            node = self.choice([node[key], *node[key].get("fields", [])])
            key = self.choice([*node, "aliases"])
            if self.random() < 0.3:
                node.pop(key, None)
                return
        node[key] = self.choice(FAULTS)


def call(registry: http.client.HTTPConnection, path: str, schema: str | None = None) -> Any:
    """Returns the answer, or None for an invalid schema."""
    if schema is None:
        return send(registry, "GET", path, None)
    return send(registry, "POST", path, json.dumps({"schema": schema}))


def send(registry: http.client.HTTPConnection, method: str, path: str, body: str | None) -> Any:
    registry.request(
        method,
        path,
        body,
        {"Content-Type": "application/vnd.schemaregistry.v1+json"},
    )
    response = registry.getresponse()
    answer = response.read()
    if response.status not in (200, 422):
        sys.exit(f"{path}: {response.status} {answer!r}")
    return json.loads(answer) if response.status == 200 else None


def difference(
    registry: http.client.HTTPConnection, reader: str, writer: str, java: dict[str, Any]
) -> str | None:
    subject = f"avro-{uuid.uuid4()}"
    versions = f"/subjects/{subject}/versions"
    if bool(call(registry, f"/compatibility{versions}", writer)) != java["validAsNew"]:
        return f"as a new schema, the writer is {'refused' if java['validAsNew'] else 'accepted'}"
    send(registry, "PUT", f"/config/{subject}", json.dumps({"validateNewSchemas": False}))
    registered = call(registry, versions, writer)
    text = registered and call(registry, f"/schemas/ids/{registered['id']}")["schema"]
    if text != java["writer"]:
        return f"the writer is stored as {text}"
    answer = call(
        registry, f"/compatibility{versions}/latest?verbose=true" if text else versions, reader
    )
    if (answer is None) != (java["reader"] is None):
        return f"the reader is {'accepted' if answer else 'refused'}"
    if "rules" not in java:
        return None
    missing = {it for it in java["rules"] if it not in str(answer)}
    if "READER_FIELD_MISSING_DEFAULT_VALUE" in str(answer):
        # Java's name for that rule, if the field is an enum with a default symbol.
        missing.discard("TYPE_MISMATCH")
    return (
        f"the verdict is {answer}"
        if missing or answer["is_compatible"] == bool(java["rules"])
        else None
    )


def outcome(java: dict[str, Any]) -> str:
    if "misread" in java:
        return "misread by Java"
    if "rules" in java:
        return str(java["rules"][0]) if java["rules"] else "compatible"
    return "no verdict from Java" if java["reader"] and java["writer"] else "invalid"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument(
        "--jars", required=True, help="the directory with the dependencies of avro/pom.xml"
    )
    parser.add_argument("--pairs", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()

    generator = Generator(options.seed)
    pairs = [generator.pair() for _ in range(options.pairs)]
    judge = Path(__file__).parent / "avro/Judge.java"
    command = ["java", "-Dslf4j.internal.verbosity=ERROR", "-cp", f"{options.jars}/*", str(judge)]
    verdicts = json.loads(subprocess.check_output(command, input=json.dumps(pairs).encode()))

    registry = http.client.HTTPConnection(urlsplit(options.url).netloc, timeout=30)
    differences = 0
    for (reader, writer), java in zip(pairs, verdicts, strict=True):
        if found := difference(registry, reader, writer, java):
            differences += 1
            print(f"{found}\n  reader: {reader}\n  writer: {writer}\n  Java: {java}")
    print(
        ", ".join(
            f"{count} {name}" for name, count in Counter(map(outcome, verdicts)).most_common()
        )
    )
    print(f"{len(pairs)} pairs, {differences} differences")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
