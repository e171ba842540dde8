"""Hosts in network namespaces on one bridge. The namespaces have no names, and end with their processes."""

import ctypes
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

from cluster import run

CLONE_NEWNET = 0x40000000
SUBNET = "10.0.0"
CLIENTS = f"{SUBNET}.254"
MTU = 9000


def host_name(node: int) -> str:
    return f"node-{node}.test"


class Network:
    """Moves the calling thread to a new namespace, which has the bridge and no other route."""

    def __init__(self, nodes: Iterable[int], names: Path) -> None:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
            raise OSError(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
        self.names = names
        self.address: dict[int, str] = {}
        self.holders: dict[int, subprocess.Popen[bytes]] = {}
        self.ip(
            "link set lo up",
            f"link add hub address 02:00:00:00:00:01 mtu {MTU} up type bridge",
            f"address add {CLIENTS}/24 dev hub",
        )
        for node in nodes:
            self._add_host(node)

    def _add_host(self, node: int) -> None:
        command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not (holder.stdout and holder.stdout.readline()):
            raise OSError(f"cannot create the network namespace of node {node}")
        self.holders[node] = holder
        self.ip(
            f"link add port{node} mtu {MTU} type veth peer eth0 mtu {MTU} netns {holder.pid}",
            f"link set port{node} master hub up",
        )
        self.ip("link set lo up", "link set eth0 up", node=node)
        self.set_address(node, node)

    def close(self) -> None:
        for holder in self.holders.values():
            holder.communicate()

    def inside(self, node: int) -> list[str]:
        return ["nsenter", "--net", "--target", str(self.holders[node].pid)]

    def ip(self, *lines: str, node: int | None = None) -> None:
        run(
            *(self.inside(node) if node else []), "ip", "-batch", "-", input="\n".join(lines) + "\n"
        )

    def set_address(self, node: int, last_byte: int) -> None:
        address = self.address[node] = f"{SUBNET}.{last_byte}"
        self.ip("address flush dev eth0", f"address add {address}/24 dev eth0", node=node)
        (self.names / "next").write_text(address)
        (self.names / "next").rename(self.names / host_name(node))

    def sent_by(self, nodes: Iterable[int]) -> str:
        return f"ip saddr {{ {', '.join(self.address[it] for it in nodes)} }}"

    def drop(self, receivers: Iterable[int], match: str = "", verdict: str = "drop") -> None:
        """Filters at the receiver, because a sender's kernel would report the loss to its socket."""
        chain = f"type filter hook input priority 0; iifname eth0 {match} {verdict};"
        for node in receivers:
            run(*self.inside(node), "nft", f"table ip faults {{ chain input {{ {chain} }}; }}")

    def cut(self, node: int, others: list[int], match: str = "") -> None:
        self.drop([node], f"{self.sent_by(others)} {match}")
        self.drop(others, f"{self.sent_by([node])} {match}")

    def plug(self, node: int, *, connected: bool) -> None:
        """The host keeps its carrier, as behind a failed switch."""
        self.ip(f"link set port{node} {'master hub' if connected else 'nomaster'}")

    def set_tracking(self, setting: str, value: int) -> None:
        path = f"/proc/sys/net/netfilter/nf_conntrack_tcp_{setting}"
        for node in self.holders:
            run(*self.inside(node), "tee", path, input=str(value))

    def limit(self, node: int, rate: str) -> None:
        run(*f"tc qdisc replace dev port{node} root tbf rate {rate} burst 64k latency 50ms".split())

    def repair(self) -> None:
        for node in self.holders:
            run(*self.inside(node), "nft", "table ip faults; delete table ip faults")
            run("tc", "qdisc", "replace", "dev", f"port{node}", "root", "pfifo")
            self.plug(node, connected=True)
