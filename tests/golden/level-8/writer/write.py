"""write.py OUT: writes data, bucket, source and backup in OUT with the binary BIN. See tests/golden/README.md."""

import itertools
import json
import sys
import tempfile
import time
from base64 import b64encode
from pathlib import Path

from confluent_kafka import Producer
from golden import (
    FOREVER_MS,
    ID,
    NOTE,
    TIERED,
    TIMELESS,
    Site,
    avro,
    copy_directories,
    registry,
)

# The link stores this address, and level_8.rs starts the source there. No other suite uses the port.
SOURCE = "127.0.0.1:31610"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS;User:filler",
    "listener.name.admin.sasl.enabled.mechanisms=PLAIN",
    f'listener.name.admin.plain.sasl.jaas.config={PLAIN_MODULE} required user_filler="secret";',
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "usage.sample.interval.ms=1000",
]
# The brokers that give the topic `majority` its three replicas.
FOLLOWERS = [3, 4]
SYNC_QUORUM_TABLE = b"/table/170"


def begin(site: Site, transactional_id: str, value: str, *topics: str) -> Producer:
    settings = {"transactional.id": transactional_id, "transaction.timeout.ms": "900000"}
    producer = Producer({"bootstrap.servers": site.client[site.asked], **settings})
    producer.init_transactions()
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, value)
    producer.flush()
    return producer


def create(site: Site, topic: str, options: str = "") -> None:
    site.cli(f"topic create {topic} {TIMELESS} {options}")
    site.produce(topic, 0, 3)


def commit(site: Site, topic: str, offset: int) -> None:
    site.eventually(site.cli, f"group reset-offsets auditors --topic {topic} --partition 0 --to {offset}")


def write_snapshot(site: Site, source: Site) -> None:
    site.cli(f"broker config --set topic.undelete.window.ms={FOREVER_MS}")
    create(source, "orders")
    source.cli("role create analysts --template viewer --member User:ann")
    site.cli(f"link create old --source {SOURCE} --config role.sync.enable=true")
    site.cli("link describe old --wait")
    site.eventually(site.assert_prints, "role list", "analysts")

    site.cli("user create alice --password-stdin", "alice-secret\n")
    site.cli("role create pay --template owner --prefix pay. --member User:alice")
    site.cli("topic limit --prefix pay. --max-partitions 3 --min-replication-factor 1")
    create(site, "pay.in")
    site.cli("topic protect --prefix pay.")
    site.cli("quota set --user alice producer_byte_rate=1234567")
    site.register("customers-value", "avsc", avro("Customer", ID))

    create(site, "early")
    commit(site, "early", 1)
    site.cli("topic delete early")
    create(site, "renamed")
    commit(site, "renamed", 2)
    site.cli("topic delete renamed")
    site.cli(f"topic create events {TIMELESS} {TIERED}")
    site.upload("events", 0, 5)
    site.cli(f"topic create payments {TIMELESS}")
    # The controller notes the time of a change of retention.
    site.cli("topic config payments --set retention.bytes=2000000000")
    begin(site, "cashier", "committed", "payments").commit_transaction()


def produce_with_sync_quorum(site: Site, start: int, end: int) -> None:
    """No command shows a sync quorum, so this waits until the controller's files have another record of one."""

    def stored() -> int:
        files = (site.root / f"{site.asked}/meta").rglob("*")
        return sum(it.read_bytes().count(SYNC_QUORUM_TABLE) for it in files if it.is_file())

    def assert_stored(before: int) -> None:
        assert stored() > before

    before = stored()
    site.produce("majority", start, end)
    site.eventually(assert_stored, before)


def write_sync_quorum(site: Site) -> None:
    for node in FOLLOWERS:
        site.launch(node)
    site.asked = 1
    site.cli("topic create majority --assign 0=1,3,4 -c retention.ms=-1 -c log.sync.replicas=majority")
    produce_with_sync_quorum(site, 0, 3)


def take_snapshot(site: Site) -> None:
    """16 MiB of entries cause one, which is much faster than 20,000 small entries."""
    snapshot = site.root / "1/meta/snapshots/metadata.snapshot"
    keys = [f"{side}.replication.throttled.replicas" for side in ["leader", "follower"]]
    rounds = itertools.takewhile(lambda _: not snapshot.exists(), itertools.count(10**9))
    values = (",".join(f"{10**9 + it}:{broker}" for it in range(1400)) for broker in rounds)
    site.configure_events(dict.fromkeys(keys, value) for value in values)
    site.cli(f"topic config events --unset {keys[0]} --unset {keys[1]}")


def leave_node_2_alone(site: Site) -> None:
    """The log gets a second sync quorum, and its removal. The decommission moves the deleted topics."""
    produce_with_sync_quorum(site, 3, 6)
    plan = site.root / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "majority", "partition": 0, "replicas": [2]}]}))
    site.cli(f"partition reassign {plan} --wait")
    site.cli("broker decommission 1 3 4 --wait")
    for node in [1, *FOLLOWERS]:
        site.kill(node)
        del site.processes[node]


def write_after_the_snapshot(site: Site, source: Site) -> None:
    source.cli("role add-member analysts User:ben")
    site.eventually(site.assert_prints, "role describe analysts", "User:ben")
    site.cli("user create bob --password-stdin", "bob-secret\n")
    site.cli("role add-member pay User:bob Group:team-pay")
    site.cli("topic limit --prefix logs. --max-retention 30d")
    site.cli("topic config payments --set retention.bytes=1000000000")
    site.cli("topic protect payments")
    site.cli("quota set --user alice producer_byte_rate=7654321")
    site.register("customers-value", "avsc", avro("Customer", ID, NOTE))
    site.cli("topic config pay.in --set max.message.bytes=1111111")
    site.cli("topic config pay.in --set max.message.bytes=2222222")

    site.cli("topic undelete renamed --as returned")
    site.upload("events", 5, 10)
    site.cli(f"topic create archive {TIMELESS} {TIERED}")
    site.upload("archive", 0, 5)
    create(site, "purged")
    site.cli("topic delete archive purged")
    site.cli("topic purge purged")
    # A new topic has the name of a deleted one.
    site.cli(f"topic create early {TIMELESS}")
    site.produce("early", 0, 1)
    commit(site, "pay.in", 3)
    begin(site, "cashier", "aborted", "payments").abort_transaction()

    site.stop(2)
    since = time.time()
    site.launch(2, registry(), "remote.backup.interval.ms=86400000")
    site.eventually(site.assert_backed_up, since)


def leave_a_transaction_open(site: Site) -> None:
    """One of its topics is deleted."""
    site.cli(f"topic create refunds {TIMELESS}")
    begin(site, "cashier", "open", "payments", "refunds")
    site.cli("topic delete refunds")


def main(out: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="kontiki-golden-") as scratch:
        root = Path(scratch)
        (root / "bucket").mkdir()
        url = f"remote.storage.url=file://{root}/bucket"
        with Site(root / "source", 2, *SETTINGS) as source, Site(root / "site", 1, url, *SETTINGS) as site:
            source.client[2] = SOURCE
            site.headers["Authorization"] = f"Basic {b64encode(b'filler:secret').decode()}"
            source.launch(2)
            site.launch(1, registry())
            write_snapshot(site, source)
            write_sync_quorum(site)
            take_snapshot(site)
            site.take_over(registry())
            leave_node_2_alone(site)
            write_after_the_snapshot(site, source)
            site.cli(f"backup create {root}/backup")
            leave_a_transaction_open(site)
            site.stop(2)
            source.stop(2)
        assert SYNC_QUORUM_TABLE in (root / "site/2/meta/snapshots/metadata.snapshot").read_bytes()
        copy_directories(root, out)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
