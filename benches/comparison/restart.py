"""`make bench-restart`: from the start of a killed node to its first acknowledged write."""

import os
import time
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import Brokers
from results import Figures, Results, options, run_interruptibly


def restart(work: Path, durability: str, megabytes: int) -> Figures:
    with TemporaryDirectory(dir=work) as root, Brokers(Path(root), 1) as brokers:
        start = partial(brokers.start, 1, "--set", f"log.durability={durability}")
        os.sync()
        start()
        brokers.wait_until_ready()
        brokers.ask("topic create t --partitions 8")
        records = f"-n {megabytes * 100} -s 10000 --payload random --batch-size 1MB --linger-ms 50"
        rate = brokers.ask(f"bench produce t {records} --timeout 120")["produce"]["mb_per_second"]
        brokers.kill(1)
        began = time.monotonic()
        start()
        brokers.eventually(brokers.ask, "bench produce t -n 1")
        seconds = time.monotonic() - began
        print(*(it for it in brokers.logs()[0].splitlines() if "took=" in it), sep="\n")
        return {"mb_s": rate, "seconds": seconds}


def main() -> None:
    parser = options("bench-restart", ["fsync", "page-cache"], has_duration=False)
    parser.set_defaults(megabytes=3000)
    args = parser.parse_args()
    results = Results(args)
    for _, mode in product(range(args.runs), args.workloads):
        measurement = partial(restart, results.out, mode, args.megabytes)
        results.record("restart", mode, "kontiki", measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
