"""The programs in clients/, and their settings for each kind of login.

A driver is one process. It reads requests of tab-separated words, one on each line:

    produce FILE TOPIC COUNT          writes 0 to COUNT - 1, one every 100 ms
    consume FILE TOPIC COUNT GROUP    reads COUNT records in the group, and commits
    token FILE                        creates a delegation token (Java only)

It answers each with a line: `ok` and comma-separated values, or `refused`, `topic-denied`,
`group-denied` or `error`, and the library's message.
"""

import os
import select
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from cluster import write_properties

TOOLS = Path(os.environ["TOOLS"])
ANSWER_MAX = 90


@dataclass
class Login:
    # A SASL mechanism, mTLS or token.
    mechanism: str
    user: str
    # A password, a token's HMAC, or the path of a key store or keytab.
    secret: object = None
    # The identity provider or the KDC.
    issuer: object = None
    service: str = "kafka"


class Driver:
    def __init__(self, directory, ca, options=()):
        self.file = directory / f"{type(self).__name__}.properties"
        self.ca, self.options, self.process = ca, options, None

    def close(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def ask(self, action, login, address, *arguments):
        """Returns the first word of the answer, and the rest."""
        write_properties(self.file, self.settings(login) | {"bootstrap.servers": address})
        if not self.process:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            with self.file.with_suffix(".log").open("a") as log:
                self.process = subprocess.Popen(self.command(), stderr=log, text=True, **pipes)
        print(action, self.file, *arguments, sep="\t", file=self.process.stdin, flush=True)
        is_ready = select.select([self.process.stdout], [], [], ANSWER_MAX)[0]
        answer = self.process.stdout.readline() if is_ready else ""
        if not answer:
            self.close()
            return "error", f"no answer; see {self.file.with_suffix('.log')}"
        kind, _, rest = answer.strip().partition(" ")
        return kind, rest


class Java(Driver):
    def command(self):
        quick = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        classes = f"{TOOLS}/classes:{TOOLS}/libs/*"
        return ["java", *quick, quiet, *self.options, "-cp", classes, "Driver"]

    def settings(self, login):
        settings = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.ca}
        if login.mechanism == "mTLS":
            store = {"ssl.keystore.type": "PEM", "ssl.keystore.location": login.secret}
            return settings | store | {"security.protocol": "SSL"}
        settings["security.protocol"] = "SASL_SSL"
        if login.issuer:
            service = {"sasl.kerberos.service.name": login.service}
            return settings | login.issuer.client_properties(login.user) | service
        module = "plain.Plain" if login.mechanism == "PLAIN" else "scram.Scram"
        mechanism, options = login.mechanism, f'username="{login.user}" password="{login.secret}"'
        if mechanism == "token":
            mechanism, options = "SCRAM-SHA-256", f"{options} tokenauth=true"
        jaas = f"org.apache.kafka.common.security.{module}LoginModule required {options};"
        return settings | {"sasl.mechanism": mechanism, "sasl.jaas.config": jaas}


class Librdkafka(Driver):
    python = sys.executable

    def command(self):
        return [self.python, Path(__file__).parent / "clients/librdkafka.py"]

    def settings(self, login):
        settings = {"ssl.ca.location": self.ca, "broker.address.family": "v4"}
        if login.mechanism == "mTLS":
            store = {"ssl.key.location": login.secret, "ssl.certificate.location": login.secret}
            return settings | store | {"security.protocol": "SSL"}
        settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": login.mechanism}
        if login.mechanism == "OAUTHBEARER":
            return settings | {
                "sasl.oauthbearer.method": "oidc",
                "sasl.oauthbearer.client.id": login.user,
                "sasl.oauthbearer.client.secret": login.issuer.clients[login.user],
                "sasl.oauthbearer.token.endpoint.url": login.issuer.token_url,
            }
        if login.mechanism == "GSSAPI":
            return settings | {
                "sasl.kerberos.service.name": login.service,
                "sasl.kerberos.principal": f"{login.user}@{login.issuer.realm}",
                "sasl.kerberos.keytab": login.secret,
            }
        return settings | {"sasl.username": login.user, "sasl.password": login.secret}


class SystemLibrdkafka(Librdkafka):
    """The distribution's build, because the wheel has no GSSAPI."""

    python = "/usr/bin/python3"


class Franz(Driver):
    def command(self):
        return [TOOLS / "franz"]

    def settings(self, login):
        is_oauth = login.mechanism == "OAUTHBEARER"
        return {
            "ca": self.ca,
            "mechanism": login.mechanism,
            "user": login.user,
            "secret": login.issuer.token(login.user) if is_oauth else login.secret,
            "service": login.service,
        }
