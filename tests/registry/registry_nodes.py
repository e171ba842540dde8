"""Three nodes that serve the schema registry, and a plain REST client. The benchmark uses them too."""

import http.client
import json
import time
from pathlib import Path
from typing import Any

from cluster import BINARY, DEADLINE, Nodes, free_port, run


class Unavailable(AssertionError):
    """No answer, or a server error. A client may try again."""


class Rest:
    """One kept-alive connection."""

    def __init__(self, url: str) -> None:
        self.connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=60)

    def call(self, path: str, body: object = None) -> Any:
        method, data = ("POST", json.dumps(body).encode()) if body else ("GET", None)
        try:
            self.connection.request(method, path, data, {"Content-Type": "application/json"})
            response = self.connection.getresponse()
            answer = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise Unavailable(f"{method} {path}: {error}") from error
        if response.status != 200:
            kind = Unavailable if response.status >= 500 else AssertionError
            raise kind(f"{method} {path}: {response.status} {answer}")
        return json.loads(answer)

    def insist(self, path: str, body: object = None) -> Any:
        deadline = time.monotonic() + DEADLINE
        while time.monotonic() < deadline:
            try:
                return self.call(path, body)
            except Unavailable:
                time.sleep(0.01)
        return self.call(path, body)


def avro(name: str, field_count: int = 10) -> dict[str, str]:
    """A request body. Schemas of one name are compatible with each other."""
    fields = [{"name": f"f{n}", "type": "long", "default": 0} for n in range(field_count)]
    schema = {"type": "record", "name": name, "fields": fields}
    return {"schema": json.dumps(schema, separators=(",", ":"))}


class RegistryNodes(Nodes):
    def __init__(self, root: Path) -> None:
        super().__init__(root, 3)
        self.urls = {node: f"http://127.0.0.1:{free_port()}" for node in self.voters}

    def serve(self, *nodes: int) -> None:
        for node in nodes:
            self.start(node, "--set", f"schema.registry.listeners={self.urls[node]}")

    def rest(self, node: int) -> Rest:
        return Rest(self.urls[node])

    def cli(self, *words: str, **options: Any) -> str:
        return run(BINARY, *words, "--bootstrap", self.bootstrap(), "--output", "json", **options)

    def leader(self) -> int:
        """The leader of `_schemas`, once all three replicas are in sync."""

        def look() -> Any:
            (partition,) = json.loads(self.cli("topic", "describe", "_schemas"))[0]["partitions"]
            assert len(partition["isr"]) == 3 and partition["leader"] in self.voters, partition
            return partition["leader"]

        return int(self.eventually(look))
