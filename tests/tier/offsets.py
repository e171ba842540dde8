"""What ListOffsets answers through the life of a tiered topic."""

import time
from collections.abc import Iterable
from dataclasses import dataclass, field

from configs import COPY_OFF, DELETE, ENABLE
from systems import Settings, until
from tiered import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    MIB,
    TIERED,
    TierClient,
    TieredKafka,
    TieredKontiki,
)

BASE_TIME = int(time.time() - 600) * 1000
TIMES = [*range(-1, -7, -1), 0, *(BASE_TIME + it for it in (4, 13, 500))]
# Records in each of the two leader epochs.
HALF = 7


def timestamp(offset: int) -> int:
    """They ascend, except that the first segment has the largest."""
    return BASE_TIME + (100 if offset == 1 else offset)


@dataclass
class Answer:
    offset: int
    epoch: str
    timestamp: str
    # The offset's distance from 0, and from each end of the closed segments so far.
    distances: list[int] = field(repr=False)

    def matches(self, other: Answer) -> bool:
        is_at = any(a == b for a, b in zip(self.distances, other.distances, strict=True))
        return is_at and (self.epoch, self.timestamp) == (other.epoch, other.timestamp)


@dataclass
class Log:
    """One partition. `answers` is shared, and has each state's answer to each time."""

    system: TieredKafka | TieredKontiki
    client: TierClient
    name: str
    answers: dict[tuple[str, int], Answer]
    end: int = 0
    tails: list[int] = field(default_factory=list)
    epochs: dict[int, str] = field(default_factory=lambda: {-1: "none"})

    def write(self, count: int) -> None:
        """Three records fill a segment."""
        stamps = [timestamp(self.end + it) for it in range(count)]
        self.client(
            "write", topic=self.name, rounds=count, records=1, size=300_000, timestamps=stamps
        )
        self.end += count
        self.tails.append(max(self.system.segments(1, self.name)))

    def configure(self, configs: Settings) -> None:
        self.client("configure", topic=self.name, configs=configs)

    def trim(self, offset: int) -> None:
        self.client("trim", topic=self.name, offset=offset)
        self.wait_for(EARLIEST, offset)

        def is_trimmed() -> bool:
            return all(it > offset for it in list(self.system.segments(1, self.name))[1:])

        until(f"{self.name} has no segment below {offset}", is_trimmed, pause=0.05)

    def wait_for(self, time: int, offset: int) -> None:
        what = f"{self.name} answers {time} with {offset}"
        until(what, lambda: self.client.offset(self.name, time) == offset, pause=0.05)

    def evict(self) -> None:
        self.configure({"local.retention.bytes": 1})
        self.wait_for(EARLIEST_LOCAL, self.tails[-1])

    def turn_off(self, start: int) -> None:
        self.configure({ENABLE: "false", DELETE: "true"})
        self.wait_for(EARLIEST, start)
        self.wait_for(LATEST_TIERED, -1)

    def note(self, state: str) -> None:
        for asked in TIMES:
            offset, epoch, stamp = self.client("offset", topic=self.name, time=asked)
            self.answers[f"{self.name}, {state}", asked] = self.answer(offset, epoch, stamp)
        if isinstance(self.system, TieredKafka):
            # Kafka looks for the largest timestamp only in local segments, and below the log start.
            retained = range(self.client.offset(self.name, EARLIEST), self.end)
            self.answers[f"{self.name}, {state}", MAX_TIMESTAMP] = self.newest(retained)

    def newest(self, offsets: Iterable[int]) -> Answer:
        offset = max(offsets, key=timestamp, default=-1)
        if offset < 0:
            return self.answer(-1, -1, -1)
        return self.answer(offset, list(self.epochs)[1 + (offset >= HALF)], timestamp(offset))

    def answer(self, offset: int, epoch: int, stamp: int) -> Answer:
        kind = {-1: "none", timestamp(offset): "the record's"}.get(stamp, str(stamp))
        distances = [offset - it if offset >= 0 else -MIB for it in (0, *self.tails)]
        return Answer(offset, self.epochs.get(epoch, str(epoch)), kind, distances)

    def note_epoch(self, name: str) -> None:
        epoch = self.client("offset", topic=self.name, time=LATEST)[1]
        assert epoch not in self.epochs, f"{self.name} is still in epoch {epoch}"
        self.epochs[epoch] = name


def answers(
    system: TieredKafka | TieredKontiki, client: TierClient
) -> dict[tuple[str, int], Answer]:
    found: dict[tuple[str, int], Answer] = {}
    topics: dict[str, Settings] = {
        "untiered": {},
        "trimmed": {**TIERED, "remote.copy.lag.ms": 3_600_000},
        "disabled": TIERED,
        "expired": TIERED,
    }
    untiered, trimmed, disabled, expired = logs = [Log(system, client, it, found) for it in topics]
    for log in logs:
        client.create(log.name, [[1]], {"segment.bytes": MIB, **topics[log.name]})
        log.note_epoch("first")
        log.note("empty")
        log.write(HALF)
    system.restart(1)
    for log in logs:
        log.wait_for(LATEST, HALF)
        log.note_epoch("second")
        log.write(HALF)

    untiered.note("written")
    untiered.trim(4)
    untiered.note("start at 4")

    # Once another topic is uploaded, this one would be too, but for its lag.
    disabled.wait_for(LATEST_TIERED, disabled.tails[-1] - 1)
    trimmed.note("before any upload")
    trimmed.configure({"remote.copy.lag.ms": 0})
    tail = trimmed.tails[-1]
    trimmed.wait_for(LATEST_TIERED, tail - 1)
    trimmed.note("uploaded")
    trimmed.evict()
    trimmed.note("evicted")
    starts = {"4": 4, "8": 8, "the tail": tail, "the tail + 1": tail + 1, "the end": trimmed.end}
    for name, start in starts.items():
        trimmed.trim(start)
        trimmed.note(f"start at {name}")
    trimmed.write(6)
    trimmed.evict()
    trimmed.note("written and evicted again")

    disabled.trim(4)
    disabled.note("uploaded, start at 4")
    disabled.evict()
    disabled.configure({"local.retention.bytes": -2, COPY_OFF: "true"})

    expired.configure({"local.retention.ms": 1})
    expired.wait_for(EARLIEST_LOCAL, expired.end)
    expired.note("all evicted")
    expired.turn_off(expired.end)
    expired.note("turned off")

    disabled.write(6)
    disabled.note("written without copying")
    disabled.turn_off(disabled.tails[-2])
    disabled.note("turned off")
    disabled.configure({**TIERED, COPY_OFF: "false"})
    disabled.wait_for(LATEST_TIERED, disabled.tails[-1] - 1)
    disabled.note("turned on again")
    return found


def differences(
    expected: dict[tuple[str, int], Answer], found: dict[tuple[str, int], Answer]
) -> list[str]:
    print(f"        compared {len(expected)} answers of ListOffsets", flush=True)
    return [
        f"{state}, time {asked}: expected {answer}; Kontiki: {found[state, asked]}"
        for (state, asked), answer in expected.items()
        if not answer.matches(found[state, asked])
    ]
