"""Times the deletion and the undelete of large topics on three nodes. Usage: undelete.py KONTIKI"""

import statistics
import subprocess
import sys
import time

ROUNDS = 5
# Each topic's partitions, and its records of 1,000 bytes.
SHAPES = {"1,000 partitions": (1000, 100_000), "5 GB": (6, 5_000_000)}


def seconds(*commands: str) -> float:
    start = time.monotonic()
    for command in commands:
        words = [sys.argv[1], *command.split()]
        subprocess.run(words, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return time.monotonic() - start


def fill(partitions: int, records: int, window: str) -> None:
    seconds(
        f"broker config --set topic.undelete.window.ms={window}",
        f"topic create t --partitions {partitions} --config file.delete.delay.ms=0",
        f"bench produce t --records {records} --record-size 1000",
    )


def measure() -> None:
    for shape, (partitions, records) in SHAPES.items():
        fill(partitions, records, "1d")
        kept, undeletes = [], []
        for _ in range(ROUNDS):
            kept.append(seconds("topic delete t"))
            undeletes.append(seconds("topic undelete t", "consume t --from earliest --count 1"))
        seconds("broker config --set topic.undelete.window.ms=0")
        final = seconds("topic delete t")
        print(
            f"{shape}: a deletion takes {kept[0]:.2f} s after the writes, {statistics.median(kept):.2f} s in the median, "
            f"and {final:.2f} s without a window; an undelete until its first read at most {max(undeletes):.2f} s",
            flush=True,
        )


if __name__ == "__main__":
    if sys.argv[2:]:
        measure()
    else:
        subprocess.run([sys.argv[1], "dev", "--", sys.executable, *sys.argv, "measure"], check=True)
