"""A TCP proxy on loopback that makes a server seem far away."""

import socket
import time
from contextlib import suppress
from queue import SimpleQueue
from threading import Thread
from typing import Self


class Distance:
    """Delays the bytes of each direction by half of `round_trip` seconds."""

    def __init__(self, server: str) -> None:
        self.port, self.round_trip = int(server.rpartition(":")[2]), 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.listener.close()

    def _accept(self) -> None:
        while self.listener.fileno() >= 0:
            with suppress(OSError):
                ends = (
                    self.listener.accept()[0],
                    socket.create_connection(("127.0.0.1", self.port)),
                )
                for sender, receiver in (ends, ends[::-1]):
                    receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    queue: SimpleQueue[tuple[float, bytes]] = SimpleQueue()
                    Thread(target=self._read, args=(sender, queue), daemon=True).start()
                    Thread(target=self._write, args=(receiver, queue), daemon=True).start()

    def _read(self, sender: socket.socket, queue: SimpleQueue[tuple[float, bytes]]) -> None:
        with suppress(OSError):
            while data := sender.recv(1 << 20):
                queue.put((time.monotonic() + self.round_trip / 2, data))
        queue.put((0, b""))

    def _write(self, receiver: socket.socket, queue: SimpleQueue[tuple[float, bytes]]) -> None:
        with suppress(OSError):
            for due, data in iter(queue.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                receiver.sendall(data)
            receiver.shutdown(socket.SHUT_WR)
