"""GSSAPI for the command line and between nodes, against a real KDC."""

import os

from cluster import BINARY, run
from kdc import ENCTYPES, LOGIN_MODULE, Kdc
from sasl_case import SaslCase

RULES = "sasl.kerberos.principal.to.local.rules"
SERVICE = "kafka/localhost"


class KerberosTest(SaslCase):
    def setUp(self):
        super().setUp()
        self.kdc = self.enterContext(Kdc(self.directory / "kdc"))
        os.environ.update(self.kdc.env)
        self.alice = self.kdc.client_properties("alice")

    def files(self, settings, count=1):
        listeners = self.kdc.server_properties("CLIENT") | self.kdc.server_properties("CONTROLLER")
        return self.configure("GSSAPI", listeners | settings, count)

    def test_the_cli_logs_in_from_a_keytab_or_a_ticket_cache(self):
        self.start(self.files({}), self.alice)
        cache = self.kdc.ticket_cache("alice")
        entry = f"{LOGIN_MODULE} useTicketCache=true"
        self.round_trip(self.alice | {"sasl.jaas.config": f'{entry} ticketCache="{cache}";'})
        default = self.alice | {"sasl.jaas.config": f"{entry};"}
        self.assert_refused(default, "run kinit")
        os.environ["KRB5CCNAME"] = str(cache)
        self.round_trip(default)
        self.assert_refused(
            self.alice | {"sasl.kerberos.service.name": "absent"}, "absent/localhost"
        )
        self.kdc.keytab("other/localhost")
        self.assert_refused(
            self.alice | {"sasl.kerberos.service.name": "other"}, "invalid credentials"
        )

    def test_rules_name_the_user(self):
        rules = "RULE:[2:$1](kafka),RULE:[2:$2]/L"
        self.start(self.files({RULES: rules}), self.kdc.client_properties("app/ALICE"))
        self.assertNotIn("events", self.cli(self.kdc.client_properties("alice/x"), "topic", "list"))
        self.assert_refused(self.alice, "invalid credentials")

    def test_mistakes_stop_the_start(self):
        key, entry = "listener.name.client.gssapi.sasl.jaas.config", self.kdc.jaas(SERVICE)
        for settings, text in [
            ({key: entry.replace(".keytab", ".absent")}, "localhost.absent"),
            ({key: entry.replace(SERVICE, "kafka/typo")}, "No key table entry"),
            ({key: f"{LOGIN_MODULE} useTicketCache=true;"}, "useKeyTab=true"),
            ({RULES: "RULE:[1:$2]"}, RULES),
            ({"sasl.kerberos.service.name": ""}, "sasl.kerberos.service.name"),
        ]:
            self.assert_fails([BINARY, "server", *self.files(settings)], text)

    def test_the_java_property_selects_krb5_conf(self):
        broken = self.directory / "broken.conf"
        broken.write_text("[libdefaults\n")
        os.environ["KRB5_CONFIG"] = str(broken)
        check = [BINARY, "config", "check", *self.files({})]
        self.assert_fails(check, "broken.conf")
        os.environ["KAFKA_OPTS"] = f"-Djava.security.krb5.conf={self.kdc.config}"
        run(*check)

    def test_three_nodes_survive_a_new_service_key_and_an_outage_of_the_kdc(self):
        self.start(self.files({"sasl.kerberos.min.time.before.relogin": 1000}, 3), self.alice)
        self.kdc.rekey(SERVICE, ENCTYPES[1])
        self.restart_last_node()
        entry = (
            f'{LOGIN_MODULE} useTicketCache=true ticketCache="{self.kdc.ticket_cache("alice")}";'
        )
        cached = self.alice | {"sasl.jaas.config": entry}
        self.eventually(self.round_trip, cached)
        self.kdc.stop()
        self.eventually(self.round_trip, cached)

    def test_nodes_renew_tickets_from_their_keytab(self):
        self.assert_renews({}, "AS_REQ")

    def test_nodes_renew_a_ticket_cache(self):
        entry = self.kdc.jaas(SERVICE).replace(";", " useTicketCache=true;")
        self.assert_renews({"listener.name.controller.gssapi.sasl.jaas.config": entry}, "TGS_REQ")

    def test_a_renewal_fetches_the_service_tickets_of_known_peers(self):
        files = self.files({}, 2)
        self.kdc.admin("modprinc", "-maxlife", "10s", SERVICE)
        self.start(files, self.alice)
        words = ["TGS_REQ", "ISSUE", f"{SERVICE}@{self.kdc.realm} for {SERVICE}"]
        before = self.count_requests(words)
        self.eventually(lambda: self.assertGreaterEqual(self.count_requests(words), before + 6))

    def count_requests(self, words):
        lines = (self.kdc.directory / "kdc.log").read_text().splitlines()
        return sum(all(word in line for word in words) for line in lines)

    def assert_renews(self, settings, request):
        files, realm = self.files(settings, 2), self.kdc.realm
        self.kdc.admin("modprinc", "-maxlife", "10s", SERVICE)
        run("kinit", "-r", "1h", "-k", "-t", self.kdc.keytab(SERVICE), SERVICE)
        self.start(files, self.alice)
        words = [request, "ISSUE", f"{SERVICE}@{realm} for krbtgt"]
        before = self.count_requests(words)
        self.eventually(lambda: self.assertGreaterEqual(self.count_requests(words), before + 4))
        self.restart_last_node()
        self.eventually(self.round_trip, self.alice)
