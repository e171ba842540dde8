"""Certificates and real nodes on loopback, for the Python suites. BIN names the binary."""

import contextlib
import os
import random
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

BINARY = os.environ["BIN"]
DEADLINE = 180
STARTED = time.monotonic()
# Below the range from which the kernel picks ports for outgoing connections.
_ports = iter(random.sample(range(10000, 20000), 10000))


def run(*command: str | Path, **options: Any) -> str:
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=DEADLINE, check=False, **options
    )
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return str(done.stdout)


def free_port() -> int:
    for port in _ports:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise RuntimeError("no free port")


def wait(
    what: str,
    condition: Callable[[], Any],
    meanwhile: Callable[[], object] = lambda: None,
    *,
    retried: type[Exception],
    seconds: float,
    pause: float = 0.1,
) -> Any:
    """Returns the first true result of `condition`. The exceptions `retried` count as false."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(retried):
            if result := condition():
                print(f"{time.monotonic() - STARTED:4.0f} s  {what}", flush=True)
                return result
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        meanwhile()
        time.sleep(pause)


def write_properties(path: Path, settings: Mapping[str, object]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


class Authority:
    """A CA whose files are in `directory`."""

    def __init__(self, directory: str | Path) -> None:
        self.directory = Path(directory)
        self.directory.mkdir(parents=True)
        self.certificate = self._create(self.directory.name, "basicConstraints=critical,CA:TRUE")

    def issue(self, name: str, hosts: Sequence[str] = ("localhost",)) -> Path:
        """Returns NAME.pem, with the key and certificate for CN=NAME. NAME.key and NAME.crt have one each."""
        names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)
        signer = ("-CA", self.certificate, "-CAkey", self.certificate.with_suffix(".key"))
        certificate = self._create(name, names, *signer)
        store = certificate.with_suffix(".pem")
        store.write_text(certificate.with_suffix(".key").read_text() + certificate.read_text())
        return store

    def _create(self, name: str, extension: str, *signer: str | Path) -> Path:
        path = self.directory / f"{name}.crt"
        command = ["openssl", "req", "-x509", "-config", os.devnull, "-nodes", "-days", "2"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        files: list[str | Path] = ["-keyout", path.with_suffix(".key"), "-out", path]
        run(*command, *key, *files, "-subj", f"/CN={name}", "-addext", extension, *signer)
        return path


class Processes:
    """A context manager that kills its processes at the end, and shows their logs after an error."""

    def __init__(self) -> None:
        self.processes: dict[object, subprocess.Popen[bytes]] = {}
        self.log_files: dict[object, Path] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object = None, *_: object) -> None:
        while self.processes:
            _name, process = self.processes.popitem()
            process.kill()
            process.communicate()
        if error:
            print(self.tails(), file=sys.stderr)

    def spawn(self, name: object, log: Path, *command: str | Path) -> None:
        with log.open("a") as output:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output)
        self.processes[name], self.log_files[name] = process, log

    def spawn_node(self, name: object, log: Path, *arguments: str | Path) -> None:
        self.spawn(name, log, BINARY, "server", "--no-env", "--exit-with-parent", *arguments)

    def kill(self, name: object) -> None:
        self.processes[name].kill()
        self.processes[name].wait()

    def logs(self) -> list[str]:
        return [log.read_text() for log in self.log_files.values()]

    def tails(self) -> str:
        return "".join(f"\n--- {it}\n{it.read_text()[-3000:]}" for it in self.log_files.values())

    def eventually(self, check: Callable[..., Any], *arguments: object) -> Any:
        """Repeats `check` until it raises no AssertionError. Gives up if a process has ended."""
        deadline = time.monotonic() + DEADLINE
        while True:
            try:
                return check(*arguments)
            except AssertionError as error:
                has_ended = any(it.poll() is not None for it in self.processes.values())
                if has_ended or time.monotonic() > deadline:
                    raise AssertionError(f"{error}{self.tails()}") from None
                time.sleep(0.2)


class Cluster(Processes):
    """Runs one node for each properties file. Logs go beside the files."""

    def __init__(self, files: Sequence[Path]) -> None:
        super().__init__()
        self.files = files

    def __enter__(self) -> Self:
        for file in self.files:
            self.spawn_node(file, file.with_suffix(".log"), file)
        return self


class Nodes(Processes):
    """Nodes 1 to `count`, configured by flags and started one by one. Data and logs go in `root`."""

    def __init__(self, root: Path, count: int, voters: Sequence[int] = (1, 2, 3)) -> None:
        super().__init__()
        self.root, self.voters = root, voters
        self.more_listeners: Mapping[int, str] = {}
        self.client, self.peer, self.admin = (
            {node: f"127.0.0.1:{free_port()}" for node in range(1, count + 1)} for _ in range(3)
        )

    def start(self, node: int, *arguments: str | Path) -> None:
        peers = ",".join(f"{it}@{self.peer[it]}" for it in self.voters)
        flags = ["--node-id", str(node), "--peers", peers, "--data", f"{self.root}/{node}"]
        more = self.more_listeners.get(node)
        listeners = f"PLAINTEXT://{self.client[node]},{more}" if more else self.client[node]
        flags += ["--listen", listeners, "--peer-listen", self.peer[node]]
        flags += ["--admin-listen", self.admin[node]]
        self.spawn_node(node, self.root / f"node-{node}.log", *flags, *arguments)

    def url(self, node: int) -> str:
        return f"http://{self.admin[node]}"

    def bootstrap(self) -> str:
        return ",".join(self.client.values())
