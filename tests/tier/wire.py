"""Fetch without a client, which would hide error codes and the bytes of batches."""

import socket
import struct

NONE, KAFKA_STORAGE_ERROR = 0, 56
FETCH, VERSION = 1, 6


def fetch(address: str, topic: str, partition: int, offset: int) -> tuple[int, bytes]:
    """Returns the error code and the batches, of which the last may be cut off."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    request = struct.pack(">hhih", FETCH, VERSION, 0, -1)
    request += struct.pack(">iiiibi", -1, 500, 1, 1 << 20, 0, 1) + name
    request += struct.pack(">iiqqi", 1, partition, offset, -1, 1 << 20)
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), 60) as link, link.makefile("rb") as stream:
        link.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(int.from_bytes(stream.read(4)))
    fields, at = struct.Struct(">iihqqqi"), 12 + len(name)
    _, _, error, _, _, _, aborted = fields.unpack_from(response, at)
    return error, response[at + fields.size + 16 * max(aborted, 0) + 4 :]


def batches(address: str, topic: str, partition: int, start: int, end: int) -> list[bytes]:
    """All batches from `start` to `end`. Any error fails."""
    found, offset, empty = [], start, 0
    while offset < end:
        error, data = fetch(address, topic, partition, offset)
        assert error == NONE, f"error {error} at offset {offset} of {topic}-{partition}"
        empty = 0 if data else empty + 1
        assert empty < 120, f"{topic}-{partition} stays at offset {offset}"
        while offset < end and len(data) >= (size := 12 + int.from_bytes(data[8:12])):
            found.append(data[:size])
            offset = int.from_bytes(data[:8]) + int.from_bytes(data[23:27]) + 1
            data = data[size:]
    return found
