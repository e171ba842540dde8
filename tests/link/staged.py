"""Three running applications leave Kafka 4.4 one after another, and one goes back."""

from collections import defaultdict
from pathlib import Path

from application import PATIENT
from cluster import free_port
from logs import Record, expect_once, expect_sequence, read, values
from secured import AUTHORIZER, change_acls, fences
from stage import Stage, started
from systems import Client, until

NAMES = ("shop", "mail", "audit")
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
USERS = " ".join(f'user_{it}="secret"' for it in NAMES)
SETTINGS = {
    **AUTHORIZER,
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{PLAIN} {USERS};",
}


class Application:
    """A producer and a consumer. Its user, topic and group have its name."""

    def __init__(self, stage: Stage, name: str) -> None:
        self.driver, self.name, self.writer = stage.driver, name, name
        rights = ("WRITE TOPIC", "READ TOPIC", "READ GROUP")
        self.acls = [f"ALLOW User:{name} {it} LITERAL {name}" for it in rights]
        self.written: list[str] = []
        self.read: dict[str, list[Record]] = defaultdict(list)

    def start(self, address: str, reset: str = "none") -> None:
        login = {
            "bootstrap.servers": address,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.jaas.config": f'{PLAIN} username="{self.name}" password="secret";',
        }
        self.client = Client(self.driver, login)
        self.writer += "+"
        self.client("write", PATIENT, name=self.writer, topic=self.name)
        group = {"group.id": self.name, "auto.offset.reset": reset}
        self.client("consume", group, name=self.name, topics=[self.name], pause_ms=50)

    def expect_progress(self) -> None:
        """Both clients end at their first error or refusal."""
        goals = {it: self.driver.count(it) + 50 for it in (self.writer, self.name)}
        until(
            f"{self.name} makes progress",
            lambda: all(self.driver.count(name) >= goal for name, goal in goals.items()),
        )

    def stop_producer(self) -> None:
        self.written += self.driver("stop", name=self.writer)

    def stop_consumer(self) -> None:
        for partition, records in self.driver("stop", name=self.name).items():
            self.read[partition] += [Record(*it) for it in records]

    def finish(self) -> None:
        self.stop_producer()
        left = len(self.written) - sum(map(len, self.read.values()))
        until(f"{self.name} has read all", lambda: self.driver.count(self.name) >= left)
        self.stop_consumer()
        logs = read(self.client, self.name)
        expect_once(self.name, self.written, values(logs))
        for name, log in logs.items():
            expect_sequence(name, log.records, self.read[name])
        print(f"        {self.name} has read each of {len(self.written)} records once", flush=True)


def staged(root: Path) -> None:
    old = f"127.0.0.1:{free_port()}"
    new = {node: f"127.0.0.1:{free_port()}" for node in (1, 2, 3)}
    listeners = {node: f"SASL_PLAINTEXT://{it}" for node, it in new.items()}
    on_kafka = {1: f"SASL_PLAINTEXT://{old}"}
    with started(root, "4.4", 1, SETTINGS, on_kafka, SETTINGS, listeners) as stage:
        applications = shop, mail, _ = [Application(stage, it) for it in NAMES]

        def move(application: Application, address: str, verb: str, *flags: str) -> None:
            for other in applications:
                other.expect_progress()
            application.stop_consumer()
            application.stop_producer()
            stage.link(verb, "--topic", application.name, *flags)
            application.start(address)

        for it in applications:
            stage.create(it.name, 3)
            change_acls(stage, "grant", it.acls)
            it.start(old, reset="earliest")
        for it in applications:
            it.expect_progress()
            selection = ("--topic", it.name, "--group", it.name)
            verb = "create" if it is shop else "alter"
            stage.link(verb, "--source", stage.kafka.bootstrap(), *selection)
            move(it, new[1], "promote", "--fence-source")
            if it is not mail:
                change_acls(stage, "revoke", it.acls)
        move(mail, old, "rollback")
        assert len(fences(stage.source)) == 2
        for it in applications:
            it.expect_progress()
            it.finish()
