"""`make bench-counts`: the instructions and system calls that one node spends on an operation."""

import re
import shutil
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import run

from brokers import Brokers
from results import Figures, Results, options, run_interruptibly

OPERATIONS = 2000
# The command, and the records of one operation.
WORKLOADS = {
    "produce": ("produce one --sync", 1),
    # Slow enough for one fetch per record, also under Callgrind.
    "produce-fetch": ("e2e one --rate 200 --linger-ms 0", 1),
    "transaction": ("produce six --transaction-records 10 --keys 1000000", 10),
}


class Counted(Brokers):
    def spawn_node(self, name: object, log: Path, *arguments: str | Path) -> None:
        flags = ["--fair-sched=yes", "--collect-systime=yes", f"--callgrind-out-file={log}.out"]
        flags += ["--compress-strings=no"]
        server = [self.binary, "server", "--no-env", "--exit-with-parent", *arguments]
        self.spawn(name, log, "valgrind", "--tool=callgrind", *flags, *server)


def clock_reads(profile: str) -> int:
    """These are system calls only under Valgrind."""
    costs = "".join(re.findall(r"^fn=\w*clock_gettime.*\n((?:.+\n)*)", profile, re.MULTILINE))
    return sum(map(int, re.findall(r"^[-+*\d]+ \d+ (\d+)", costs, re.MULTILINE)))


def count(node: Counted, name: str, profile: Path) -> Figures:
    command, records = WORKLOADS[name]
    line, pid = f"bench {command} -s 1000 --timeout 120 -n", str(node.processes[1].pid)
    node.ask(f"{line} 100")
    run("callgrind_control", "--zero", pid)
    node.ask(f"{line} {OPERATIONS * records}")
    run("callgrind_control", "--dump", pid)
    (dump,) = node.root.glob("*.out.*")
    text = dump.replace(profile).read_text()
    totals = re.search(r"^totals: (\d+) (\d+)", text, re.MULTILINE)
    assert totals, f"{profile} has no totals"
    calls = int(totals[2]) - clock_reads(text)
    return {"instructions": int(totals[1]) / OPERATIONS, "syscalls": calls / OPERATIONS}


def main() -> None:
    parser = options("bench-counts", WORKLOADS, has_size=False, has_duration=False)
    args = parser.parse_args()
    if not shutil.which("valgrind"):
        parser.error("cannot run valgrind")
    results = Results(args)
    with TemporaryDirectory(dir=results.out) as root, Counted(Path(root), 1) as node:
        node.start(1, "--set", "network.profile=wan")
        node.wait_until_ready()
        node.ask("topic create one --partitions 1")
        node.ask("topic create six --partitions 6")
        for _, name in product(range(args.runs), args.workloads):
            measurement = partial(count, node, name, results.out / f"{name}.callgrind")
            results.record("counts", name, "kontiki", measurement)
    results.finish()


if __name__ == "__main__":
    run_interruptibly(main)
