"""Sends generated sequences of requests to Kafka and Kontiki, and fails on each difference that the manual does not accept."""

import argparse
import re
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import servers
from compare import Accepted, Difference, differences, read_accepted
from libraries import REPOSITORY
from protocol import Message
from sequences import GENERATED, SUBJECTS, Generator, Step, subject_of
from session import Session
from templates import EXCLUDED

# A run of all subjects with this many sequences must have compared every version.
FULL_RUN = 2000


@dataclass
class Finding:
    """All differences of one API with the same field and values. It keeps the shortest example."""

    example: list[str]
    seeds: set[int] = field(default_factory=set)
    versions: set[int] = field(default_factory=set)
    cases: Counter[str] = field(default_factory=Counter)


class Report:
    def __init__(self, accepted: Sequence[Accepted]) -> None:
        self.accepted = accepted
        self.findings: dict[str, Finding] = {}
        self.compared: Counter[tuple[str, int]] = Counter()
        self.cut_short = 0

    def add(self, seed: int, steps: Sequence[Step], kafka: Sequence[Message], kontiki: Sequence[Message]) -> None:
        for index, step in enumerate(steps):
            self.compared[step.api.name, step.version] += 1
            found = list(differences(kafka[index], kontiki[index]))
            for it in found:
                if not any(row.covers(step.api.name, step.version, step.case, it) for row in self.accepted):
                    changes = [earlier for earlier in steps[:index] if not earlier.is_read_only]
                    self._record(seed, [*changes, step], it)
            # Later differences would only follow from this one. InitProducerId can abort a transaction and then fail.
            splits = any(it.splits_state or step.api.name == "InitProducerId" for it in found)
            is_listed = any(row.splits_state(step.api.name, step.case) for row in self.accepted)
            if (splits and not step.is_read_only) or is_listed:
                self.cut_short += 1
                return

    def _record(self, seed: int, steps: Sequence[Step], difference: Difference) -> None:
        step, values = steps[-1], f"Kafka {difference.kafka}, Kontiki {difference.kontiki}"
        example = [f"seed {seed}, response{difference.path}: {values}"]
        example += [f"{it.api.name} v{it.version} ({it.case}) {_shorten(str(it.request))}" for it in steps]
        title = f"{step.api.name} {difference.field}: {re.sub(r'[0-9]+', 'N', values)}"
        finding = self.findings.setdefault(title, Finding(example))
        finding.example = min(finding.example, example, key=len)
        finding.seeds.add(seed)
        finding.versions.add(step.version)
        finding.cases[step.case] += 1

    def show(self) -> None:
        for title, finding in sorted(self.findings.items()):
            print(f"\nDIFFERENT {title}")
            print(f"  in {len(finding.seeds)} sequences, versions {sorted(finding.versions)}")
            print("  cases: " + ", ".join(f"{case} ({count})" for case, count in finding.cases.most_common()))
            print("  " + "\n    ".join(finding.example))

    def uncompared(self, served: Mapping[str, range]) -> list[str]:
        return [f"{api} v{it}" for api in sorted(GENERATED) for it in served[api] if not self.compared[api, it]]


def _shorten(text: str) -> str:
    return re.sub(r"(\w)\1{30,}", lambda run: f"<{len(run[0])} times {run[1]}>", text).replace("'", '"')


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--count", type=int, required=True)
    parser.add_argument("subjects", nargs="*", help=f"runs only the seeds of these: {', '.join(SUBJECTS)}")
    options = parser.parse_args()
    if unknown := set(options.subjects) - set(SUBJECTS):
        parser.error(f"no subject is named {min(unknown)}; there are {', '.join(SUBJECTS)}")
    seeds = range(options.seed, options.seed + options.count)
    chosen = [it for it in seeds if subject_of(it) in (options.subjects or SUBJECTS)]
    if options.seed < 0 or not chosen:
        parser.error("SEED must be 0 or more, and N large enough to select a sequence")

    report = Report(read_accepted((REPOSITORY / "docs/compatibility.md").read_text()))
    errors = servers.error_names()
    memory = "/dev/shm" if Path("/dev/shm").is_dir() else None
    with (
        tempfile.TemporaryDirectory(prefix="differential-", dir=memory) as root,
        ThreadPoolExecutor(2) as threads,
        servers.start(Path(root)) as (kafka, kontiki),
    ):
        served = kontiki.served()
        unplanned = served.keys() - GENERATED - EXCLUDED.keys()
        assert not unplanned, f"neither generated nor excluded: {sorted(unplanned)}"
        generator = Generator(kafka.apis, served, kafka.configs())
        try:
            for done, seed in enumerate(chosen, 1):
                steps = generator.sequence(seed)
                runs = [threads.submit(Session(it, seed, errors).run, steps) for it in (kafka, kontiki)]
                report.add(seed, steps, *(it.result() for it in runs))
                if done % 200 == 0:
                    print(f"{done} sequences, {len(report.findings)} differences")
        except BaseException:
            print(f"\nSTOPPED in the sequence of seed {seed}")
            raise
        finally:
            report.show()

    uncompared = report.uncompared(served)
    is_incomplete = bool(uncompared) and not options.subjects and len(chosen) >= FULL_RUN
    print(
        f"\n{len(chosen)} sequences, {report.compared.total()} responses compared in {len(report.compared)} API versions"
    )
    print(f"{report.cut_short} sequences ended early, where the states of the servers parted")
    if is_incomplete:
        print(f"FAILED: never compared: {', '.join(uncompared)}")
    if report.findings:
        print(f"FAILED: {len(report.findings)} differences. Repeat one with: make differential-test SEED=<seed> N=1")
    return int(is_incomplete or bool(report.findings))


if __name__ == "__main__":
    sys.exit(main())
