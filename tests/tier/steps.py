"""What must hold on every store. Each step has its own topics."""

import subprocess
import time
from collections.abc import Callable
from dataclasses import replace

from cluster import BINARY, DEADLINE, run
from stage import CACHE_BYTES, EVERYWHERE, EVICT, PREFIX, Stage, expect_no_crash_or_secret
from stores import WRONG
from systems import until
from tiered import EARLIEST, LATEST, MIB, TieredKontiki
from wire import KAFKA_STORAGE_ERROR, NONE, fetch

COPY_RATE = "remote.log.manager.copy.max.bytes.per.second"


def reads(stage: Stage) -> None:
    cluster, topic = stage.cluster, stage.create("reads", EVERYWHERE, {})
    topic.write(12)
    local = topic.batches()
    topic.wait_until_uploaded()
    assert all(it["local_start_offset"] == 0 for it in topic.tiers()), topic.tiers()

    topic.client("configure", topic=topic.name, configs=EVICT)
    topic.wait_until_evicted()
    rows = topic.tiers()
    assert all(it["start_offset"] == 0 and it["problem"] is None for it in rows), rows
    remote = sum(it["remote_bytes"] for it in rows)
    assert remote > 0.8 * sum(len(it) for batches in local for it in batches), rows
    assert topic.batches() == local, "the batches from the store differ from the local ones"
    topic.verify()
    topic.check("--read")
    assert cluster.total("kontiki_tier_uploaded_bytes_total") > 0.9 * remote
    assert cluster.total("kontiki_tier_downloaded_bytes_total") > 0.9 * remote
    assert cluster.total("kontiki_tier_read_errors_total") == 0
    for node in cluster.voters:
        assert cluster.metric(node, "kontiki_tier_cache_bytes") <= CACHE_BYTES

    def is_in_sync() -> bool:
        return len(topic.replicas()) == 9

    cluster.kill(1)
    try:
        until("node 1 has left", lambda: all(node != 1 for _, node in topic.replicas()))
        topic.write(4)
        topic.wait_until_evicted()
    finally:
        cluster.start(1, *cluster.flags)
    until("node 1 is in sync again", is_in_sync)
    topic.wait_until_evicted()
    topic.verify()
    topic.check()


def move(stage: Stage) -> None:
    """The leader has the whole log, so only the tier can spare the copy."""
    cluster, topic = stage.cluster, stage.create("move", [[1, 2]], {})
    topic.write(30)
    topic.wait_until_uploaded()

    def reassign(*nodes: int) -> None:
        topic.client("reassign", topic=topic.name, replicas=nodes)
        until(f"the replicas are {nodes}", lambda: topic.replicas() == [(0, it) for it in nodes])

    copied = "kontiki_broker_replicated_in_bytes_total"
    before = cluster.metric(3, copied)
    reassign(2, 3)
    tail = cluster.metric(3, copied) - before
    assert 0 < tail < 3 * MIB, f"the new replica copied {tail} bytes of {topic.tiers()}"
    assert min(cluster.segments(3, topic.name)) > 0

    reassign(3)
    assert topic.client.offset(topic.name, EARLIEST) == 0
    topic.write(4)
    topic.wait_until_uploaded()
    topic.verify()
    topic.check("--read")


def outage(stage: Stage) -> None:
    cluster, topic = stage.cluster, stage.create("outage", EVERYWHERE, EVICT)
    topic.write(6)
    topic.wait_until_evicted()

    def is_refused() -> bool:
        error, data = fetch(cluster.client[topic.tiers()[0]["leader"]], topic.name, 0, 0)
        assert error in (NONE, KAFKA_STORAGE_ERROR) and not data, f"{error}, {len(data)} bytes"
        return error == KAFKA_STORAGE_ERROR

    def is_reported() -> bool:
        is_down = cluster.total("kontiki_tier_store_up") == 0
        return is_down and all(it["problem"] and it["lag_bytes"] for it in topic.tiers())

    def has_recovered() -> bool:
        found = cluster.describe()
        problems = [it["problem"] for it in found["brokers"] + found["partitions"]]
        return not any(problems) and cluster.total("kontiki_tier_store_up") == 3

    ends = [it["tiered_end_offset"] for it in topic.tiers()]
    with stage.outage():
        topic.write(6)
        # This consumer fails if it is told to reset its offset.
        committed = {"isolation.level": "read_committed"}
        topic.client("start-reading", committed, name="waiting", topic=topic.name)
        until("a cold read gives KAFKA_STORAGE_ERROR", is_refused)
        until("the outage is reported", is_reported)
        # A fetch gives up on a frozen store before the load does, and the load may have begun after the upload.
        until("a load has failed", lambda: cluster.total("kontiki_tier_read_errors_total") > 0)
        assert cluster.total("kontiki_tier_copy_lag_bytes") > 6 * MIB

        rows = topic.tiers()
        assert [(it["start_offset"], it["tiered_end_offset"]) for it in rows] == [
            (0, it) for it in ends
        ], rows
        assert len(topic.replicas()) == 9, topic.replicas()
        for partition, node in topic.replicas():
            first = min(cluster.segments(node, topic.name, partition))
            assert first <= ends[partition], f"node {node} starts at {first}: {rows[partition]}"
        assert all(topic.batches(ends)), "the local records must stay readable"

    topic.expect(topic.client("finish-reading", name="waiting"), "read_committed")
    topic.wait_until_evicted()
    until("no problem is reported", has_recovered)
    topic.verify()
    topic.check("--read")


def backup(stage: Stage) -> None:
    topic = stage.create("backup", EVERYWHERE, EVICT)
    topic.write(6)
    topic.wait_until_evicted()
    at = stage.location("backup")
    stage.cluster.ask("backup", "create", *at, "--topic", topic.name)

    with TieredKontiki(stage.root / "restored", 1) as cluster:
        restored = replace(topic, cluster=cluster, client=stage.launch(cluster))
        cluster.ask("restore", *at, "--replication-factor", "1")
        restored.wait_until_evicted()
        restored.verify()
        restored.check("--read")
        expect_no_crash_or_secret(cluster)
    # The two clusters share a prefix.
    topic.check("--read")


def disaster(stage: Stage) -> None:
    """Its two clusters share the prefix with that of the other steps, which takes no backups."""
    schedule, at = {"remote.backup.interval.ms": 2000}, stage.location(PREFIX)
    with TieredKontiki(stage.root / "lost") as lost:
        stage.launch(lost, schedule)
        lost_id = lost.ask("cluster", "status")["cluster_id"]
        tiered = stage.create("disaster", EVERYWHERE, EVICT, lost)
        untiered = stage.create("untiered", EVERYWHERE, {"remote.storage.enable": "false"}, lost)
        tiered.write(9)
        tiered.wait_until_evicted()
        # From here on the active segments stay open, so the backup has tails to copy.
        tiered.client("configure", topic=tiered.name, configs=dict.fromkeys(EVICT))
        tiered.write(3)
        untiered.write(3)
        written_ms = time.time() * 1000

        def is_backed_up() -> bool:
            return bool(((lost.describe()["backups"] or {}).get("taken_ms") or 0) > written_ms)

        until("a backup has all records", is_backed_up)
        for it in tiered.tiers():
            end = tiered.client.offset(tiered.name, LATEST, it["partition"])
            assert 0 < it["tiered_end_offset"] < end, it
        expect_no_crash_or_secret(lost)
        for node in lost.voters:
            lost.kill(node)

    run(BINARY, "backup", "verify", *at)
    with TieredKontiki(stage.root / "successor") as cluster:
        client = stage.launch(cluster, schedule)
        tiered = replace(tiered, cluster=cluster, client=client)
        untiered = replace(untiered, cluster=cluster, client=client)

        def borrows() -> list[bool | None]:
            return [it["borrows"] for it in tiered.tiers()]

        cluster.ask("broker", "config", "--set", f"{COPY_RATE}=1")
        report = cluster.ask("restore", *at)
        assert report["restored"] and report["tiered_size"] > 0, report
        until("every partition borrows its objects", lambda: borrows() == [True] * 3)
        tiered.verify()
        untiered.verify()
        assert borrows() == [True] * 3, tiered.tiers()

        cluster.ask("broker", "config", "--unset", COPY_RATE)
        until("the objects are copied", lambda: borrows() == [False] * 3)
        # The caches still have the blocks of the borrowed objects.
        for node in cluster.voters:
            cluster.restart(node)
            cluster.wait_until_healthy()
        tiered.verify()
        untiered.verify()
        tiered.check("--read")
        expect_no_crash_or_secret(cluster)

    folder = stage.location(f"{PREFIX}/{lost_id}")
    run(BINARY, "backup", "verify", *folder)
    purge = [BINARY, "tier", "purge", *folder, "--dry-run"]
    done = subprocess.run(purge, capture_output=True, text=True, timeout=DEADLINE, check=False)
    assert done.returncode != 0 and "may be running" in done.stderr, done


def wrong_key(stage: Stage) -> None:
    if not stage.store.secret:
        return
    with TieredKontiki(stage.root / "wrong-key", 1) as cluster:
        stage.launch(cluster, {stage.store.secret: WRONG})
        topic = stage.create("wrong-key", [[1]], EVICT, cluster)
        topic.write(6)
        problem = until("the node reports it", lambda: cluster.describe()["brokers"][0]["problem"])
        assert stage.store.secret in problem, problem
        until("the partition reports it", lambda: topic.tiers()[0]["problem"])
        assert cluster.metric(1, "kontiki_tier_store_up") == 0
        assert topic.tiers()[0]["objects"] == min(cluster.segments(1, topic.name)) == 0
        topic.verify()
        expect_no_crash_or_secret(cluster)


def deletion(stage: Stage) -> None:
    """Comes last, because it deletes the topics of the other steps too."""
    cluster, topic = stage.cluster, stage.create("deletion", [[1, 2, 3]], EVICT)
    topic.write(6)
    topic.wait_until_evicted()
    start, topic_id = topic.tiers()[0]["tiered_end_offset"], topic.client("id", topic=topic.name)
    old = {it for it in stage.objects() if it.startswith(f"{topic_id}/0/")}
    assert old, f"no object of {topic_id} among {stage.objects()}"
    topic.write(6)
    topic.wait_until_evicted()

    topic.client("trim", topic=topic.name, offset=start)
    until("the objects below the log start are gone", lambda: not old & stage.objects())
    topic.committed = [it for it in topic.committed if it[1] >= start]
    topic.aborted = [it for it in topic.aborted if it[1] >= start]
    topic.verify()
    topic.check("--read")

    topic.client("delete", topic=topic.name)
    cluster.ask("topic", "undelete", topic.name)
    cluster.wait_until_healthy()
    topic.verify()

    for name in {it["topic"] for it in cluster.describe()["partitions"]}:
        topic.client("delete", topic=name)
    cluster.ask("topic", "purge", "--all", "--yes")
    until(
        "only the identity is left",
        lambda: {it.split("/")[0] for it in stage.objects()} == {"identity"},
    )
    assert cluster.total("kontiki_tier_deleted_objects_total") >= len(old)


STEPS: dict[str, Callable[[Stage], None]] = {
    "reads": reads,
    "move": move,
    "outage": outage,
    "backup": backup,
    "disaster": disaster,
    "wrong-key": wrong_key,
    "deletion": deletion,
}
