"""An MIT Kerberos KDC on loopback, with all of its state in one directory."""

import os
import shutil
import socket
import subprocess
import time
from pathlib import Path

ENCTYPES = ["aes256-cts-hmac-sha1-96", "aes256-cts-hmac-sha384-192"]
LOGIN_MODULE = "com.sun.security.auth.module.Krb5LoginModule required"

CONFIG = """\
[libdefaults]
    default_realm = {realm}
    dns_lookup_kdc = false
    dns_lookup_realm = false
    dns_uri_lookup = false
    dns_canonicalize_hostname = false
    rdns = false
    qualify_shortname = ""
    udp_preference_limit = 1
[realms]
    {realm} = {{
        kdc = 127.0.0.1:{port}
    }}
[domain_realm]
    localhost = {realm}
"""

KDC_CONFIG = """\
[kdcdefaults]
    kdc_listen = 127.0.0.1:{port}
    kdc_tcp_listen = 127.0.0.1:{port}
[realms]
    {realm} = {{
        database_name = {directory}/principal
        key_stash_file = {directory}/stash
        supported_enctypes = {enctypes}
        max_renewable_life = 1d
    }}
[logging]
    default = FILE:{directory}/kdc.log
"""


def program(name):
    path = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    if not path:
        raise SystemExit(f"{name} not found: apt install krb5-kdc krb5-admin-server krb5-user")
    return path


class Kdc:
    """A context manager. Nodes and clients need the variables in `env`."""

    realm = "KONTIKI.TEST"

    def __init__(self, directory):
        self.directory = Path(directory).resolve()
        self.config = self.directory / "krb5.conf"
        self.env = {
            "KRB5_CONFIG": str(self.config),
            "KRB5CCNAME": f"FILE:{self.directory}/default.ccache",
            "KRB5RCACHEDIR": str(self.directory),
        }
        profile = {"KRB5_KDC_PROFILE": str(self.directory / "kdc.conf")}
        self._env = os.environ | self.env | profile

    def __enter__(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        values = {"realm": self.realm, "port": self.port, "directory": self.directory}
        enctypes = " ".join(f"{enctype}:normal" for enctype in ENCTYPES)
        self.config.write_text(CONFIG.format(**values))
        (self.directory / "kdc.conf").write_text(KDC_CONFIG.format(enctypes=enctypes, **values))
        self._run("kdb5_util", "create", "-s", "-P", os.urandom(16).hex())
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self):
        command = [program("krb5kdc"), "-n"]
        self._process = subprocess.Popen(command, env=self._env, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + 60
        while self._process.poll() is None and time.monotonic() < deadline:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            time.sleep(0.05)
        self.stop()
        raise RuntimeError(f"krb5kdc did not start; see {self.directory}/kdc.log")

    def stop(self):
        self._process.kill()
        self._process.wait()

    def admin(self, *query):
        self._run("kadmin.local", "-p", "admin", *query)

    def keytab(self, name):
        """Creates the principal on first use, and returns the path of its keytab."""
        path = self.directory / f"{name.replace('/', '_')}.keytab"
        if not path.exists():
            self.admin("addprinc", "-randkey", name)
            self.admin("ktadd", "-norandkey", "-k", path, name)
        return path

    def rekey(self, name, enctype=ENCTYPES[0]):
        """Replaces the principal's keys by one new key, in the KDC and in its keytab."""
        path = self.keytab(name)
        self.admin("ktadd", "-e", f"{enctype}:normal", "-k", f"{path}.new", name)
        os.replace(f"{path}.new", path)

    def ticket_cache(self, name):
        path = self.keytab(name).with_suffix(".ccache")
        self._run("kinit", "-k", "-t", self.keytab(name), "-c", path, name)
        return path

    def jaas(self, name):
        options = f'keyTab="{self.keytab(name)}" principal="{name}@{self.realm}"'
        return f"{LOGIN_MODULE} useKeyTab=true storeKey=true {options};"

    def server_properties(self, listener):
        """For a listener that is advertised as localhost."""
        key = f"listener.name.{listener.lower()}.gssapi.sasl.jaas.config"
        return {"sasl.kerberos.service.name": "kafka", key: self.jaas("kafka/localhost")}

    def client_properties(self, name):
        return {
            "sasl.mechanism": "GSSAPI",
            "sasl.kerberos.service.name": "kafka",
            "sasl.jaas.config": self.jaas(name),
        }

    def _run(self, name, *arguments):
        command = [program(name), *arguments]
        subprocess.run(command, env=self._env, check=True, stdout=subprocess.DEVNULL, timeout=60)
