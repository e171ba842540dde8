"""`make bench-kills`: how long Kafka's clients pause when their partition's leader is killed."""

import argparse
import random
import subprocess
import threading
import time
from itertools import pairwise, product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from brokers import Brokers
from results import between, run_interruptibly

from programs import client_command

RATE = 200
# The active controller in each scenario. Node 2 leads the partition.
CONTROLLERS = {"leader": 1, "controller": 2}
SHORT_BACKOFF = [
    f"{kind}.backoff.{limit}" for kind in ("retry", "reconnect") for limit in ("ms=20", "max.ms=50")
]


def pause_ms(brokers: Brokers, topic: str, client: list[str]) -> float:
    """The longest time between two acknowledgements, from the kill on."""
    variables = [f"BOOTSTRAP={brokers.bootstrap()}", f"TOPIC={topic}", "PARTITIONS=1"]
    command, pipe = ["env", f"RATE={RATE}", *variables, *client], subprocess.PIPE
    # Clients have timers of a second, so the kill must not always meet the same phase.
    before = random.randrange(RATE, 2 * RATE)
    acknowledged: list[float] = []
    with (
        (brokers.root / "client.log").open("w") as log,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True) as process,
    ):
        deadline = threading.Timer(60, process.kill)
        deadline.start()
        try:
            for line in process.stdout or ():
                assert not line.startswith("failed"), "a write failed"
                if not line.startswith("wrote"):
                    continue
                acknowledged.append(time.monotonic())
                if len(acknowledged) == before:
                    brokers.processes[2].kill()
                elif len(acknowledged) == before + RATE // 2:
                    return 1e3 * max(b - a for a, b in pairwise(acknowledged[before - 1 :]))
        finally:
            deadline.cancel()
            process.kill()
    raise AssertionError(f"the client ended or hung\n{Path(log.name).read_text()[-3000:]}")


def leads(brokers: Brokers, node: int) -> None:
    (partition,) = brokers.ask("topic describe t")[0]["partitions"]
    assert (partition["leader"], len(partition["isr"])) == (node, brokers.count), partition


def trial(controller: int, client: list[str]) -> float:
    with TemporaryDirectory() as root, Brokers(Path(root), 3) as brokers:
        for node in brokers.voters:
            brokers.start(node)
        brokers.wait_until_ready()
        brokers.eventually(brokers.ask, f"quorum transfer {controller}")
        brokers.ask("topic create t --assign 0=2,3,1")
        brokers.eventually(leads, brokers, 2)
        return pause_ms(brokers, "t", client)


def main() -> None:
    parser = argparse.ArgumentParser("bench-kills")
    add, clients = parser.add_argument, ["librdkafka", "java"]
    add("--clients", nargs="+", choices=clients, default=clients)
    add("--scenarios", nargs="+", choices=CONTROLLERS, default=list(CONTROLLERS))
    add("--runs", type=between(1, 1000), default=30, help="kills, each in a new cluster")
    add("--default-backoff", action="store_true", help="instead of 20 to 50 ms")
    args = parser.parse_args()
    settings = ["enable.idempotence=true", "linger.ms=0"]
    settings += [] if args.default_backoff else SHORT_BACKOFF
    print("| Killed | Client | Median ms | Worst ms |\n|---|---|--:|--:|")
    for scenario, client in product(args.scenarios, args.clients):
        command = [*client_command(client), *settings]
        pauses = [trial(CONTROLLERS[scenario], command) for _ in range(args.runs)]
        print(f"| {scenario} | {client} | {median(pauses):.0f} | {max(pauses):.0f} |")


if __name__ == "__main__":
    run_interruptibly(main)
