"""Kafka's wire format, driven by the message definitions in its clients jar. A message is a dict of its fields."""

import json
import re
import socket
import struct
import uuid
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import Any

Message = dict[str, Any]
NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
NO_ID = uuid.UUID(int=0)
ANSWER_SECONDS = 15


def versions(text: str) -> range:
    """Parses `3`, `3-5`, `3+` or `none`."""
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", "-32767").partition("-")
    return range(int(first), int(last or first) + 1)


@dataclass(frozen=True)
class Field:
    name: str
    # Of the items, for an array.
    type: str
    is_array: bool
    versions: range
    nullable: range
    tag: int | None
    default: Any
    # Empty unless `type` is a struct.
    fields: tuple[Field, ...]


@dataclass(frozen=True)
class Api:
    name: str
    key: int
    flexible: range
    request: tuple[Field, ...]
    response: tuple[Field, ...]


def load_apis(jar: Path) -> dict[str, Api]:
    with zipfile.ZipFile(jar) as archive:
        texts = [archive.read(it).decode() for it in archive.namelist() if re.fullmatch(r"common/message/.*json", it)]
    definitions = {it["name"]: it for it in (json.loads(re.sub(r"(?m)^\s*//.*$", "", text)) for text in texts)}
    apis = {}
    for title, request in definitions.items():
        if request["type"] == "request" and "fields" in request:
            name = title.removesuffix("Request")
            response = definitions[f"{name}Response"]
            flexible = versions(request["flexibleVersions"])
            apis[name] = Api(name, request["apiKey"], flexible, _fields(request, request), _fields(response, response))
    return apis


def _fields(parent: Message, root: Message) -> tuple[Field, ...]:
    common = {it["name"]: it for it in root.get("commonStructs", [])}
    return tuple(
        Field(
            name=it["name"][0].upper() + it["name"][1:],
            type=(item := it["type"].removeprefix("[]")),
            is_array=item != it["type"],
            versions=versions(it["versions"]),
            nullable=versions(it.get("nullableVersions", "none")),
            tag=int(it["tag"]) if "tag" in it else None,
            default=_default(it["type"], str(it.get("default", ""))),
            fields=_fields(common.get(item, it), root),
        )
        for it in parent.get("fields", [])
    )


def _default(type_: str, text: str) -> Any:
    if text == "null":
        return None
    if type_.startswith("[]"):
        return []
    if type_ == "bool":
        return text.lower() == "true"
    if type_ in NUMBERS:
        return int(text or "0", 0)
    return {"string": text, "bytes": b"", "records": b"", "uuid": NO_ID}.get(type_, {})


def error_codes(value: Any) -> Iterator[Any]:
    """All error codes of a response, at any depth."""
    if isinstance(value, dict):
        for name, item in value.items():
            yield from [item] if name.endswith("ErrorCode") else error_codes(item)
    elif isinstance(value, list):
        for item in value:
            yield from error_codes(item)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def _read_varint(source: BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(source) << 7


def _read_number(source: BytesIO, code: str) -> Any:
    return struct.unpack(f">{code}", source.read(struct.calcsize(code)))[0]


@dataclass(frozen=True)
class Codec:
    """For one version of an API. Tagged fields are read, but never written."""

    version: int
    is_flexible: bool

    def write(self, fields: tuple[Field, ...], message: Message) -> bytes:
        sent = [it for it in fields if self.version in it.versions and it.tag is None]
        body = b"".join(self._write(it, message.get(it.name, it.default), it.is_array) for it in sent)
        return body + b"\0" * self.is_flexible

    def _write(self, field: Field, value: Any, is_array: bool) -> bytes:
        if is_array:
            return self._length(value, "i") + b"".join(self._write(field, it, False) for it in value or [])
        if field.fields:
            is_nullable = self.version in field.nullable and not field.is_array
            return b"\xff" if value is None else b"\1" * is_nullable + self.write(field.fields, value)
        if field.type in NUMBERS:
            return struct.pack(f">{NUMBERS[field.type]}", value)
        if field.type == "uuid":
            return bytes(value.bytes)
        data = value.encode() if isinstance(value, str) else value
        return self._length(data, "h" if field.type == "string" else "i") + (data or b"")

    def _length(self, value: Any, code: str) -> bytes:
        length = -1 if value is None else len(value)
        return varint(length + 1) if self.is_flexible else struct.pack(f">{code}", length)

    def read(self, fields: tuple[Field, ...], source: BytesIO) -> Message:
        present = [it for it in fields if self.version in it.versions]
        message = {it.name: self._read(it, source, it.is_array) if it.tag is None else it.default for it in present}
        for tag, data in self.read_tags(source).items():
            message |= {it.name: self._read(it, BytesIO(data), it.is_array) for it in present if it.tag == tag}
        return message

    def read_tags(self, source: BytesIO) -> dict[int, bytes]:
        count = _read_varint(source) if self.is_flexible else 0
        return {_read_varint(source): source.read(_read_varint(source)) for _ in range(count)}

    def _read(self, field: Field, source: BytesIO, is_array: bool) -> Any:
        if is_array:
            count = self._read_length(source, "i")
            return None if count < 0 else [self._read(field, source, False) for _ in range(count)]
        if field.fields:
            is_null = self.version in field.nullable and not field.is_array and _read_number(source, "b") < 0
            return None if is_null else self.read(field.fields, source)
        if field.type in NUMBERS:
            return _read_number(source, NUMBERS[field.type])
        if field.type == "uuid":
            return uuid.UUID(bytes=source.read(16))
        length = self._read_length(source, "h" if field.type == "string" else "i")
        if length < 0:
            return None
        return source.read(length).decode() if field.type == "string" else source.read(length)

    def _read_length(self, source: BytesIO, code: str) -> int:
        return _read_varint(source) - 1 if self.is_flexible else int(_read_number(source, code))


class Connection:
    """Has one request in flight. After a failure, the next request connects again."""

    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self.address = (host, int(port))
        self.socket: socket.socket | None = None

    def close(self) -> None:
        if self.socket:
            self.socket.close()
        self.socket = None

    def call(self, api: Api, version: int, request: Message) -> Message:
        codec, client_id = Codec(version, version in api.flexible), b"differential"
        header = struct.pack(">hhih", api.key, version, 0, len(client_id)) + client_id + b"\0" * codec.is_flexible
        source = BytesIO(self._exchange(header + codec.write(api.request, request))[4:])
        if api.name != "ApiVersions":
            codec.read_tags(source)
        response = codec.read(api.response, source)
        assert not source.read(), f"bytes follow the response to {api.name} v{version}"
        return response

    def _exchange(self, frame: bytes) -> bytes:
        try:
            self.socket = self.socket or socket.create_connection(self.address, ANSWER_SECONDS)
            self.socket.sendall(struct.pack(">i", len(frame)) + frame)
            return _receive(self.socket, int.from_bytes(_receive(self.socket, 4)))
        except OSError:
            self.close()
            raise


def _receive(source: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (more := source.recv(size - len(data))):
            raise ConnectionResetError
        data += more
    return data
