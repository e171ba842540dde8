"""The runner as a process, on fake suites in a scratch repository."""

import os
import re
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import suites

PROGRAM = """
import pathlib, sys
from needs import Need
from runner import Suite, main
def suite(name, *arguments, **options):
    return Suite(name, f"echo {name} >>target/ran; . target/{name}.sh", *arguments, **options)
tool = Need("fake-tool", command=". target/install.sh")
suites = [suite("a"), suite("b", seconds_max=float(open("target/limit").read())), suite("c", [tool], ". target/get.sh")]
sys.exit(main(suites, pathlib.Path.cwd()))
"""
INSTALL = 'mkdir -p "$CACHE/python/bin"; cp target/binary "$CACHE/python/bin/fake-tool"'
PASSED, EARLIER = "passed", "passed earlier"


class Runner(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        subprocess.run(["git", "init", "-q", self.root], check=True)
        self.write({".gitignore": "/target", "source": "1", "target/binary": "#!/bin/sh\necho one", "target/limit": "600"})
        self.write({f"target/{name}.sh": "true" for name in ("a", "b", "c", "get")} | {"target/install.sh": INSTALL})

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(f"{text}\n")
            (self.root / name).chmod(0o755)

    def start(self, *arguments, **variables):
        self.write({"target/ran": ""})
        environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).resolve().parent)}
        environment |= {"BIN": "target/binary", "CACHE": "target/cache", **variables}
        command = [sys.executable, "-B", "-c", PROGRAM, *arguments]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.Popen(command, cwd=self.root, env=environment, **pipes)

    def finish(self, process):
        """The exit code, the suites that ran, and the table's results."""
        self.output = process.communicate(timeout=120)[0]
        results = re.findall(r"^[abc]  +(.*?)(?:  |$)", self.output, re.MULTILINE)
        return process.returncode, "".join((self.root / "target/ran").read_text().split()), results

    def check(self, *arguments, **variables):
        return self.finish(self.start(*arguments, **variables))

    def log(self, name):
        return (self.root / f"target/release-check/{name}.log").read_text()

    def test_a_failure_does_not_stop_the_others_and_only_it_runs_again(self):
        self.write({"target/b.sh": "echo broken >&2; exit 3"})
        self.assertEqual(self.check(), (1, "abc", [PASSED, "FAILED: exit code 3", PASSED]))
        self.assertRegex(self.output, r"\nSUITE +RESULT +TIME +LOG\na +passed +\d+:\d\d +target/release-check/a.log\n")
        self.assertTrue(self.output.endswith("release-check: FAILED: b\n"))
        self.assertIn("broken", self.log("b"))
        self.write({"target/b.sh": "true"})
        self.assertEqual(self.check(), (0, "b", [EARLIER, PASSED, EARLIER]))
        self.assertTrue(self.output.endswith("release-check: all 3 suites passed\n"))

    def test_a_pass_counts_only_for_the_same_sources_and_binary(self):
        for change in ({}, {"source": "2"}, {"new": ""}, {"target/binary": "#!/bin/sh\necho two"}):
            self.write(change)
            self.assertEqual(self.check(), (0, "abc", [PASSED] * 3), change)
            self.assertEqual(self.check(), (0, "", [EARLIER] * 3), change)

    def test_a_failure_cancels_an_earlier_pass(self):
        self.check()
        self.write({"target/a.sh": "false"})
        self.assertEqual(self.check("--again")[:2], (1, "abc"))
        self.assertEqual(self.check()[:2], (1, "a"))

    def test_sources_that_change_during_a_suite_void_its_pass(self):
        self.write({"target/c.sh": "echo 2 >source"})
        self.assertEqual(self.check(), (1, "abc", [PASSED, PASSED, "STALE: passed, but the sources changed"]))
        self.write({"source": "1", "target/c.sh": "true"})
        self.assertEqual(self.check()[:2], (0, "c"))

    def test_a_selection_is_reported_as_partial(self):
        self.assertEqual(self.check(SUITES="c,a"), (0, "ca", [PASSED, "not selected", PASSED]))
        self.assertIn("PARTIAL", self.output.splitlines()[-1])

    def test_bad_input_runs_nothing(self):
        self.assertEqual(self.check(SUITES="a d"), (2, "", []))
        self.assertIn("no suite named d; choose from: a b c", self.output)
        self.assertEqual(self.check(BIN="absent"), (2, "", []))
        self.assertIn("absent is not an executable file", self.output)

    def test_one_build_serves_every_suite_even_if_it_is_replaced(self):
        build = "#!/bin/sh\necho $1 >>target/ran; mkdir -p target/release; cp target/binary target/release/kontiki"
        self.write({"target/tools/cargo": build, "target/a.sh": "echo >target/release/kontiki", "target/b.sh": "$BIN"})
        path = f"{self.root}/target/tools:{os.environ['PATH']}"
        self.assertEqual(self.check(BIN="", PATH=path)[:2], (0, "buildabc"))
        self.assertTrue(self.log("b").endswith("one\n"))
        self.write({"target/tools/cargo": "#!/bin/sh\nexit 1"})
        self.assertEqual(self.check(BIN="", PATH=path), (2, "", []))

    def test_variables_cannot_shorten_a_suite(self):
        names = ["ARGS", "MAKEFLAGS", "METHODS", "WORKLOAD", "LINKS", "TIERS", "IMAGE"]
        self.write({"target/a.sh": "echo seen: $OTHER " + " ".join(f"${{{name}-}}" for name in names)})
        self.assertEqual(self.check(OTHER="kept", **dict.fromkeys(names, "ARGS=x"))[0], 0)
        self.assertIn("seen: kept\n", self.log("a"))

    def test_what_cannot_be_installed_fails_the_run(self):
        self.write({"target/install.sh": "true"})
        self.assertEqual(self.check(), (1, "ab", [PASSED, PASSED, "MISSING fake-tool"]))
        self.write({"target/install.sh": INSTALL, "target/get.sh": "false"})
        self.assertEqual(self.check(), (1, "", [EARLIER, EARLIER, "FAILED to download"]))

    def test_installing_is_no_pass(self):
        self.assertEqual(self.check("--install", BIN=""), (0, "", ["installed"] * 3))
        self.assertTrue((self.root / "target/cache/python/bin/fake-tool").exists())
        self.assertEqual(self.check()[:2], (0, "abc"))

    def test_a_hanging_suite_times_out(self):
        self.write({"target/limit": "1", "target/b.sh": "exec sleep 600"})
        code, _, results = self.check()
        self.assertEqual((code, results), (1, [PASSED, "FAILED: timed out", PASSED]))

    def test_an_interrupt_ends_the_suite_s_processes_and_prints_the_table(self):
        os.mkfifo(self.root / "target/pipe")
        self.write({"target/b.sh": "sleep 600 >target/pipe & wait"})
        process = self.start()
        with (self.root / "target/pipe").open() as pipe:
            process.send_signal(signal.SIGTERM)
            self.assertEqual(self.finish(process), (1, "ab", [PASSED, "INTERRUPTED", "NOT RUN"]))
            os.set_blocking(pipe.fileno(), False)
            self.assertEqual(os.read(pipe.fileno(), 1), b"", "the pipe has no writer left")


class Catalogue(unittest.TestCase):
    def test_every_suite_names_a_script_or_target_and_is_documented(self):
        root = Path(__file__).resolve().parents[2]
        makefiles = "".join(it.read_text() for it in [root / "Makefile", *root.glob("*/*.mk")])
        for suite in suites.SUITES:
            target, script = re.search(r"make ([\w-]+)|(\S+/run)\b", suite.command).groups()
            if target:
                self.assertIn(f"\n{target}:", makefiles)
            else:
                self.assertTrue(os.access(root / script, os.X_OK), script)
            self.assertIn(f"`{suite.name}`", (root / "docs/testing.md").read_text())
