"""Times an admin request that a broker forwards to the controller, for a caller whose access ACLs decide.

Usage: forward.py KONTIKI [BASE]. BASE is another binary, which takes turns with the first.
"""

import json
import os
import socket
import statistics
import struct
import subprocess
import sys
import time

ROUNDS = 7
REQUESTS = 2000
SETTINGS = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def alter_config(number: int) -> bytes:
    """An IncrementalAlterConfigs request of version 0 that gives the topic `t` another `segment.ms`."""
    header = struct.pack(">hhi", 44, 0, number) + string("bench")
    config = string("segment.ms") + b"\0" + string(str(86_400_000 + number))
    body = header + struct.pack(">ib", 1, 2) + string("t") + struct.pack(">i", 1) + config + b"\0"
    return struct.pack(">i", len(body)) + body


def measure(binary: str) -> None:
    """Prints the median microseconds of one round, in a cluster of its own."""

    def command(line: str) -> str:
        words = [binary, *line.split(), "--output", "json"]
        return subprocess.run(words, check=True, capture_output=True, text=True).stdout

    command("topic create t")
    command("acl add --user ANONYMOUS --operation all --topic t")
    controller = json.loads(command("quorum status"))["leader_id"]
    host, port = os.environ["KONTIKI_BOOTSTRAP"].split(",")[controller % 3].rsplit(":", 1)
    times = []
    with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as replies:
        for number in range(REQUESTS):
            request, start = alter_config(number), time.perf_counter()
            connection.sendall(request)
            reply = replies.read(int.from_bytes(replies.read(4)))
            times.append(time.perf_counter() - start)
            if reply[12:14] != b"\0\0":
                sys.exit(f"the request was refused: {reply!r}")
    print(statistics.median(times) * 1e6)


def run_round(binary: str) -> float:
    settings = [word for setting in SETTINGS for word in ("--set", setting)]
    words = [binary, "dev", *settings, "--", sys.executable, __file__, "--measure", binary]
    return float(subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout)


def compare(binaries: list[str]) -> None:
    rounds = [[run_round(binary) for binary in binaries] for _ in range(ROUNDS)]
    for binary, times in zip(binaries, zip(*rounds, strict=True), strict=True):
        print(f"{binary}: {statistics.median(times):.0f} us, from {min(times):.0f} to {max(times):.0f}")


if __name__ == "__main__":
    if sys.argv[1] == "--measure":
        measure(sys.argv[2])
    else:
        compare(sys.argv[1:])
