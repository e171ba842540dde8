"""Three nodes with every mechanism and an authorizer, and the users of the client matrix."""

import contextlib
import os
import re
import secrets

from cluster import BINARY, Authority, Cluster, free_port, run, write_properties
from drivers import Java, Login
from idp import Idp
from kdc import Kdc

SASL = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]
# Sessions on SHORT last SESSION_MS.
LISTENERS = {"MTLS": "SSL", "SASL": "SASL_SSL", "SHORT": "SASL_SSL", "CONTROLLER": "SSL"}
SESSION_MS = 4000
MODULES = "org.apache.kafka.common.security"


class Secured(contextlib.ExitStack):
    """A context manager. `users` maps each user name to its only mechanism."""

    def __init__(self, directory, users):
        super().__init__()
        self.directory, self.users = directory, users
        self.passwords = {user: secrets.token_hex(16) for user in users}
        self.secrets = [*self.passwords.values()]
        self.ports = {
            node: {name: free_port() for name in [*LISTENERS, "ADMIN"]} for node in (1, 2, 3)
        }

    def start(self):
        directory = self.directory
        # The impostors have the same names as the real issuers, and other keys.
        self.ca, self.false_ca = Authority(directory / "ca"), Authority(directory / "false/ca")
        self.idp = self.enter_context(Idp(directory / "idp", self.passwords))
        self.false_idp = self.enter_context(Idp(directory / "false/idp", self.passwords))
        self.false_idp.issuer = self.idp.issuer
        self.kdc = self.enter_context(Kdc(directory / "kdc"))
        os.environ.update(self.kdc.env)

        urls = f"{self.idp.token_url},{self.false_idp.token_url}"
        options = [
            f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={urls}",
            f"-Djava.security.krb5.conf={self.kdc.config}",
        ]
        self.java = self.driver(Java, options)
        admin = self.java.settings(Login("mTLS", "admin", self.ca.issue("admin")))
        self.admin = write_properties(directory / "admin.properties", admin)

        shared = self._shared_settings()
        files = [
            write_properties(directory / f"node-{node}.properties", shared | self._settings(node))
            for node in self.ports
        ]
        self.cluster = self.enter_context(Cluster(files))
        self.cluster.eventually(self.get_from_all, "/readyz")

    def driver(self, kind, options=()):
        driver = kind(self.directory, self.ca.certificate, options)
        return self.enter_context(contextlib.closing(driver))

    def address(self, listener, node=1):
        return f"localhost:{self.ports[node][listener]}"

    def kontiki(self, *arguments, node=1, **options):
        connection = ["--bootstrap", self.address("MTLS", node), "--command-config", self.admin]
        return run(BINARY, *arguments, *connection, **options)

    def describe_topic(self, name, node):
        return self.kontiki("topic", "describe", name, node=node)

    def get_from_all(self, path):
        curl = ["curl", "-fsS", "--fail-early", "--cacert", self.ca.certificate]
        return run(*curl, *(f"https://{self.address('ADMIN', it)}{path}" for it in self.ports))

    def count(self, metric):
        """The sum over all nodes of the series that match the pattern."""
        found = re.findall(rf"^{metric}.* (\d+)$", self.get_from_all("/metrics"), re.MULTILINE)
        return sum(map(int, found))

    def logins(self, user):
        """Creates the user's credentials. Returns a right login, and one that the broker must refuse."""
        mechanism, password = self.users[user], self.passwords[user]
        if mechanism == "mTLS":
            return [Login(mechanism, user, ca.issue(user)) for ca in (self.ca, self.false_ca)]
        if mechanism == "OAUTHBEARER":
            return [Login(mechanism, user, issuer=idp) for idp in (self.idp, self.false_idp)]
        if mechanism == "GSSAPI":
            self.kdc.keytab("other/localhost")
            keytab = self.kdc.keytab(user)
            return [Login(mechanism, user, keytab, self.kdc, it) for it in ("kafka", "other")]
        if mechanism == "token":
            owner = Login("PLAIN", user, password)
            kind, token = self.java.ask("token", owner, self.address("SASL"))
            assert kind == "ok", f"cannot create a token: {token}"
            user, password = token.split(",")
            self.secrets.append(password)
        elif mechanism != "PLAIN":
            options = ["--mechanism", mechanism, "--password-stdin"]
            self.kontiki("user", "create", user, *options, input=password)
        return [Login(mechanism, user, it) for it in (password, f"x{password}")]

    def _settings(self, node):
        return {
            "node.id": node,
            "data.dir": self.directory / f"node-{node}",
            "listeners": ",".join(f"{it}://{self.address(it, node)}" for it in LISTENERS),
            "admin.listener": f"https://127.0.0.1:{self.ports[node]['ADMIN']}",
        }

    def _shared_settings(self):
        token_key = secrets.token_hex(16)
        self.secrets.append(token_key)
        voters = (f"{node}@{self.address('CONTROLLER', node)}" for node in self.ports)
        settings = {
            "process.roles": "broker,controller",
            "controller.quorum.voters": ",".join(voters),
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "MTLS",
            "listener.security.protocol.map": ",".join(map(":".join, LISTENERS.items())),
            "ssl.keystore.location": self.ca.issue("node"),
            "ssl.truststore.location": self.ca.certificate,
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "listener.name.mtls.ssl.client.auth": "required",
            "listener.name.controller.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": ",".join(SASL),
            "delegation.token.secret.key": token_key,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "peer.principals": "User:node",
            "super.users": "User:node;User:admin",
            "admin.metrics.anonymous": "true",
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
        }
        plain = [user for user, it in self.users.items() if it in ("PLAIN", "token")]
        users = " ".join(f'user_{user}="{self.passwords[user]}"' for user in plain)
        modules = {
            "plain": f'plain.PlainLoginModule required user_unused="{token_key[::-1]}" {users}',
            "scram-sha-256": "scram.ScramLoginModule required",
            "scram-sha-512": "scram.ScramLoginModule required",
        }
        for listener in ("sasl", "short"):
            settings |= self.idp.server_properties(listener) | self.kdc.server_properties(listener)
            for name, module in modules.items():
                key = f"listener.name.{listener}.{name}.sasl.jaas.config"
                settings[key] = f"{MODULES}.{module};"
        for name in SASL:
            settings[f"listener.name.short.{name.lower()}.connections.max.reauth.ms"] = SESSION_MS
        return settings
