"""Stands in for the scheduler, the kubelet and DNS: runs the pods of one namespace, with their probes and hooks."""

import base64
import contextlib
import http.client
import json
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
import traceback

from control_plane import PORT, ApiError
from sandbox import Container, address, host_port, ip

UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE
# tests/image checks that the image has them.
UPDATER_TOOLS = ("awk", "date", "grep", "rm", "sleep", "test")


class Kubelet:
    def __init__(self, api, directory, namespace, family):
        self.api, self.directory, self.namespace, self.family = api, directory, namespace, family
        self.base = f"/api/v1/namespaces/{namespace}"
        # By pod name. A container outlives its pod, as a persistent volume does.
        self.pods, self.containers = {}, {}
        # Pods of these names crash at once.
        self.failing = set()
        # For each running broker that was deleted: its name, and the other brokers that were down then.
        self.stops = []
        self.errors = []
        self.lock, self.closed = threading.Lock(), False
        self.events = api.open("GET", f"{self.base}/pods?watch=true")
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        for line in self.events:
            event = json.loads(line)
            assert event["type"] != "ERROR", event
            manifest = event["object"]
            metadata = manifest["metadata"]
            if self.closed:
                return
            if event["type"] == "ADDED":
                pod = self.pods[metadata["name"]] = Pod(self, manifest)
                pod.start()
            pod = self.pods[metadata["name"]]
            if "deletionTimestamp" in metadata and not pod.deleted.is_set():
                if pod.is_broker and pod.is_running():
                    down = [it.name for it in self.brokers() if it is not pod and (not it.ready or it.deleted.is_set())]
                    self.stops.append((pod.name, down))
                pod.deleted.set()

    def brokers(self):
        return [pod for pod in list(self.pods.values()) if pod.is_broker]

    def close(self):
        self.closed = True
        for pod in list(self.pods.values()):
            pod.join()

    def logs(self):
        logs = (f"\n--- {name}\n{it.path('/log').read_text()[-2000:]}" for name, it in list(self.containers.items()))
        return "".join([*self.errors, *logs])


class Pod(threading.Thread):
    def __init__(self, kubelet, manifest):
        super().__init__(daemon=True)
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, manifest["spec"]
        self.name, self.uid = manifest["metadata"]["name"], manifest["metadata"]["uid"]
        self.path = f"{kubelet.base}/pods/{self.name}"
        (self.definition,) = self.spec["containers"]
        self.is_broker = "subdomain" in self.spec
        self.deleted, self.ready, self.container, self.reported = threading.Event(), False, None, None

    def is_running(self):
        return bool(self.container and self.container.process and self.container.process.poll() is None)

    def last_line(self):
        return self.container.path("/log").read_text().rstrip().rpartition("\n")[2]

    def run(self):
        try:
            self.api.call("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": "node"}})
            self.create()
            while self.lives(0):
                self.run_container()
                self.report("CrashLoopBackOff")
                self.lives(3)
            ip(f"link delete {self.container.namespace}")
            if not self.kubelet.closed:
                self.api.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        except Exception as error:  # noqa: BLE001 - reported by the test
            # A pod that is deleted before it is bound disappears at once.
            if not (isinstance(error, ApiError) and self.deleted.wait(1)):
                self.kubelet.errors.append(traceback.format_exc())

    def lives(self, pause):
        return not self.deleted.wait(pause) and not self.kubelet.closed

    def create(self):
        kubelet, security = self.kubelet, self.spec["securityContext"]
        environment = {
            "PATH": "/usr/bin", "KUBERNETES_SERVICE_HOST": address(kubelet.family, 1), "KUBERNETES_SERVICE_PORT": str(PORT),
        }

        def expand(text):
            return re.sub(r"\$\$|\$\((\w+)\)", lambda it: environment.get(it[1], it[0]) if it[1] else "$", text)

        for item in self.definition["env"]:
            environment[item["name"]] = expand(item["value"]) if "value" in item else self.name
        command = [*self.definition.get("command", ["/usr/bin/kontiki"]), *self.definition.get("args", [])]
        with kubelet.lock:
            container = kubelet.containers.get(self.name)
            if container:
                container.attach()
            else:
                host = f"{self.name}.{self.spec.get('subdomain', 'pod')}.{kubelet.namespace}.svc.cluster.local"
                container = Container(
                    kubelet.directory, host, None, (security["runAsUser"], security["runAsGroup"]), "/var/lib/kontiki",
                    ["/var/lib/kontiki", "/tmp"], None, {"/log": "", "/dev/null": ""}, (kubelet.family,),
                )
                if not self.is_broker:
                    container.add_program(shutil.which("bash"), "/bin/bash")
                    for tool in UPDATER_TOOLS:
                        container.add_program(shutil.which(tool), f"/usr/bin/{tool}")
                    container.path("/dev/fd").symlink_to("/proc/self/fd")
                kubelet.containers[self.name] = container
            container.command, container.environment = [expand(word) for word in command], environment
            for each in kubelet.containers.values():
                each.resolve(kubelet.containers.values())
        self.container = container

    def files(self, volume):
        base = self.kubelet.base
        if "configMap" in volume:
            return self.api.call("GET", f"{base}/configmaps/{volume['configMap']['name']}")["data"]
        if "secret" in volume:
            data = self.api.call("GET", f"{base}/secrets/{volume['secret']['secretName']}")["data"]
            return {name: base64.b64decode(value).decode() for name, value in data.items()}
        if "projected" in volume:
            token = self.api.call("POST", f"{base}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
            return {"token": token["status"]["token"], "ca.crt": self.api.certificate.read_text()}
        return {}

    def run_container(self):
        """Returns when the process has ended."""
        if self.name in self.kubelet.failing or self.definition["image"].endswith(":missing"):
            return
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.definition["volumeMounts"]:
            for name, text in self.files(volumes[mount["name"]]).items():
                self.container.path(f"{mount['mountPath']}/{name}").write_text(text)
        self.container.start()
        started = False
        while self.is_running() and self.name not in self.kubelet.failing and self.lives(0.5):
            started = started or self.passes("startupProbe")
            self.report(None, started and self.passes("readinessProbe"))
        if self.deleted.is_set() and self.is_running():
            if "lifecycle" in self.definition:
                self.execute(self.definition["lifecycle"]["preStop"])
            self.container.stop(signal.SIGTERM)
        self.container.stop(signal.SIGKILL)

    def execute(self, action):
        command = self.container.inside(*action["exec"]["command"])
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def passes(self, kind):
        probe = self.definition.get(kind)
        if not probe or "exec" in probe:
            return not probe or self.execute(probe)
        request = probe["httpGet"]
        (port,) = (it["containerPort"] for it in self.definition["ports"] if it["name"] == request["port"])
        target, timeout = host_port(self.container.address, port), probe["timeoutSeconds"]
        if request["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(target, timeout=timeout, context=UNVERIFIED)
        else:
            connection = http.client.HTTPConnection(target, timeout=timeout)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("GET", request["path"])
            return connection.getresponse().status == 200
        return False

    def report(self, waiting, ready=False):
        if self.reported == (waiting, ready):
            return
        self.reported, self.ready = (waiting, ready), ready
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        state = {"waiting": {"reason": waiting}} if waiting else {"running": {"startedAt": now}}
        self.api.call("PATCH", f"{self.path}/status", {"status": {
            "phase": "Running", "podIP": self.container.address,
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}],
            "containerStatuses": [{"name": self.definition["name"], "state": state, "ready": ready}],
        }})
