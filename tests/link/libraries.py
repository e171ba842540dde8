"""Jars from Maven Central and compiled programs, kept in TOOLS."""

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target")
TOOLS = Path(os.environ.get("TOOLS") or TARGET / "link-test").resolve()
# The directory of each pom.xml.
POMS = {
    "kafka-4.4": "tests/compat/power-loss",
    "kafka-3.9": "tests/link/kafka-3.9",
    "kafka-2.8": "tests/link/kafka-2.8",
    "streams": "tests/compat/exactly-once",
    "flink": "examples/integrations/flink",
    "mirrormaker": "examples/integrations/mirrormaker",
}


def jars(name: str) -> str:
    """Returns a class path. It downloads again when the pom.xml has changed."""
    pom, directory = REPOSITORY / POMS[name] / "pom.xml", TOOLS / name
    installed = directory / "pom.xml"
    if not installed.exists() or installed.read_bytes() != pom.read_bytes():
        shutil.rmtree(directory, ignore_errors=True)
        goal = ["validate", "dependency:copy-dependencies", f"-DoutputDirectory={directory}"]
        subprocess.run(["mvn", "-q", "-B", "-f", str(pom), *goal], check=True)
        shutil.copy(pom, installed)
    return f"{directory}/*"


@cache
def compiled(library: str, *sources: str) -> str:
    """Returns the class path of a program. `sources` are relative to the repository."""
    paths, class_path = [REPOSITORY / it for it in sources], jars(library)
    classes = TOOLS / "classes" / paths[0].stem
    main = classes / f"{paths[0].stem}.class"
    if not main.exists() or any(it.stat().st_mtime > main.stat().st_mtime for it in paths):
        javac = ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", class_path]
        subprocess.run([*javac, "-d", classes, *paths], check=True)
    return f"{classes}{os.pathsep}{class_path}"


if __name__ == "__main__":
    for each in POMS:
        jars(each)
