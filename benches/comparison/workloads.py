"""The workloads as `kontiki bench` commands, and the measurement of one."""

import json
import os
import re
import subprocess
import time
from contextlib import ExitStack

import disk
from brokers import Brokers
from results import Figures

# Random keys send each record to a random partition.
SPREAD = "--keys 1000000"
BATCHES = "--linger-ms 1 --batch-size 64KiB"
STREAM = f"{BATCHES} {SPREAD}"
LOADS_MB_S = (5, 20, 40, 80, 120)
# Long enough for write-back, segment rolls and retention to take part.
STEADY_SECONDS = {"steady-20MBs": 100, "steady-max": 60}


def retaining(megabytes: int) -> str:
    share = megabytes * 1_000_000 // 12
    return f"-p 12 --topic-config retention.bytes={share} --topic-config segment.bytes={share // 2}"


# Latency comes first, before large writes and deletions disturb the disk.
WORKLOADS = {
    "5MBs-1p": f"produce -p 1 --rate 5000 {STREAM}",
    "5MBs-100p": f"produce -p 100 --rate 5000 {STREAM}",
    "tail-3groups": f"e2e -p 24 --rate 2000 --fanout 3 {STREAM}",
    # Without keys, each producer has an id for every partition by the end of the warm-up.
    "200-producers": f"produce -p 24 --rate 2000 --producers 200 {BATCHES}",
    "sync-1": "produce -p 1 --sync",
    "sync-32": "produce -p 24 --sync --producers 32",
    "sync-4p-large": "produce -p 4 --sync --producers 4 --record-size 64000",
    "txn-1": f"produce -p 6 --transaction-records 10 {SPREAD}",
    "txn-16": f"produce -p 24 --transaction-records 10 --producers 16 {SPREAD}",
    "5MBs-100p-neighbour": f"produce -p 100 --rate 5000 {STREAM}",
    "5MBs-1000p": f"produce -p 1000 --rate 5000 {STREAM}",
    **{f"load-{it}MBs": f"produce -p 12 --rate {it * 1000} {STREAM}" for it in LOADS_MB_S},
    "max-100B": f"produce -p 12 --record-size 100 {STREAM}",
    "max-zstd": f"produce -p 12 --payload events --compression zstd {STREAM}",
    "max-1p": f"produce -p 1 {STREAM}",
    "max-100p": f"produce -p 100 {STREAM}",
    # Without keys, one batch fills before the next begins.
    "max-1MB-batches": "produce -p 12 --linger-ms 50 --batch-size 1MB",
    "read-12p": "consume read-back",
    "steady-20MBs": f"e2e {retaining(600)} --rate 20000 {STREAM}",
    "steady-max": f"produce {retaining(6000)} --linger-ms 1 --batch-size 256KiB {SPREAD}",
}
# Up to 40 MB in flight per broker, so that a delay shows the brokers' limit and not the client's.
WIDE = "--producers 8 --linger-ms 50 --batch-size 1MB"
WIDE_WORKLOADS = {"max-1p-wide": f"produce -p 1 {WIDE}", "max-100p-wide": f"produce -p 100 {WIDE}"}
# Many small requests of every kind, so that a JVM compiles their paths.
WARM_UPS = (
    f"produce -p 12 --rate 15000 --linger-ms 1 --batch-size 4KiB {SPREAD}",
    WORKLOADS["tail-3groups"],
    WORKLOADS["txn-16"],
)
WARM_UP_SECONDS = 2
PERCENTILES = ("p50", "p99", "p99_9", "max")
PROGRESS = re.compile(r" *\d+ s  ")


def writing(brokers: Brokers, line: str, seconds: int) -> str:
    """Completes a workload that writes to a temporary topic."""
    defaults = {"--record-size": "1000", "--payload": "random"}
    flags = [f"{flag} {value}" for flag, value in defaults.items() if flag not in line]
    flags += [f"--topic-config {it}" for it in brokers.topic_configs]
    return f"bench {line} -r {brokers.count} -d {seconds}s {' '.join(flags)} --timeout 120"


def fill(brokers: Brokers, topic: str, megabytes: int) -> None:
    records = f"-n {megabytes * 1000} -s 1000 --payload random"
    brokers.ask(f"bench produce {topic} {records} {BATCHES} --timeout 120")


def measure(brokers: Brokers, name: str, seconds: int, megabytes: int) -> Figures:
    if name == "read-12p":
        return read_back(brokers, megabytes)
    workload = (WORKLOADS | WIDE_WORKLOADS)[name]
    seconds = max(seconds, STEADY_SECONDS.get(name, 0))
    line = f"{writing(brokers, workload, seconds)} --warmup {WARM_UP_SECONDS}s"
    figures = observe(brokers, line, has_neighbour=name.endswith("neighbour"))
    if "max" in name.split("-"):
        # Unthrottled latency is the wait in the client's buffer.
        return {k: v for k, v in figures.items() if k.removesuffix("_ms") not in PERCENTILES}
    return figures


def read_back(brokers: Brokers, megabytes: int) -> Figures:
    layout = ["--partitions=12", f"--replication-factor={brokers.count}"]
    configs = [f"--config={it}" for it in brokers.topic_configs]
    brokers.change_topic("create", "read-back", *layout, *configs)
    try:
        brokers.eventually(brokers.ask, "bench consume read-back")
        fill(brokers, "read-back", megabytes)
        line = f"bench {WORKLOADS['read-12p']}"
        brokers.ask(line)
        return observe(brokers, line)
    finally:
        brokers.change_topic("delete", "read-back")


def observe(brokers: Brokers, line: str, has_neighbour: bool = False) -> Figures:
    """Runs the client, and samples the brokers' CPU at each of its progress lines."""
    os.sync()
    with ExitStack() as stack:
        if has_neighbour:
            stack.enter_context(disk.rewriting(brokers.root, 64_000_000, 0.5))
        syncs = stack.enter_context(disk.rewriting(brokers.root, 4096, 0.02, os.fdatasync))
        output = stack.enter_context((brokers.root / "report.json").open("w+"))
        samples, messages = [(time.monotonic(), brokers.cpu_seconds())], []
        client = stack.enter_context(
            subprocess.Popen(
                brokers.command(line), stdout=output, stderr=subprocess.PIPE, text=True
            )
        )
        stack.callback(client.kill)
        for message in client.stderr or ():
            if PROGRESS.match(message):
                samples.append((time.monotonic(), brokers.cpu_seconds()))
            else:
                messages.append(message)
        assert client.wait() == 0, f"{line}: exit {client.returncode}\n{''.join(messages)}"
        samples.append((time.monotonic(), brokers.cpu_seconds()))
        output.seek(0)
        report = json.load(output)

    side = "produce" if report["produce"] else "consume"
    figures = {"mb_s": report[side]["mb_per_second"], "ops_s": report[side]["records_per_second"]}
    if transactions := report.get("transactions"):
        figures["ops_s"] = transactions["per_second"]
    if latency := (transactions or report["consume"] or report["produce"])["latency_ms"]:
        figures |= {f"{it}_ms": latency[it] for it in PERCENTILES}
    if report["rate"]:
        figures["unsent"] = report["rate"]["unsent"]

    # Interval n lies between samples n and n + 1. A writer's last one includes deleting the topic.
    intervals = report["intervals"][:-1] if side == "produce" else report["intervals"]
    first = sum(it["warmup"] for it in intervals)
    (start, cpu_before), (end, cpu_after) = samples[first], samples[len(intervals)]
    if records := sum(it[side]["records"] for it in intervals[first:]):
        cpu = cpu_after - cpu_before
        figures["cpu_us_record"] = cpu * 1e6 / records
        figures["cpu_s_gb"] = cpu * 1e9 / sum(it[side]["bytes"] for it in intervals[first:])
    return figures | disk.stalls(syncs, start, end)
