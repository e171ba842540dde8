"""Runs each client with each kind of login, and prints a table. Arguments select rows.

Every row has its own user, topic and group, and only that user has ACLs for them. A row can
therefore pass only if the broker derives the expected principal.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from drivers import Franz, Librdkafka, SystemLibrdkafka
from secured import SASL, SESSION_MS, Secured

CLIENTS = ["java", "librdkafka", "franz-go"]
MECHANISMS = ["mTLS", *SASL, "token"]
CHECKS = ["produce", "consume", "wrong_login", "acl_denial", "reauthenticate"]
FAILURES = 'kontiki_sasl_logins_total.*result="failure"'
RENEWALS = 'kontiki_sasl_reauthentications_total.*result="success"'
# A topic and a group without ACLs.
PRIVATE = "private"


def unsupported(client, mechanism, check):
    if (client, mechanism) == ("librdkafka", "token"):
        return "librdkafka has no delegation tokens"
    if (mechanism, check) == ("mTLS", "reauthenticate"):
        return "re-authentication is part of SASL"
    if (client, mechanism, check) == ("librdkafka", "GSSAPI", "reauthenticate"):
        return "GSSAPI needs the distribution's librdkafka, which may predate re-authentication"
    return None


class Row:
    def __init__(self, secured, driver, user):
        self.secured, self.driver, self.user = secured, driver, user
        self.login, self.wrong = secured.logins(user)
        self.address = secured.address("MTLS" if self.login.mechanism == "mTLS" else "SASL")
        resources = ["--topic", user, "--group", user]
        secured.kontiki("acl", "add", "--user", user, "--producer", "--consumer", *resources)
        secured.kontiki("topic", "create", user, "--partitions", "1")
        # A node that knows the topic also has the credentials and ACLs, which came before it.
        for node in secured.ports:
            secured.cluster.eventually(secured.describe_topic, user, node)

    def expect(self, expected, action, *arguments, login=None, address=None):
        kind, rest = self.driver.ask(
            action, login or self.login, address or self.address, *arguments
        )
        assert kind == expected, f"{action} {arguments}: expected {expected}, got {kind} {rest}"
        return rest

    def produce(self):
        self.expect("ok", "produce", self.user, 3)

    def consume(self):
        values = self.expect("ok", "consume", self.user, 3, self.user)
        assert values == "0,1,2", f"read {values}"

    def wrong_login(self):
        is_tls = self.login.mechanism == "mTLS"
        metric = "kontiki_tls_handshake_failures_total" if is_tls else FAILURES
        before = self.secured.count(metric)
        self.expect("refused", "produce", self.user, 1, login=self.wrong)
        self.secured.cluster.eventually(self.has_risen, metric, before)

    def acl_denial(self):
        self.expect("topic-denied", "produce", PRIVATE, 1)
        self.expect("topic-denied", "consume", PRIVATE, 1, self.user)
        self.expect("group-denied", "consume", self.user, 1, PRIVATE)

    def reauthenticate(self):
        """A client that only reconnected would produce too, so the broker must count a renewal."""
        before, records = self.secured.count(RENEWALS), SESSION_MS // 100 + 5
        self.expect("ok", "produce", self.user, records, address=self.secured.address("SHORT"))
        self.has_risen(RENEWALS, before)

    def has_risen(self, metric, before):
        assert self.secured.count(metric) > before, f"{metric} did not rise"


def show(*cells):
    print("".join(f"{cell:<15}" for cell in cells).rstrip(), flush=True)


def run_rows(secured, rows):
    """Returns the failures."""
    libraries = [secured.java, secured.driver(Librdkafka), secured.driver(Franz)]
    drivers = dict(zip(CLIENTS, libraries, strict=True))
    special = {("librdkafka", "GSSAPI"): secured.driver(SystemLibrdkafka)}
    failures, notes = [], set()
    secured.kontiki("topic", "create", PRIVATE, "--partitions", "1")
    secured.kontiki("produce", PRIVATE, input="private\n")
    show("client", "login", *CHECKS)
    for user, (client, mechanism) in rows.items():
        row, cells = Row(secured, special.get((client, mechanism), drivers[client]), user), []
        for check in CHECKS:
            if reason := unsupported(client, mechanism, check):
                notes.add(reason)
                cells.append("n/a")
                continue
            try:
                getattr(row, check)()
                cells.append("ok")
            except AssertionError as error:
                failures.append(f"{client} {mechanism} {check}: {error}")
                cells.append("FAILED")
        show(client, mechanism, *cells)
    for note in sorted(notes):
        print(f"n/a: {note}")

    if secured.kontiki("consume", PRIVATE, "--until-end") != "private\n":
        failures.append("a denied record was stored")
    for line in "".join(secured.cluster.logs()).splitlines():
        if any(text in line for text in [" ERROR ", "panicked", *secured.secrets]):
            failures.append(f"an error or a secret was logged: {line}")
    return failures


def main(words):
    if unknown := set(words) - {*CLIENTS, *MECHANISMS}:
        sys.exit(f"unknown: {' '.join(unknown)}; choose from {' '.join(CLIENTS + MECHANISMS)}")
    clients, mechanisms = (
        [it for it in every if it in words] or every for every in (CLIENTS, MECHANISMS)
    )
    rows = {f"{client}-{it}".lower(): (client, it) for client in clients for it in mechanisms}
    directory = Path(tempfile.mkdtemp(prefix="kontiki-security-"))
    print(f"settings and logs, kept after a failure: {directory}", flush=True)
    with Secured(directory, {user: row[1] for user, row in rows.items()}) as secured:
        secured.start()
        failures = run_rows(secured, rows)
    if failures:
        sys.exit("\n".join(failures))
    shutil.rmtree(directory)


if __name__ == "__main__":
    main(sys.argv[1:])
