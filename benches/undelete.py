"""Times the deletion and the undelete of large topics on three nodes.

Usage: undelete.py KONTIKI [BASE]. BASE is a release without undelete, whose deletions are timed too.
"""

import statistics
import subprocess
import sys
import time

ROUNDS = 3
# Each topic's partitions, and its records of 1,000 bytes.
SHAPES = {"1,000 partitions": (1000, 100_000), "5 GB": (6, 5_000_000)}


def milliseconds(binary: str, *commands: str) -> float:
    start = time.monotonic()
    for command in commands:
        words = [binary, *command.split()]
        subprocess.run(words, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return (time.monotonic() - start) * 1000


def measure(binary: str, shape: str, undeletes: bool) -> None:
    """Prints the times of one round, in a cluster of its own."""
    partitions, records = SHAPES[shape]
    if undeletes:
        milliseconds(binary, "broker config --set topic.undelete.window.ms=1d")
    milliseconds(
        binary,
        f"topic create t --partitions {partitions}",
        f"bench produce t --records {records} --record-size 1000",
    )
    print(milliseconds(binary, "topic delete --yes t"))
    if undeletes:
        print(milliseconds(binary, "topic undelete t", "consume t --from earliest --count 1"))


def run_round(binary: str, shape: str, mode: str) -> list[float]:
    words = [binary, "dev", "--", sys.executable, __file__, mode, binary, shape]
    output = subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout
    return [float(line) for line in output.split()]


def compare(binary: str, base: str | None) -> None:
    for shape in SHAPES:
        own, old = [], []
        for _ in range(ROUNDS):
            own.append(run_round(binary, shape, "--undelete"))
            old += run_round(base, shape, "--delete") if base else []
        deletion = statistics.median(times[0] for times in own)
        print(f"{shape}: a deletion takes {deletion:.0f} ms in the median", end="")
        if old:
            print(f", and {statistics.median(old):.0f} ms with BASE", end="")
        print(f"; an undelete until its first read at most {max(times[1] for times in own):.0f} ms", flush=True)


if __name__ == "__main__":
    if sys.argv[1] in ("--delete", "--undelete"):
        measure(sys.argv[2], sys.argv[3], sys.argv[1] == "--undelete")
    else:
        compare(sys.argv[1], sys.argv[2] if sys.argv[2:] else None)
