"""Scales a cluster under load through a client generated from its OpenAPI document, then runs schemathesis on it."""

import functools
import importlib
import os
import pathlib
import subprocess
import sys
import tempfile
import threading

import cluster as launcher
import confluent_kafka
import httpx

DEADLINE = 300
# Partitions, and bytes per record.
TOPICS = {"large": (12, 20_000), "medium": (18, 4_000), "small": (30, 100)}
os.environ["NO_PROXY"] = "127.0.0.1"
wait = functools.partial(launcher.wait, retried=httpx.TransportError, seconds=DEADLINE)


class Cluster(launcher.Nodes):
    def generate_client(self):
        wait("the nodes are ready", lambda: all(httpx.get(f"{self.url(it)}/readyz").is_success for it in (1, 2, 3)))
        generate = ["openapi-python-client", "generate", "--meta", "none", "--url", f"{self.url(1)}/v1/openapi.json"]
        subprocess.run([*generate, "--output-path", self.root / "kontiki_client"], check=True, cwd=self.root)
        sys.path.insert(0, str(self.root))

    def call(self, node, operation, *arguments, **options):
        """The parsed response, or None unless it is a success."""
        client = importlib.import_module("kontiki_client").Client(base_url=self.url(node), timeout=40)
        (path,) = (self.root / "kontiki_client" / "api").glob(f"*/{operation}.py")
        module = importlib.import_module(f"kontiki_client.api.{path.parent.name}.{operation}")
        with client:
            response = module.sync_detailed(*arguments, client=client, **options)
        assert response.status_code != 500, response.content
        return response.parsed if response.status_code < 300 else None


def model(kind, **fields):
    return getattr(importlib.import_module("kontiki_client.models"), kind)(**fields)


class Load(threading.Thread):
    """librdkafka writes numbered records to every partition, idempotently and with acks=all."""

    def __init__(self, bootstrap):
        super().__init__(daemon=True)
        self.settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.stopping = threading.Event()
        self.acknowledged = {}
        self.errors = []
        self.rounds = 0

    def delivered(self, error, message):
        if error:
            self.errors.append(error)
        else:
            self.acknowledged[message.topic(), message.partition(), message.offset()] = message.key()

    def run(self):
        producer = confluent_kafka.Producer({**self.settings, "enable.idempotence": True})
        # The first rounds fill the cluster.
        while not self.stopping.wait(0.01 if self.rounds < 300 else 0.2):
            for topic, (partitions, size) in TOPICS.items():
                for partition in range(partitions):
                    producer.produce(topic, bytes(size), str(self.rounds), partition, on_delivery=self.delivered)
            self.rounds += 1
            producer.poll(0)
        assert producer.flush(DEADLINE) == 0

    def check(self):
        self.stopping.set()
        self.join()
        partitions = [(topic, it) for topic, (count, _) in TOPICS.items() for it in range(count)]
        assert not self.errors, self.errors[:5]
        assert len(self.acknowledged) == self.rounds * len(partitions)
        consumer = confluent_kafka.Consumer(
            {**self.settings, "group.id": "check", "enable.auto.commit": False, "enable.partition.eof": True}
        )
        consumer.assign([confluent_kafka.TopicPartition(*it, confluent_kafka.OFFSET_BEGINNING) for it in partitions])
        read, ended = {}, set()
        while len(ended) < len(partitions):
            message = consumer.poll(DEADLINE)
            if message.error():
                assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
                ended.add((message.topic(), message.partition()))
            else:
                read[message.topic(), message.partition(), message.offset()] = message.key()
        consumer.close()
        assert read == self.acknowledged, f"{len(read)} records read, {len(self.acknowledged)} acknowledged"
        print(f"all {len(read)} acknowledged records are there, once; no producer error")


def finish(cluster, node, plan):
    def is_done():
        operation = cluster.call(node, "describe_operation", plan.operation_id)
        assert not operation or operation.state in ("running", "done"), operation
        return operation and operation.state == "done"

    wait(f"operation {plan.operation_id} is done: {len(plan.moves)} moves, {plan.bytes_} bytes", is_done)


def balance(cluster):
    plan = wait("a balance starts", lambda: cluster.call(4, "balance", body=model("Throttle", throttle=4_000_000)))
    wait("replicas are moving", lambda: getattr(cluster.call(4, "describe_operation", plan.operation_id), "moves_active", 0))
    controller = cluster.call(4, "cluster").controller_id
    assert cluster.call(4, "describe_operation", plan.operation_id).state == "running"
    cluster.kill(controller)
    wait(f"controller {controller} is replaced", lambda: cluster.call(4, "cluster").controller_id not in (None, controller))
    cluster.start(controller)
    finish(cluster, 4, plan)
    wait("the cluster is healthy", lambda: cluster.call(4, "cluster_health").healthy)
    sizes = [sum(it.bytes_ for it in cluster.call(4, "log_dirs", node).directories) for node in range(1, 6)]
    spread = (max(sizes) - min(sizes)) / (sum(sizes) / len(sizes))
    print(f"bytes per broker: {sizes}; largest minus smallest: {spread:.1%} of the mean")
    assert spread <= 0.1


def scale(cluster):
    for name, (partitions, _) in TOPICS.items():
        assert cluster.call(1, "create_topic", body=model("CreateTopic", name=name, partition_count=partitions))
    load = Load(cluster.bootstrap())
    load.start()
    wait("the topics are filled", lambda: len(load.acknowledged) > 300 * 60)
    for node in (4, 5):
        cluster.start(node)
        wait(f"node {node} has joined", lambda node=node: cluster.call(node, "ready"))
    balance(cluster)
    for node in range(1, 6):
        wait(f"node {node} is safe to stop", lambda node=node: cluster.call(node, "safe_to_stop"))
        cluster.processes[node].terminate()
        assert cluster.processes[node].wait() == 0
        cluster.start(node)
    wait("the cluster is healthy", lambda: getattr(cluster.call(4, "cluster_health"), "healthy", False))
    finish(cluster, 4, cluster.call(4, "decommission", 2, body=model("Decommission", together_with=[3])))
    assert [cluster.processes[it].wait() for it in (2, 3)] == [0, 0]
    quorum = cluster.call(4, "quorum")
    assert (sorted(it.node_id for it in quorum.voters), quorum.learners) == ([1, 4, 5], [])
    assert cluster.call(4, "cluster_health").healthy
    load.check()


def links(cluster):
    """A drill, a promotion and a rollback, with the long steps as tasks."""

    def task(step, **more):
        body = model("LinkTaskRequest", step=model("LinkStep", value=step), **more)
        started = cluster.call(1, "start_link_task", "old", body=body)
        wait(f"{step} has ended", lambda: cluster.call(1, "link_task", "old", started.id).done)
        ended = cluster.call(1, "link_task", "old", started.id)
        assert ended.error is None, ended
        return ended

    def write(nodes):
        subprocess.run([launcher.BINARY, "produce", "linked", "--bootstrap", nodes.client[1]], input=b"a\n", check=True)

    with tempfile.TemporaryDirectory() as root, Cluster(pathlib.Path(root), 1, [1]) as source:
        source.start(1)
        wait("the source has a topic", lambda: httpx.post(f"{source.url(1)}/v1/topics", json={"name": "linked"}).is_success)
        write(source)
        body = model("LinkCreation", name="old", source=source.client[1])
        wait("the link is created", lambda: cluster.call(1, "create_link", body=body))
        assert task("verify").verification.equal
        assert cluster.call(1, "fail_over_link", "old", body=model("MirrorTopics")).topics == ["linked"]
        write(cluster)
        view = cluster.call(1, "resync_mirrors", "old", body=model("Resync", topics=["link*"], truncate=True))
        assert "truncated by 1 offset" in view.warnings[0], view
        assert [it.cut_over_offset for it in task("promote", producers_stopped=True).promotion.partitions] == [1]
        write(cluster)
        assert task("rollback").progress == 1
        assert cluster.call(1, "unfence_source", "old", body=model("MirrorTopics")).topics == []
        for path in ("links/old", "topics/linked?force=true"):
            httpx.delete(f"{cluster.url(1)}/v1/{path}").raise_for_status()


def schema(cluster):
    command = [
        "schemathesis", "run", f"{cluster.url(1)}/v1/openapi.json", "--max-examples", "10", "--phases", "examples,fuzzing",
        "--checks", "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance",
        # These would take brokers away or fill the log, or answer 503 by design.
        # A new link would connect to a random host.
        "--exclude-operation-id-regex",
        "(?i)^(decommission|drainBroker|removeVoter|alterLoggers|createLink|ready|safeToStop)$",
    ]
    subprocess.run(command, check=True, cwd=cluster.root)


def main():
    parts = {"links": links, "scale": scale, "schema": schema}
    with tempfile.TemporaryDirectory() as root, Cluster(pathlib.Path(root), 5) as cluster:
        for node in (1, 2, 3):
            cluster.start(node)
        cluster.generate_client()
        for name in sys.argv[1:] or parts:
            parts[name](cluster)


if __name__ == "__main__":
    main()
