"""The same requests to one broker of Apache Kafka and one of Kontiki, each on a directory."""

from pathlib import Path

import configs
import offsets
from stage import expect_no_crash_or_secret
from systems import until
from tiered import QUICK, TierClient, TierDriver, TieredKafka, TieredKontiki


def beside_kafka(root: Path) -> None:
    with (
        TieredKafka(root, 1) as kafka,
        TieredKontiki(root, 1) as kontiki,
        TierDriver(root) as driver,
    ):
        for system, store in ((kafka, root / "kafka-store"), (kontiki, root / "store")):
            store.mkdir()
            system.launch_on(store, QUICK)
        theirs, ours = (TierClient(driver, it.bootstrap()) for it in (kafka, kontiki))
        until("Kafka is up", lambda: theirs("brokers"))
        kontiki.wait_until_healthy()
        found = offsets.differences(offsets.answers(kafka, theirs), offsets.answers(kontiki, ours))
        found += configs.differences(theirs, ours)
        expect_no_crash_or_secret(kontiki)
    assert not found, "\n".join(["Kontiki differs from Kafka:", *found])
