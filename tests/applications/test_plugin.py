"""The pytest plugin under `kontiki dev -- pytest`."""

import subprocess

# Fails if the other worker's test runs at the same time, or has left its fault behind.
ALONE = """
import pytest

@pytest.mark.parametrize("topic", range(8))
def test_alone(kontiki, topic):
    assert not kontiki.fault_hits()
    kontiki.run(f"dev fault delay --delay 10ms --topic t{topic}")
    for _ in range(5):
        assert len(kontiki.fault_hits()) == 1
"""


def run_suite(directory, *flags):
    (directory / "test_suite.py").write_text(ALONE)
    command = ["kontiki", "dev", "--nodes", "1", "--", "pytest", *flags]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_parallel_workers_do_not_see_each_others_faults(tmp_path):
    assert "8 passed" in run_suite(tmp_path, "-n", "2")


def test_unused_flags_are_named(tmp_path):
    assert "these flags: --set num.partitions=3" in run_suite(tmp_path, "-o", "kontiki_args=--set num.partitions=3")
