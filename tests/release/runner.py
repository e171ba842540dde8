"""Runs suites against one binary, remembers which have passed, and prints the table."""

import argparse
import contextlib
import hashlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from needs import Need, install, search_path

# These would shorten or redirect a suite, whose pass would then be recorded as a full one.
NARROWING = (
    "MAKEFLAGS MFLAGS MAKEOVERRIDES ARGS METHODS N SEED DRILL RECORDS EVERY COPIERS TEXT_LINES PROTOCOLS WORK TOOLS "
    "WORKLOAD LINKS TIERS SCHEMAS PARTIAL IMAGE FROM_SOURCE KONTIKI_BOOTSTRAP KONTIKI_COMMAND_CONFIG KONTIKI_MUTANT"
)
PASSED, PASSED_EARLIER, INSTALLED = "passed", "passed earlier", "installed"


@dataclass(frozen=True)
class Suite:
    """Commands run in bash at the root of the repository, with BIN and CACHE set."""

    name: str
    command: str
    needs: Sequence[Need] = ()
    # Fetches the suite's libraries.
    download: str = ""
    seconds_max: float = 3600


@dataclass
class Row:
    result: str = "NOT RUN"
    seconds: float | None = None
    log: Path | None = None


class Refusal(Exception):
    """The check cannot start."""


def shell(command: str, root: Path, environment: dict[str, str], log: Path, seconds_max: float) -> str | None:
    """Appends the command's output to `log`, and returns why it failed. Its process group ends with it."""
    with log.open("a") as output, contextlib.ExitStack() as cleanup:
        print(f"$ {command}", file=output, flush=True)
        with interrupts_deferred():
            process = subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", command],
                cwd=root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
            cleanup.callback(end_group, process)
        try:
            code = process.wait(seconds_max)
        except subprocess.TimeoutExpired:
            return "timed out"
        return f"exit code {code}" if code else None


@contextlib.contextmanager
def interrupts_deferred() -> Iterator[None]:
    """An interrupt while a process starts would leave it running. A signal mask will not do: the process inherits it."""
    received: list[int] = []
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    handlers = [signal.signal(number, lambda it, _: received.append(it)) for number in numbers]
    try:
        yield
    finally:
        for number, handler in zip(numbers, handlers, strict=True):
            signal.signal(number, handler)
        if received:
            signal.raise_signal(received[0])


def end_group(leader: subprocess.Popen[bytes]) -> None:
    """SIGTERM, so that scripts clean up, and SIGKILL for what is left after ten seconds."""
    deadline = time.monotonic() + 10
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGTERM)
        while time.monotonic() < deadline:
            leader.poll()
            os.killpg(leader.pid, 0)
            time.sleep(0.05)
        os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()


def digest_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def digest_sources(root: Path) -> str:
    """Of the names, modes and contents of all files that git does not ignore, committed or not."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=root, capture_output=True, check=False)
    if listed.returncode:
        raise Refusal(f"cannot list the sources: {listed.stderr.decode().strip()}")
    digest = hashlib.sha256()
    for name in sorted(set(listed.stdout.split(b"\0"))):
        path = root / os.fsdecode(name)
        if path.is_file():
            digest.update(name + f"\0{path.stat().st_mode & 0o100} {digest_file(path)}".encode())
    return digest.hexdigest()


class Check:
    def __init__(self, root: Path, variables: dict[str, str]) -> None:
        self.root = root
        self.target = root / (variables.get("CARGO_TARGET_DIR") or "target")
        self.out = self.target / "release-check"
        caches = Path(variables.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        cache = Path(variables.get("CACHE") or caches / "kontiki").resolve()
        self.environment = {key: value for key, value in variables.items() if key not in NARROWING.split()}
        self.environment |= {"CACHE": str(cache), "PATH": search_path(cache, variables["PATH"])}
        self.sources = digest_sources(root)
        self.binary = ""
        for directory in (self.out, cache):
            directory.mkdir(parents=True, exist_ok=True)

    def take_binary(self) -> None:
        """Builds the binary unless BIN names one. The suites get a copy, which no later build replaces."""
        given = self.environment.get("BIN")
        if not given:
            build = ["cargo", "build", "--release", "--locked"]
            if not shutil.which("cargo", path=self.environment["PATH"]):
                raise Refusal("cargo is missing; install Rust, or set BIN")
            if subprocess.run(build, cwd=self.root, env=self.environment, check=False).returncode:
                raise Refusal("the release build failed")
        path = Path(given) if given else self.target / "release/kontiki"
        if not (path.is_file() and os.access(path, os.X_OK)):
            raise Refusal(f"{path} is not an executable file")
        self.binary = digest_file(path)
        copy = self.out / "bin" / self.binary[:12] / "kontiki"
        if not copy.exists() or digest_file(copy) != self.binary:
            shutil.rmtree(self.out / "bin", ignore_errors=True)
            copy.parent.mkdir(parents=True)
            shutil.copy(path, copy)
        self.environment["BIN"] = str(copy)

    def record(self, suite: Suite) -> Path:
        return self.out / f"{suite.name}.passed"

    def key(self, suite: Suite) -> list[str]:
        return [self.sources, self.binary, suite.command]

    def find_pass(self, suite: Suite) -> Row | None:
        with contextlib.suppress(OSError, ValueError, KeyError):
            record = json.loads(self.record(suite).read_text())
            if record["key"] == self.key(suite):
                return Row(PASSED_EARLIER, record["seconds"], self.out / f"{suite.name}.log")
        return None

    def install(self, suite: Suite, log: Path) -> str | None:
        """Returns the suite's result if it cannot run."""

        def succeeds(command: str) -> bool:
            return not shell(command, self.root, self.environment, log, suite.seconds_max)

        if missing := install(suite.needs, self.environment, succeeds):
            return f"MISSING {', '.join(map(str, missing))}"
        if suite.download and not succeeds(suite.download):
            return "FAILED to download"
        return None

    def run(self, suite: Suite, row: Row, installs_only: bool) -> None:
        """Fills in `row`, also when interrupted."""
        started = time.monotonic()
        row.result, row.log = "INTERRUPTED", self.out / f"{suite.name}{'.install' if installs_only else ''}.log"
        row.log.write_text("")
        try:
            if installs_only:
                row.result = self.install(suite, row.log) or INSTALLED
            else:
                self.record(suite).unlink(missing_ok=True)
                row.result = self.install(suite, row.log) or self.test(suite, row.log)
        finally:
            row.seconds = time.monotonic() - started
        if row.result == PASSED:
            self.record(suite).write_text(json.dumps({"key": self.key(suite), "seconds": row.seconds}))

    def test(self, suite: Suite, log: Path) -> str:
        if failure := shell(suite.command, self.root, self.environment, log, suite.seconds_max):
            return f"FAILED: {failure}"
        return PASSED if digest_sources(self.root) == self.sources else "STALE: passed, but the sources changed"


def select(suites: Sequence[Suite], text: str) -> list[Suite]:
    known = {suite.name: suite for suite in suites}
    names = dict.fromkeys(text.replace(",", " ").split() or known)
    if unknown := [name for name in names if name not in known]:
        raise Refusal(f"no suite named {', '.join(unknown)}; choose from: {' '.join(known)}")
    return [known[name] for name in names]


def format_table(rows: dict[str, Row]) -> str:
    lines = [("SUITE", "RESULT", "TIME", "LOG")]
    for name, row in rows.items():
        took = "" if row.seconds is None else "{}:{:02}".format(*divmod(round(row.seconds), 60))
        log = row.log.relative_to(Path.cwd()) if row.log and row.log.is_relative_to(Path.cwd()) else row.log
        lines.append((name, row.result, took, str(log or "")))
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines)


def report(rows: dict[str, Row], selected: Sequence[Suite], installs_only: bool) -> int:
    bad = [it.name for it in selected if rows[it.name].result not in (PASSED, PASSED_EARLIER, INSTALLED)]
    if bad:
        verdict = f"FAILED: {' '.join(bad)}"
    elif installs_only:
        verdict = "installed; no suite was run"
    elif len(selected) < len(rows):
        verdict = f"PARTIAL: the selected suites passed, {len(selected)} of {len(rows)}"
    else:
        verdict = f"all {len(rows)} suites passed"
    print(f"\n{format_table(rows)}\n\nrelease-check: {verdict}")
    return 1 if bad else 0


def main(suites: Sequence[Suite], root: Path) -> int:
    parser = argparse.ArgumentParser(prog="release-check", epilog="Variables: SUITES, BIN and CACHE.")
    parser.add_argument("--install", action="store_true", help="only install what the suites need")
    parser.add_argument("--again", action="store_true", help="also run the suites that have passed")
    options = parser.parse_args()
    try:
        selected = select(suites, os.environ.get("SUITES", ""))
        check = Check(root, dict(os.environ))
        if not options.install:
            check.take_binary()
            print(f"release-check: sources {check.sources[:12]}, binary {check.binary[:12]}")
    except Refusal as refusal:
        print(f"release-check: {refusal}", file=sys.stderr)
        return 2

    rows = {suite.name: Row() if suite in selected else Row("not selected") for suite in suites}
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt):
        for suite in selected:
            print(f"release-check: {suite.name} ... ", end="", flush=True)
            if not (options.again or options.install) and (earlier := check.find_pass(suite)):
                rows[suite.name] = earlier
            else:
                check.run(suite, rows[suite.name], options.install)
            print(rows[suite.name].result, flush=True)
    return report(rows, selected, options.install)
