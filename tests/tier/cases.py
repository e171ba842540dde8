"""Runs the named cases and steps, or all. A failed case keeps its logs and data."""

import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

from oracle import beside_kafka
from stage import directory, started
from steps import STEPS
from stores import azurite, seaweedfs

STORES = {it.__name__: it for it in (seaweedfs, azurite, directory)}
CASES = [*STORES, "kafka"]


def passes(name: str, check: Callable[[], object]) -> bool:
    start = time.monotonic()
    print(f"== {name}", flush=True)
    try:
        check()
    except Exception:  # noqa: BLE001 - the others still run
        traceback.print_exc()
        print(f"== {name} FAILED", flush=True)
        return False
    print(f"== {name} passed in {time.monotonic() - start:.0f} s", flush=True)
    return True


def on_store(name: str, steps: list[str], root: Path) -> None:
    with started(root, STORES[name]) as stage:
        failed = [it for it in steps if not passes(f"{name} {it}", partial(STEPS[it], stage))]
    assert not failed, f"failed steps: {' '.join(failed)}"


def main(names: list[str]) -> str | None:
    if unknown := [it for it in names if it not in (*CASES, *STEPS)]:
        return (
            f"tier-test: no case or step {unknown[0]!r}; choose from: {' '.join([*CASES, *STEPS])}"
        )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    steps = [it for it in STEPS if it in names] or list(STEPS)
    cases = [it for it in CASES if it in names] or list(STORES if names else CASES)
    failed = []
    for name in cases:
        root = Path(tempfile.mkdtemp(prefix=f"kontiki-tier-{name}."))
        case = partial(on_store, name, steps) if name in STORES else beside_kafka
        if passes(name, partial(case, root)):
            shutil.rmtree(root)
        else:
            failed.append(f"{name} (logs and data are in {root})")
    if failed:
        return f"tier-test: failed: {', '.join(failed)}"
    print(f"tier-test: passed: {' '.join(cases)}")
    return None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
