"""Boots this machine's systemd in a container, with Kontiki's unit and none of the machine's own."""

import os
import shutil
import subprocess
from pathlib import Path

from cluster import BINARY, run

# The namespace sees only its own control group, and cannot change the kernel's settings.
BOOT = """
set -e
echo 0 >"$GROUP/cgroup.procs"
exec unshare --cgroup --mount --pid --net --uts --ipc --kill-child sh -ec '
  mount --bind "$ROOT" "$ROOT"
  cd "$ROOT"
  mount --bind -o ro /usr usr
  mount -t overlay -o "lowerdir=$ROOT/programs:/usr/bin" overlay usr/bin
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom tty ptmx; do cp -a /dev/$device dev; done
  pivot_root . old
  umount --lazy /old
  mount --make-rshared /
  exec env -i container=test SYSTEMD_UNIT_PATH=/units \\
    setpriv --bounding-set=-sys_boot,-sys_module,-sys_time /lib/systemd/systemd'
"""


class Machine:
    """`units` are started at boot beside Kontiki's, in no order."""

    name = "systemd"

    def __init__(self, directory, settings, units):
        self.directory, self.root = directory, directory / "root"
        for name in ("usr", "proc", "sys", "dev", "run", "tmp", "old", "var/lib", "var/log", "mnt/disk"):
            self.path(name).mkdir()
        for name in ("bin", "sbin", "lib", "lib64"):
            self.path(name).symlink_to(f"usr/{name}")
        shutil.copy(BINARY, self.path("/programs/kontiki"))
        wanted = " ".join(["kontiki.service", *(name for name in units if name.endswith(".mount"))])
        units = units | {f"{name}.target": "[Unit]\nDefaultDependencies=no\n" for name in ("sysinit", "basic")}
        files = {f"/units/{name}": text for name, text in units.items()} | {
            "/units/default.target": f"[Unit]\nWants={wanted}\n",
            "/units/kontiki.service": Path("deploy/package/kontiki.service").read_text(),
            "/units/kontiki.service.d/log.conf": "[Service]\nStandardOutput=append:/log\n",
            "/etc/kontiki/server.properties": settings,
            "/etc/passwd": "root:x:0:0::/:/bin/sh\nkontiki:x:999:999::/var/lib/kontiki:/bin/false\n",
            "/etc/group": "root:x:0:\nkontiki:x:999:\n",
            "/etc/machine-id": f"{os.urandom(16).hex()}\n",
            "/log": "",
        }
        for path, text in files.items():
            self.path(path).write_text(text)
        hierarchy = run("findmnt", "--first-only", "--noheadings", "--types=cgroup2", "--output=TARGET").strip()
        own = Path("/proc/self/cgroup").read_text().split("0::")[-1].strip()
        self.group = Path(hierarchy + own, f"kontiki-test-{directory.name}")

    def path(self, inside):
        path = self.root / inside.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def start(self):
        self.group.mkdir()
        environment = os.environ | {"GROUP": str(self.group), "ROOT": str(self.root)}
        with self.path("/log").open("a") as log:
            self.process = subprocess.Popen(
                ["sh", "-c", BOOT], env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def init(self):
        """The process id of systemd."""
        pid = self.process.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().strip()
        assert children and Path(f"/proc/{children}/comm").read_text() == "systemd\n", "systemd has not started"
        return children

    def stop(self):
        if self.process.poll() is None:
            # `unshare` exits only after every process of the namespace.
            run("sh", "-c", f"kill -9 {self.init()}")
        self.process.wait()
        for group, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(group)

    def run(self, *command):
        return run("nsenter", "--target", self.init(), "--mount", "--net", "--pid", *command)

    def show(self, unit, name):
        return self.run("systemctl", "show", "--value", "--property", name, unit).strip()

    def last_error(self):
        return self.path("/log").read_text().rpartition("error: ")[2]
