"""Measures the table of clients under a million client ids, and times `client list` and `group list --lag`.

BIN names the binary. The nodes do not flush, which only shortens the set-up.
"""

import argparse
import contextlib
import http.client
import json
import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from cluster import BINARY, DEADLINE, Nodes, free_port, run
from protocol import NULL_TEXT, Connection, Refused, Response, batch, sized
from wire import array, text

ROUNDS = 5
CLIENT_IDS = (100_000, 1_000_000)
# One principal gets a quarter of a broker's table.
USERS = ("ann", "bob", "cy", "dee")
# The requests that a connection sends before it reads their responses.
WINDOW = 250
GROUPS, PARTITIONS = 1000, 100
SETTINGS = ("--set", "log.durability=page-cache", "--set", f"node.memory.bytes={2 << 30}")
PRODUCE, OFFSET_COMMIT, FIND_COORDINATOR, SASL_HANDSHAKE, SASL_AUTHENTICATE = 0, 8, 10, 17, 36


def cli(nodes: Nodes, command: str) -> str:
    return run(BINARY, *command.split(), "--bootstrap", nodes.bootstrap(), "--timeout", "60")


def print_time(nodes: Nodes, command: str, size: str) -> None:
    times = []
    for _ in range(ROUNDS):
        start = time.monotonic()
        cli(nodes, command)
        times.append((time.monotonic() - start) * 1000)
    median = statistics.median(times)
    print(f"`{command}` with {size}: {median:.0f} ms in the median, at most {max(times):.0f} ms")


def metric(nodes: Nodes, name: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(nodes.admin[1], timeout=DEADLINE)) as admin:
        admin.request("GET", "/metrics")
        lines = admin.getresponse().read().decode().splitlines()
    (value,) = (line.split()[1] for line in lines if line.startswith(f"{name} "))
    return int(float(value))


def produce_body(partitions: Iterable[int], records: bytes, acks: int) -> bytes:
    rows = array(struct.pack(">i", it) + sized(records) for it in partitions)
    return NULL_TEXT + struct.pack(">hi", acks, 60_000) + array([text("t") + rows])


def check_partitions(response: Response, rest: int) -> None:
    """Raises the first error in a response about one topic, in which `rest` bytes follow each error code."""
    for _ in range(response.first_topic().number(4)):
        response.skip(4).check().skip(rest)


def log_in(address: str, user: str) -> Connection:
    connection = Connection(address, DEADLINE)
    connection.call(SASL_HANDSHAKE, 1, text("PLAIN")).check()
    connection.call(SASL_AUTHENTICATE, 0, sized(f"\0{user}\0{user}-secret".encode())).check()
    return connection


def produce_as(connections: list[Connection], ids: Sequence[int], records: bytes) -> None:
    """Sends one Produce request for each client id."""
    head, body = struct.pack(">hhi", PRODUCE, 3, 1), produce_body([0], records, acks=1)
    step = WINDOW * len(connections)
    for first in range(0, len(ids), step):
        shares = [ids[first : first + step][n :: len(connections)] for n in range(len(connections))]
        for connection, share in zip(connections, shares, strict=True):
            connection.socket.sendall(b"".join(sized(head + text(f"app-{it}-x") + body) for it in share))
        for connection, share in zip(connections, shares, strict=True):
            for _ in share:
                check_partitions(connection.receive(), 16)


def start_with_users(nodes: Nodes) -> list[Connection]:
    """Starts one node with the topic `t`. Returns a connection for each user."""
    address = f"127.0.0.1:{free_port()}"
    nodes.more_listeners = {1: f"SASL_PLAINTEXT://{address}"}
    users = " ".join(f'user_{it}="{it}-secret"' for it in USERS)
    module = f"org.apache.kafka.common.security.plain.PlainLoginModule required {users};"
    jaas = f"listener.name.sasl_plaintext.plain.sasl.jaas.config={module}"
    nodes.start(1, *SETTINGS, "--set", "sasl.enabled.mechanisms=PLAIN", "--set", jaas)
    nodes.eventually(cli, nodes, "topic create t --partitions 1")
    return [log_in(address, it) for it in USERS]


def measure_memory(nodes: Nodes, scale: float, *, distinct: bool) -> int:
    """Returns the bytes sent. Unless the ids are `distinct`, the growth is that of the log alone."""
    connections, records, sent = start_with_users(nodes), batch(b"x"), 0
    for count in (0, *(round(it * scale) for it in CLIENT_IDS)):
        produce_as(connections, range(sent, count) if distinct else [0] * (count - sent), records)
        sent, resident = count, metric(nodes, "process_resident_memory_bytes")
        what = "client ids" if distinct else "requests of one client id"
        print(f"{count:,} {what}: {resident / 1e6:.1f} MB resident")
    return sent * len(records)


def measure_listing(nodes: Nodes, sent: int) -> bool:
    """Returns whether the bytes of the clients add up."""
    clients = json.loads(cli(nodes, "client list --output json"))["clients"]
    listed: int = sum(it["bytes_in"]["total"] for it in clients)
    produced = metric(nodes, "kontiki_broker_produced_bytes_total")
    is_exact = listed == produced == sent
    verdict = "exact" if is_exact else "NOT EXACT"
    print(f"bytes: {listed:,} in the list, {produced:,} in the metric, {sent:,} sent: {verdict}")
    for command in "client list", "client list --output json":
        print_time(nodes, command, f"{len(clients):,} entries on one node")
    return is_exact


def fill_topic(nodes: Nodes, brokers: dict[int, Connection], batches: int) -> None:
    nodes.eventually(cli, nodes, f"topic create t --partitions {PARTITIONS}")
    leaders = {index: it.leader for index, it in brokers[1].partitions("t").items()}
    for _ in range(batches):
        for node, broker in brokers.items():
            led = (index for index, leader in leaders.items() if leader == node)
            check_partitions(broker.call(PRODUCE, 3, produce_body(led, batch(b"x"), acks=-1)), 16)


def commit(brokers: dict[int, Connection], group: str, offsets: list[int]) -> None:
    """Raises AssertionError while the coordinator is not ready."""
    head = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">q", -1)
    rows = array(struct.pack(">iq", *it) + text("") for it in enumerate(offsets))
    try:
        coordinator = brokers[1].call(FIND_COORDINATOR, 0, text(group)).check().number(4)
        check_partitions(brokers[coordinator].call(OFFSET_COMMIT, 2, head + array([text("t") + rows])), 0)
    except Refused as error:
        raise AssertionError(f"{group}: {error}") from error


def check_brokers_are_active(nodes: Nodes) -> None:
    rows = cli(nodes, "broker list").splitlines()
    assert sum(it.split()[1:2] == ["active"] for it in rows) == len(nodes.voters), rows


def measure_lag(nodes: Nodes, scale: float) -> None:
    for node in nodes.voters:
        nodes.start(node, *SETTINGS)
    nodes.eventually(check_brokers_are_active, nodes)
    brokers = {node: Connection(address, DEADLINE) for node, address in nodes.client.items()}
    # Each group is at another batch in a partition, so that no lookup serves two offsets.
    count = max(round(GROUPS * scale), 1)
    fill_topic(nodes, brokers, count)
    lags = {}
    for n in range(count):
        offsets = [(n + 37 * partition) % count for partition in range(PARTITIONS)]
        nodes.eventually(commit, brokers, f"group-{n}", offsets)
        lags[f"group-{n}"] = sum(count - it for it in offsets)
    print_time(nodes, "group list --lag", f"{count * PARTITIONS:,} offsets of {count:,} groups on three nodes")
    groups = json.loads(cli(nodes, "group list --lag --output json"))
    assert {it["name"]: it["lag"] for it in groups} == lags, "a lag is wrong or unknown"
    assert all(it["backlog"] and it["backlog"]["age_ms"] for it in groups), "an age is unknown"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the client ids and the groups")
    scale = parser.parse_args().scale
    with tempfile.TemporaryDirectory() as root, Nodes(Path(root), 1, voters=[1]) as nodes:
        measure_memory(nodes, scale, distinct=False)
    with tempfile.TemporaryDirectory() as root, Nodes(Path(root), 1, voters=[1]) as nodes:
        is_exact = measure_listing(nodes, measure_memory(nodes, scale, distinct=True))
    with tempfile.TemporaryDirectory() as root, Nodes(Path(root), 3) as nodes:
        measure_lag(nodes, scale)
    if not is_exact:
        sys.exit("bench-usage: the bytes of the clients do not add up")


if __name__ == "__main__":
    main()
