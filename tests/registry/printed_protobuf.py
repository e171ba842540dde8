"""Compares a registry's Protobuf verdicts, ids, texts and descriptors with protoc's.

Needs grpcio-tools, googleapis-common-protos and confluent-kafka.
"""

import argparse
import base64
import http.client
import importlib.metadata
import json
import os
import runpy
import sys
import tempfile
import uuid
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_tools import protoc

import protobuf_corpus

SITE = Path(str(importlib.metadata.distribution("grpcio-tools").locate_file("")))
WELL_KNOWN = SITE / "grpc_tools/_proto"
# Errors of protoc for files that Java can use, and that the registry therefore accepts.
TOLERATED = (
    "JSON name",
    "if you ignore case and strip out the enum name prefix",
    "enum values use C++ scoping rules",
    "allow_alias = false",
    "declares support for enum aliases but no enum values share",
)


class Difference(Exception):
    pass


class Refused(Difference):
    """By protoc."""


def expect(what: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise Difference(f"{what}: {actual}\nbut expected: {expected}")


class Registry:
    def __init__(self, url: str) -> None:
        self.connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=30)
        self.references: list[dict[str, object]] = []

    def call(self, path: str, body: object = None) -> tuple[int, Any]:
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        self.connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
        response = self.connection.getresponse()
        return response.status, json.load(response)

    def post(self, text: str, subject: str = "") -> tuple[int, Any]:
        references = self.references if not subject else []
        body = {"schemaType": "PROTOBUF", "schema": text, "references": references}
        return self.call(f"/subjects/{subject or uuid.uuid4()}/versions", body)

    def register(self, text: str, subject: str = "") -> int:
        status, answer = self.post(text, subject)
        expect(f"the status of {answer}", status, 200)
        return int(answer["id"])

    def refer_to(self, options: str) -> None:
        """A new reference also gives every file a new id."""
        subject = str(uuid.uuid4())
        self.register(options, subject)
        self.references = [{"name": "options.proto", "subject": subject, "version": 1}]


class Compiler:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        (directory / "options.proto").write_text(protobuf_corpus.OPTIONS, "utf-8")
        files = descriptor_pb2.FileDescriptorSet()
        # Confluent's client has these files only as generated code.
        for name in ("meta", "type/decimal"):
            module = runpy.run_path(str(SITE / f"confluent_kafka/schema_registry/confluent/{name}_pb2.py"))
            files.file.add().ParseFromString(module["DESCRIPTOR"].serialized_pb)
        files.file.add(
            name="confluent/types/decimal.proto", dependency=["confluent/type/decimal.proto"], public_dependency=[0]
        )
        (directory / "confluent.set").write_bytes(files.SerializeToString())

    def compile(self, text: str, *flags: str) -> list[Any]:
        """Returns the descriptors of the imports, and last that of the text."""
        source, out, log = (self.directory / it for it in ("default", "out", "log"))
        source.write_text(text, "utf-8")
        paths = [f"-I{it}" for it in (self.directory, WELL_KNOWN, SITE)]
        paths.append(f"--descriptor_set_in={self.directory}/confluent.set")
        with log.open("w") as errors, os.fdopen(os.dup(2), "w") as stderr:
            os.dup2(errors.fileno(), 2)
            status = protoc.main(["protoc", *paths, f"-o{out}", "--include_imports", *flags, "default"])
            os.dup2(stderr.fileno(), 2)
        if status:
            raise Refused(log.read_text("utf-8", "replace"))
        return list(descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes()).file)


def encode(file: Any) -> str:
    return base64.b64encode(file.SerializeToString()).decode()


def fields(messages: Any) -> list[Any]:
    return [it for message in messages for it in (*message.field, *message.extension, *fields(message.nested_type))]


def meaning(imports: list[Any], file: Any) -> str:
    """The descriptor as text, with its custom options and defaults as Python reads them."""
    pool = descriptor_pool.DescriptorPool()
    for it in (*imports, file):
        pool.Add(it)
    try:
        message_factory.GetMessageClassesForFiles([it.name for it in imports], pool)
        kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))
    except KeyError:
        kind = descriptor_pb2.FileDescriptorProto
    file = kind.FromString(file.SerializeToString())
    for field in (*file.extension, *fields(file.message_type)):
        if field.HasField("default_value") and not field.type_name:
            field.default_value = repr(default_value(field))
    for method in (it for service in file.service for it in service.method):
        method.options.SetInParent()
    return str(file)


def default_value(field: Any) -> object:
    file = descriptor_pb2.FileDescriptorProto(name="f")
    file.message_type.add(name="M").field.add(
        name="f", number=1, label=1, type=field.type, default_value=field.default_value
    )
    return descriptor_pool.DescriptorPool().Add(file).message_types_by_name["M"].fields[0].default_value


def counts_entries(messages: Any) -> bool:
    """Whether a message follows a map entry, so that its index in the descriptor is not that in the text."""
    entries = [it.options.map_entry for it in messages]
    return entries != sorted(entries) or any(counts_entries(it.nested_type) for it in messages)


def check(registry: Registry, compiler: Compiler, text: str, is_text_first: bool) -> bool:
    """Returns whether the file is valid."""
    try:
        *imports, file = compiler.compile(text, "--retain_options")
    except Refused as reason:
        if not any(it in str(reason) for it in TOLERATED):
            expect(f"protoc says {reason}The status", registry.post(text)[0], 422)
        return False
    registry.register(text if is_text_first else encode(file))
    text_id, descriptor_id = registry.register(text), registry.register(encode(file))
    expect("has two ids", text_id != descriptor_id, counts_entries(file.message_type))
    # Generated Python code has neither options with source retention nor default JSON names.
    generated = compiler.compile(text)[-1]
    for field in fields(generated.message_type):
        if f'json_name = "{field.json_name}"' not in text:
            field.ClearField("json_name")
    expect("the id of the generated descriptor", registry.register(encode(generated)), descriptor_id)
    expected = meaning(imports, file)
    for schema_id in {text_id, descriptor_id}:
        printed = registry.call(f"/schemas/ids/{schema_id}")[1]["schema"]
        serialized = registry.call(f"/schemas/ids/{schema_id}?format=serialized")[1]["schema"]
        expect(f"the id of {printed}", registry.register(printed), schema_id)
        expect(f"the id of {serialized}", registry.register(serialized), descriptor_id)
        served = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(serialized))
        expect("serialized", meaning(imports, served), expected)
        # protoc refuses the other text, which has map entries as messages.
        if schema_id == text_id:
            expect("printed", meaning(imports, compiler.compile(printed, "--retain_options")[-1]), expected)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--count", type=int, default=200, help="generated files, each with a damaged copy")
    arguments = parser.parse_args()
    texts = list(protobuf_corpus.files(range(arguments.seed, arguments.seed + arguments.count)))
    texts += [it.read_text("utf-8") for it in sorted(SITE.glob("google/type/*.proto"))]
    texts += [(WELL_KNOWN / f"google/protobuf/{it}.proto").read_text("utf-8") for it in ("api", "struct", "wrappers")]
    registry, valid, differences = Registry(arguments.url), 0, 0
    with tempfile.TemporaryDirectory() as directory:
        compiler = Compiler(Path(directory))
        for index, text in enumerate(texts):
            registry.refer_to(protobuf_corpus.OPTIONS)
            try:
                valid += check(registry, compiler, text, is_text_first=index % 3 == 0)
            except Difference as difference:
                differences += 1
                print(f"--- file {index}\n{text}\n=> {difference}")
    print(f"{len(texts)} files, {valid} valid, {differences} differences")
    return int(differences > 0 or valid == 0)


if __name__ == "__main__":
    sys.exit(main())
