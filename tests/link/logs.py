"""What Kafka's consumer reads, and comparisons that use no code of Kontiki."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import NamedTuple

from systems import Client


class Record(NamedTuple):
    offset: int
    key: str
    value: str | None
    timestamp: int
    is_append_time: bool
    headers: list[str]


@dataclass
class Log:
    start: int
    end: int
    records: list[Record]

    def latest(self) -> list[Record]:
        return sorted({it.key: it for it in self.records}.values())

    def has_gaps(self) -> bool:
        return len(self.records) < self.end - self.start


# By the name of the partition, such as orders-0.
Logs = dict[str, Log]


def read(client: Client, topic: str, isolation: str = "read_committed") -> Logs:
    found = client("read", {"isolation.level": isolation, "fetch.max.wait.ms": 20}, topic=topic)
    return {
        name: Log(it["start"], it["end"], [Record(*fields) for fields in it["records"]])
        for name, it in found.items()
    }


def values(logs: Logs) -> list[str | None]:
    return [it.value for log in logs.values() for it in log.records]


def expect_sequence(what: str, expected: Sequence[object], found: Sequence[object]) -> None:
    for index, (left, right) in enumerate(zip_longest(expected, found)):
        assert left == right, f"{what}: item {index} is {right}, expected {left}"


def expect_once(what: str, written: Iterable[object], found: Iterable[object]) -> None:
    expected, actual = Counter(written), Counter(found)
    assert expected, f"{what}: nothing was written"
    lost, extra = list(expected - actual), list(actual - expected)
    assert not lost, f"{what}: {len(lost)} lost, such as {lost[:5]}"
    assert not extra, f"{what}: {len(extra)} duplicated or foreign, such as {extra[:5]}"


def expect_same_bounds(source: Logs, mirror: Logs) -> None:
    left, right = ({name: (it.start, it.end) for name, it in x.items()} for x in (source, mirror))
    assert left == right, f"starts and ends are {left} on Kafka and {right} on Kontiki"
    assert values(source), f"{list(source)} are empty"


def expect_same(source: Logs, mirror: Logs) -> None:
    expect_same_bounds(source, mirror)
    for name, log in source.items():
        expect_sequence(name, log.records, mirror[name].records)


def expect_same_latest(source: Logs, mirror: Logs) -> None:
    """The two sides compact at different times."""
    expect_same_bounds(source, mirror)
    for name, log in source.items():
        expect_sequence(name, log.latest(), mirror[name].latest())
        mirrored = {it.offset: it for it in mirror[name].records}
        shared = [it for it in log.records if it.offset in mirrored]
        expect_sequence(name, shared, [mirrored[it.offset] for it in shared])
