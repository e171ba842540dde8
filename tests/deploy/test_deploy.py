"""Starts nodes with the commands, variables, files, users and probes that deploy/ renders."""

import json
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import yaml

from cluster import BINARY, Authority, run, write_properties
from machine import Machine
from sandbox import Container, create_network, host_port, ip

CHART = ["deploy/helm/kontiki", "--set", "image.repository=example.test/kontiki,allowUnauthenticatedListeners=true"]
ALL_OPTIONS = ["--values", "tests/deploy/values.yaml"]
SECURE = [*ALL_OPTIONS, "--values", "tests/deploy/values-secure.yaml", "--set", "allowUnauthenticatedListeners=false"]
TIERED = [
    "--set", "tieredStorage.url=s3://logs/prod,tieredStorage.region=eu-west-1,tieredStorage.endpoint=http://127.0.0.1:1",
    "--set", "tieredStorage.credentialsSecret=bucket,serviceAccountName=brokers", "--set-string", "podLabels.identity=true",
]
# The last instruction of each kind.
IMAGE = dict(re.findall(r"^([A-Z]+) (.*)", Path("deploy/Containerfile").read_text(), re.M))
IMAGE_USER = tuple(map(int, IMAGE["USER"].split(":")))
ENTRYPOINT = json.loads(IMAGE["ENTRYPOINT"])
HEALTHCHECK = json.loads(IMAGE["HEALTHCHECK"].split("CMD")[1])


def eventually(nodes, check):
    deadline = time.monotonic() + 90
    while True:
        try:
            return check()
        except AssertionError as error:
            if time.monotonic() > deadline or any(node.process.poll() is not None for node in nodes):
                logs = "".join(f"\n--- {node.name}\n{node.path('/log').read_text()[-3000:]}" for node in nodes)
                raise AssertionError(f"{error}{logs}") from None
            time.sleep(0.2)


def healthcheck(node):
    run("ip", "netns", "exec", node.namespace, *HEALTHCHECK)


def http_get(url, *options):
    return run("curl", "-fsS", "--noproxy", "*", *options, url)


def mounted_files(pod, named, secrets):
    mounts = {mount["name"]: mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]}
    files = {
        f"{mounts[volume['name']]}/{name}": text
        for volume in pod["volumes"] if "configMap" in volume
        for name, text in named["ConfigMap", volume["configMap"]["name"]]["data"].items()
    }
    for volume in pod["volumes"]:
        if "secret" in volume:
            files |= {f"{mounts[volume['name']]}/{name}": text for name, text in secrets[volume["secret"]["secretName"]].items()}
    return files


class Lint(unittest.TestCase):
    def test_versions_agree(self):
        manifest = dict(re.findall(r'^([a-z-]*version) = "(.*)"', Path("Cargo.toml").read_text(), re.M))
        self.assertEqual(yaml.safe_load(run("helm", "show", "chart", CHART[0]))["appVersion"], manifest["version"])
        self.assertIn(f"rust:{manifest['rust-version']}-", Path("deploy/Containerfile").read_text())

    def test_unit(self):
        with tempfile.TemporaryDirectory() as directory:
            unit = Path(directory, "kontiki.service")
            unit.write_text(Path("deploy/package/kontiki.service").read_text().replace("/usr/bin/kontiki", BINARY))
            done = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertNotIn("kontiki.service", done.stderr)

    @unittest.skipUnless(shutil.which("dockerfile-utils"), "dockerfile-utils is not installed")
    def test_containerfile(self):
        self.assertEqual(run("dockerfile-utils", "lint", "deploy/Containerfile").strip(), "")

    def test_chart(self):
        for values in ([], ALL_OPTIONS, SECURE, TIERED):
            run("helm", "lint", "--strict", *CHART, *values)

    @unittest.skipUnless(shutil.which("kubernetes-validate"), "kubernetes-validate is not installed")
    def test_chart_matches_the_kubernetes_schemas(self):
        for values in ([], ALL_OPTIONS, SECURE, TIERED):
            with tempfile.NamedTemporaryFile(suffix=".yaml") as file:
                Path(file.name).write_text(run("helm", "template", *CHART, *values))
                run("kubernetes-validate", "--strict", file.name)

    def test_chart_refuses_bad_values(self):
        for value, message in {
            "allowUnauthenticatedListeners=false": "full access",
            "security.tlsSecret=tls": "no effect without",
            "replicas=2": "at least controllers",
            "replicaCount=5": "not allowed",
            "updater.enable=false": "not allowed",
            "external.enabled=true": "one HOST:PORT for each",
            "config.log.dirs=/tmp/logs": "managed by the chart",
            "config.node.id=1": "managed by the chart",
        }.items():
            with self.subTest(value), self.assertRaisesRegex(AssertionError, message):
                run("helm", "template", *CHART, "--set", value)

    def test_chart_without_the_updater_needs_no_role_and_restarts_no_pod(self):
        objects = list(yaml.safe_load_all(run("helm", "template", *CHART, "--set", "updater.enabled=false")))
        kinds = {item["kind"]: item for item in objects}
        self.assertEqual(set(kinds), {"ConfigMap", "PodDisruptionBudget", "Service", "StatefulSet"})
        self.assertEqual(kinds["StatefulSet"]["spec"]["updateStrategy"]["type"], "OnDelete")

    def test_chart_refuses_incomplete_security(self):
        for value, message in {
            "security.tlsSecret=": "set security.tlsSecret",
            "security.adminSecret=": "set security.adminSecret",
            "security.nodePrincipal=kontiki": "nodePrincipal",
            "external.securityProtocol=PLAINTEXT": "is PLAINTEXT",
            "config.authorizer.class.name=": "managed by the chart",
        }.items():
            with self.subTest(value), self.assertRaisesRegex(AssertionError, message):
                run("helm", "template", *CHART, *SECURE, "--set", value)

    def test_chart_refuses_bad_tiered_storage(self):
        for value, message in {
            "tieredStorage.url=": "no effect without tieredStorage.url",
            "tieredStorage.url=logs": "url must be",
            "tieredStorage.url=s3://id:key@logs": "without keys",
            "tieredStorage.url=file://host/bucket": "url must be",
            "tieredStorage.url=file:///bucket": "does not apply to file://",
            "tieredStorage.url=gs://logs": "only to s3://",
            "tieredStorage.endpoint=127.0.0.1:1": "endpoint must be",
            "tieredStorage.endpoint=http://127.0.0.1:1/?sig=key": "without keys",
            "tieredStorage.credentialsSecret=": "needs credentials",
            "tieredStorage.credentials=instance": "uses no keys",
            "tieredStorage.credentials=role": "must be one of",
            "tieredStorage.backupIntervalMs=-1": "backupIntervalMs",
            "tieredStorage.backupIntervalMs=1h": "backupIntervalMs",
            "tieredStorage.backupKeep=0": "backupKeep",
            "tieredStorage.backupKeep=101": "backupKeep",
            "tieredStorage.backupIntervalMs=1,config.remote.backup.interval.ms=2": "managed by the chart",
            "tieredStorage.secretKey=key": "not allowed",
            "config.remote.storage.url=s3://other": "managed by the chart",
            "config.rsm.config.storage.aws.secret.access.key=key": "readable in the ConfigMap",
            r"config.rsm\.config\.storage\.azure\.sas\.token=key": "readable in the ConfigMap",
            "config.remote.storage.ssl.keystore.password=1234": "readable in the ConfigMap",
            r"podLabels.app\.kubernetes\.io/name=other": "managed by the chart",
        }.items():
            with self.subTest(value), self.assertRaisesRegex(AssertionError, message):
                run("helm", "template", *CHART, *TIERED, "--set", value)

    def render(self, *values):
        """Returns the first pod's settings and the template of the pods."""
        kinds = {item["kind"]: item for item in yaml.safe_load_all(run("helm", "template", "kontiki", *CHART, *values))}
        return kinds["ConfigMap"]["data"]["kontiki-0.properties"], kinds["StatefulSet"]["spec"]["template"]

    def test_chart_gives_the_pods_their_bucket_and_restarts_them_when_it_changes(self):
        settings, pod = self.render(*TIERED)
        self.assertIn("remote.storage.region=eu-west-1\n", settings)
        self.assertEqual(pod["spec"]["containers"][0]["envFrom"], [{"secretRef": {"name": "bucket"}}])
        self.assertEqual((pod["spec"]["serviceAccountName"], pod["metadata"]["labels"]["identity"]), ("brokers", "true"))
        self.assertNotEqual(self.render(*TIERED, "--set", "tieredStorage.region=eu-west-2")[1], pod)
        # `--reuse-values` from an older chart has none of these values.
        self.assertEqual(self.render("--set", "tieredStorage=null,podLabels=null,serviceAccountName=null"), self.render())

    def test_chart_serves_the_schema_registry(self) -> None:
        enabled = ["--set", "schemaRegistry.enabled=true"]
        settings, pod = self.render(*enabled)
        self.assertIn("schema.registry.listeners=http://:8081\n", settings)
        self.assertRegex(settings, r"admin.host.names=.*kontiki\.\w+\.svc,")
        self.assertIn({"name": "registry", "containerPort": 8081}, pod["spec"]["containers"][0]["ports"])
        self.assertIn("schema.registry.listeners=https://:8081\n", self.render(*SECURE, *enabled)[0])
        self.assertNotIn("schema.registry", self.render("--set", "schemaRegistry=null")[0])

    def test_chart_schedules_backups(self) -> None:
        schedule = ["--set-json", "tieredStorage.backupIntervalMs=86400000,tieredStorage.backupKeep=7"]
        settings, pod = self.render(*TIERED, *schedule)
        self.assertIn("remote.backup.interval.ms=86400000\nremote.backup.keep=7\n", settings)
        settings_without, pod_without = self.render(*TIERED)
        self.assertNotIn("remote.backup", settings_without)
        self.assertNotEqual(pod, pod_without)
        with self.assertRaisesRegex(AssertionError, "no effect without tieredStorage.url"):
            self.render(*schedule)

    def test_chart_s_bucket_settings_are_valid(self):
        gcs_key = {"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": True}
        aws_keys = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key"}
        azure_keys = {"AZURE_STORAGE_ACCOUNT_NAME": "account", "AZURE_STORAGE_ACCOUNT_KEY": "a2V5"}
        providers = {
            "config.providers": "env",
            "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
            "rsm.config.storage.aws.access.key.id": "id",
            "rsm.config.storage.aws.secret.access.key": "${env:KEY}",
        }
        bucket = {"endpoint": "http://127.0.0.1:1", "credentialsSecret": "bucket"}
        for tier, config, secret in [
            ({**bucket, "url": "s3://logs/prod", "region": "eu-west-1"}, {}, aws_keys),
            ({**bucket, "url": "s3://logs", "credentials": "static"}, providers, {"KEY": "key"}),
            ({**bucket, "url": "az://logs"}, {}, azure_keys),
            ({**bucket, "url": "gs://logs"}, {}, {"KONTIKI_RSM_CONFIG_STORAGE_GCS_CREDENTIALS_JSON": json.dumps(gcs_key)}),
            ({"url": f"file://{tempfile.gettempdir()}", "backupIntervalMs": 3600000, "backupKeep": 7}, {}, {}),
        ]:
            with self.subTest(tier["url"]), tempfile.TemporaryDirectory() as directory:
                file = Path(directory, "server.properties")
                settings, _ = self.render("--set-json", f"tieredStorage={json.dumps(tier)},config={json.dumps(config)}")
                self.assertIn(f"remote.storage.url={tier['url']}\n", settings)
                file.write_text(settings)
                run(BINARY, "config", "check", file, "--data", f"{directory}/data", env=secret)


class Start(unittest.TestCase):
    def setUp(self):
        self.directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, self.directory)

    def start(self, nodes, probe):
        # As in DNS, a name appears only when its container starts.
        for count, node in enumerate(nodes, 1):
            for started in nodes[:count]:
                started.resolve(nodes[:count])
            node.start()
            self.addCleanup(node.stop, signal.SIGKILL)
            eventually([node], lambda: self.assertTrue(node.path("/log").read_text()))
        eventually(nodes, lambda: [probe(node) for node in nodes])

    def exercise(self, nodes, probe, outside=None):
        """Writes a record, brings a killed node back under a new address, and reads from inside and outside."""
        first, last = nodes[0], nodes[-1]
        first.kontiki("topic", "create", "deployed", "--replication-factor", str(len(nodes)))
        first.kontiki("produce", "deployed", "--key", "k", input="before\n")
        first.stop(signal.SIGKILL)
        ip(f"link delete {first.namespace}")
        first.attach()
        for node in nodes:
            node.resolve(nodes)
        first.start()
        eventually(nodes, lambda: (probe(first), last.kontiki("cluster", "status")))
        last.kontiki("produce", "deployed", "--key", "k", input="after\n")
        consume = ["consume", "deployed", "--count", "2"]
        self.assertEqual(last.kontiki(*consume), "before\nafter\n")
        if outside:
            self.assertEqual(run(BINARY, *consume, "--bootstrap", outside), "before\nafter\n")
        eventually(nodes, lambda: last.kontiki("partition", "compare", "deployed"))
        self.assertEqual(last.stop(signal.SIGTERM), 0)

    def test_unit_with_the_sample_configuration(self):
        unit = dict(re.findall(r"^(\w+)=(.*)", Path("deploy/package/kontiki.service").read_text(), re.M))
        node = Container(
            self.directory, "server", unit["ExecStart"].split(), (999, 999), unit["WorkingDirectory"],
            volumes=[f"/var/lib/{unit['StateDirectory']}"], environment={},
            files={"/etc/kontiki/server.properties": Path("deploy/package/server.properties").read_text()},
        )
        self.start([node], healthcheck)
        self.exercise([node], healthcheck)

    def test_unit_with_the_manual_s_secure_example(self):
        unit = dict(re.findall(r"^(\w+)=(.*)", Path("deploy/package/kontiki.service").read_text(), re.M))
        section = Path("docs/security.md").read_text().split("## A production cluster")[1].split("\n## ")[0]
        server, client, commands = re.findall(r"```\w+\n(.*?)```", section, re.S)
        ca, nodes = Authority(Path(self.directory, "ca")), []
        for number in (1, 2, 3):
            host = f"kafka{number}.example.com"
            own = server.replace("node.id=1", f"node.id={number}").replace("//kafka1.", f"//kafka{number}.")
            files = {
                "server.properties": own,
                "admin.properties": client,
                "ca.pem": ca.certificate.read_text(),
                "node.pem": ca.issue("kontiki", [host]).read_text(),
                "secrets.properties": "admin=first-secret\n",
            }
            nodes.append(Container(
                self.directory, host, unit["ExecStart"].split(), (999, 999), unit["WorkingDirectory"],
                volumes=[f"/var/lib/{unit['StateDirectory']}", f"/var/log/{unit['LogsDirectory']}"],
                environment={"KONTIKI_COMMAND_CONFIG": "/etc/kontiki/admin.properties"},
                files={f"/etc/kontiki/{name}": text for name, text in files.items()},
            ))
        self.start(nodes, healthcheck)
        nodes[0].path(f"{unit['WorkingDirectory']}/billing.password").write_text("second-secret\n")
        for command in re.findall(r"^kontiki (.*)", commands, re.M):
            nodes[0].kontiki(*shlex.split(command))
        self.exercise(nodes, healthcheck)
        audit = "".join(node.path("/var/log/kontiki/audit.log").read_text() for node in nodes)
        self.assertIn("billing", audit)
        self.assertNotIn("-secret", audit)

    def test_compose(self):
        project = json.loads(run("docker-compose", "-f", "deploy/compose.yaml", "config", "--format", "json"))
        nodes = []
        for name, service in project["services"].items():
            node = Container(
                self.directory, name, ENTRYPOINT + json.loads(IMAGE["CMD"]), IMAGE_USER, IMAGE["WORKDIR"],
                volumes=[volume["target"] for volume in service["volumes"]], environment=service["environment"], files={},
                families=(4, 6),
            )
            for port in service["ports"]:
                self.assertEqual(port["host_ip"], "127.0.0.1")
                node.publish(int(port["published"]), port["target"])
            nodes.append(node)
        self.start(nodes, healthcheck)
        http_get("http://127.0.0.1:9292/metrics")
        http_get(f"http://{host_port(nodes[0].addresses[1], 9292)}/metrics")
        self.exercise(nodes, healthcheck, outside="127.0.0.1:9092")

    def install_chart(self, *values, secrets=None, families=(4,)):
        objects = list(yaml.safe_load_all(run("helm", "template", "events", *CHART, "--namespace", "data", *values)))
        named = {(item["kind"], item["metadata"]["name"]): item for item in objects}
        spec = named["StatefulSet", "events-kontiki"]["spec"]
        self.assertTrue(named["Service", spec["serviceName"]]["spec"]["publishNotReadyAddresses"])
        pod = spec["template"]["spec"]
        (container,) = pod["containers"]
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        files = mounted_files(pod, named, secrets)
        user = pod["securityContext"]["runAsUser"], pod["securityContext"]["runAsGroup"]
        volumes = [mounts[claim["metadata"]["name"]] for claim in spec["volumeClaimTemplates"]]
        pods = {}
        for name in (f"events-kontiki-{ordinal}" for ordinal in range(spec["replicas"])):
            environment = {
                item["name"]: item.get("value") or {"metadata.name": name}[item["valueFrom"]["fieldRef"]["fieldPath"]]
                for item in container["env"]
            }
            environment = {key: value.replace("$(POD_NAME)", name) for key, value in environment.items()}
            arguments = [re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], word) for word in container["args"]]
            host = f"{name}.{spec['serviceName']}.data.svc.cluster.local"
            pods[name] = Container(
                self.directory, host, ENTRYPOINT + arguments, user, IMAGE["WORKDIR"], volumes, environment, files, families
            )
        for service in (item["spec"] for item in objects if item.get("spec", {}).get("type") == "NodePort"):
            (port,) = service["ports"]
            pods[service["selector"]["statefulset.kubernetes.io/pod-name"]].publish(port["nodePort"], ports[port["targetPort"]])

        def probe(node):
            for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
                request = container[kind]["httpGet"]
                # The kubelet verifies no certificate.
                for own in node.addresses:
                    http_get(f"{request['scheme']}://{host_port(own, ports[request['port']])}{request['path']}", "--insecure")
            self.assertEqual(run(*node.inside(*container["lifecycle"]["preStop"]["exec"]["command"])), "safe\n")

        nodes = list(pods.values())
        self.start(nodes, probe)
        if job := named.get(("Job", "events-kontiki-apply")):
            self.run_job(job["spec"]["template"]["spec"], named, secrets, user, nodes)
        return nodes, probe

    def run_job(self, pod, named, secrets, user, nodes):
        (container,) = pod["containers"]
        environment = {item["name"]: item["value"] for item in container["env"]}
        for source in container.get("envFrom", []):
            environment |= secrets[source["secretRef"]["name"]]
        command, files = ENTRYPOINT + container["args"], mounted_files(pod, named, secrets)
        self.assertIn(f"--wait-for-brokers={len(nodes)}", command)
        job = Container(self.directory, "job", command, user, "/", [], environment, files)
        job.resolve(nodes)
        self.assertIn("Applied 2 changes", run(*job.inside(*command)))

    def test_helm_defaults(self):
        self.exercise(*self.install_chart())

    def test_helm_on_ipv6(self):
        self.exercise(*self.install_chart(families=(6,)))

    def test_helm_on_dual_stack(self):
        self.exercise(*self.install_chart(families=(6, 4)))

    def test_helm_with_a_fourth_broker_extra_settings_and_an_external_listener(self):
        nodes, probe = self.install_chart(*ALL_OPTIONS)
        self.exercise(nodes, probe, outside="127.0.0.1:30090")
        topic = json.loads(http_get(f"http://{nodes[0].address}:9292/v1/topics/deployed"))
        self.assertEqual(len(topic["partitions"]), 4)
        for value in ("172800000", "33554432"):
            self.assertIn(value, json.dumps(topic["configs"]))

    def test_helm_with_security(self):
        ca, password = Authority(Path(self.directory, "ca")), "pass, word=[1]"
        store = ca.issue("kontiki", ["*.events-kontiki-headless.data.svc.cluster.local", "localhost"])
        tls = {"tls-combined.pem": store.read_text(), "ca.crt": ca.certificate.read_text()}
        file = {"topics": [{"name": "t", "configs": {"retention.ms": 172800000}}], "users": [{"name": "u", "password_env": "U"}]}
        applied = ["--set-json", f"apply.file={json.dumps(file)}", "--set", "apply.passwordSecret=users"]
        secrets = {"node-tls": tls, "admin": {"password": password}, "users": {"U": "a long password"}}
        nodes, probe = self.install_chart(*SECURE, *applied, secrets=secrets, families=(4, 6))
        self.exercise(nodes, probe)
        client = write_properties(Path(self.directory, "client.properties"), {
            "bootstrap.servers": "localhost:30190", "security.protocol": "SASL_SSL", "ssl.truststore.location": ca.certificate,
            "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": password,
        })
        self.assertEqual(run(BINARY, "consume", "deployed", "--count", "2", "--command-config", client), "before\nafter\n")
        request = [f"https://{nodes[0].address}:9292/v1/topics", "--insecure"]
        self.assertIn("deployed", http_get(*request, "--user", f"admin:{password}"))
        with self.assertRaisesRegex(AssertionError, "error: 401"):
            http_get(*request)


class Boot(unittest.TestCase):
    """The unit under systemd itself."""

    def boot(self, settings, units=None):
        directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, directory)
        sample = Path("deploy/package/server.properties").read_text()
        machine = Machine(Path(directory), sample + settings, units or {})
        self.addCleanup(machine.stop)
        machine.start()
        return machine

    def test_a_node_starts_once_its_key_store_and_secret_appear(self):
        machine = self.boot(
            "admin.listener=https://127.0.0.1:9292\nssl.keystore.location=/etc/kontiki/node.pem\n"
            "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
            "num.partitions=${file:/etc/kontiki/secret:value}\n"
        )
        store = Authority(machine.root / "ca").issue("node").read_text()
        for name, text in {"secret": "value=2\n", "node.pem": store}.items():
            eventually([machine], lambda name=name: self.assertIn(f"/etc/kontiki/{name}", machine.last_error()))
            eventually([machine], lambda: self.assertEqual(machine.show("kontiki", "ExecMainStatus"), "2"))
            self.assertEqual(machine.show("kontiki", "SubState"), "auto-restart")
            machine.path(f"/etc/kontiki/{name}").write_text(text)
        eventually([machine], lambda: machine.run(*HEALTHCHECK))
        machine.run("systemctl", "stop", "kontiki")
        self.assertEqual(machine.show("kontiki", "Result"), "success")

    def test_a_node_waits_for_a_log_directory_that_is_being_mounted(self):
        machine = self.boot("log.dirs=/var/lib/kontiki/logs,/mnt/disk/logs\n", {
            "mnt-disk.mount": "[Unit]\nDefaultDependencies=no\nWants=device.service\nAfter=device.service\n"
            "[Mount]\nWhat=tmpfs\nWhere=/mnt/disk\nType=tmpfs\n",
            "device.service": "[Service]\nType=oneshot\nExecStart=sh -c 'until [ -e /attached ]; do sleep 0.2; done'\n",
        })
        eventually([machine], lambda: self.assertNotIn(machine.show("kontiki", "SubState"), ("", "dead")))
        self.assertEqual(machine.show("kontiki", "SubState"), "start-pre")
        machine.path("/attached").touch()
        eventually([machine], lambda: machine.run(*HEALTHCHECK))
        machine.run("test", "-d", "/mnt/disk/logs")
        self.assertNotIn("offline", machine.path("/log").read_text())

    def test_the_manual_s_drop_in_retries_until_a_disk_is_mounted_by_hand(self):
        (drop_in,) = re.findall(r"```ini\n(.*?)```", Path("docs/deployment.md").read_text(), re.DOTALL)
        machine = self.boot(
            "log.dirs=/var/lib/kontiki/logs,/mnt/disk/logs\n", {"kontiki.service.d/disk.conf": drop_in.replace("disk1", "disk")}
        )
        eventually([machine], lambda: self.assertEqual(machine.show("kontiki", "SubState"), "auto-restart"))
        machine.run("mount", "-t", "tmpfs", "tmpfs", "/mnt/disk")
        eventually([machine], lambda: machine.run(*HEALTHCHECK))
        machine.run("test", "-d", "/mnt/disk/logs")


if __name__ == "__main__":
    create_network()
    unittest.main()
