"""Runs the OCI archive IMAGE with runc. The files, user and entry point are the image's own."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
SCRATCH = Path(tempfile.mkdtemp())
BUNDLE = SCRATCH / "bundle"
VOLUME = "/var/lib/kontiki"
DEADLINE = 120


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=DEADLINE, check=False
    )
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def ip(arguments: str) -> None:
    run("ip", *arguments.split())


def setUpModule() -> None:
    unittest.addModuleCleanup(shutil.rmtree, SCRATCH)
    assert os.getpid() == 1, "start this through tests/image/run, which isolates it from the host"
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    ip("link add nodes up type bridge")
    layout = SCRATCH / "layout"
    layout.mkdir()
    run("tar", "-C", layout, "-xf", os.environ["IMAGE"])
    (tag,) = run("umoci", "list", "--layout", layout).split()
    run("umoci", "unpack", "--image", f"{layout}:{tag}", BUNDLE)


class Container:
    """Has its own network and volume, a read-only root file system and no capabilities."""

    def __init__(self, number: int, settings: dict[str, str]) -> None:
        self.name = f"kontiki-image-test-{number}-{SCRATCH.name}"
        self.directory = SCRATCH / str(number)
        self.directory.mkdir()
        link = f"node{number}"
        ip(f"netns add {link}")
        ip(f"link add {link} master nodes up type veth peer eth0 netns {link}")
        ip(f"-n {link} address add 192.0.2.{number}/24 dev eth0")
        for device in ("eth0", "lo"):
            ip(f"-n {link} link set {device} up")
        # As in Docker, a new volume is a copy of the image's directory, with its owner.
        run("cp", "-a", f"{BUNDLE}/rootfs{VOLUME}", self.directory / "volume")
        hosts = "".join(f"192.0.2.{it} kontiki-{it}\n" for it in (1, 2, 3))
        (self.directory / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}")

        # umoci has converted the image's configuration.
        spec = json.loads((BUNDLE / "config.json").read_text())
        spec["root"] = {"path": str(BUNDLE / "rootfs"), "readonly": True}
        spec["process"] |= {"terminal": False, "capabilities": {}, "rlimits": []}
        spec["process"]["env"] += [f"{name}={value}" for name, value in settings.items()]
        (volume,) = (it for it in spec["mounts"] if it["destination"] == VOLUME)
        volume |= {"type": "bind", "source": "volume", "options": ["bind"]}
        spec["mounts"] += [
            {"destination": "/etc/hosts", "source": "hosts", "options": ["bind", "ro"]},
            {"destination": "/tmp", "type": "tmpfs", "source": "tmpfs"},
        ]
        (network,) = (it for it in spec["linux"]["namespaces"] if it["type"] == "network")
        network["path"] = f"/run/netns/{link}"
        (self.directory / "config.json").write_text(json.dumps(spec))

    def start(self) -> None:
        with (self.directory / "log").open("a") as log:
            command = ["runc", "run", "--bundle", str(self.directory), self.name]
            self.runc = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, signal: str) -> int:
        if self.runc.poll() is None:
            run("runc", "kill", self.name, signal)
        return self.runc.wait(DEADLINE)

    def exec(self, *command: str, stdin: str = "") -> str:
        return run("runc", "exec", self.name, *command, stdin=stdin)

    def is_healthy(self) -> bool:
        """The OCI format has no health check, so this takes the Containerfile's."""
        (check,) = re.findall(r"HEALTHCHECK .* CMD (.*)", (DEPLOY / "Containerfile").read_text())
        return self.exec(*json.loads(check)) == "ready\n"


def wait(nodes: list[Container], condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + DEADLINE
    while True:
        try:
            assert condition()
            return
        except AssertionError as error:
            if time.monotonic() > deadline or any(it.runc.poll() is not None for it in nodes):
                logs = "\n".join((it.directory / "log").read_text()[-3000:] for it in nodes)
                raise AssertionError(f"{error}\n{logs}") from None
            time.sleep(0.5)


class Image(unittest.TestCase):
    def start(self, *nodes: Container) -> None:
        for node in nodes:
            node.start()
            self.addCleanup(node.stop, "KILL")
        wait(list(nodes), lambda: all(node.is_healthy() for node in nodes))

    def test_one_node(self) -> None:
        node = Container(9, {"KONTIKI_NODE_ID": "1"})
        self.start(node)
        self.assertEqual(node.exec("readlink", "/proc/1/exe"), "/usr/bin/kontiki\n")
        self.assertEqual(node.exec("stat", "-c", "%u:%g", "/proc/1"), "10001:10001\n")
        self.assertTrue(any((node.directory / "volume").iterdir()))
        self.assertIn("libgssapi_krb5.so.2", node.exec("/sbin/ldconfig", "-p"))
        for file in ("LICENSE", "THIRD-PARTY-NOTICES"):
            node.exec("test", "-s", f"/usr/share/doc/kontiki/{file}")
        node.exec("test", "-s", "/etc/ssl/certs/ca-certificates.crt")
        # The tools of the chart's updater.
        node.exec("bash", "-c", "hash awk curl date grep rm sleep && type -P test")
        self.assertEqual(node.stop("TERM"), 0)

    def test_a_record_survives_the_kill_of_its_leader(self) -> None:
        voters = ",".join(f"{it}@kontiki-{it}:9192" for it in (1, 2, 3))
        nodes = {
            number: Container(number, {
                "KONTIKI_NODE_ID": str(number),
                "KONTIKI_CONTROLLER_QUORUM_VOTERS": voters,
                "KONTIKI_LISTENERS": "PLAINTEXT://:9092",
                "KONTIKI_ADVERTISED_LISTENERS": f"PLAINTEXT://kontiki-{number}:9092",
                "KONTIKI_ALLOW_UNAUTHENTICATED_LISTENERS": "true",
            })
            for number in (1, 2, 3)
        }
        everyone = list(nodes.values())
        self.start(*everyone)
        nodes[1].exec("kontiki", "topic", "create", "t", "--partitions=1", "--replication-factor=3")
        nodes[1].exec("kontiki", "produce", "t", stdin="before\n")
        topic = json.loads(nodes[1].exec("curl", "-fsS", "http://127.0.0.1:9292/v1/topics/t"))
        leader = nodes.pop(topic["partitions"][0]["leader"])
        survivor, _ = nodes.values()

        self.assertEqual(leader.stop("KILL"), 137)
        self.assertEqual(survivor.exec("kontiki", "consume", "t", "--count=1"), "before\n")
        survivor.exec("kontiki", "produce", "t", stdin="after\n")

        leader.start()
        in_sync = ["curl", "-fsS", "http://127.0.0.1:9292/readyz?in_sync=true"]
        wait(everyone, lambda: leader.exec(*in_sync))
        wait(everyone, lambda: leader.exec("kontiki", "partition", "compare", "t"))
        self.assertEqual(leader.exec("kontiki", "consume", "t", "--count=2"), "before\nafter\n")
        self.assertEqual(leader.stop("TERM"), 0)


if __name__ == "__main__":
    unittest.main()
