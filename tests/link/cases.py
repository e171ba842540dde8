"""Runs the named cases, or all, one after the other. A failed case keeps its logs and data."""

import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

from formats import formats
from jobs import flink, streams
from move import move
from secured import secured
from staged import staged

CASES: dict[str, Callable[[Path], None]] = {
    "4.4": partial(move, "4.4"),
    "3.9": partial(move, "3.9"),
    "2.8": partial(move, "2.8"),
    "formats": formats,
    "secured": secured,
    "staged": staged,
    "streams": streams,
    "flink": flink,
}


def passes(name: str) -> bool:
    root, start = Path(tempfile.mkdtemp(prefix=f"kontiki-link-{name}.")), time.monotonic()
    print(f"== {name}", flush=True)
    try:
        CASES[name](root)
    except Exception:  # noqa: BLE001 - the other cases still run
        traceback.print_exc()
        print(f"== {name} FAILED; logs and data are in {root}", flush=True)
        return False
    shutil.rmtree(root)
    print(f"== {name} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def main(names: list[str]) -> str | None:
    if unknown := [it for it in names if it not in CASES]:
        return f"link-test: no case {unknown[0]!r}; choose from: {' '.join(CASES)}"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if failed := [it for it in names if not passes(it)]:
        return f"link-test: failed: {' '.join(failed)}"
    print(f"link-test: passed: {' '.join(names)}")
    return None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or list(CASES)))
