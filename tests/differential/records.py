"""Record batches of format 2."""

import struct

from protocol import varint

RECORDS_PER_BATCH = 2
TIMESTAMP = 1_700_000_000_000
TRANSACTIONAL, CONTROL = 0x10, 0x20


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def encode_batch(
    producer: int = -1,
    epoch: int = -1,
    sequence: int = -1,
    attributes: int = 0,
    timestamp: int = TIMESTAMP,
    count: int = RECORDS_PER_BATCH,
    base_offset: int = 0,
    has_keys: bool = True,
    checksum_error: int = 0,
    copies: int = 1,
) -> bytes:
    key, value, no_headers = b"\2k" if has_keys else b"\1", b"\2v", b"\0"
    records = [b"\0\0" + varint(2 * delta) + key + value + no_headers for delta in range(count)]
    checked = struct.pack(">hiqqqhii", attributes, count - 1, timestamp, timestamp, producer, epoch, sequence, count)
    checked += b"".join(varint(2 * len(it)) + it for it in records)
    header = struct.pack(">qiibI", base_offset, len(checked) + 9, -1, 2, _crc32c(checked) ^ checksum_error)
    return (header + checked) * copies


def describe_batches(data: bytes) -> str:
    """The offsets and the kind of each whole batch."""
    batches = []
    while len(data) >= 12 and len(data) >= (size := 12 + int.from_bytes(data[8:12])):
        first, attributes, last_delta = struct.unpack_from(">q13xhi", data)
        kind = "marker" if attributes & CONTROL else "transactional" if attributes & TRANSACTIONAL else "plain"
        batches.append(f"{first}-{first + last_delta} {kind}")
        data = data[size:]
    return ", ".join(batches) or "none"
