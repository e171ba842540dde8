"""SeaweedFS and Azurite on loopback, for the bucket and tier suites. TOOLS has the programs."""

import base64
import hashlib
import hmac
import json
import os
import socket
import ssl
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from cluster import Authority, Processes, free_port, wait

TOOLS = Path(os.environ["TOOLS"])
SECRET = base64.b64encode(b"made-up secret").decode()
WRONG = base64.b64encode(b"another secret").decode()


@dataclass
class Store:
    """A bucket that exists. Its process is called `store`."""

    url: str
    settings: dict[str, object]
    # The setting that has the secret.
    secret: str
    # Lists the names of all objects.
    objects: Callable[[], list[str]]


def ask(request: urllib.request.Request, context: ssl.SSLContext | None = None) -> bytes:
    with urllib.request.urlopen(request, timeout=10, context=context) as response:
        return bytes(response.read())


def answers(request: urllib.request.Request, context: ssl.SSLContext | None = None) -> bool:
    ask(request, context)
    return True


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

    def objects(directory: str = "/buckets/backups") -> list[str]:
        url = f"{filer}{quote(directory)}/?limit=100000"
        try:
            listing = ask(urllib.request.Request(url, headers={"Accept": "application/json"}))
        except HTTPError as error:
            # SeaweedFS removes empty directories in the background.
            if error.code != 404:
                raise
            return []
        found: list[str] = []
        for entry in json.loads(listing)["Entries"] or []:
            path, is_directory = entry["FullPath"], entry["Mode"] >> 31
            found += objects(path) if is_directory else [path.removeprefix("/buckets/backups/")]
        return found

    return Store("s3://backups", settings, secret, objects)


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

    def signed(method: str, **query: str) -> urllib.request.Request:
        query["restype"] = "container"
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        text = method + "\n" * 12 + "".join(f"{key}:{value}\n" for key, value in headers.items())
        text += "/test/test/backups" + "".join(f"\n{key}:{query[key]}" for key in sorted(query))
        signature = hmac.digest(base64.b64decode(SECRET), text.encode(), hashlib.sha256)
        headers["Authorization"] = f"SharedKey test:{base64.b64encode(signature).decode()}"
        url = f"{endpoint}/backups?{urlencode(query)}"
        return urllib.request.Request(url, headers=headers, method=method)

    def objects() -> list[str]:
        listing = ElementTree.fromstring(ask(signed("GET", comp="list"), context))
        assert not listing.findtext("NextMarker"), "the listing has a second page"
        return [it.text or "" for it in listing.iterfind("Blobs/Blob/Name")]

    create = signed("PUT")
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
    return Store("az://backups", settings, secret, objects)
