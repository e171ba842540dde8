"""Installs, upgrades and scales the chart with Helm and Kubernetes' own controllers. The pods are real nodes."""

import os
import shutil
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from cluster import DEADLINE, Authority, run
from control_plane import ApiError, ControlPlane
from kubelet import Kubelet
from sandbox import create_network

CHART = "deploy/helm/kontiki"
SCRATCH = Path(tempfile.mkdtemp())
RELEASED_CHART = SCRATCH / CHART
VALUES = "image.repository=example.test/kontiki,minReadySeconds=1,terminationGracePeriodSeconds=10"
OPEN = f"{VALUES},allowUnauthenticatedListeners=true"
API = ControlPlane()


def setUpModule():
    unittest.addModuleCleanup(shutil.rmtree, SCRATCH)
    unittest.addModuleCleanup(API.__exit__)
    create_network()
    run("git", "archive", f"--output={SCRATCH}/released.tar", "e642f39", CHART)
    run("tar", "-C", SCRATCH, "-xf", SCRATCH / "released.tar")
    API.start(SCRATCH)
    os.environ |= {"KUBECONFIG": str(API.kubeconfig), "KUBECACHEDIR": f"{SCRATCH}/cache"}


class Chart(unittest.TestCase):
    def create_namespace(self, namespace, family=4):
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        API.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})
        self.kubelet = Kubelet(API, SCRATCH / namespace, namespace, family)
        self.addCleanup(self.kubelet.close)
        self.apps = f"/apis/apps/v1/namespaces/{namespace}"
        os.environ["HELM_NAMESPACE"] = namespace

    def helm(self, *arguments):
        try:
            run("helm", *arguments)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            raise AssertionError(f"{error}{self.kubelet.logs()}") from None

    def upgrade(self, values, *flags, chart=CHART):
        self.helm("upgrade", "kontiki", chart, "--reuse-values", "--set", values, *flags)

    def wait(self, condition):
        deadline = time.monotonic() + DEADLINE
        while not (result := condition()):
            self.assertTrue(time.monotonic() < deadline and not self.kubelet.errors, self.kubelet.logs())
            time.sleep(0.2)
        return result

    def updaters(self):
        return [pod for pod in list(self.kubelet.pods.values()) if not pod.is_broker and pod.is_running()]

    def updater_says(self, text):
        """Waits until the last line of this release's updater contains `text`."""
        release = API.call("GET", f"{self.apps}/statefulsets/kontiki")["metadata"]["annotations"]["checksum/release"]
        self.wait(lambda: any(it.container.environment["RELEASE"] == release and text in it.last_line() for it in self.updaters()))

    def kontiki(self, ordinal, *arguments, **options):
        return self.kubelet.containers[f"kontiki-{ordinal}"].kontiki(*arguments, **options)

    def create_topic(self):
        self.kontiki(1, "topic", "create", "t", "--partitions=1", "--replication-factor=3", "--config=min.insync.replicas=2")
        self.kontiki(1, "produce", "t", input="before\n")

    def crash(self, name):
        self.kubelet.failing.add(name)
        self.wait(lambda: API.call("GET", f"{self.apps}/statefulsets/kontiki")["status"]["readyReplicas"] == 2)

    def assert_stopped(self, *ordinals):
        """Exactly these running pods were stopped since the last call, each while all others were ready."""
        self.assertEqual(self.kubelet.stops, [(f"kontiki-{it}", []) for it in ordinals], self.kubelet.logs())
        self.kubelet.stops.clear()

    def test_the_released_chart_stops_a_second_pod(self):
        """Shows that these tests can see the fault."""
        self.create_namespace("control")
        self.helm("install", "kontiki", RELEASED_CHART, "--set", OPEN, "--wait")
        self.crash("kontiki-0")
        self.upgrade("config.num.partitions=2", chart=RELEASED_CHART)
        self.wait(lambda: self.kubelet.stops)
        self.assertEqual(self.kubelet.stops[0], ("kontiki-2", ["kontiki-0"]))

    def test_upgrades_from_the_released_chart(self):
        self.create_namespace("upgrades")
        self.helm("install", "kontiki", RELEASED_CHART, "--set", OPEN, "--wait")
        self.create_topic()

        # One pod is down: neither the upgrade nor a node drain takes another.
        self.crash("kontiki-0")
        self.upgrade("config.num.partitions=2")
        self.updater_says("waiting for kontiki-0 to be ready")
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "kontiki-1"}}
        with self.assertRaisesRegex(ApiError, "429.*disruption budget"):
            API.call("POST", f"{self.kubelet.base}/pods/kontiki-1/eviction", eviction)
        self.kontiki(2, "produce", "t", input="during\n")
        self.assert_stopped()
        self.kubelet.failing.clear()
        self.updater_says("all pods are current")
        self.assert_stopped(2, 1)

        # Every pod is ready, but a replica is out of sync.
        self.kontiki(1, "broker", "drain", "0")
        self.upgrade("config.num.partitions=3")
        self.updater_says("would refuse writes")
        self.assert_stopped()

        # A pod fails in the middle of the update.
        self.kontiki(1, "broker", "undrain", "0")
        self.wait(lambda: self.kubelet.stops)
        self.kubelet.failing.add("kontiki-0")
        self.updater_says("waiting for kontiki-0 to be ready")
        self.assertEqual([name for name, _ in self.kubelet.stops], ["kontiki-2"])
        self.kubelet.stops.clear()
        self.kubelet.failing.clear()
        self.updater_says("all pods are current")
        self.assert_stopped(1)

        # An image that does not exist starts no updater, and the previous one leaves the pods alone.
        (updater,) = self.wait(lambda: len(self.updaters()) == 1 and self.updaters())
        self.upgrade("image.tag=missing")
        self.wait(lambda: "of this release" in updater.last_line())
        self.helm("rollback", "kontiki", "--wait")
        self.assert_stopped()

        # A setting that stops the start takes one pod, and the next upgrade repairs it.
        self.upgrade("config.num.partitions=many")
        self.wait(lambda: "many" in self.kubelet.containers["kontiki-2"].path("/log").read_text())
        self.updater_says("waiting for kontiki-2 to be ready")
        self.assert_stopped(2)
        self.upgrade("config.num.partitions=3", "--wait")
        self.assertTrue(all(pod.ready for pod in self.kubelet.brokers()))
        self.assertLessEqual({name for name, _ in self.kubelet.stops}, {"kontiki-2"})
        self.kubelet.stops.clear()

        # Scaling restarts nothing, and removes only decommissioned brokers.
        self.upgrade("replicas=4", "--wait")
        with self.assertRaisesRegex(AssertionError, "would stop broker 3"):
            self.upgrade("replicas=3")
        self.kontiki(1, "broker", "decommission", "3", "--wait")
        self.wait(lambda: API.call("GET", f"{self.apps}/statefulsets/kontiki")["status"]["readyReplicas"] == 3)
        self.upgrade("replicas=3", "--wait")
        self.assertLessEqual({name for name, _ in self.kubelet.stops}, {"kontiki-3"})
        self.assertEqual(self.kontiki(0, "consume", "t", "--count=2"), "before\nduring\n")

        # A rollback to the released chart hands updates back to Kubernetes, and one to the first upgrade takes them again.
        for revision, strategy in {"1": "RollingUpdate", "2": "OnDelete"}.items():
            self.helm("rollback", "kontiki", revision)
            self.assertEqual(API.call("GET", f"{self.apps}/statefulsets/kontiki")["spec"]["updateStrategy"]["type"], strategy)
        self.helm("uninstall", "kontiki")

    def test_a_secured_release_on_ipv6(self):
        self.create_namespace("secured", family=6)
        secrets = {"admin": {"password": "secret"}}
        for name in ("tls", "foreign"):
            ca = Authority(SCRATCH / name)
            store = ca.issue("kontiki", ["*.kontiki-headless.secured.svc.cluster.local"])
            secrets[name] = {"tls-combined.pem": store.read_text(), "ca.crt": ca.certificate.read_text()}
        for name, data in secrets.items():
            API.call("POST", f"{self.kubelet.base}/secrets", {"metadata": {"name": name}, "stringData": data})
        values = f"{VALUES},security.enabled=true,security.tlsSecret=tls,security.adminSecret=admin"
        self.helm("install", "kontiki", CHART, "--set", values, "--wait")
        self.create_topic()

        # The new pod runs, but cannot reach the others. A rollback replaces it.
        self.upgrade("security.tlsSecret=foreign")
        self.wait(lambda: "foreign" in str(self.kubelet.pods["kontiki-2"].spec) and self.kubelet.pods["kontiki-2"].is_running())
        self.updater_says("waiting for kontiki-2 to be ready")
        self.helm("rollback", "kontiki", "--wait")
        self.assert_stopped(2, 2)

        # `--wait` returns only when every pod has been replaced.
        self.upgrade("config.num.partitions=2", "--wait")
        self.assert_stopped(2, 1, 0)
        self.assertTrue(all(pod.ready for pod in self.kubelet.brokers()))

        # What `kubectl rollout restart` does.
        template = {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}
        API.call("PATCH", f"{self.apps}/statefulsets/kontiki", {"spec": {"template": template}})
        self.wait(lambda: self.kubelet.stops)
        self.updater_says("all pods are current")
        self.assert_stopped(2, 1, 0)
        self.assertEqual(self.kontiki(0, "consume", "t", "--count=1"), "before\n")


if __name__ == "__main__":
    unittest.main()
