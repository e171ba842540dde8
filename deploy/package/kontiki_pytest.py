"""pytest fixtures for a Kontiki cluster. The wheel installs this module as a plugin."""

from __future__ import annotations

import fcntl
import json
import os
import shlex
import shutil
import subprocess
import sysconfig
import warnings
from collections.abc import Iterator
from dataclasses import dataclass

import pytest


def _program() -> str:
    return shutil.which("kontiki", path=sysconfig.get_path("scripts")) or "kontiki"


@dataclass(frozen=True)
class Cluster:
    bootstrap: str
    admin_url: str
    data: str
    command_config: str = ""
    schema_registry_url: str = ""

    def run(self, line: str) -> str:
        """Runs a command, such as "dev kill 2", against this cluster. Returns its output."""
        own = {
            "KONTIKI_BOOTSTRAP": self.bootstrap,
            "KONTIKI_DEV_DATA": self.data,
            "KONTIKI_COMMAND_CONFIG": self.command_config,
        }
        return subprocess.check_output([_program(), *shlex.split(line)], env={**os.environ, **own}, text=True)

    def fault_hits(self) -> dict[int, int]:
        """How often each fault has hit, by its id."""
        return {it["id"]: it["hits"] for it in json.loads(self.run("dev fault list --output json"))["faults"]}


def _described(output: bytes) -> Cluster:
    if not output:
        pytest.fail("`kontiki dev` did not start; see its error output")
    view = json.loads(output)
    login = view.get("secure", {}).get("command_config", "")
    registry = view.get("schema_registry") or ""
    return Cluster(view["bootstrap"], view["console"].rstrip("/"), view["data"], login, registry)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("kontiki_args", "flags of `kontiki dev`, such as --apply topics.yaml", type="args")


@pytest.fixture(scope="session")
def kontiki_cluster(pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """The cluster of `kontiki dev -- pytest`, or else a temporary one."""
    if os.environ.get("KONTIKI_DEV_RUN"):
        if flags := shlex.join(pytestconfig.getini("kontiki_args")):
            message = f"kontiki_args is not used under `kontiki dev -- pytest`; give `kontiki dev` these flags: {flags}"
            warnings.warn(pytest.PytestConfigWarning(message), stacklevel=1)
        yield _described(subprocess.check_output([_program(), "dev", "status", "--output", "json"]))
        return
    command = [_program(), "dev", "--ephemeral", "--base-port", "0", "--exit-with-parent", "--output", "json"]
    command += pytestconfig.getini("kontiki_args")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=pytestconfig.rootpath) as dev:
        assert dev.stdout
        yield _described(dev.stdout.readline())


@pytest.fixture
def kontiki(kontiki_cluster: Cluster) -> Iterator[Cluster]:
    """The session's cluster. The faults that a test adds end with it."""
    with open(os.path.join(kontiki_cluster.data, "pytest.lock"), "w") as turn:
        # Parallel workers that share a cluster take turns, because a fault hits every client.
        fcntl.flock(turn, fcntl.LOCK_EX)
        before = kontiki_cluster.fault_hits()
        yield kontiki_cluster
        for fault in kontiki_cluster.fault_hits().keys() - before.keys():
            kontiki_cluster.run(f"dev fault clear {fault}")
