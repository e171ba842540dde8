"""Takes the tutorial, the everyday tasks and the client programs from their pages, and runs them.

Only the ports change, and the group, so that no program waits for another's session.
"""

import contextlib
import json
import os
import re
import socket
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cluster import BINARY, DEADLINE, Processes, free_port, run

REPOSITORY = Path(__file__).resolve().parents[2]
TOOLS = Path(os.environ["TOOLS"])
SOURCES = {"java": "Orders.java", "python": "orders.py", "go": "orders.go", "js": "orders.mjs"}
# Read-only commands whose output settles shortly after a change. All others run once.
POLLED = re.compile(r"kontiki (cluster status|consume|group describe|group list)[^|]*")
# The files that docs/everyday-tasks.md has its reader save, by the language of their block.
TASK_FILES = {"json": "orders.jsonl", "properties": "billing.properties"}


def blocks(page: str) -> list[tuple[str, str]]:
    """The language and text of each code block."""
    return re.findall(r"(?ms)^```(\w*)\n(.*?)^```", (REPOSITORY / page).read_text())


def base_port() -> int:
    """A base port for `kontiki dev` whose client, peer and admin ports are free."""
    while True:
        base = free_port()
        with contextlib.suppress(OSError):
            for port in (base + kind + node for kind in (0, 100, 200) for node in (1, 2, 3)):
                socket.create_server(("127.0.0.1", port)).close()
            return base


def expect(script: str, shown: str) -> None:
    """As in the README, `...` matches any text, and output that is not shown is not compared."""
    output = run("sh", "-ec", script)
    pattern = "(?s)" + ".*".join(map(re.escape, shown.split("...")))
    assert not shown or re.fullmatch(pattern, output), f"{script}\nshown:\n{shown}got:\n{output}"


@contextlib.contextmanager
def dev_cluster(*flags: str) -> Iterator[tuple[Processes, int]]:
    """Runs `kontiki dev` in a new working directory, and yields it with its base port."""
    port = base_port()
    os.environ["KONTIKI_BOOTSTRAP"] = f"127.0.0.1:{port + 1}"
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work), Processes() as cluster:
        Path("target/release").mkdir(parents=True)
        Path("target/release/kontiki").symlink_to(BINARY)
        log = Path("dev.log")
        cluster.spawn("dev", log, BINARY, "dev", "--base-port", str(port), *flags)

        def is_ready() -> None:
            assert "nodes ready" in log.read_text()

        try:
            cluster.eventually(is_ready)
            yield cluster, port
        finally:
            # The nodes must be gone before their directory is removed.
            cluster.processes["dev"].terminate()
            cluster.processes["dev"].wait(DEADLINE)


def follow(
    page: str, cluster: Processes, port: int, files: dict[str, str], exports: str = ""
) -> None:
    """Runs the page's `console` blocks, and saves the others under their names in `files`."""
    for language, text in blocks(page):
        if language in files:
            Path(files[language]).write_text(text)
            continue
        assert language == "console" and text.startswith("$ "), f"cannot run:\n{text}"
        for step in re.split(r"(?m)^\$ ", text)[1:]:
            command, shown = step.split("\n", 1)
            command = command.replace("127.0.0.1:9292", f"127.0.0.1:{port + 201}")
            if command.startswith("kontiki chaos"):
                command += f" --base-port {base_port()}"
            if command.startswith("export "):
                exports += f"{command}\n"
            elif POLLED.fullmatch(command):
                cluster.eventually(expect, exports + command, shown)
            else:
                expect(exports + command, shown)


def follow_tutorial(cluster: Processes, port: int) -> None:
    cluster.eventually(run, BINARY, "cluster", "status")
    follow("docs/tutorial.md", cluster, port, {})
    run(BINARY, "partition", "compare", "orders")
    print("tutorial: ok")


def follow_everyday_tasks() -> None:
    with dev_cluster("--secure") as (cluster, port):
        installed = 'export PATH="$PWD/target/release:$PATH"\n'
        follow("docs/everyday-tasks.md", cluster, port, TASK_FILES, installed)
    print("everyday tasks: ok")


def values(*options: str) -> list[str]:
    return sorted(run(BINARY, "consume", "orders", "--until-end", *options).splitlines())


def prepare(source: Path) -> list[str | Path]:
    """Returns the command that runs `source`."""
    match source.suffix:
        case ".java":
            return ["java", "-XX:TieredStopAtLevel=1", "-cp", TOOLS / "libs/*", source]
        case ".py":
            return [sys.executable, "-u", source]
        case ".go":
            module = REPOSITORY / "tests/security/clients/franz"
            run("go", "-C", module, "build", "-o", source.with_suffix(""), source)
            return [source.with_suffix("")]
        case _:
            source.with_name("node_modules").symlink_to(TOOLS / "node_modules")
            return ["node", source]


def check_client(language: str, text: str, bootstrap: str) -> None:
    """The program must write one record, print the whole topic and commit its offsets."""
    for shown, own in (("127.0.0.1:9092", bootstrap), ("billing", language)):
        assert shown in text, f"{language}: no {shown}"
        text = text.replace(shown, own)
    source, log = Path(SOURCES[language]).resolve(), Path(f"{language}.log")
    source.write_text(text)
    expected = sorted([*values(), "placed"])

    def has_read() -> None:
        printed = sorted(line for line in log.read_text().splitlines() if line in expected)
        assert printed == expected, f"{language} printed {printed}, not {expected}"
        assert "total lag: 0\n" in run(BINARY, "group", "describe", language)

    with Processes() as client:
        client.spawn(language, log, *prepare(source))
        client.eventually(has_read)
    assert values() == expected
    partitions = [values("--partition", str(it), "--key-separator", ":") for it in range(3)]
    assert sum("o-3:placed" in it for it in partitions) == 1, "the clients hash keys differently"
    print(f"{language}: ok")


def check_rust(text: str) -> None:
    _comment, example = (REPOSITORY / "examples/produce.rs").read_text().split("\n\n", 1)
    assert text == example, "the Rust program differs from examples/produce.rs"
    if program := os.environ.get("PRODUCE"):
        before = len(values())
        run(program)
        assert len(values()) == before + 10_000
        print("rust: ok")
    else:
        print("rust: equals examples/produce.rs; NOT run, which PRODUCE=build does")


def check_transaction(text: str, bootstrap: str, cluster: Processes) -> None:
    expected = sorted([*values(), "cancelled", "placed"])
    run(sys.executable, "-c", text.replace("127.0.0.1:9092", bootstrap))

    def is_committed() -> None:
        assert values("--isolation-level", "read_committed") == expected

    cluster.eventually(is_committed)
    print("transaction: ok")


def check_test_broker(text: str) -> None:
    assert "created orders" in run("bash", "-ec", f'PATH="$PWD/target/release:$PATH"\n{text}')
    print("a broker for tests: ok")


def check_routes(port: int) -> None:
    paths = json.loads(run("curl", "-s", f"127.0.0.1:{port + 201}/v1/openapi.json"))["paths"]
    served = {f"{method.upper()} {path}" for path, methods in paths.items() for method in methods}
    page = (REPOSITORY / "docs/http-api.md").read_text()
    listed = set(re.findall(r"(?m)^\| `([A-Z]+ /\S+)` ", page))
    assert listed == served, f"docs/http-api.md and the node differ in {listed ^ served}"
    print("routes: ok")


def main(selected: list[str]) -> None:
    *programs, (_, transaction), _rack_settings, (_, test_broker) = blocks("docs/clients.md")
    languages = [*SOURCES, "rust"]
    assert [language for language, _ in programs] == languages, "one block for each language"
    if not set(selected) <= set(languages):
        sys.exit(f"snippets-test: choose from {', '.join(languages)}")
    follow_everyday_tasks()
    with dev_cluster() as (cluster, port):
        bootstrap = os.environ["KONTIKI_BOOTSTRAP"]
        follow_tutorial(cluster, port)
        check_routes(port)
        for language, text in programs:
            if selected and language not in selected:
                continue
            if language == "rust":
                check_rust(text)
            else:
                check_client(language, text, bootstrap)
        check_transaction(transaction, bootstrap, cluster)
        check_test_broker(test_broker)


if __name__ == "__main__":
    main(sys.argv[1:])
