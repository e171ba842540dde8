"""`make bench-streams`: replication between two brokers, with each connection limited to 10 MB/s."""

from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from delay import DistantBrokers, build_relay
from results import Figures, Results, between, options, run_interruptibly

RATE = 10_000_000
LARGE = "--record-size 100000 --payload random --producers 4 --batch-size 256KiB --timeout 120"


def throughput(brokers: DistantBrokers, seconds: int) -> Figures:
    brokers.ask("topic create wide " + " ".join(f"--assign {it}=1,2" for it in range(16)))
    report = brokers.ask(f"bench produce wide {LARGE} -d {seconds}s --warmup 2s")
    return {"mb_s": report["produce"]["mb_per_second"]}


def beside_move(brokers: DistantBrokers, seconds: int) -> Figures:
    """Single writes, while a move between the same brokers lasts twice as long."""
    brokers.ask("topic create small --assign 0=1,2")
    brokers.ask("topic create moved --assign 0=1")
    brokers.ask(f"bench produce moved {LARGE} -n {2 * seconds * RATE // 100_000}")
    brokers.ask("partition move moved 0 --to 1,2")
    latency = brokers.ask(f"bench produce small --sync -d {seconds}s")["produce"]["latency_ms"]
    return {f"{it}_ms": latency[it] for it in ("p50", "p99", "max")}


def main() -> None:
    workloads = {"throughput": throughput, "beside-move": beside_move}
    parser = options("bench-streams", workloads, has_size=False)
    parser.add_argument("--streams", nargs="+", type=between(1, 8), default=[1, 4], help="per pair")
    args = parser.parse_args()
    results = Results(args)
    with TemporaryDirectory(dir=results.out) as work:
        relay = build_relay(work)
        for _, count, name in product(range(args.runs), args.streams, args.workloads):
            with (
                TemporaryDirectory(dir=work) as root,
                DistantBrokers(Path(root), relay, 0, RATE) as brokers,
            ):
                for node in brokers.voters:
                    brokers.start(node, "--set", f"num.replica.fetchers={count}")
                brokers.wait_until_ready()
                measurement = partial(workloads[name], brokers, args.seconds)
                results.record("streams", name, f"num.replica.fetchers={count}", measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
