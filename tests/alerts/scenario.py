"""Breaks a cluster step by step and waits for the shipped alerts. tests/alerts/run starts this in its own namespaces."""

import functools
import json
import os
import pathlib
import re
import subprocess
import tempfile
import urllib.parse
import urllib.request

import cluster

NODES = (1, 2, 3)
PROMETHEUS = "127.0.0.1:9090"
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
wait = functools.partial(cluster.wait, retried=OSError, seconds=600, pause=2)


def get(address, path):
    with HTTP.open(f"http://{address}{path}", timeout=20) as response:
        return response.read().decode()


def query(expression):
    path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
    return json.loads(get(PROMETHEUS, path))["data"]["result"]


def alerts(name=".+", state="firing"):
    return [it["metric"] for it in query(f'ALERTS{{alertname=~"{name}",alertstate=~"{state}"}}')]


def start_prometheus(nodes):
    root = nodes.root
    config = pathlib.Path("deploy/prometheus/prometheus.yml").read_text()
    config = re.sub(r"node(\d):9292", lambda it: nodes.admin[int(it[1])], config).replace("15s", "5s")
    config = config.replace("alerts.yml", os.path.abspath("deploy/prometheus/alerts.yml"))
    (root / "prometheus.yml").write_text(config)
    flags = [f"--config.file={root}/prometheus.yml", f"--storage.tsdb.path={root}/tsdb", f"--web.listen-address={PROMETHEUS}"]
    nodes.spawn("prometheus", root / "prometheus.log", "prometheus", *flags)


def check_dashboard(produce):
    for panel in json.loads(pathlib.Path("deploy/grafana/kontiki.json").read_text())["panels"]:
        for target in panel.get("targets", []):
            expression = target["expr"].replace("$job", "kontiki").replace("$__rate_interval", "1m")
            wait(f"the panel {panel['title']!r} has data", functools.partial(query, expression), produce)


def check_names(address):
    text = get(address, "/metrics")
    linted = subprocess.run(["promtool", "check", "metrics"], input=text, text=True, capture_output=True, check=False)
    remarks = (linted.stdout + linted.stderr).splitlines()
    assert all("disk_stall_milliseconds" in it for it in remarks), remarks


def scenario(nodes, source):
    def kontiki(line, stdin="", on=nodes):
        cluster.run(cluster.BINARY, *line.split(), "--bootstrap", on.client[1], input=stdin)

    root = nodes.root
    # Only brokers with a bucket and scheduled backups have the metrics of the dashboard's row for tiered storage.
    (root / "bucket").mkdir()
    tiered = ("--set", f"remote.storage.url=file://{root}/bucket", "--set", "remote.backup.interval.ms=3600000")
    for node in NODES:
        (root / str(node)).mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", root / str(node)], check=True)
        nodes.start(node, *tiered)
    wait("the nodes are ready", lambda: all(get(nodes.admin[node], "/readyz") for node in NODES))
    kontiki("topic create orders --partitions 3")
    kontiki("topic create strict --partitions 1")
    kontiki("topic config strict --set min.insync.replicas=3")
    kontiki("group reset-offsets stalled --topic orders --to earliest")
    source.start(1)
    kontiki("topic create moved --partitions 1", on=source)
    kontiki("topic create dropped --partitions 1", on=source)
    kontiki(f"link create old --source {source.client[1]}")
    kontiki("link promote old --producers-stopped --topic moved")
    start_prometheus(nodes)
    wait("Prometheus has all nodes and the lag", lambda: len(query("up == 1")) == 3 and query("kontiki_group_lag"))
    assert not alerts(state="firing|pending"), alerts(state="firing|pending")

    def produce():
        kontiki("produce orders", "record\n" * 500)

    kontiki("produce moved", "late\n", on=source)
    kontiki("topic delete dropped --yes", on=source)
    for topic, group in (("small", "slow"), ("trimmed", "late")):
        kontiki(f"topic create {topic} --partitions 1 --config retention.bytes=10000")
        kontiki(f"group reset-offsets {group} --topic {topic} --to earliest")
        kontiki(f"produce {topic}", "x" * 9000 + "\n")
    kontiki("topic trim trimmed --to end")
    disk = os.statvfs(root / "1")
    (root / "1" / "filler").write_bytes(bytes((disk.f_bavail - disk.f_blocks // 8) * disk.f_frsize))
    found = wait("KontikiDiskFilling fires", lambda: alerts("KontikiDiskFilling"), produce)
    assert {it["instance"] for it in found} == {nodes.admin[1]}, found
    for name in ("KontikiLinkSourceWritten", "KontikiLinkMirrorFailed"):
        found = wait(f"{name} fires", functools.partial(alerts, name), produce)
        assert [it["link"] for it in found] == ["old"], found
    for name, group in (("KontikiGroupNearLoss", "slow"), ("KontikiGroupLostRecords", "late")):
        found = wait(f"{name} fires", functools.partial(alerts, name), produce)
        assert [it["group"] for it in found] == [group], found
    check_dashboard(produce)
    check_names(nodes.admin[1])

    nodes.kill(3)
    wait("KontikiUnderMinIsr fires", lambda: alerts("KontikiUnderMinIsr"), produce)
    found = wait("KontikiConsumerLagGrowing fires", lambda: alerts("KontikiConsumerLagGrowing"), produce)
    assert [(it["group"], it["topic"]) for it in found] == [("stalled", "orders")], found
    assert not alerts("KontikiQuorumLost|KontikiOfflinePartitions"), alerts()

    nodes.kill(2)
    wait("KontikiQuorumLost fires", lambda: alerts("KontikiQuorumLost"))
    wait("KontikiNodeDown fires", lambda: alerts("KontikiNodeDown"))

    for node in (2, 3):
        nodes.start(node, *tiered)
    wait("the alerts resolve", lambda: not alerts("KontikiQuorumLost|KontikiUnderMinIsr|KontikiNodeDown", "firing|pending"))
    rules = [rule for group in json.loads(get(PROMETHEUS, "/api/v1/rules"))["data"]["groups"] for rule in group["rules"]]
    assert all(rule["health"] == "ok" for rule in rules), rules


def main():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # The mount ends with the namespace, so nothing is left to delete.
    root = pathlib.Path(tempfile.gettempdir()) / "kontiki-alerts"
    root.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", root], check=True)
    (root / "source").mkdir()
    with cluster.Nodes(root, len(NODES)) as nodes, cluster.Nodes(root / "source", 1, voters=[1]) as source:
        scenario(nodes, source)
    print("alerts-test passed")


main()
