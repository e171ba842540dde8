"""`make churn`: whether memory, descriptors and files level off while names come and go."""

import argparse
import json
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import Brokers
from results import Figures, between, run_interruptibly

from churn_load import SESSION_MS, Load

# Everything expires within about a minute.
SETTINGS = {
    "offsets.retention.minutes": 1,
    "offsets.retention.check.interval.ms": 5000,
    "offsets.topic.num.partitions": 3,
    "offsets.topic.segment.bytes": 1 << 20,
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.segment.bytes": 1 << 20,
    "transactional.id.expiration.ms": 20_000,
    "producer.id.expiration.ms": 20_000,
    "group.initial.rebalance.delay.ms": 0,
    "log.retention.ms": 60_000,
    "log.retention.check.interval.ms": 5000,
    "log.roll.ms": 60_000,
    "log.segment.delete.delay.ms": 1000,
    "group.min.session.timeout.ms": SESSION_MS,
}
# A figure is level if its peak rose by no more than GROWTH_MAX, or by no more than this.
NOISE = {
    "memory MB": 1,
    "descriptors": 10,
    "threads": 3,
    "files": 30,
    "metadata MB": 1,
    "logs MB": 1,
}
GROWTH_MAX = 0.1
SAMPLE_SECONDS, RESTART_SECONDS = 10, 120
WATCHED, RESTARTED = (1, 2), 3


def sample(pid: int, directory: Path) -> Figures:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    status = dict(line.split(":", 1) for line in lines)
    figures = dict.fromkeys(NOISE, 0.0)
    figures["memory MB"] = int(status["RssAnon"].split()[0]) * 1024 / 1e6
    figures["descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
    figures["threads"] = int(status["Threads"])
    for parent, _, names in os.walk(directory):
        figures["files"] += len(names)
        for name in names:
            path = os.path.relpath(f"{parent}/{name}", directory)
            # These are preallocated, and would hide the growth of the rest.
            if "journal" not in path and "reserve" not in path:
                with suppress(FileNotFoundError):
                    kind = "metadata MB" if path.startswith("meta/") else "logs MB"
                    figures[kind] += (directory / path).stat().st_size / 1e6
    return figures


def report(samples: dict[int, list[Figures]]) -> bool:
    """Prints the peak of each third of the run. Returns whether all figures are level."""
    print("\n| Node | Peak | First third | Second | Last | Verdict |\n|---|---|--:|--:|--:|---|")
    all_level = True
    for node, series in samples.items():
        thirds = [series[len(series) * it // 3 : len(series) * (it + 1) // 3] for it in range(3)]
        for name, noise in NOISE.items():
            first, second, last = (max(it[name] for it in third) for third in thirds)
            is_level = last - second <= max(noise, GROWTH_MAX * second)
            all_level &= is_level
            verdict = "level" if is_level else "GROWING"
            print(f"| {node} | {name} | {first:.1f} | {second:.1f} | {last:.1f} | {verdict} |")
    return all_level


def churn(brokers: Brokers, minutes: int, rate: int) -> dict[int, list[Figures]]:
    flags = [f"--set={key}={value}" for key, value in SETTINGS.items()]
    for node in brokers.voters:
        brokers.start(node, *flags)
    brokers.wait_until_ready()
    load, started = Load(brokers.client), time.monotonic()
    load.round()
    # Internal topics keep tombstones for a day, even if the brokers' default is shorter.
    for topic in ("__consumer_offsets", "__transaction_state"):
        brokers.change_topic("config", topic, "--set", "delete.retention.ms=10000")
    samples: dict[int, list[Figures]] = {node: [] for node in WATCHED}
    for second in range(SAMPLE_SECONDS, 60 * minutes + 1, SAMPLE_SECONDS):
        while (now := time.monotonic()) < started + second:
            load.round()
            time.sleep(max(0, now + 1 / rate - time.monotonic()))
        for node, series in samples.items():
            series.append(sample(brokers.processes[node].pid, brokers.root / str(node)))
            if second % 60 == 0:
                figures = ", ".join(f"{name} {value:.1f}" for name, value in series[-1].items())
                print(f"{second // 60:3} min, {load.rounds} rounds, node {node}: {figures}")
        if second % RESTART_SECONDS == 0:
            brokers.kill(RESTARTED)
            brokers.start(RESTARTED, *flags)
    print(", ".join(f"{count:,} {what}" for what, count in load.counts.items()))
    return samples


def main() -> None:
    parser = argparse.ArgumentParser(
        "churn", formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add, out = parser.add_argument, Path(os.environ.get("CARGO_TARGET_DIR", "target"), "churn")
    add("--minutes", type=between(1, 1440), default=60, help="length of the run")
    add("--rate", type=between(1, 1000), default=10, help="rounds per second, at most")
    add("--out", type=Path, default=out, help="directory for the samples and the brokers' data")
    args = parser.parse_args()
    args.out.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=args.out) as root, Brokers(Path(root), 3) as brokers:
        samples = churn(brokers, args.minutes, args.rate)
    (args.out / "samples.json").write_text(json.dumps(samples))
    if not report(samples):
        sys.exit("error: a figure has not levelled off")


if __name__ == "__main__":
    run_interruptibly(main)
