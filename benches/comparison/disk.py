"""Bare writers on the brokers' file system: its limit, its stalls, and a noisy neighbour."""

import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

# Start and end of a write, on the monotonic clock.
Span = tuple[float, float]


def limit_mb_s(directory: Path, writers: int, seconds: int) -> float:
    """The rate of each of several writers that append 4 MiB and sync."""
    block = os.urandom(4 << 20)

    def append(_: int) -> float:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            start = time.monotonic()
            while (elapsed := time.monotonic() - start) < seconds:
                file.write(block)
                os.fdatasync(file)
            return file.tell() / elapsed / 1e6

    os.sync()
    with ThreadPoolExecutor(writers) as pool:
        return sum(pool.map(append, range(writers))) / writers


@contextmanager
def rewriting(
    directory: Path, size: int, pause: float, finish: Callable[[int], None] = lambda _: None
) -> Iterator[list[Span]]:
    """Overwrites a file again and again in the background, and calls `finish` after each write."""
    spans: list[Span] = []
    stop, block = threading.Event(), bytes(size)

    def repeat(descriptor: int) -> None:
        while not stop.wait(pause):
            start = time.monotonic()
            os.pwrite(descriptor, block, 0)
            finish(descriptor)
            spans.append((start, time.monotonic()))

    with tempfile.TemporaryFile(dir=directory) as file, ThreadPoolExecutor(1) as pool:
        file.write(block)
        file.flush()
        finish(file.fileno())
        writer = pool.submit(repeat, file.fileno())
        try:
            yield spans
        finally:
            stop.set()
            writer.result()


def stalls(spans: list[Span], start: float, end: float) -> dict[str, float]:
    """The p99 and maximum of the writes that overlap a period."""
    times = sorted((last - first) * 1e3 for first, last in spans if last > start and first < end)
    if not times:
        return {}
    return {"disk_p99_ms": times[len(times) * 99 // 100], "disk_max_ms": times[-1]}
