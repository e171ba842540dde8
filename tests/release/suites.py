"""The suites that CI leaves out. Those that compile nothing come first."""

import sys
from pathlib import Path

from needs import Need
from runner import Suite, main


def debian(*tools: str) -> list[Need]:
    """Each is TOOL:PACKAGE, or one name for both."""
    return [Need(tool.split(":")[0], apt=tool.split(":")[-1]) for tool in tools]


def pip(requirement: str) -> str:
    return f'python3 -m venv "$CACHE/python" && "$CACHE/python/bin/pip" install -q {requirement}'


ROOT = Need("root", probe='[ "$EUID" = 0 ]')
CARGO = [Need("cargo"), Need("cc", apt="build-essential")]
# The first of these suites also builds the simulator, which takes 25 minutes on two slow cores.
SIMULATOR_SECONDS = 3 * 3600
VENV = Need("Python's venv", probe="python3 -c 'import ensurepip'", apt="python3-venv")
JAVA = [Need("javac", conda="openjdk>=25"), Need("mvn", conda="maven")]
NAMESPACES = [ROOT, *debian("ip:iproute2", "unshare:util-linux")]
NODE = Need("npm", conda="nodejs>=26")
HELM = Need("helm", conda="kubernetes-helm")
DEPLOY = [
    *NAMESPACES,
    *debian("systemd-analyze:systemd", "shellcheck", "curl", "openssl"),
    VENV,
    NODE,
    HELM,
    # Debian's is version 1, which prints no JSON.
    Need("docker-compose", conda="docker-compose>=2"),
    # It brings PyYAML, which the suite needs too.
    Need(
        "kubernetes-validate",
        probe='"$CACHE/python/bin/kubernetes-validate" --help',
        command=pip("kubernetes-validate"),
    ),
    Need("dockerfile-utils", command='npm install --prefix "$CACHE/npm" --no-audit --ignore-scripts dockerfile-utils'),
]
KUBERNETES = [
    *NAMESPACES,
    *debian("curl", "openssl"),
    HELM,
    Need("kube-apiserver", conda="kubernetes-server"),
    # Debian's package would start a service.
    Need("etcd", conda="etcd"),
]
IMAGE = [*NAMESPACES, Need("cargo"), *debian("buildah", "mmdebstrap", "runc", "umoci", "jq")]
ARM = [
    *CARGO,
    Need("rustup"),
    *debian("aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu", "qemu-aarch64:qemu-user"),
    Need("aarch64 C library", probe="ls /usr/aarch64-linux-gnu/include/stdio.h", apt="libc6-dev-arm64-cross"),
]
SECURITY = [
    VENV,
    *JAVA,
    *debian("openssl", "curl", "krb5kdc:krb5-kdc", "kadmin.local:krb5-admin-server", "kinit:krb5-user"),
    Need("go", conda="go"),
    Need("librdkafka", probe="/usr/bin/python3 -c 'import confluent_kafka'", apt="python3-confluent-kafka"),
    Need("SASL GSSAPI", probe="ls /usr/lib/*/sasl2/libgssapiv2.so*", apt="libsasl2-modules-gssapi-mit"),
]


def with_libraries(name: str, script: str, needs: list[Need], arguments: str = "") -> Suite:
    """For a script that keeps its libraries in TOOLS, and only fetches them when given --install."""
    command = f'TOOLS="$CACHE/{name}" {script}'
    return Suite(name, f"{command} {arguments}".strip(), needs, download=f"{command} --install")


SUITES = [
    Suite("deploy", 'PATH="$CACHE/python/bin:$PATH" tests/deploy/run', DEPLOY),
    Suite("kubernetes", "make kubernetes-test", KUBERNETES),
    Suite("image", "make image-test", IMAGE),
    Suite("kafka-examples", "make kafka-examples-test", debian("openssl")),
    Suite("alerts", "tests/alerts/run", [*NAMESPACES, *debian("prometheus", "promtool:prometheus")]),
    with_libraries("security", "tests/security/run", SECURITY),
    with_libraries("console", "tests/console/run", [NODE, *debian("chromium", "nginx")]),
    with_libraries("sso", "tests/sso/run", [NODE, *JAVA, *debian("chromium", "nginx")]),
    with_libraries("api", "tests/api/run", [VENV]),
    with_libraries("compat", "tests/compat/run", [VENV, *JAVA], '"$BIN"'),
    with_libraries("registry", "tests/registry/run", [VENV, NODE, *JAVA, Need("go", conda="go")]),
    with_libraries("usage", "tests/usage/run", [VENV, *JAVA, Need("go", conda="go")]),
    with_libraries("undelete", "tests/undelete/run", [VENV, *JAVA, Need("go", conda="go")]),
    with_libraries("link", "tests/link/run", [*JAVA, *debian("openssl")]),
    with_libraries("differential", "tests/differential/run", JAVA),
    with_libraries("bucket", "tests/bucket/run", [NODE, Need("micromamba"), *debian("openssl")]),
    with_libraries("tier", "tests/tier/run", [NODE, Need("micromamba"), *JAVA, *debian("openssl")]),
    with_libraries("ecosystem", "examples/integrations/run", [*JAVA, *debian("curl", "jq", "ss:iproute2")]),
    Suite(
        "snippets",
        'TOOLS="$CACHE/security" PRODUCE=build tests/snippets/run',
        [*CARGO, VENV, *JAVA, NODE, Need("go", conda="go")],
        download='TOOLS="$CACHE/security" tests/snippets/run --install',
    ),
    Suite("slow", "make test-slow", [*CARGO, *debian("curl", "jq")], seconds_max=3 * 3600),
    Suite("portable", "make portable-test", CARGO),
    Suite("namespaces", "make test-namespaces", [*CARGO, *NAMESPACES]),
    Suite("upgrade", "make upgrade-test", CARGO),
    Suite(
        "install",
        "BIN= PGO=1 make install-test",
        [*CARGO, ROOT, VENV, Need("rustup"), Need("micromamba"), *debian("jq", "ps:procps")],
        seconds_max=3 * 3600,
    ),
    Suite("macos", "make macos-check", [*CARGO, Need("rustup"), *debian("jq")]),
    Suite("workflow", "make workflow-check", [Need("micromamba")]),
    Suite("arm", "make arm-test", ARM),
    Suite("share-drill", "make share-drill", CARGO),
    Suite("drill", "make drill", CARGO, seconds_max=SIMULATOR_SECONDS),
    # The simulator also demands that every rare path was taken, and some occur once in a few thousand seeds.
    Suite("sim", 'make sim SEED="$(date +%s)0000" N=20000', CARGO, seconds_max=SIMULATOR_SECONDS),
    Suite("sim-mixed", 'make sim WORKLOAD=mixed SEED="$(date +%s)0000" N=2000', CARGO, seconds_max=SIMULATOR_SECONDS),
]

if __name__ == "__main__":
    sys.exit(main(SUITES, Path(__file__).resolve().parents[2]))
