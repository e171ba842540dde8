"""Three clients use the registry before, during and after a kill of its leader. Then the oracles run.

A client takes a URL to write to, a URL to read from, and a mark. Its input is clients/schemas.json
with that mark. It prints each id that it is given, with the schema's type or with `deleted`.
"""

import itertools
import os
import re
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import run

from registry_nodes import RegistryNodes, Unavailable, avro

HERE = Path(__file__).resolve().parent
TOOLS = Path(os.environ["TOOLS"])
CLIENTS: dict[str, list[str | Path]] = {
    "python": [sys.executable, HERE / "clients/confluent.py"],
    "franz": [TOOLS / "franz-sr"],
    "node": ["node", HERE / "clients/confluent.cjs"],
}
ORACLES: dict[str, list[str | Path]] = {
    "avro": [HERE / "avro_verdicts.py", "--jars", TOOLS / "avro"],
    "protobuf": [HERE / "printed_protobuf.py"],
}


class Ledger:
    """The id, type and mark of each acknowledged schema. No two of the schemas are equal."""

    def __init__(self, nodes: RegistryNodes, clients: list[str]) -> None:
        self.nodes, self.clients = nodes, clients
        self.entries: list[tuple[int, str, str]] = []

    def run_clients(self, phase: str, writer: int, reader: int) -> None:
        def run_one(client: str) -> None:
            mark = f"{phase}_{client}"
            schemas = (HERE / "clients/schemas.json").read_text().replace("MARK", mark)
            urls = self.nodes.urls[writer], self.nodes.urls[reader]
            lines = run(*CLIENTS[client], *urls, mark, input=schemas).splitlines()
            assert len(lines) == 6, lines
            self.entries.extend([(int(it), kind, mark) for it, kind in map(str.split, lines)])

        with ThreadPoolExecutor() as threads:
            list(threads.map(run_one, self.clients))

    def keep_registering(self, node: int, stop: threading.Event) -> None:
        rest = self.nodes.rest(node)
        for count in itertools.count():
            mark = f"Load_{node}_{count}"
            try:
                self.entries.append(
                    (rest.call(f"/subjects/{mark}/versions", avro(mark))["id"], "AVRO", mark)
                )
            except Unavailable:
                stop.wait(0.05)
            if stop.wait(0.005):
                return

    def check(self, phase: str, *nodes: int) -> None:
        connections = [self.nodes.rest(node) for node in nodes]
        marks: dict[int, str] = {}
        for schema_id, kind, mark in self.entries.copy():
            assert schema_id not in marks, f"id {schema_id} went to {marks[schema_id]} and {mark}"
            marks[schema_id] = mark
            if kind != "deleted":
                first, *others = (it.insist(f"/schemas/ids/{schema_id}") for it in connections)
                assert first.get("schemaType", "AVRO") == kind, (schema_id, kind, first)
                assert re.search(rf"\b{mark}\b", first["schema"]), (schema_id, mark, first)
                assert all(it["schema"] == first["schema"] for it in others), (first, others)
        print(f"{phase}: {len(marks)} ids are right on nodes {nodes}")


def fail_over(nodes: RegistryNodes, clients: list[str]) -> None:
    ledger = Ledger(nodes, clients)
    ledger.run_clients("Before", 1, 2)
    leader = nodes.leader()
    first, second = (it for it in nodes.voters if it != leader)
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        # These keep registrations in flight at the moment of the kill.
        writers = [threads.submit(ledger.keep_registering, it, stop) for it in nodes.voters]
        try:
            stop.wait(1)
            ledger.check("before the kill", *nodes.voters)
            nodes.kill(leader)
            ledger.run_clients("During", first, second)
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    ledger.check(f"without node {leader}", first, second)
    nodes.serve(leader)
    ledger.check("at its return", leader)
    ledger.run_clients("After", leader, first)
    ledger.check("after its return", *nodes.voters)


def main() -> None:
    known = [*CLIENTS, *ORACLES]
    parts = sys.argv[1:] or known
    if not set(parts) <= set(known):
        sys.exit(f"registry-test: the parts are {', '.join(known)}")
    with tempfile.TemporaryDirectory() as root, RegistryNodes(Path(root)) as nodes:
        nodes.serve(*nodes.voters)
        for node in nodes.voters:
            nodes.eventually(nodes.rest(node).call, "/subjects")
        if clients := [it for it in CLIENTS if it in parts]:
            fail_over(nodes, clients)
        for script, *arguments in (ORACLES[it] for it in parts if it in ORACLES):
            subprocess.run([sys.executable, script, nodes.urls[1], *arguments], check=True)


if __name__ == "__main__":
    main()
