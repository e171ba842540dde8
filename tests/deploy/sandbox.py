"""Runs the binary as a container engine would: as PID 1, unprivileged, with its own network and root directory."""

import contextlib
import itertools
import os
import re
import shutil
import socket
import subprocess
import threading
from pathlib import Path

from cluster import BINARY, run

_numbers = itertools.count(2)


def ip(arguments):
    run("ip", *arguments.split())


def create_network():
    assert os.getpid() == 1, "start this through tests/deploy/run, which isolates it from the host"
    os.umask(0o022)
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    ip("link set lo up")
    # Without an address of its own, a bridge borrows a port's, and so changes it as containers come and go.
    ip("link add pods address 02:00:00:00:00:01 up type bridge")
    for family in (4, 6):
        ip(f"address add {with_prefix(address(family, 1))} dev pods")


def address(family, number):
    """Number 1 is the test itself."""
    return f"192.0.2.{number}" if family == 4 else f"2001:db8::{number}"


def with_prefix(host):
    return f"{host}/64 nodad" if ":" in host else f"{host}/24"


def host_port(host, port):
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Container:
    """Only `volumes` are writable. `name` is the DNS name by which other containers reach this one.

    It has an address of each of the IP `families`. The first is the one in DNS.
    """

    def __init__(self, parent, name, command, user, workdir, volumes, environment, files, families=(4,)):
        self.root = Path(parent, name)
        self.name, self.command, self.workdir, self.environment = name, command, workdir, environment
        self.uid, self.gid = user
        self.process, self.families = None, families
        # The image has curl for its health check and for the chart's preStop hook.
        for name, program in {"kontiki": BINARY, "curl": shutil.which("curl")}.items():
            self.add_program(program, f"/usr/bin/{name}")
        # The loader finds libraries outside its default directories only through this file.
        shutil.copy("/etc/ld.so.cache", self.path("/etc/ld.so.cache"))
        self.path("/proc").mkdir()
        for path, text in {"/etc/nsswitch.conf": "hosts: files\n", **files}.items():
            self.path(path).write_text(text)
        for volume in volumes:
            self.path(f"{volume}/lost+found").mkdir(mode=0o700)
            os.chown(self.path(volume), *user)
        self.attach()

    def add_program(self, program, inside):
        for library in re.findall(r"(/\S+) \(0x", run("ldd", program)):
            shutil.copy(library, self.path(library))
        shutil.copy(program, self.path(inside))

    def path(self, inside):
        path = self.root / inside.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def attach(self):
        """Creates a network namespace with a new address."""
        number = next(_numbers)
        self.addresses = [address(family, number) for family in self.families]
        self.namespace, self.address = f"pod{number}", self.addresses[0]
        ip(f"netns add {self.namespace}")
        ip(f"link add {self.namespace} master pods up type veth peer eth0 netns {self.namespace}")
        steps = [f"address add {with_prefix(own)} dev eth0" for own in self.addresses]
        for step in (*steps, "link set eth0 up", "link set lo up"):
            ip(f"-n {self.namespace} {step}")

    def resolve(self, containers):
        lines = "".join(f"{other.address} {other.name}\n" for other in containers)
        self.path("/etc/hosts.new").write_text(f"127.0.0.1 localhost\n{lines}")
        self.path("/etc/hosts.new").rename(self.path("/etc/hosts"))

    def inside(self, *command):
        return [
            "ip", "netns", "exec", self.namespace,
            "env", "-i", *(f"{name}={value}" for name, value in self.environment.items()),
            shutil.which("unshare"), "--pid", "--fork", "--mount-proc", f"--root={self.root}", f"--wd={self.workdir}",
            f"--setuid={self.uid}", f"--setgid={self.gid}", *command,
        ]

    def kontiki(self, *arguments, **options):
        return run(*self.inside("/usr/bin/kontiki", *arguments), **options)

    def start(self):
        with self.path("/log").open("a") as log:
            self.process = subprocess.Popen(
                self.inside(*self.command), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )

    def stop(self, signal):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal)
        return self.process.wait(timeout=120)

    def publish(self, published, port):
        """Forwards a loopback port of the test's namespace to this container."""
        listener = socket.create_server(("127.0.0.1", published))

        def copy(source, sink):
            with contextlib.suppress(OSError):
                while chunk := source.recv(65536):
                    sink.sendall(chunk)
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        def forward(client):
            with contextlib.suppress(OSError), client, socket.create_connection((self.address, port)) as server:
                threading.Thread(target=copy, args=(client, server), daemon=True).start()
                copy(server, client)

        def accept():
            while True:
                threading.Thread(target=forward, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
