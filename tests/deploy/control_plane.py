"""A real etcd, API server and controller manager, in the test's network namespace."""

import http.client
import json
import os
import ssl

from cluster import Processes, run
from sandbox import address

PORT = 6443
CONTROLLERS = "statefulset,deployment,replicaset,disruption,serviceaccount"


class ApiError(AssertionError):
    pass


class ControlPlane(Processes):
    def start(self, directory):
        self.certificate, key = directory / "api.crt", directory / "api.key"
        self.token = os.urandom(16).hex()
        run(
            "openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", "/CN=api",
            "-addext", f"subjectAltName=IP:127.0.0.1,IP:{address(4, 1)},IP:{address(6, 1)}",
            "-keyout", key, "-out", self.certificate,
        )
        self.tls = ssl.create_default_context(cafile=self.certificate)
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.touch(mode=0o600)
        cluster = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": str(self.certificate)}
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }))
        etcd = "http://127.0.0.1:2379"
        self.spawn(
            "etcd", directory / "etcd.log", "etcd", f"--data-dir={directory}/etcd",
            f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
        )
        self.spawn(
            "api", directory / "api.log", "kube-apiserver", f"--etcd-servers={etcd}", f"--secure-port={PORT}",
            "--bind-address=::", f"--advertise-address={address(4, 1)}", "--service-cluster-ip-range=198.51.100.0/24",
            f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={key}",
            f"--token-auth-file={directory}/tokens", "--authorization-mode=RBAC", "--service-account-issuer=test",
            f"--service-account-key-file={self.certificate}", f"--service-account-signing-key-file={key}",
            # Adds a default that an upgrade from the released chart must remove.
            "--feature-gates=MaxUnavailableStatefulSet=true",
            # The cache needs a recent etcd.
            "--watch-cache=false",
        )
        self.eventually(self.call, "GET", "/api/v1/namespaces/default")
        self.spawn(
            "controllers", directory / "controllers.log", "kube-controller-manager", f"--kubeconfig={self.kubeconfig}",
            f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0",
            # The chart must not depend on it.
            "--feature-gates=MaxUnavailableStatefulSet=false",
        )

    def open(self, method, path, body=None):
        connection = http.client.HTTPSConnection("127.0.0.1", PORT, context=self.tls)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind, "Connection": "close"}
        try:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
        except OSError as error:
            raise ApiError(f"{method} {path}: {error}") from None
        if response.status >= 300:
            raise ApiError(f"{method} {path}: {response.status} {response.read().decode()}")
        return response

    def call(self, method, path, body=None):
        with self.open(method, path, body) as response:
            return json.load(response)
