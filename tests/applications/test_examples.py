"""The examples, run as their comments say."""

import json
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).parents[2] / "examples" / "testing"
BUGS = "--no-idempotence --commit-early"


def dev(flags, script, directory):
    command = ["kontiki", "dev", "--apply", EXAMPLES / "topics.yaml", *flags.split(), "--", "sh", "-ec", script]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=1800, check=False)


def test_python():
    subprocess.run(["pytest"], cwd=EXAMPLES / "python", check=True)


@pytest.mark.parametrize(
    ("folder", "line"),
    [("go", "go test -count 1"), ("java", "mvn -q test"), (None, "cargo run --locked --example lost_ack")],
)
def test_other_languages(folder, line, tmp_path):
    directory = shutil.copytree(EXAMPLES / folder, tmp_path / folder) if folder else EXAMPLES
    done = dev("", f"{line} >&2; kontiki dev fault list --output json", directory)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["faults"][0]["hits"] == 1


def bill(flags, bugs):
    start = time.monotonic()
    done = dev(flags, f"timeout 240 python billing.py {bugs}", EXAMPLES / "python")
    print(f"{flags} {bugs}: {done.stdout.strip()} in {time.monotonic() - start:.1f} s")
    assert "400 orders" in done.stdout, done.stderr
    return done.returncode


def failures(seeds, bugs):
    with ThreadPoolExecutor(4) as threads:
        return sum(threads.map(lambda seed: bill(f"--chaos --seed {seed}", bugs), range(1, seeds + 1)))


def test_only_chaos_shows_the_bugs():
    assert bill("", BUGS) == 0
    assert failures(10, BUGS) >= 9
    for bug in BUGS.split():
        assert failures(4, bug) > 0


def test_the_corrected_application_survives_chaos():
    assert failures(20, "") == 0


def test_a_cluster_advertises_its_outside_address():
    script = """ip link set lo up; kontiki dev --base-port 9091 --advertise 127.0.0.9 -- python -c "$0" """
    client = (
        "from confluent_kafka import Producer; p = Producer({'bootstrap.servers': '127.0.0.9:9092'});"
        "p.produce('t', b'a'); print(p.flush(60), sorted((b.host, b.port) for b in p.list_topics().brokers.values()))"
    )
    said = subprocess.check_output(["unshare", "--map-root-user", "--net", "sh", "-ec", script, client], text=True)
    assert said.strip() == f"0 {[('127.0.0.9', port) for port in (9092, 9093, 9094)]}"
