"""Certificates and a cluster of real nodes on loopback. BIN names the binary."""

import contextlib
import os
import random
import socket
import subprocess
import time
from pathlib import Path

BINARY = os.environ["BIN"]
DEADLINE = 180
# Below the range from which the kernel picks ports for outgoing connections.
_ports = iter(random.sample(range(10000, 20000), 10000))


def run(*command, **options):
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=DEADLINE, check=False, **options
    )
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def free_port():
    for port in _ports:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise RuntimeError("no free port")


def write_properties(path, settings):
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


class Authority:
    """A CA whose files are in `directory`."""

    def __init__(self, directory):
        self.directory = Path(directory)
        self.directory.mkdir(parents=True)
        self.certificate = self._create(self.directory.name, "basicConstraints=critical,CA:TRUE")

    def issue(self, name, hosts=("localhost",)):
        """Returns NAME.pem, with the key and certificate for CN=NAME. NAME.key and NAME.crt have one each."""
        names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)
        signer = ["-CA", self.certificate, "-CAkey", self.certificate.with_suffix(".key")]
        certificate = self._create(name, names, *signer)
        store = certificate.with_suffix(".pem")
        store.write_text(certificate.with_suffix(".key").read_text() + certificate.read_text())
        return store

    def _create(self, name, extension, *signer):
        path = self.directory / f"{name}.crt"
        command = ["openssl", "req", "-x509", "-config", os.devnull, "-nodes", "-days", "2"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        files = ["-keyout", path.with_suffix(".key"), "-out", path]
        run(*command, *key, *files, "-subj", f"/CN={name}", "-addext", extension, *signer)
        return path


class Cluster:
    """A context manager that runs one node for each properties file. Logs go beside the files."""

    def __init__(self, files):
        self.files, self.nodes = files, []

    def __enter__(self):
        for file in self.files:
            command = [BINARY, "server", "--no-env", "--exit-with-parent", file]
            with file.with_suffix(".log").open("a") as log:
                node = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
            self.nodes.append(node)
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()
            node.communicate()

    def logs(self):
        return [file.with_suffix(".log").read_text() for file in self.files]

    def eventually(self, check, *arguments):
        """Repeats `check` until it raises no AssertionError."""
        deadline = time.monotonic() + DEADLINE
        while True:
            try:
                return check(*arguments)
            except AssertionError as error:
                if time.monotonic() > deadline or any(it.poll() is not None for it in self.nodes):
                    tails = "".join(f"\n---\n{log[-2000:]}" for log in self.logs())
                    raise AssertionError(f"{error}{tails}") from None
                time.sleep(0.2)
