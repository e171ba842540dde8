"""Installs and builds the programs of `make bench-faults`, in TOOLS. This needs the machine's network."""

import re
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

from libraries import REPOSITORY, TOOLS, compiled

HERE = Path(__file__).resolve().parent
# The load is light, so a short start matters more than peak speed.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PACKAGES = {"nft": "nftables", "tc": "iproute2", "nsenter": "util-linux"}
# The settings of docs/clients.md.
TUNED = {
    "librdkafka": ["socket.timeout.ms=3000", "socket.connection.setup.timeout.ms=3000"],
    "java": ["request.timeout.ms=3000", "socket.connection.setup.timeout.ms=3000"],
    "franz-go": [
        "ProduceRequestTimeout=2s",
        "RequestTimeoutOverhead=1s",
        "FetchMaxWait=2s",
        "DialTimeout=1s",
        "MetadataMinAge=500ms",
    ],
}
CLIENTS = [*TUNED, *(f"{it}-tuned" for it in TUNED)]


def install_packages() -> None:
    if missing := [package for tool, package in PACKAGES.items() if not shutil.which(tool)]:
        if not shutil.which("apt-get"):
            sys.exit(f"error: install {' and '.join(missing)}")
        subprocess.run(["apt-get", "update", "-q"], check=True)
        install = ["apt-get", "install", "-qy", "--no-install-recommends"]
        subprocess.run([*install, *missing], check=True)


def build(name: str, sources: list[Path], *compiler: str) -> str:
    built = TOOLS / name
    if not built.exists() or any(it.stat().st_mtime > built.stat().st_mtime for it in sources):
        TOOLS.mkdir(parents=True, exist_ok=True)
        subprocess.run([*compiler, "-o", built], cwd=sources[0].parent, check=True)
    return str(built)


def shim() -> str:
    command = ["cc", "-std=c23", "-shared", "-fPIC", "shim.c", "-ldl"]
    return build("hosts-shim.so", [HERE / "shim.c"], *command)


@cache
def client_command(client: str) -> list[str]:
    """The arguments of `env` that start a client. Its settings are KEY=VALUE arguments."""
    if client.endswith("-tuned"):
        library = client.removesuffix("-tuned")
        return [*client_command(library), *TUNED[library]]
    if client == "java":
        return [*JAVA, "-cp", compiled("kafka-4.4", "benches/hosts/clients/Probe.java"), "Probe"]
    if client == "franz-go":
        sources = list((HERE / "clients/franz").iterdir())
        return ["GODEBUG=netdns=cgo", build("franz", sources, "go", "build", "-buildvcs=false")]
    requirements = (REPOSITORY / "tests/compat/clients/requirements.txt").read_text()
    (package,) = re.findall(r"confluent-kafka==\S+", requirements)
    if not (TOOLS / package).exists():
        pip = [sys.executable, "-m", "pip", "install", "-q"]
        subprocess.run([*pip, "--target", TOOLS / package, package], check=True)
    return [f"PYTHONPATH={TOOLS / package}", sys.executable, "-u", str(HERE / "clients/probe.py")]
