"""write.py OUT: writes data, bucket, source and backup in OUT with the binary BIN. See tests/golden/README.md."""

import sys
import tempfile
import time
from pathlib import Path

from golden import TIERED, TIMELESS, Site, copy_directories

# The link stores this address, and level_6.rs starts the source there. No other suite uses the port.
SOURCE = "127.0.0.1:31606"


def write_snapshot(site: Site, source: Site) -> None:
    for topic in ["orders", "paused", "promoted"]:
        source.cli(f"topic create {topic} {TIMELESS}")
        source.produce(topic, 0, 5)
    site.cli(f"link create old --source {SOURCE} --exclude-topic private* --throttle 1000000")
    site.cli("link describe old --wait")
    site.cli("link pause old --topic paused")
    site.cli(f"topic create events {TIMELESS} {TIERED}")
    site.upload("events", 0, 10, "--compression zstd")
    site.cli(f"topic create archive {TIMELESS} {TIERED}")
    site.upload("archive", 0, 5)
    site.fill_metadata_log()


def write_after_the_snapshot(site: Site, source: Site) -> None:
    source.produce("orders", 5, 10)
    source.cli("group reset-offsets auditors --topic orders --partition 0 --to 7")
    site.eventually(site.assert_prints, "group describe auditors", "orders")
    site.cli("link promote old --topic promoted")
    site.produce("promoted", 5, 7)
    source.produce("paused", 5, 8)

    site.upload("events", 10, 20)
    site.cli("topic trim events -p 0 --to 2")
    # The tail stays local at any date.
    site.cli(f"topic config events --unset local.retention.ms --set segment.ms={2**62}")
    site.produce("events", 20, 25)

    site.stop(2)
    since = time.time()
    site.launch(2, "remote.backup.interval.ms=86400000")
    site.eventually(site.assert_backed_up, since)


def main(out: Path) -> None:
    with tempfile.TemporaryDirectory(prefix="kontiki-golden-") as scratch:
        root = Path(scratch)
        (root / "bucket").mkdir()
        url = f"remote.storage.url=file://{root}/bucket"
        with Site(root / "source", 2) as source, Site(root / "site", 1, url) as site:
            source.client[2] = SOURCE
            source.launch(2)
            site.launch(1)
            write_snapshot(site, source)
            site.hand_over()
            write_after_the_snapshot(site, source)
            site.cli(f"backup create {root}/backup")
            site.stop(2)
            source.stop(2)
        copy_directories(root, out)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
