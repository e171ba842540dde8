"""OAUTHBEARER for the command line and between nodes, against a local identity provider."""

import json
import os
import time

from idp import Idp
from sasl_case import SaslCase

ALLOWED_URLS = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
TOKEN_URL = "sasl.oauthbearer.token.endpoint.url"


class OAuthTest(SaslCase):
    def setUp(self):
        super().setUp()
        clients = {name: f"{name}-hunter2" for name in ("alice", "bob", "kafka")}
        self.idp = self.enterContext(Idp(self.directory / "idp", clients))
        self.alice = self.idp.client_properties("alice")
        self.token_file, self.jwks_file = self.directory / "token", self.directory / "jwks.json"
        files = [self.token_file.as_uri(), self.jwks_file.as_uri()]
        os.environ["KAFKA_OPTS"] = ",".join(self.idp.java_options + files)

    def files(self, settings, count=1):
        own = self.idp.server_properties("CLIENT") | {
            TOKEN_URL: self.idp.token_url,
            "sasl.oauthbearer.client.credentials.client.id": "kafka",
            "sasl.oauthbearer.client.credentials.client.secret": self.idp.clients["kafka"],
        }
        return self.configure("OAUTHBEARER", own | settings, count)

    def with_token(self, subject, **claims):
        self.token_file.write_text(self.idp.token(subject, **claims) + "\n")
        return {"sasl.mechanism": "OAUTHBEARER", TOKEN_URL: self.token_file.as_uri()}

    def test_the_cli_logs_in_with_client_credentials_or_a_token_file(self):
        self.start(self.files({}), self.alice)
        self.round_trip(self.with_token("alice"))
        self.assertNotIn("events", self.cli(self.idp.client_properties("bob"), "topic", "list"))
        for claims in [{"forged": True}, {"aud": "x"}, {"iss": "x"}, {"lifetime": -60, "iat": 0}]:
            self.assert_refused(self.with_token("alice", **claims), "invalid_token")
        self.idp.clients["alice"] = "changed"
        self.assert_refused(self.alice, "invalid_client")
        del os.environ["KAFKA_OPTS"]
        self.assert_refused(self.with_token("alice"), ALLOWED_URLS)
        self.assertNotRegex(self.nodes[0].logs()[0], "hunter2|eyJhbGci")
        metrics = self.metrics(self.idp.token("alice"))
        self.assertRegex(metrics, r'kontiki_oauth_jwks_keys\{.*listener="CLIENT".*\} 1\n')

    def test_a_jwks_file_is_read_again_for_a_new_key(self):
        self.jwks_file.write_text(json.dumps({"keys": self.idp.keys}))
        settings = {"sasl.oauthbearer.jwks.endpoint.url": self.jwks_file.as_uri()}
        self.start(self.files(settings), self.alice)
        self.idp.rotate(keep_old=True)
        self.assert_refused(self.alice, "invalid_token")
        self.jwks_file.write_text(json.dumps({"keys": self.idp.keys}))
        self.round_trip(self.alice)

    def test_three_nodes_survive_the_withdrawal_of_their_tokens_key(self):
        old = self.with_token("alice")
        self.start(self.files({}, 3), old)
        self.idp.rotate()
        self.round_trip(self.alice)
        self.assert_refused(old, "invalid_token")
        self.restart_last_node()
        self.eventually(self.round_trip, self.alice)

    def test_three_nodes_survive_an_outage_that_outlasts_their_tokens(self):
        self.idp.lifetime = 5
        settings = {
            "sasl.oauthbearer.jwks.endpoint.refresh.ms": 1000,
            "sasl.oauthbearer.clock.skew.seconds": 0,
        }
        client = self.with_token("alice")
        self.start(self.files(settings, 3), client)
        self.idp.is_down = True
        expired_at = time.monotonic() + 2 * self.idp.lifetime
        self.eventually(self.assert_logged, "cannot refresh the JWKS")
        self.eventually(lambda: self.assertGreater(time.monotonic(), expired_at))
        self.round_trip(client)
        self.restart_last_node()
        self.eventually(lambda: self.assertIn("503", self.nodes[-1].logs()[0]))
        self.idp.is_down = False
        self.eventually(self.round_trip, client)
