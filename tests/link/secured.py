"""Kafka 4.4 with SASL_SSL and ACLs: rights, a fenced cut-over under load, and the way back."""

import base64
import secrets
from pathlib import Path
from urllib.request import Request, urlopen

from application import COMPACTED, GROUPS, PLAIN, TOPICS, TRANSACTIONAL, Application
from cluster import Authority, free_port, write_properties
from logs import expect_sequence, read
from stage import LINK, Stage, started
from systems import Client, Settings, until

SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"
# The cases administer both clusters over their plain listeners.
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
KONTIKI = {
    **AUTHORIZER,
    "super.users": "User:ANONYMOUS;User:operator",
    "listener.name.admin.sasl.enabled.mechanisms": "SCRAM-SHA-512",
}
APPLICATION_ACLS = [
    *(f"ALLOW User:app {right} TOPIC LITERAL {it}" for it in TOPICS for right in ("READ", "WRITE")),
    *(f"ALLOW User:app READ GROUP LITERAL {it}" for it in GROUPS),
    "ALLOW User:app WRITE TRANSACTIONAL_ID PREFIXED cash",
]
LINK_ACLS = [
    "ALLOW User:link READ TOPIC LITERAL *",
    "ALLOW User:link DESCRIBE_CONFIGS TOPIC LITERAL *",
    "ALLOW User:link DESCRIBE GROUP LITERAL *",
    "ALLOW User:link DESCRIBE CLUSTER LITERAL kafka-cluster",
]
FENCE_ACL = "ALLOW User:link ALTER CLUSTER LITERAL kafka-cluster"
ROLLBACK_ACLS = ["ALLOW User:link WRITE TOPIC LITERAL *", "ALLOW User:link READ GROUP LITERAL *"]


def secured(root: Path) -> None:
    authority, address = Authority(root / "ca"), f"localhost:{free_port()}"
    settings = {
        **AUTHORIZER,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue("kafka"),
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{SCRAM} required;",
    }

    def login(user: str, password: str) -> Settings:
        return {
            "bootstrap.servers": address,
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": str(authority.certificate),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM} required username="{user}" password="{password}";',
        }

    with started(root, "4.4", 1, settings, {1: f"SASL_SSL://{address}"}, KONTIKI) as stage:
        password, wrong = secrets.token_hex(12), secrets.token_hex(12)
        application = Application(stage)
        application.create_topics()
        stage.source("user", name="link", password=password)
        stage.source("user", name="app", password="app-secret")
        stage.target("user", name="operator", password="operator-secret")
        change_acls(stage, "grant", APPLICATION_ACLS)
        on_kafka = Client(stage.driver, login("app", "app-secret"))
        application.start_producers(on_kafka)
        application.start_consumers(on_kafka, reset="earliest")
        application.wait_for_progress()

        refused = write_properties(root / "wrong.properties", login("link", wrong))
        done = stage.kontiki.attempt("link", "create", LINK, "--source-config", refused)
        assert done.returncode == 1 and "authentication" in done.stderr.lower(), done
        create_link(stage, write_properties(root / "link.properties", login("link", password)))
        follow_acls(stage)
        stage.kontiki.kill(1)
        stage.kill_broker(1)
        stage.restart_broker(1, TOPICS)
        stage.kontiki.start(1, *stage.kontiki.flags)
        stage.kontiki.wait_until_healthy()
        application.wait_for_progress()
        stage.wait_until_copied()
        application.wait_until_groups_have_all_partitions(stage.source)
        application.stop_consumers()
        promote_under_load(stage, application)

        application.start_producers(stage.target)
        application.start_consumers(stage.target)
        application.wait_for_progress()
        application.stop_consumers()
        application.wait_for_progress(groups=())
        application.stop_producers()
        roll_back(stage)

        application.start_producers(on_kafka)
        application.wait_for_progress(groups=())
        application.stop_producers()
        application.start_consumers(on_kafka, is_slow=False)
        application.finish(on_kafka, has_same_offsets=False)
        expect_hidden(stage, [password, wrong])


def change_acls(stage: Stage, op: str, acls: list[str]) -> None:
    stage.source(op, acls=acls)
    expected = set(acls) if op == "grant" else set()
    until("Kafka has changed its ACLs", lambda: set(acls) & set(stage.source("acls")) == expected)


def create_link(stage: Stage, config: Path) -> None:
    change_acls(stage, "grant", ["ALLOW User:link DESCRIBE TOPIC LITERAL *"])
    problems = stage.link("create", "--source-config", config, "--dry-run", status=1)["problems"]
    for words in [
        *((it, right) for it in TOPICS for right in ("Read", "DescribeConfigs")),
        ("Describe", "cluster"),
    ]:
        assert any(all(word in it for word in words) for it in problems), (words, problems)
    assert stage.kontiki.attempt("link", "create", LINK, "--source-config", config).returncode == 1
    assert stage.kontiki.ask("link", "list") == []

    change_acls(stage, "grant", LINK_ACLS)
    # Only a link of the whole cluster copies the ACL on a prefix of transactional ids.
    whole = ("--source-config", config, "--topic", "*", "--group", "*")
    plan = stage.link("create", *whole, "--dry-run")
    assert sorted(it["name"] for it in plan["topics"]) == sorted(TOPICS), plan
    assert plan["group_count"] == len(GROUPS) and plan["bytes_needed"], plan
    assert any("SCRAM" in it and "app" in it for it in plan["warnings"]), plan
    stage.link("create", *whole)


def follow_acls(stage: Stage) -> None:
    until("the ACLs are copied", lambda: set(APPLICATION_ACLS) <= set(stage.target("acls")))
    local, late = (f"ALLOW User:{it} READ TOPIC LITERAL {PLAIN}" for it in ("local", "late"))
    stage.target("grant", acls=[local])
    change_acls(stage, "grant", [late])
    until("a new ACL follows", lambda: late in stage.target("acls"))
    change_acls(stage, "revoke", [late])
    until("its removal follows", lambda: late not in stage.target("acls"))
    assert local in stage.target("acls")


def fences(client: Client) -> list[str]:
    return [it for it in client("acls") if it.startswith("DENY")]


def promote_under_load(stage: Stage, application: Application) -> None:
    done = stage.kontiki.attempt("link", "promote", LINK, "--fence-source")
    assert done.returncode == 1 and "Alter" in done.stderr, done
    change_acls(stage, "grant", [FENCE_ACL])
    application.wait_for_progress(groups=())
    stage.promote("--fence-source")
    application.stop_producers("join")
    assert len(fences(stage.source)) == len(TOPICS) and not fences(stage.target)
    stage.verify()
    for topic in TOPICS:
        stage.compare(topic, is_compacted=topic == COMPACTED)
    application.expect_same_offsets()


def roll_back(stage: Stage) -> None:
    change_acls(stage, "grant", ROLLBACK_ACLS)
    planned = stage.link("rollback", "--dry-run")
    assert fences(stage.source)
    report = stage.link("rollback")
    # Compaction can remove records between the two.
    stable = [[it for it in x["partitions"] if it["topic"] != COMPACTED] for x in (planned, report)]
    assert stable[0] == stable[1] and report["groups"] == sorted(GROUPS), (planned, report)
    same = {it["topic"] for it in report["partitions"] if it["same_offsets"]}
    assert PLAIN in same and TRANSACTIONAL not in same, report
    # A second run must write nothing.
    stage.link("rollback")
    assert not fences(stage.source)
    stage.compare(PLAIN)
    for topic in (TRANSACTIONAL, COMPACTED):
        there = read(stage.source, topic)
        for name, log in read(stage.target, topic).items():
            expected, found = ([it[1:] for it in x.latest()] for x in (log, there[name]))
            expect_sequence(name, expected, found)


def expect_hidden(stage: Stage, passwords: list[str]) -> None:
    kontiki = stage.kontiki
    for line in (
        "metadata show",
        "metadata log --limit 10000",
        "link list",
        f"link describe {LINK}",
    ):
        for output in ("table", "json"):
            assert kontiki.attempt(*line.split(), "--output", output).returncode == 0, line
    texts = [*kontiki.outputs, *kontiki.logs()]
    assert any("metadata log" in it and LINK in it.partition("\n")[2] for it in texts)
    login = {"Authorization": f"Basic {base64.b64encode(b'operator:operator-secret').decode()}"}
    for path in ("/metrics", "/v1/links", f"/v1/links/{LINK}"):
        with urlopen(Request(kontiki.url(2) + path, headers=login), timeout=60) as answer:
            texts.append(answer.read().decode())
    for password in map(str.encode, passwords):
        # Base64 depends on the position in the encoded text.
        shifted = [base64.b64encode(password[it:][:18]).decode() for it in range(3)]
        listed = [glue.join(map(str, password)) for glue in (",", ", ")]
        for form in (password.decode(), password.hex(), *shifted, *listed):
            assert not [it[:200] for it in texts if form in it], "a password is shown"
