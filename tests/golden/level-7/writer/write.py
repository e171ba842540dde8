"""write.py OUT: writes data, bucket, source and backup in OUT with the binary BIN. See tests/golden/README.md."""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from cluster import BINARY
from golden import ID, NOTE, TIERED, TIMELESS, Site, avro, copy_directories, registry

# The link stores this address, and level_7.rs starts the source there. No other suite uses the port.
SOURCE = "127.0.0.1:31608"
LINK = "--exclude-group private* --config quota.sync.enable=true --config mirror.follow.deletions=true"
PROBLEM_FOUND = 10


def rehearse(site: Site, topic: str) -> None:
    """Fails a mirror over, writes two records, and truncates them."""
    site.cli(f"link failover old --topic {topic}")
    site.cli(f"produce {topic}", "drill-1\ndrill-2\n")
    site.eventually(site.cli, f"mirror resync {topic} --truncate")
    site.cli("link describe old --wait")


def write_snapshot(site: Site, source: Site) -> None:
    for topic in ["orders", "invoices"]:
        source.cli(f"topic create {topic} {TIMELESS}")
        source.produce(topic, 0, 5)
    source.cli("quota set --user alice producer_byte_rate=1234567")
    site.cli(f"link create old --source {SOURCE} {LINK}")
    site.cli("link describe old --wait")
    site.eventually(site.assert_prints, "quota list", "alice")
    rehearse(site, "orders")

    site.register("payments-value", "avsc", avro("Payment", ID))
    site.register("clicks-value", "proto", 'syntax = "proto3"; message Click { string url = 1; }')
    site.cli("schema compatibility payments-value --set FULL")
    site.cli(f"topic create payments {TIMELESS} -c confluent.value.schema.validation=true")
    site.cli("produce payments --schema payments-value", '{"id": 1}\n')

    site.cli(f"topic create events {TIMELESS} {TIERED}")
    site.upload("events", 0, 5)
    site.fill_metadata_log()


def write_after_the_snapshot(site: Site, source: Site) -> None:
    rehearse(site, "invoices")
    source.produce("orders", 5, 10)
    source.cli("quota set --user bob producer_byte_rate=7654321")
    site.eventually(site.assert_prints, "quota list", "bob")
    site.eventually(site.assert_prints, "consume orders --until-end", "orders-9")

    site.register("payments-value", "avsc", avro("Payment", ID, NOTE))
    site.cli("produce payments --schema payments-value", '{"id": 2, "note": "b"}\n')
    refund = avro("Refund", {"name": "payment", "type": "Payment"})
    site.register("refunds-value", "avsc", refund, "--reference Payment=payments-value:2")
    site.register("hidden-value", "json", '{"type": "string"}')
    site.cli("schema delete hidden-value")
    site.register("removed-value", "json", '{"type": "integer"}')
    site.cli("schema delete removed-value")
    site.cli("schema delete removed-value --permanent")
    site.cli("schema compatibility --set FORWARD")

    site.stop(2)
    since = time.time()
    site.launch(2, registry(), "remote.backup.interval.ms=86400000")
    site.eventually(site.assert_backed_up, since)


def damage_an_object(site: Site, bucket: Path) -> None:
    """Inverts the first byte of the only object of a new topic, and has its leader record that."""
    before = set(bucket.rglob("*.data"))
    site.cli(f"topic create damaged {TIMELESS} {TIERED}")
    site.upload("damaged", 0, 5)
    (file,) = set(bucket.rglob("*.data")) - before
    content = file.read_bytes()
    file.write_bytes(bytes([content[0] ^ 0xFF]) + content[1:])
    check = [BINARY, "tier", "check", "damaged", "--read", "--bootstrap", site.client[site.asked]]
    assert subprocess.run(check, capture_output=True, check=False).returncode == PROBLEM_FOUND


def main(out: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="kontiki-golden-") as scratch:
        root = Path(scratch)
        (root / "bucket").mkdir()
        url = f"remote.storage.url=file://{root}/bucket"
        with Site(root / "source", 2) as source, Site(root / "site", 1, url) as site:
            source.client[2] = SOURCE
            source.launch(2)
            site.launch(1, registry())
            write_snapshot(site, source)
            site.hand_over(registry())
            write_after_the_snapshot(site, source)
            site.cli(f"backup create {root}/backup")
            damage_an_object(site, root / "bucket")
            site.stop(2)
            source.stop(2)
        copy_directories(root, out)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
