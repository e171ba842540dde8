"""Three nodes on a store, and what the steps share."""

import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import Any

from cluster import Processes, write_properties
from stores import SECRET, WRONG, Store
from systems import Settings, until
from tiered import EARLIEST, LATEST, MIB, QUICK, TIERED, TierClient, TierDriver, TieredKontiki
from wire import batches

PREFIX = "tier"
# Smaller than most topics of the suite.
CACHE_BYTES = 16 * MIB
EVICT = {"local.retention.bytes": 1}
EVERYWHERE = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]


def directory(_: Processes, root: Path) -> Store:
    store = root / "store"
    (store / PREFIX).mkdir(parents=True)

    def objects() -> list[str]:
        return [str(it.relative_to(store)) for it in store.rglob("*") if it.is_file()]

    return Store(store.as_uri(), {}, "", objects)


@dataclass
class Topic:
    """A tiered topic, and the records that its producers had acknowledged."""

    cluster: TieredKontiki
    client: TierClient
    name: str
    committed: list[Any] = field(default_factory=list)
    aborted: list[Any] = field(default_factory=list)

    def write(self, transactions: int) -> None:
        """Each has 0.7 MB for every partition, so most segments end inside a transaction."""
        producer = {"transactional.id": self.name, "batch.size": 64 << 10}
        options = {"rounds": transactions, "records": 70, "size": 10_000}
        written = self.client("write", producer, topic=self.name, **options)
        self.committed += written["committed"]
        self.aborted += written["aborted"]
        until(f"the transactions of {self.name} have ended", self.is_stable)

    def is_stable(self) -> bool:
        """Markers are written after the producer has its answer."""
        last = {it[0]: it[1] for it in sorted(self.committed + self.aborted)}
        return all(
            self.client("offset", topic=self.name, partition=it, time=-1, stable=True)[0] > offset
            for it, offset in last.items()
        )

    def tiers(self) -> list[dict[str, Any]]:
        return self.cluster.tiers(self.name)

    def replicas(self) -> list[tuple[int, int]]:
        """The partition and node of each replica in sync."""
        partitions = enumerate(self.client("partitions", topic=self.name))
        return [(number, node) for number, it in partitions for node in it["isr"]]

    def batches(self, starts: Sequence[int] | None = None) -> list[list[bytes]]:
        found = []
        for number, it in enumerate(self.client("partitions", topic=self.name)):
            start = starts[number] if starts else self.client.offset(self.name, EARLIEST, number)
            end = self.client.offset(self.name, LATEST, number)
            found.append(batches(self.cluster.client[it["leader"]], self.name, number, start, end))
        return found

    def wait_until_uploaded(self) -> None:
        def is_uploaded(row: dict[str, Any]) -> bool:
            local = self.cluster.segments(row["leader"], self.name, row["partition"])
            return bool(local and row["objects"] and row["tiered_end_offset"] >= max(local))

        until(f"{self.name} is uploaded", lambda: all(map(is_uploaded, self.tiers())))

    def wait_until_evicted(self) -> None:
        """A follower that rolls elsewhere than its leader keeps one closed segment."""

        def is_evicted() -> bool:
            ends = [it["tiered_end_offset"] for it in self.tiers()]
            local = [
                (it, self.cluster.segments(node, self.name, it)) for it, node in self.replicas()
            ]
            return all(base > ends[it] for it, bases in local for base in list(bases)[1:])

        self.wait_until_uploaded()
        until(f"every replica of {self.name} has evicted", is_evicted)
        assert all(it["local_start_offset"] > 0 for it in self.tiers()), self.tiers()

    def expect(self, read: Any, isolation: str) -> None:
        expected = self.committed + (self.aborted if isolation == "read_uncommitted" else [])
        # The sort is stable, so it keeps the order in which each partition was read.
        records = sorted(read["records"], key=lambda it: it[0])
        for written, found in zip_longest(sorted(expected), records):
            assert written == found, f"{self.name}, {isolation}: wrote {written}, read {found}"

    def verify(self) -> None:
        assert self.committed and self.aborted
        for isolation in ("read_committed", "read_uncommitted"):
            self.expect(self.client.read(self.name, isolation), isolation)

    def check(self, *flags: str) -> list[dict[str, Any]]:
        rows: list[dict[str, Any]] = self.cluster.ask("tier", "check", self.name, *flags)[
            "partitions"
        ]
        assert rows and not any(it["missing"] or it["corrupt"] or it["problem"] for it in rows), (
            rows
        )
        return rows


@dataclass
class Stage:
    root: Path
    processes: Processes
    store: Store
    cluster: TieredKontiki
    driver: TierDriver

    def launch(self, cluster: TieredKontiki, settings: Settings | None = None) -> TierClient:
        tiering = {
            "remote.storage.url": f"{self.store.url}/{PREFIX}",
            "remote.log.cache.bytes": CACHE_BYTES,
            "remote.log.delete.delay.ms": 2000,
        }
        if self.store.settings:
            # Each attempt waits 30 s for a frozen store.
            tiering["remote.storage.retries"] = 0
        cluster.launch({**tiering, **QUICK, **self.store.settings, **(settings or {})})
        cluster.wait_until_healthy()
        return TierClient(self.driver, cluster.bootstrap())

    def create(
        self,
        name: str,
        replicas: Sequence[Sequence[int]],
        configs: Settings,
        cluster: TieredKontiki | None = None,
    ) -> Topic:
        cluster = cluster or self.cluster
        client = TierClient(self.driver, cluster.bootstrap())
        client.create(name, replicas, {**TIERED, "segment.bytes": MIB, **configs})
        return Topic(cluster, client, name)

    def location(self, path: str) -> list[str]:
        """The arguments that name a place in the store to a command."""
        at = [f"{self.store.url}/{path}"]
        if self.store.settings:
            file = write_properties(self.root / "bucket", self.store.settings)
            at += ["--bucket-config", str(file)]
        return at

    def objects(self) -> set[str]:
        """Those of the three nodes, by their names below the cluster's id."""
        prefix = f"{PREFIX}/{self.cluster.ask('cluster', 'status')['cluster_id']}/"
        return {it.removeprefix(prefix) for it in self.store.objects() if it.startswith(prefix)}

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Freezes the store's process, or renames the directory."""
        process, store = self.processes.processes.get("store"), self.root / "store"
        if process:
            process.send_signal(signal.SIGSTOP)
        else:
            store.rename(store.with_name("away"))
        try:
            yield
        finally:
            if process:
                process.send_signal(signal.SIGCONT)
            else:
                assert not store.exists(), "a node has created the missing directory"
                store.with_name("away").rename(store)


def expect_no_crash_or_secret(cluster: TieredKontiki) -> None:
    for node, process in cluster.processes.items():
        assert process.poll() is None, f"node {node} has exited"
    for line in "".join(cluster.logs() + cluster.outputs).splitlines():
        assert not any(it in line for it in ("panicked", SECRET, WRONG)), line


@contextmanager
def started(root: Path, start: Callable[[Processes, Path], Store]) -> Iterator[Stage]:
    with Processes() as processes, TieredKontiki(root) as cluster, TierDriver(root) as driver:
        stage = Stage(root, processes, start(processes, root), cluster, driver)
        stage.launch(cluster)
        yield stage
        expect_no_crash_or_secret(cluster)
