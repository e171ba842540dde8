"""The figures of one scenario, their targets, and their row in the table."""

from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from statistics import median

from observers import Ideal, Times
from scenarios import SCENARIOS, Target

WRITES_SECONDS, NAMED_SECONDS, LATENCY_SECONDS, WHOLE_SECONDS, BACK_OFF_SECONDS = 5, 15, 15, 10, 30
# A partition is stuck if it has served nothing for this long when the fault ends.
STUCK_SECONDS = 10
LATENCY_WINDOW = 21
# Before the fault, all clients are served without a pause for this long.
CALM_SECONDS = 5


def gaps(times: Times, start: float, end: float) -> list[float]:
    """The longest pause of each partition during the fault; infinite if it is stuck."""
    longest = []
    for served in times:
        marks = [start, *(it for it in served if start < it < end), end]
        pauses = [later - earlier for earlier, later in pairwise(marks)]
        longest.append(inf if pauses[-1] > STUCK_SECONDS else max(pauses))
    return longest


def latency_recovery(client: Ideal, start: float, end: float) -> float:
    """Seconds until every partition's median latency is at most twice that before the fault."""
    slowest = 0.0
    for times, latencies in zip(client.wrote, client.latencies, strict=True):
        writes = list(zip(times, latencies, strict=False))
        limit = 2 * median(took for at, took in writes if start - CALM_SECONDS < at < start)
        during = [(at, took) for at, took in writes if start < at - took and at < end]
        for first in range(len(during) - LATENCY_WINDOW):
            rest = [took for _, took in during[first:]]
            # A slow phase has few writes, so the medians alone would pass before it ends.
            if max(*rest[:3], median(rest[:LATENCY_WINDOW]), median(rest)) <= limit:
                slowest = max(slowest, during[first][0] - start)
                break
        else:
            return inf
    return slowest


def seconds(value: float | None) -> str:
    return "" if value is None else "never" if value == inf else f"{value:.1f}"


def gap_text(longest: list[float]) -> str:
    stuck = longest.count(inf)
    return f"{'all' if stuck == len(longest) else stuck} stuck" if stuck else seconds(max(longest))


@dataclass
class Outcome:
    """Times are in seconds: infinite if the event never came, and None if it was not measured."""

    scenario: str
    system: str
    node: int
    controller: int
    writes: dict[str, list[float]] = field(default_factory=dict)
    reads: dict[str, list[float]] = field(default_factory=dict)
    failed_writes: int = 0
    new_topic: float | None = None
    latency: float | None = None
    named: float | None = None
    status: str = ""
    whole: float = inf
    terms: int = 0
    demotions: int | None = None

    def misses(self, scale: int) -> list[str]:
        targets = SCENARIOS[self.scenario].targets
        whole_max = BACK_OFF_SECONDS if Target.BACK_OFF in targets else WHOLE_SECONDS
        limits = [
            (Target.WRITES, "writes resume", max(self.writes["ideal"]), WRITES_SECONDS),
            (Target.WRITES, "a new topic takes writes", self.new_topic, WRITES_SECONDS),
            (Target.NAMED, "status names the fault", self.named, NAMED_SECONDS),
            (Target.LATENCY, "latency recovers", self.latency, LATENCY_SECONDS),
            (Target.NONE, "whole after the repair", self.whole, whole_max),
        ]
        missed = [
            f"{what}: {seconds(value)}, target {scale * limit} s"
            for target, what, value, limit in limits
            if target in targets and value is not None and value > scale * limit
        ]
        if Target.NO_DEMOTION in targets and self.demotions:
            missed.append(f"{self.demotions} demotions, target none")
        if self.failed_writes:
            missed.append(f"{self.failed_writes} writes failed, target none")
        return missed

    def cells(self) -> dict[str, str]:
        stock = {
            it: f"{gap_text(self.writes[it])} / {gap_text(self.reads[it])}" for it in self.reads
        }
        named = "" if self.named in (None, inf) else f", {seconds(self.named)}"
        return {
            "Fault": SCENARIOS[self.scenario].title,
            "System": self.system.title(),
            "Ideal": gap_text(self.writes["ideal"]),
            **stock,
            "Latency back": seconds(self.latency),
            "Status": self.status + named,
            "Whole": seconds(self.whole),
            "Terms": str(self.terms),
            "Demotions": "" if self.demotions is None else str(self.demotions),
        }


def table(outcomes: list[Outcome]) -> str:
    rows = [it.cells() for it in outcomes]
    lines = [list(rows[0]), ["---"] * len(rows[0]), *(list(it.values()) for it in rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)
