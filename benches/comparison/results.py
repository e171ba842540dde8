"""The options that both benchmarks take, and their results as JSON and Markdown."""

import argparse
import json
import os
import platform
import signal
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median

Figures = dict[str, float]
COLUMNS = {
    "mb_s": "MB/s",
    "ops_s": "Operations/s",
    "seconds": "Seconds",
    "p50_ms": "p50 ms",
    "worst_p50_ms": "Worst second's p50 ms",
    "p99_ms": "p99 ms",
    "p99_9_ms": "p99.9 ms",
    "max_ms": "Max ms",
    "unsent": "Unsent",
    "cpu_us_record": "CPU µs/record",
    "cpu_s_gb": "CPU s/GB",
    "instructions": "Instructions",
    "syscalls": "System calls",
    "disk_p99_ms": "Bare sync p99 ms",
    "disk_max_ms": "Bare sync max ms",
    "relay_cores": "Relay cores",
    "mb_s_core": "MB/s per core",
    "mb_s_worker_core": "MB/s per worker core",
    "peak_mb": "Peak MB",
    "copied_mb": "Copied MB",
    "batches_s": "Batches/s",
    "estimate_s": "Estimated seconds",
}


def between(low: int, high: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if not low <= int(text) <= high:
            raise argparse.ArgumentTypeError(f"must be from {low} to {high}")
        return int(text)

    return integer


def options(
    name: str, workloads: Iterable[str], has_size: bool = True, has_duration: bool = True
) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(name, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add, names = parser.add_argument, list(workloads)
    out = Path(os.environ.get("CARGO_TARGET_DIR", "target"), name)
    add("--workloads", nargs="+", choices=names, default=names, metavar="NAME", help="what to run")
    add("--runs", type=between(1, 100), default=3, help="runs, each on a new cluster")
    if has_duration:
        add("--seconds", type=between(2, 3600), default=6, help="measured time of a workload")
    if has_size:
        add("--megabytes", type=between(1, 10_000), default=500, help="of a topic read or copied")
    add("--out", type=Path, default=out, help="directory for the results and the brokers' data")
    return parser


def number(value: float | None) -> str:
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def medians(runs: list[Figures]) -> Figures:
    values = {field: [it[field] for it in runs if field in it] for field in COLUMNS}
    return {field: median(found) for field, found in values.items() if found}


class Results:
    """Figures by section, workload and system. The files are rewritten after every measurement."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.out: Path = args.out.resolve()
        self.out.mkdir(parents=True, exist_ok=True)
        self.settings = vars(args) | {"platform": platform.platform(), "cores": os.cpu_count()}
        self.runs: dict[str, dict[str, dict[str, list[Figures]]]] = {}
        self.failures: list[str] = []

    def record(self, section: str, workload: str, system: str, run: Callable[[], Figures]) -> None:
        runs = self.runs.setdefault(section, {}).setdefault(workload, {}).setdefault(system, [])
        label = f"{section} {workload} {system}:"
        try:
            runs.append(run())
            print(label, *(f"{k}={number(v)}" for k, v in runs[-1].items()), file=sys.stderr)
        except AssertionError as error:
            self.failures.append(f"{label} {error}")
            print(self.failures[-1], file=sys.stderr)
        summary = {
            name: {it: medians(found) for it, found in systems.items()}
            for name, systems in self.runs[section].items()
        }
        everything = {"settings": self.settings, "runs": self.runs, "failures": self.failures}
        for name, content in ((section, summary), ("runs", everything)):
            (self.out / f"{name}.json").write_text(json.dumps(content, indent=1, default=str))
        (self.out / "results.md").write_text(self.markdown(), encoding="utf-8")

    def markdown(self) -> str:
        lines = []
        for section, workloads in self.runs.items():
            rows = [
                ([workload, system, str(len(runs))], medians(runs))
                for workload, systems in workloads.items()
                for system, runs in systems.items()
            ]
            fields = [it for it in COLUMNS if any(it in figures for _, figures in rows)]
            table = [
                ["Workload", "System", "Runs", *(COLUMNS[it] for it in fields)],
                ["---", "---", *["--:"] * (1 + len(fields))],
                *([*names, *(number(found.get(it)) for it in fields)] for names, found in rows),
            ]
            lines += [f"## {section}", "", *(f"| {' | '.join(row)} |" for row in table), ""]
        return "\n".join(lines)

    def finish(self) -> None:
        print(self.markdown())
        if self.failures:
            sys.exit(f"error: measurements failed; see {self.out / 'runs.json'}")


def run_interruptibly(main: Callable[[], None]) -> None:
    """Unwinds at SIGINT and SIGTERM, which stops the brokers and removes their data."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("interrupted")
