"""Undeletes, re-creates and replaces a topic under running clients, on three default nodes.

Each program in clients/ takes a role, the bootstrap addresses and a topic, and runs until its input ends:

  idempotent, transactional  Writes the values ROLE-0, ROLE-1 and so on, one at a time. Prints each once it is
                             acknowledged or committed.
  classic, consumer          Reads committed records in a group with that protocol, and prints their values.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from cluster import BINARY, DEADLINE, Nodes, run, wait

TOOLS = os.environ["TOOLS"]
RESUMED_SECONDS = 10
# franz-go never adopts a topic's new id by itself. With the consumer protocol, it reports the old id as unknown only after
# about 9 s of retries, and needs three heartbeats of 5 s around that.
FRANZ_RECREATED_SECONDS = 30
WRITERS = ("idempotent", "transactional")
READERS = ("classic", "consumer")
JAVA = [
    "java",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    "-cp",
    f"{TOOLS}/classes:{TOOLS}/libs/*",
]
LIBRARIES = {
    "java": [*JAVA, "Role"],
    "librdkafka": [sys.executable, "clients/librdkafka.py"],
    "franz": [f"{TOOLS}/franz"],
}


class Scenario(Nodes):
    def __init__(self, root: Path, library: str, *, kills_leaders: bool) -> None:
        super().__init__(root, 3)
        self.library, self.kills_leaders = library, kills_leaders

    def command(self, *arguments: str) -> str:
        return run(BINARY, *arguments, "--bootstrap", self.bootstrap())

    def json(self, *arguments: str) -> Any:
        return json.loads(self.command(*arguments, "--output", "json"))

    def launch(self, *roles: str) -> None:
        for role in roles:
            command = [*LIBRARIES[self.library], role, self.bootstrap(), "t"]
            self.spawn(role, self.root / f"{role}.log", *command)

    def close(self, *roles: str) -> None:
        for role in roles:
            process: subprocess.Popen[bytes] = self.processes.pop(role)
            process.communicate(timeout=DEADLINE)
            assert process.returncode == 0, f"the {role} client has failed"

    def printed(self, role: str) -> list[str]:
        lines = (self.root / f"{role}.log").read_text().split("\n")[:-1]
        return [it for it in lines if it.startswith(tuple(f"{writer}-" for writer in WRITERS))]

    def await_progress(self, what: str, seconds: float) -> None:
        """Waits until each writer has a record acknowledged that it began after this call, and each running group has
        read one."""
        under_way = {writer: len(self.printed(writer)) + 1 for writer in WRITERS}

        def have_gone_on() -> bool:
            due = [set(self.printed(writer)[count:]) for writer, count in under_way.items()]
            read = [set(self.printed(reader)) for reader in READERS if reader in self.processes]
            return all(due) and all(written & seen for written in due for seen in read)

        began = time.monotonic()
        wait(f"{self.library}: {what}", have_gone_on, retried=AssertionError, seconds=seconds)
        print(f"        after {time.monotonic() - began:.1f} s")

    def go_on(self, event: str, seconds: float = RESUMED_SECONDS) -> None:
        leader = self.json("topic", "describe", "t")[0]["partitions"][0]["leader"]
        if self.kills_leaders:
            self.kill(leader)
            event += " and the death of the leader"
        self.await_progress(f"all go on after {event}", seconds)
        if self.kills_leaders:
            self.start(leader)
            self.eventually(self.command, "cluster", "status")

    def play(self) -> None:
        for node in (1, 2, 3):
            self.start(node)
        self.eventually(self.command, "topic", "create", "t", "--replication-factor", "3")
        self.launch(*WRITERS, *READERS)
        self.await_progress("all have begun", DEADLINE)

        self.command("topic", "delete", "t", "--yes")
        self.command("topic", "undelete", "t")
        self.go_on("an undelete")

        self.command("topic", "delete", "t", "--yes")
        self.command("topic", "create", "t")
        is_franz = self.library == "franz"
        self.go_on("a re-creation", FRANZ_RECREATED_SECONDS if is_franz else RESUMED_SECONDS)

        # A replacement is refused while a group reads the topic.
        self.close(*READERS)
        self.command("topic", "undelete", "t", "--replace", "--yes")
        self.go_on("a replacement")
        self.launch(*READERS)
        self.await_progress("the groups read again", DEADLINE)

        self.close(*WRITERS, *READERS)
        self.command("topic", "undelete", "t", "--as", "successor")
        self.eventually(self.check_stored)

    def check_stored(self) -> None:
        stored = [self.command("consume", it, "--until-end").split() for it in ("t", "successor")]
        acknowledged = {it for writer in WRITERS for it in self.printed(writer)}
        lost = acknowledged.difference(*stored)
        assert not lost, f"acknowledged, but not stored: {sorted(lost)}"
        print(f"{self.library}: all {len(acknowledged)} acknowledged records are stored")


def main() -> None:
    for library in sys.argv[1:] or LIBRARIES:
        for kills_leaders in (False, True):
            with (
                tempfile.TemporaryDirectory() as root,
                Scenario(Path(root), library, kills_leaders=kills_leaders) as scenario,
            ):
                scenario.play()


if __name__ == "__main__":
    main()
