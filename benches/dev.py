"""Times `kontiki dev -- true` and `kontiki apply`. Usage: dev.py KONTIKI"""

import json
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor


def seconds(*words: str) -> float:
    start = time.monotonic()
    subprocess.run([sys.argv[1], *words], check=True, stdout=subprocess.DEVNULL)
    return time.monotonic() - start


def apply() -> None:
    topics = [{"name": f"t{n}", "partitions": 1, "configs": {"retention.ms": "3d"}} for n in range(1000)]
    acls = [
        {"principal": f"User:u{n}", "resource_type": "topic", "resource_name": it["name"], "operations": ["read"]}
        for it in topics
        for n in range(5)
    ]
    with tempfile.NamedTemporaryFile("w") as file:
        print(json.dumps({"topics": topics, "acls": acls}), file=file, flush=True)
        first, second = seconds("apply", file.name), seconds("apply", file.name, "--check")
    print(f"apply of 1,000 topics and 5,000 ACLs: {first:.2f} s; --check finds no change in {second:.2f} s")


def main() -> None:
    for nodes in "13":
        times = [seconds("dev", "--nodes", nodes, "--", "true") for _ in range(15)]
        print(f"--nodes {nodes}: median {statistics.median(times):.2f} s, slowest of 15 {max(times):.2f} s")
    with ThreadPoolExecutor(16) as threads:
        slowest = max(threads.map(lambda _: seconds("dev", "--", sys.argv[1], "topic", "create", "t"), range(16)))
    print(f"16 clusters of three nodes side by side, each creating a topic: {slowest:.2f} s", flush=True)
    subprocess.run([sys.argv[1], "dev", "--secure", "--", sys.executable, *sys.argv, "apply"], check=True)


if __name__ == "__main__":
    (apply if sys.argv[2:] else main)()
