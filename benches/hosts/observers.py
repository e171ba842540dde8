"""Clients that record when each partition served them, and a poller of `kontiki cluster status`."""

import json
import os
import select
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Any

from hosts import Hosts, Kontiki
from programs import client_command
from protocol import Connection, Partition, batch, produce

Times = list[list[float]]
"""For each partition, when it served a client."""

WRITE_INTERVAL, POLL_INTERVAL = 1 / 7, 0.1


class Observer:
    def __init__(self) -> None:
        self.stopped = threading.Event()

    def spawn(self, task: Callable[[], None]) -> None:
        threading.Thread(target=task, daemon=True).start()

    def close(self) -> None:
        self.stopped.set()


class Ideal(Observer):
    """Has one write in flight per partition, and abandons it as soon as any broker names a new leader."""

    def __init__(self, hosts: Hosts, topic: str, partitions: int) -> None:
        super().__init__()
        self.hosts, self.topic = hosts, topic
        self.views: dict[int, dict[int, Partition]] = {node: {} for node in hosts.brokers}
        self.wrote: Times = [[] for _ in range(partitions)]
        self.latencies: list[list[float]] = [[] for _ in range(partitions)]
        for node in hosts.brokers:
            self.spawn(partial(self._watch, node))
        for partition in range(partitions):
            self.spawn(partial(self._write, partition))

    def is_in_sync(self) -> bool:
        return all(
            view and all(it.leader > 0 and len(it.isr) == len(it.replicas) for it in view.values())
            for view in self.views.values()
        )

    def leader(self, partition: int) -> int:
        known = [view[partition] for view in self.views.values() if partition in view]
        return max(((it.leader_epoch, it.leader) for it in known), default=(0, -1))[1]

    def _watch(self, node: int) -> None:
        while not self.stopped.wait(POLL_INTERVAL):
            with suppress(OSError), closing(self.hosts.connect(node, 1)) as connection:
                while not self.stopped.is_set():
                    self.views[node] = connection.partitions(self.topic)
                    time.sleep(POLL_INTERVAL)
            self.views[node] = {}

    def _write(self, partition: int) -> None:
        frame, began = produce(self.topic, partition, batch(os.urandom(2000))), time.monotonic()
        while not self.stopped.wait(POLL_INTERVAL / 2):
            if (leader := self.leader(partition)) < 0:
                continue
            with suppress(OSError), closing(self.hosts.connect(leader, 0.3)) as connection:
                # Otherwise the kernel's back-off would outlast a repair.
                connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 2000)
                while self._send(connection, frame, partition, leader):
                    now = time.monotonic()
                    self.latencies[partition].append(now - began)
                    self.wrote[partition].append(now)
                    time.sleep(max(0, began + WRITE_INTERVAL - now))
                    began = time.monotonic()

    def _send(self, connection: Connection, frame: bytes, partition: int, leader: int) -> bool:
        connection.socket.sendall(frame)
        route = (leader, connection.socket.getpeername()[0])
        while not self.stopped.is_set():
            if select.select([connection.socket], [], [], POLL_INTERVAL / 2)[0]:
                connection.receive().first_partition().check()
                return True
            if route != (self.leader(partition), self.hosts.network.address[leader]):
                break
        return False


class Stock(Observer):
    """A program in clients/, which gets BOOTSTRAP, TOPIC and PARTITIONS as variables.

    It writes 2 KB to each partition seven times a second, and reads all partitions without a group.
    It prints `wrote`, `failed` or `read` with the partition, and ends when its input closes.
    """

    def __init__(self, hosts: Hosts, client: str, topic: str, partitions: int) -> None:
        super().__init__()
        self.events: dict[str, Times] = {
            event: [[] for _ in range(partitions)] for event in ("wrote", "read", "failed")
        }
        variables = [f"BOOTSTRAP={hosts.bootstrap}", f"TOPIC={topic}", f"PARTITIONS={partitions}"]
        command, pipe = [*hosts.preload, *variables, *client_command(client)], subprocess.PIPE
        with (hosts.out / f"{client}.log").open("w") as log:
            self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True)
        self.spawn(self._listen)

    def _listen(self) -> None:
        for line in self.process.stdout or ():
            event, partition = line.split()
            self.events[event][int(partition)].append(time.monotonic())

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Status(Observer):
    def __init__(self, hosts: Kontiki) -> None:
        super().__init__()
        self.answers: list[tuple[float, dict[str, Any]]] = []
        self.spawn(partial(self._poll, hosts))

    def _poll(self, hosts: Kontiki) -> None:
        started = time.monotonic()
        with (hosts.out / "status.log").open("w") as log:
            while not self.stopped.wait(1):
                answer = hosts.ask("cluster", "status")
                self.answers.append((time.monotonic(), answer))
                print(f"{time.monotonic() - started:.1f}", json.dumps(answer), file=log, flush=True)
