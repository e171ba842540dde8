"""Message formats 0 and 1, as Kafka 2.8 writes them under `message.format.version`."""

import struct
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from application import COMPACTION
from logs import expect_sequence, read
from stage import Stage, started
from systems import Client, until

VERSIONS = {0: "0.9.0", 1: "0.10.2", 2: "2.8"}
# In the order of their numbers in a message's attributes.
CODECS = ("none", "gzip", "snappy", "lz4")
ALTERNATION = (0, 2, 1, 2, 0, 1, 0)
RECORDS = 120


def formats(root: Path) -> None:
    # Retention must get its chance to misread the missing timestamps of format 0.
    retention = {"log.retention.check.interval.ms": 200}
    with started(root, "2.8", kontiki_settings=retention) as stage:
        plain = {f"v{magic}-{codec}": (magic, codec) for magic in (0, 1) for codec in CODECS}
        for topic, (magic, codec) in plain.items():
            stage.create(topic, 1, {"message.format.version": VERSIONS[magic]})
            write(stage.source, topic, codec)
            assert set(stored(stage, topic)) == {(magic, codec)}, topic
        # The log now starts inside a compressed message.
        stage.source("trim", topic="v1-gzip", partition=0, offset=5)
        appended = {"message.timestamp.type": "LogAppendTime"}
        stage.create("v1-appended", 1, {"message.format.version": VERSIONS[1], **appended})
        write(stage.source, "v1-appended", "snappy")
        compacted = [create_compacted(stage, magic) for magic in (0, 1)]
        stage.create("alternating", 1, {"message.format.version": VERSIONS[ALTERNATION[0]]})
        alternate(stage, ALTERNATION[:4])

        stage.create_link()
        stage.wait_until_copied()
        for node in stage.kontiki.voters:
            stage.kontiki.kill(node)
            stage.kontiki.start(node, *stage.kontiki.flags)
            stage.kontiki.wait_until_healthy()
        # Kafka forgets a trim in a crash before its periodic checkpoint.
        starts = root / "kafka-1" / "log-start-offset-checkpoint"
        until("Kafka has stored the trim", lambda: "v1-gzip 0 5" in starts.read_text())
        stage.kill_broker(1)
        stage.restart_broker(1, [*plain, "alternating"])
        alternate(stage, ALTERNATION[4:])
        magics = [it for it, _ in groupby(magic for magic, _ in stored(stage, "alternating"))]
        assert magics == list(ALTERNATION), magics
        for topic, (_, codec) in plain.items():
            write(stage.source, topic, codec)

        link = stage.wait_until_copied()
        assert any("converted" in it for it in link["warnings"]), link
        stage.verify()
        stage.promote()
        for topic in compacted:
            stage.compare(topic, is_compacted=True)
        copies = {it: stage.compare(it) for it in (*plain, "v1-appended", "alternating")}
        for topic, logs in copies.items():
            before = logs[f"{topic}-0"]
            write(stage.target, topic, "lz4")
            after = read(stage.target, topic)[f"{topic}-0"]
            expect_sequence(topic, before.records, after.records[:-RECORDS])
            assert after.records[-RECORDS].offset == before.end, topic


def write(client: Client, topic: str, codec: str, keys: int = 0) -> None:
    """The old formats have no producer ids and no headers."""
    properties = {"compression.type": codec, "enable.idempotence": "false", "linger.ms": 100}
    client("write", properties, name=topic, topic=topic, limit=RECORDS, keys=keys, headers=False)
    client.driver("join", name=topic)


def create_compacted(stage: Stage, magic: int) -> str:
    topic = f"v{magic}-compacted"
    stage.create(topic, 1, {"message.format.version": VERSIONS[magic], **COMPACTION})

    def is_compacted() -> bool:
        write(stage.source, topic, "gzip", keys=50)
        return read(stage.source, topic)[f"{topic}-0"].has_gaps()

    until(f"{topic} is compacted", is_compacted)
    return topic


def alternate(stage: Stage, magics: tuple[int, ...]) -> None:
    for magic in magics:
        configs = {"message.format.version": VERSIONS[magic]}
        stage.source("configure", topic="alternating", configs=configs)

        def is_written(magic: int = magic) -> bool:
            write(stage.source, "alternating", CODECS[3 - magic])
            return list(stored(stage, "alternating"))[-1][0] == magic

        until(f"Kafka writes format {magic}", is_written)


def stored(stage: Stage, topic: str) -> Iterator[tuple[int, str]]:
    """The format and codec of each entry in Kafka's files."""
    for segment in sorted((stage.root / "kafka-1" / f"{topic}-0").glob("*.log")):
        content, position = segment.read_bytes(), 0
        while position < len(content):
            size, magic = struct.unpack_from(">8xi4xb", content, position)
            attributes = content[position + (22 if magic == 2 else 17)]
            yield magic, CODECS[attributes & 7]
            position += 12 + size
