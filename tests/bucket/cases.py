"""Backs a cluster up into each store, restores it, and compares the records."""

import hashlib
import json
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster import BINARY, Nodes, Processes, run, write_properties
from stores import SECRET, WRONG, Store, azurite, seaweedfs


class Node(Nodes):
    """A cluster of one node."""

    def __init__(self, root: Path) -> None:
        root.mkdir()
        super().__init__(root, 1, [1])

    def launch(self) -> None:
        self.start(1)
        self.eventually(self.ask, "cluster", "status")

    def command(self, *arguments: str | Path) -> list[str | Path]:
        return ["env", f"KONTIKI_BOOTSTRAP={self.bootstrap()}", BINARY, *arguments]

    def ask(self, *arguments: str | Path) -> Any:
        return json.loads(run(*self.command(*arguments, "--output", "json")))

    def refuse(self, expected: str, *arguments: str | Path) -> None:
        command = self.command(*arguments)
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 1 and expected in done.stderr, done
        assert SECRET not in done.stderr and WRONG not in done.stderr, done

    def write(self, count: int) -> None:
        lines = "".join(os.urandom(500).hex() + "\n" for _ in range(count))
        run(*self.command("produce", "t"), input=lines)

    def digests(self) -> list[bytes]:
        consume = self.command("consume", "t", "--until-end", "--output", "json", "--partition")
        return [hashlib.sha256(run(*consume, str(it)).encode()).digest() for it in range(4)]


def check(start: Callable[[Processes, Path], Store], root: Path) -> None:
    with Processes() as store, Node(root / "old") as old, Node(root / "new") as new:
        started = start(store, root)
        bucket, settings, secret = started.url, started.settings, started.secret
        url = f"{bucket}/clusters/prod 1"
        at: list[str | Path] = [url, "--bucket-config", write_properties(root / "good", settings)]
        old.launch()
        new.launch()
        old.ask("topic", "create", "t", "--partitions", "4")
        wrong = write_properties(root / "wrong", {**settings, secret: WRONG})
        old.refuse(secret, "backup", "create", url, "--bucket-config", wrong)
        old.refuse("create the bucket", "backup", "create", f"{bucket}-absent/x", *at[1:])

        old.write(150_000)
        first = old.ask("backup", "create", *at)
        old.write(1_000)
        second = old.ask("backup", "create", *at)
        assert 100 * second["copied"] < first["copied"] * 2, (first, second)

        # A backup waits for a store that hangs.
        process = store.processes["store"]
        process.send_signal(signal.SIGSTOP)
        command = old.command("backup", "create", *at, "--full", "--keep", "1")
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as backup:
            try:
                backup.wait(timeout=8)
            except subprocess.TimeoutExpired:
                process.send_signal(signal.SIGCONT)
            assert "removed generations: 1, 2" in backup.communicate()[0]

        assert old.ask("backup", "verify", *at)["intact"] == [3]
        new.ask("restore", *at)
        assert new.digests() == old.digests()
        store.kill("store")
        old.refuse("remote.storage.endpoint", "backup", "verify", *at)
        print(f"ok      {start.__name__}: {first['copied']} bytes")


for case in (seaweedfs, azurite):
    with tempfile.TemporaryDirectory() as directory:
        check(case, Path(directory))
