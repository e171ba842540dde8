"""`make bench-faults`: partial faults of hosts, as clients and operators see them."""

import argparse
import os
import shutil
import subprocess
import sys
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import BINARY
from libraries import TARGET, jars
from results import between, run_interruptibly

from hosts import SYSTEMS, Layout
from outcome import Outcome, table
from programs import CLIENTS, TUNED, client_command, install_packages
from scenarios import SCENARIOS
from trial import measure

# The time-outs of network.profile=wan are up to this many times as long.
WAN_SCALE = 6


def arguments() -> argparse.Namespace:
    formatter = argparse.ArgumentDefaultsHelpFormatter
    parser = argparse.ArgumentParser("bench-faults", formatter_class=formatter)
    add, names = parser.add_argument, list(SCENARIOS)
    add("--scenarios", nargs="+", choices=names, default=names, metavar="NAME", help="what to run")
    add("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS), help="what to compare")
    add("--clients", nargs="*", choices=CLIENTS, default=list(TUNED), help="beside the ideal one")
    add("--nodes", type=between(3, 7), default=3, help="number of brokers")
    add("--dedicated", action="store_true", help="add three dedicated controllers")
    add("--tls", action="store_true", help="use TLS between the nodes")
    add("--wan", action="store_true", help="set network.profile=wan, and scale the targets")
    add("--seconds", type=between(15, 600), help="length of each fault, instead of its own")
    add("--out", type=Path, default=TARGET / "bench-faults", help="directory for results and logs")
    args = parser.parse_args()
    if args.wan and "kafka" in args.systems:
        parser.error("Kafka has no wan profile; add --systems kontiki")
    if not shutil.which(BINARY):
        parser.error(f"cannot run {BINARY}")
    if sys.platform != "linux" or os.geteuid() != 0:
        parser.error("network namespaces need Linux and root")
    return args


def run_scenario(args: argparse.Namespace, name: str, system: str, out: Path) -> Outcome:
    scenario = SCENARIOS[name]
    brokers = max(args.nodes, 4 if scenario.spares_controller and not args.dedicated else 3)
    settings = {"network.profile": "wan"} if args.wan else {}
    layout = Layout(brokers, args.dedicated, args.tls, settings, scenario.has_small_disks)
    seconds = args.seconds or (100 if args.wan else scenario.seconds)
    out.mkdir(parents=True, exist_ok=True)
    for log in out.glob("*.log"):
        log.unlink()
    with (
        TemporaryDirectory(dir="/dev/shm") as root,
        SYSTEMS[system](layout, Path(root), out) as hosts,
    ):
        return measure(hosts, system, name, args.clients, seconds)


def main() -> None:
    args = arguments()
    install_packages()
    for client in args.clients:
        client_command(client)
    if "kafka" in args.systems:
        jars("kafka-4.4")
    for variable in ("KONTIKI_BOOTSTRAP", "KONTIKI_COMMAND_CONFIG"):
        os.environ.pop(variable, None)
    outcomes, failures = [], []
    for name, system in product(args.scenarios, args.systems):
        if system == "kafka" and not SCENARIOS[name].runs_on_kafka:
            continue
        print(f"--- {name}, {system}")
        out = args.out / f"{name}-{system}"
        try:
            outcome = run_scenario(args, name, system, out)
        except (AssertionError, OSError, subprocess.TimeoutExpired) as error:
            missed = [f"not measured: {error}"]
        else:
            outcomes.append(outcome)
            (args.out / "results.md").write_text(table(outcomes))
            print(table([outcome]).splitlines()[-1])
            missed = outcome.misses(WAN_SCALE if args.wan else 1) if system == "kontiki" else []
        failures += [f"error: {name}, {system}: {it}; logs are in {out}" for it in missed]
    if outcomes:
        print("\nSeconds. A client's figures are its longest pause in writes / in reads.\n")
        print(table(outcomes))
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    run_interruptibly(main)
