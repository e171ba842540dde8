"""One node of Kafka and one of Kontiki, with the same settings."""

import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import DEADLINE, Nodes, run
from libraries import jars
from protocol import Api, Connection, Message, error_codes, load_apis
from systems import SMALL_JVM, Kafka
from values import BROKER, CLIENT_METRICS, GROUP, INT32_MAX, NODE, TOPIC, Configs

# The name of the topic, group and quota with which the test waits for a server.
MARKER = "marker"
# Kafka describes this internal config of groups only because the test sets it.
INTERNAL_CONFIG = "assignor.offload.enable"
GROUP_TYPES = ("consumer", "share", "streams")
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "auto.create.topics.enable": "false",
    "num.partitions": 2,
    "default.replication.factor": 1,
    "min.insync.replicas": 1,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    # The largest values of requests should get past the configurable limits.
    "transaction.max.timeout.ms": INT32_MAX,
    "group.max.session.timeout.ms": INT32_MAX,
    # No answer should depend on a timer.
    "log.retention.ms": -1,
    "log.cleaner.enable": "false",
    "log.segment.delete.delay.ms": 1000,
    "group.initial.rebalance.delay.ms": 0,
    "group.streams.initial.rebalance.delay.ms": 0,
    **{f"group.{it}.assignment.interval.ms": 0 for it in GROUP_TYPES},
}
KAFKA_SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "metadata.max.idle.interval.ms": 0,
    "controller.quorum.append.linger.ms": 0,
    "group.coordinator.append.linger.ms": 0,
    "share.coordinator.append.linger.ms": 0,
    **{f"group.{it}.{INTERNAL_CONFIG}": "false" for it in GROUP_TYPES},
}
KONTIKI_SETTINGS = {"log.durability": "page-cache"}


def until(what: str, condition: Callable[[], object]) -> None:
    deadline, pause = time.monotonic() + DEADLINE, 0.001
    while not condition():
        assert time.monotonic() < deadline, f"not within {DEADLINE} s: {what}"
        time.sleep(pause)
        pause = min(pause * 1.5, 0.2)


class Server:
    """The test's own requests to a node, on a connection that generated requests do not use."""

    name = "Kontiki"

    def __init__(self, address: str, apis: Mapping[str, Api]) -> None:
        self.address, self.apis, self.connection = address, apis, Connection(address)
        self.log_directory = ""

    def call(self, api: str, version: int, **request: Any) -> Message:
        return self.connection.call(self.apis[api], version, request)

    def prepare(self) -> None:
        """Waits until the coordinators serve requests."""
        self.await_metadata()
        for key_type, key in enumerate((MARKER, MARKER, f"{MARKER}:{'A' * 21}Q:0")):
            self._await_success("FindCoordinator", 6, KeyType=key_type, CoordinatorKeys=[key])
        self._await_success("InitProducerId", 4, TransactionalId=MARKER, TransactionTimeoutMs=1000)
        self.await_group_writes()
        offsets = [{"TopicName": MARKER, "Partitions": [{}]}]
        self._await_success("AlterShareGroupOffsets", 0, GroupId=f"{MARKER}-share", Topics=offsets)
        self.log_directory = self.call("DescribeLogDirs", 4)["Results"][0]["LogDir"]

    def create_marker(self) -> None:
        topics = [{"Name": MARKER, "NumPartitions": 1, "ReplicationFactor": 1}]
        try:
            response = self.call("CreateTopics", 7, Topics=topics)
        except ConnectionError as error:
            raise AssertionError(f"{self.name}: {error!r}") from None
        assert not any(error_codes(response)), response

    def _await_success(self, api: str, version: int, **request: Any) -> None:
        until(f"{api} succeeds on {self.name}", lambda: not any(error_codes(self.call(api, version, **request))))

    def served(self) -> dict[str, range]:
        names = {api.key: name for name, api in self.apis.items()}
        listed = self.call("ApiVersions", 0)["ApiKeys"]
        return {names[it["ApiKey"]]: range(it["MinVersion"], it["MaxVersion"] + 1) for it in listed}

    def configs(self) -> Configs:
        resources = [{"ResourceType": it, "ResourceName": MARKER, "ConfigurationKeys": None} for it in (TOPIC, GROUP)]
        results = self.call("DescribeConfigs", 4, Resources=resources)["Results"]
        return {
            result["ResourceType"]: {
                it["Name"]: (it["ConfigType"], it["Value"])
                for it in result["Configs"]
                if not it["Name"].endswith(INTERNAL_CONFIG)
            }
            for result in results
        }

    def await_metadata(self) -> None:
        """Kontiki answers a change only when it serves it."""

    def await_share_partitions(self, group: str) -> None:
        """Kontiki initialises share partitions before it answers a heartbeat."""

    def await_group_writes(self) -> None:
        """The offsets topic has one partition, so a commit completes after all earlier writes."""
        topics = [{"Name": MARKER, "Partitions": [{"CommittedMetadata": ""}]}]
        self._await_success("OffsetCommit", 8, GroupId=MARKER, Topics=topics)

    def await_markers(self, transactional_id: str) -> None:
        def is_complete() -> bool:
            (transaction,) = self.call("DescribeTransactions", 0, TransactionalIds=[transactional_id])[
                "TransactionStates"
            ]
            return not transaction["TransactionState"].startswith("Prepare")

        until(f"{self.name} completes the transaction", is_complete)

    def topics(self) -> list[Message]:
        return [it for it in self.call("Metadata", 12, Topics=None)["Topics"] if not it["IsInternal"]]

    def clean(self, used: set[str]) -> None:
        """Removes what a sequence with the APIs `used` may have left under a name without its prefix, and its topics."""
        if "CreateTopics" in used:
            self.call(
                "DeleteTopics",
                5,
                TopicNames=[it["Name"] for it in self.topics() if it["Name"] != MARKER],
                TimeoutMs=10_000,
            )
        if used & {"OffsetCommit", "TxnOffsetCommit"}:
            self.call("DeleteGroups", 2, GroupsNames=[""])
        if "CreateAcls" in used:
            anything = dict.fromkeys(("ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"), 1)
            self.call(
                "DeleteAcls",
                3,
                Filters=[anything | dict.fromkeys(("ResourceNameFilter", "PrincipalFilter", "HostFilter"))],
            )
        if "AlterClientQuotas" in used:
            for entry in self.call("DescribeClientQuotas", 1)["Entries"]:
                removals = [{"Key": it["Key"], "Remove": True} for it in entry["Values"]]
                self.call("AlterClientQuotas", 1, Entries=[{"Entity": entry["Entity"], "Ops": removals}])
        if "AlterUserScramCredentials" in used:
            for user in self.call("DescribeUserScramCredentials", 0, Users=None)["Results"]:
                for credential in user["CredentialInfos"]:
                    self.call("AlterUserScramCredentials", 0, Deletions=[{"Name": user["User"], **credential}])
        if used & {"AlterConfigs", "IncrementalAlterConfigs"}:
            self.call(
                "AlterConfigs",
                2,
                Resources=self.call("ListConfigResources", 1, ResourceTypes=[CLIENT_METRICS])["ConfigResources"],
            )
        self.await_metadata()


class KafkaServer(Server):
    """Kafka answers when the controller has stored a change. Its broker applies the change later."""

    name = "Kafka"
    applied = 0

    def await_metadata(self) -> None:
        if self._committed() == self.applied:
            return
        self._await_image()
        # The broker shows an image before its logs and coordinators have taken it in, but before it starts on the next.
        entity = [{"EntityType": "client-id", "EntityName": MARKER}]
        operations = [{"Key": "producer_byte_rate", "Value": 1 + self._committed()}]
        self._await_success("AlterClientQuotas", 1, Entries=[{"Entity": entity, "Ops": operations}])
        self._await_image()

    def _committed(self) -> int:
        quorum = self.call("DescribeQuorum", 0, Topics=[{"TopicName": "__cluster_metadata", "Partitions": [{}]}])
        return int(quorum["Topics"][0]["Partitions"][0]["HighWatermark"])

    def _await_image(self) -> None:
        def offset() -> int:
            """Kafka reports the last offset of the broker's metadata image as the epoch of its features."""
            return int(
                self.call("ApiVersions", 3, ClientSoftwareName="a", ClientSoftwareVersion="1")["FinalizedFeaturesEpoch"]
            )

        self.applied = self._committed()
        until("the broker has the controller's metadata", lambda: offset() >= self.applied - 1)

    def await_share_partitions(self, group: str) -> None:
        members = self.call("ShareGroupDescribe", 1, GroupIds=[group])["Groups"][0]["Members"]
        subscribed = {topic for it in members for topic in it["SubscribedTopicNames"]}
        wanted = {it["Name"]: len(it["Partitions"]) for it in self.topics() if it["Name"] in subscribed}

        def are_initialised() -> bool:
            (offsets,) = self.call("DescribeShareGroupOffsets", 0, Groups=[{"GroupId": group, "Topics": None}])[
                "Groups"
            ]
            return wanted.items() <= {it["TopicName"]: len(it["Partitions"]) for it in offsets["Topics"]}.items()

        until("the share partitions are initialised", are_initialised)


def error_names() -> dict[int, str]:
    table = run("java", *SMALL_JVM, "-cp", jars("kafka-4.4"), "org.apache.kafka.common.protocol.Errors")
    return {int(code): name for name, code in re.findall(r"<td>(\w+)</td><td>(-?\d+)</td>", table)}


@contextmanager
def start(root: Path) -> Iterator[tuple[Server, Server]]:
    """Yields Kafka and Kontiki."""
    apis = load_apis(next(Path(jars("kafka-4.4")).parent.glob("kafka-clients-*.jar")))
    jvm = (*SMALL_JVM, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    with Kafka(root, "4.4", 1, jvm) as kafka, Nodes(root, 1, voters=[NODE]) as kontiki:
        kafka.launch(SETTINGS | KAFKA_SETTINGS)
        kontiki.start(NODE, *(f"--set={key}={value}" for key, value in (SETTINGS | KONTIKI_SETTINGS).items()))
        servers = KafkaServer(kafka.bootstrap(), apis), Server(kontiki.bootstrap(), apis)
        for server, processes in ((servers[1], kontiki), (servers[0], kafka)):
            processes.eventually(server.create_marker)
            server.prepare()
        # Frees the deleted topics of each sequence. Releases that delete at once refuse the key.
        window = {"ResourceType": BROKER, "Configs": [{"Name": "topic.undelete.window.ms", "Value": "1000"}]}
        servers[1].call("IncrementalAlterConfigs", 1, Resources=[window])
        yield servers
