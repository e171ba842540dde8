"""Backs a cluster up into each store, restores it, and compares the records."""

import base64
import hashlib
import hmac
import json
import os
import signal
import socket
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable
from email.utils import formatdate
from pathlib import Path
from typing import Any

from cluster import BINARY, Authority, Nodes, Processes, free_port, run, wait, write_properties

TOOLS = Path(os.environ["TOOLS"])
SECRET = base64.b64encode(b"made-up secret").decode()
WRONG = base64.b64encode(b"another secret").decode()

# The URL of a bucket that exists, its settings, and the setting that has the secret.
Store = tuple[str, dict[str, object], str]


def answers(request: urllib.request.Request, context: ssl.SSLContext | None = None) -> bool:
    with urllib.request.urlopen(request, timeout=10, context=context) as response:
        return bool(response.status < 300)


def seaweedfs(processes: Processes, root: Path) -> Store:
    keys = {"accessKey": "made-up", "secretKey": SECRET}
    identity = {"name": "test", "credentials": [keys], "actions": ["Read", "Write", "List"]}
    (root / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (root / "store").mkdir()
    ports = {role: free_port() for role in ("master", "volume", "filer", "s3")}
    flags = [f"-{role}.port={port}" for role, port in ports.items()]
    flags += [f"-dir={root}/store", f"-s3.config={root}/s3.json", "-s3", "-s3.port.iceberg=0"]
    flags += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    flags += ["-master.volumeSizeLimitMB=256", "-volume.max=64"]
    processes.spawn("store", root / "store.log", TOOLS / "seaweedfs/bin/weed", "server", *flags)
    filer = f"http://127.0.0.1:{ports['filer']}"
    create = urllib.request.Request(f"{filer}/buckets/backups/", method="POST")
    wait("the bucket exists", lambda: answers(create), retried=OSError, seconds=120)

    def listens() -> bool:
        with socket.create_connection(("127.0.0.1", ports["s3"])):
            return True

    wait("SeaweedFS serves S3", listens, retried=OSError, seconds=120)
    secret = "rsm.config.storage.aws.secret.access.key"
    settings: dict[str, object] = {
        "remote.storage.endpoint": f"http://127.0.0.1:{ports['s3']}",
        "rsm.config.storage.aws.access.key.id": "made-up",
        secret: SECRET,
    }
    return "s3://backups", settings, secret


def azurite(processes: Processes, root: Path) -> Store:
    """Over TLS, with a private CA."""
    authority, port = Authority(root / "ca"), free_port()
    pem = authority.issue("store")
    flags = ["--blobHost", "127.0.0.1", "--blobPort", str(port), "--location", str(root / "store")]
    flags += ["--cert", str(pem.with_suffix(".crt")), "--key", str(pem.with_suffix(".key"))]
    flags += ["--disableTelemetry", "--disableProductStyleUrl", "--silent"]
    program = TOOLS / "azurite/node_modules/.bin/azurite-blob"
    account = f"AZURITE_ACCOUNTS=test:{SECRET}"
    processes.spawn("store", root / "store.log", "env", account, program, *flags)

    endpoint = f"https://localhost:{port}/test"
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    signed = "PUT" + "\n" * 12 + "".join(f"{key}:{value}\n" for key, value in headers.items())
    signed += "/test/test/backups\nrestype:container"
    signature = hmac.digest(base64.b64decode(SECRET), signed.encode(), hashlib.sha256)
    headers["Authorization"] = f"SharedKey test:{base64.b64encode(signature).decode()}"
    url = f"{endpoint}/backups?restype=container"
    create = urllib.request.Request(url, headers=headers, method="PUT")
    context = ssl.create_default_context(cafile=authority.certificate)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    wait("the container exists", lambda: answers(create, context), retried=OSError, seconds=120)
    secret = "rsm.config.storage.azure.account.key"
    settings: dict[str, object] = {
        "remote.storage.endpoint": f"{endpoint}/",
        "remote.storage.ssl.truststore.type": "PEM",
        "remote.storage.ssl.truststore.location": authority.certificate,
        "rsm.config.storage.azure.account.name": "test",
        secret: SECRET,
    }
    return "az://backups", settings, secret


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
        bucket, settings, secret = start(store, root)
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
