"""What a suite needs on the machine, and how it is installed."""

import os
import shutil
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

# Runs a shell command with its output in the suite's log, and tells whether it succeeded.
Shell = Callable[[str], bool]


@dataclass(frozen=True)
class Need:
    name: str
    # A shell command that succeeds if the need is met. By default, `name` must be on PATH.
    probe: str = ""
    apt: str = ""
    conda: str = ""
    # A shell command that installs it below $CACHE.
    command: str = ""

    def is_met(self, environment: dict[str, str]) -> bool:
        probe = ["bash", "-c", self.probe or f"command -v {self.name}"]
        return subprocess.run(probe, env=environment, capture_output=True, check=False).returncode == 0

    def __str__(self) -> str:
        sources = [f"{kind} {name}" for kind, name in (("apt:", self.apt), ("conda-forge:", self.conda)) if name]
        return f"{self.name} ({', '.join(sources)})" if sources else self.name


def search_path(cache: Path, path: str) -> str:
    """PATH with the installed tools. They come last, so that their dependencies shadow nothing."""
    directories = ["/usr/sbin", cache / "conda/bin", cache / "npm/node_modules/.bin", cache / "python/bin"]
    return os.pathsep.join([path, *map(str, directories)])


def install(needs: Sequence[Need], environment: dict[str, str], shell: Shell) -> list[Need]:
    """Installs what it can, and returns the needs that are still not met."""

    def missing() -> list[Need]:
        return [need for need in needs if not need.is_met(environment)]

    def has(tool: str) -> bool:
        return shutil.which(tool, path=environment["PATH"]) is not None

    packages = " ".join(need.apt for need in missing() if need.apt)
    if packages and os.geteuid() == 0 and has("apt-get"):
        shell(f"apt-get update -q && {APT_INSTALL} {packages}")
    packages = " ".join(f"'{need.conda}'" for need in missing() if need.conda)
    if packages and has("micromamba"):
        verb = "install" if Path(environment["CACHE"], "conda/conda-meta").is_dir() else "create"
        shell(f'micromamba {verb} -qy -p "$CACHE/conda" --override-channels -c conda-forge {packages}')
    for need in missing():
        if need.command:
            shell(need.command)
    return missing()


APT_INSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends"
