"""A base for tests of clusters whose clients and nodes all use one SASL mechanism."""

import os
import subprocess
import tempfile
import unittest
import urllib.request
from pathlib import Path
from unittest import mock

from cluster import BINARY, DEADLINE, Cluster, free_port, run, write_properties


class SaslCase(unittest.TestCase):
    """Only User:alice and the nodes, as User:kafka, are authorized."""

    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, KAFKA_OPTS=""))

    def configure(self, mechanism, settings, count):
        self.ports = [[free_port() for _ in range(3)] for _ in range(count)]
        voters = ",".join(f"{n}@localhost:{ports[1]}" for n, ports in enumerate(self.ports, 1))
        files = []
        for number, (client, controller, admin) in enumerate(self.ports, 1):
            listeners = f"CLIENT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}"
            own = {
                "node.id": number,
                "process.roles": "broker,controller",
                "log.dirs": self.directory / f"data-{number}",
                "controller.quorum.voters": voters,
                "listeners": listeners,
                "advertised.listeners": listeners.replace("127.0.0.1", "localhost"),
                "admin.listener": f"127.0.0.1:{admin}",
                "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "controller.listener.names": "CONTROLLER",
                "inter.broker.listener.name": "CLIENT",
                "sasl.enabled.mechanisms": mechanism,
                "sasl.mechanism.controller.protocol": mechanism,
                "sasl.mechanism.inter.broker.protocol": mechanism,
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:alice;User:kafka",
                "default.replication.factor": count,
                "min.insync.replicas": count,
            }
            files.append(write_properties(self.directory / f"{number}.properties", own | settings))
        return files

    def start(self, files, client):
        """Starts the nodes, and waits until `client` can write to all of them."""
        self.nodes = [self.enterContext(Cluster([file])) for file in files]
        self.eventually = self.nodes[0].eventually
        self.eventually(self.cli, client, "topic", "create", "events", "--if-not-exists")
        self.eventually(self.round_trip, client)

    def restart_last_node(self):
        self.nodes[-1].__exit__()
        self.nodes[-1] = self.enterContext(Cluster(self.nodes[-1].files))

    def command(self, client, *arguments):
        settings = {"security.protocol": "SASL_PLAINTEXT"} | client
        file = write_properties(self.directory / "client.properties", settings)
        bootstrap = f"localhost:{self.ports[0][0]}"
        return [BINARY, *arguments, "--bootstrap", bootstrap, "--command-config", file]

    def cli(self, client, *arguments, **options):
        return run(*self.command(client, *arguments), **options)

    def round_trip(self, client):
        value = os.urandom(8).hex()
        self.cli(client, "produce", "events", input=f"{value}\n")
        self.assertIn(value, self.cli(client, "consume", "events", "--until-end"))

    def assert_fails(self, command, text):
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=DEADLINE, check=False
        )
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(text, done.stdout + done.stderr)

    def assert_refused(self, client, text):
        self.assert_fails(self.command(client, "topic", "list"), text)

    def assert_logged(self, text):
        self.assertIn(text, self.nodes[0].logs()[0])

    def metrics(self, token):
        url = f"http://127.0.0.1:{self.ports[0][2]}/metrics"
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(request, timeout=DEADLINE) as response:
            return response.read().decode()
