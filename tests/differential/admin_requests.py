"""Templates for topics, configs, access control and the cluster."""

from typing import Any

from protocol import Message
from templates import template
from values import (
    BROKER,
    CLIENT_METRICS,
    GROUP,
    INT16_MAX,
    INT32_MAX,
    INT64_MAX,
    NODE,
    PARTITIONS,
    TOPIC,
    UNKNOWN_NODE,
    Choice,
    Draw,
    Learned,
    choice,
    number,
)

TIMEOUT = {"TimeoutMs": 10_000}
RESOURCES = {TOPIC: "@a", GROUP: "@consumer", CLIENT_METRICS: "@metrics"}
SET, DELETE, APPEND, SUBTRACT = range(4)
BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST = range(1, 8)
ORDINARY_CONFIGS = {
    TOPIC: {"cleanup.policy": "compact", "retention.ms": "86400000", "compression.type": "lz4"},
    GROUP: {"consumer.session.timeout.ms": "50000", "share.auto.offset.reset": "earliest"},
    CLIENT_METRICS: {"interval.ms": "60000", "metrics": "org.apache.kafka", "match": "client_id=other"},
    BROKER: {"log.retention.bytes": "1000000000", "leader.replication.throttled.rate": "1000000"},
}


def replicas() -> Choice:
    return choice("replica", [NODE], unknown=[UNKNOWN_NODE], negative=[-1], unknown_second=[NODE, UNKNOWN_NODE])


def config(draw: Draw, resource: int, key: str) -> Choice:
    """Its edge values set any of Kafka's keys."""
    value = ORDINARY_CONFIGS[resource][key]
    operation = DELETE if draw.rarely(0.4) else SET

    def entry(name: str, text: str | None, operation: int = SET) -> Message:
        return {"Name": name, "Value": text, "ConfigOperation": operation}

    edges = {
        "unknown config key": entry("no.such.key", "1"),
        "empty config key": entry("", "1"),
        "null config value": entry(key, None),
    }
    if draw.api == "IncrementalAlterConfigs":
        edges |= {
            "deletion of an unknown key": entry("no.such.key", None, DELETE),
            "unknown config operation": entry(key, value, 9),
            "appended config value": entry(key, value, APPEND),
            "subtracted config value": entry(key, value, SUBTRACT),
        }
    known = draw.configs.get(resource, {})
    # The request may have the other ordinary keys already.
    others = [it for it in sorted(known) if it == key or it not in ORDINARY_CONFIGS[resource]]
    for other in draw.sample(others, min(2, len(others))):
        kind, default = known[other]
        texts = {"empty": "", "malformed": "x y"}
        if default:
            texts["upper-case"] = default.upper()
        # Kafka stores a padded number for a group, and its broker then does not list the group's configs.
        if default and resource == TOPIC:
            texts["padded"] = f" {default} "
        if kind in (INT, SHORT, LONG, DOUBLE):
            texts |= {"zero": "0", "negative": "-7", "largest": str(INT64_MAX if kind == LONG else INT32_MAX)}
        if kind == LIST and default:
            texts["repeated"] = f"{default},{default}"
        edges |= {f"{name} value of {other}": entry(other, text) for name, text in texts.items()}
    return Choice(entry(key, value, operation), edges)


def configs(draw: Draw, resource: int) -> list[Choice]:
    return [config(draw, resource, key) for key in draw.some(list(ORDINARY_CONFIGS[resource]))]


@template("CreateTopics")
def create_topics(draw: Draw) -> Message:
    def topic(name: str) -> Message:
        count = PARTITIONS.get(name, 2)
        if draw.rarely():
            assignments = [{"PartitionIndex": draw.partition(it), "BrokerIds": replicas()} for it in range(count)]
            unset = choice("beside assignments", -1, count=1)
            layout: Message = {"NumPartitions": unset, "ReplicationFactor": unset, "Assignments": assignments}
        else:
            layout = {
                "NumPartitions": number("partition count", count, default=-1),
                "ReplicationFactor": number("replication factor", 1, INT16_MAX, default=-1),
            }
        names = draw.topic_name(name)
        names = Choice(name, {**names.edges, "dot as topic": ".", "colliding topic": draw.pick("@c_d", "@c.d")})
        return {"Name": names, **layout, "Configs": configs(draw, TOPIC) if draw.rarely(0.4) else []}

    names = list(PARTITIONS) if draw.is_opening else draw.some([*PARTITIONS, "@c.d", draw.unused_name()])
    return {"Topics": [topic(it) for it in names], "ValidateOnly": draw.rarely(), **TIMEOUT}


def topics_by_name_or_id(draw: Draw, first_version_with_ids: int) -> list[Message]:
    names: list[Message] = [{"Name": draw.topic_name(it)} for it in draw.topic_names()]
    if draw.version < first_version_with_ids or not draw.rarely(0.5):
        return names
    ids = [{"Name": choice("beside an id", None, name=it), "TopicId": draw.topic_id(it)} for it in draw.topic_names()]
    if draw.rarely():
        draw.case = "names among ids"
        return [*names, *ids]
    return [*ids]


@template("DeleteTopics")
def delete_topics(draw: Draw) -> Message:
    names = [draw.topic_name(it) for it in draw.topic_names()]
    return {"Topics": topics_by_name_or_id(draw, 6) if draw.version >= 6 else [], "TopicNames": names, **TIMEOUT}


@template("CreatePartitions")
def create_partitions(draw: Draw) -> Message:
    def topic(name: str) -> Message:
        # The largest count is left out: Kafka's controller would run out of memory.
        count = choice("partition count", PARTITIONS[name] + 2, zero=0, negative=-7, unchanged=PARTITIONS[name])
        assignments = [{"BrokerIds": replicas()} for _ in range(2)] if draw.rarely(0.4) else None
        return {"Name": draw.topic_name(name), "Count": count, "Assignments": assignments}

    return {"Topics": [topic(it) for it in draw.topic_names()], "ValidateOnly": draw.rarely(), **TIMEOUT}


@template("Metadata")
def metadata(draw: Draw) -> Message:
    return {
        "Topics": topics_by_name_or_id(draw, 12),
        "AllowAutoTopicCreation": draw.rarely(),
        "IncludeClusterAuthorizedOperations": draw.rarely(),
        "IncludeTopicAuthorizedOperations": draw.rarely(),
    }


@template("DescribeTopicPartitions")
def describe_topic_partitions(draw: Draw) -> Message:
    if draw.rarely():
        # With no topics, the pages would include the internal topics, which differ.
        cursor = {"TopicName": draw.topic_name("@a"), "PartitionIndex": draw.partition(1)}
        topics = Choice([{"Name": it} for it in PARTITIONS], {})
        return {"Topics": topics, "Cursor": cursor, "ResponsePartitionLimit": number("partition limit", 3)}
    return {"Topics": [{"Name": draw.topic_name(it)} for it in draw.topic_names()]}


@template("AlterPartitionReassignments")
def alter_partition_reassignments(draw: Draw) -> Message:
    topics = draw.topics("Name", "Partitions", lambda it: {"PartitionIndex": it, "Replicas": replicas()})
    return {"Topics": topics, "AllowReplicationFactorChange": draw.pick(True, False), **TIMEOUT}


@template("ListPartitionReassignments", "DescribeProducers")
def partitions_by_index(draw: Draw) -> Message:
    return {"Topics": draw.topics("Name", "PartitionIndexes")}


@template("ElectLeaders")
def elect_leaders(draw: Draw) -> Message:
    election = choice("election type", draw.pick(0, 1), unknown=9)
    return {"ElectionType": election, "TopicPartitions": draw.topics("Topic", "Partitions"), **TIMEOUT}


@template("DescribeLogDirs")
def describe_log_dirs(draw: Draw) -> Message:
    return {"Topics": draw.topics("Topic", "Partitions")}


@template("AlterReplicaLogDirs")
def alter_replica_log_dirs(draw: Draw) -> Message:
    path = draw.name("directory", Learned("log directory", ""))
    return {"Dirs": [{"Path": path, "Topics": draw.topics("Name", "Partitions")}]}


def resource(draw: Draw, kind: int) -> Message:
    name = (
        draw.name("broker", str(NODE), other=str(UNKNOWN_NODE))
        if kind == BROKER
        else draw.name("resource", RESOURCES[kind])
    )
    return {"ResourceType": choice("resource type", kind, unknown=99), "ResourceName": name}


@template("AlterConfigs", "IncrementalAlterConfigs")
def alter_configs(draw: Draw) -> Message:
    # All sequences share the broker, so changes of its configs are only validated.
    kinds = [BROKER] if draw.rarely(0.1) else draw.some(list(RESOURCES))
    resources = [{**resource(draw, it), "Configs": configs(draw, it)} for it in kinds]
    return {"Resources": resources, "ValidateOnly": BROKER in kinds or draw.rarely(0.1)}


@template("DescribeConfigs")
def describe_configs(draw: Draw) -> Message:
    def keys(kind: int) -> Any:
        ordinary = list(ORDINARY_CONFIGS[kind])
        if kind == BROKER:
            # The two servers' own settings differ by design.
            return Choice([draw.name("config key", it) for it in ordinary], {})
        return [draw.name("config key", it) for it in ordinary] if draw.rarely(0.5) else None

    kinds = list(RESOURCES) if draw.is_opening else draw.some([*RESOURCES, BROKER])
    resources = [{**resource(draw, it), "ConfigurationKeys": keys(it)} for it in kinds]
    return {"Resources": resources, "IncludeSynonyms": draw.rarely()}


@template("ListConfigResources")
def list_config_resources(draw: Draw) -> Message:
    return {"ResourceTypes": [choice("resource type", it, unknown=99) for it in draw.some([*RESOURCES, BROKER])]}


def acl(draw: Draw) -> Message:
    return {
        "ResourceType": choice("resource type", draw.pick(2, 3, 5), unknown=99, any=1, cluster=4),
        "ResourceName": draw.name("resource", draw.pick("@a", "@ab"), wildcard="*"),
        "ResourcePatternType": choice("pattern type", draw.pick(3, 4), unknown=99, any=1, match=2),
        "Principal": choice("principal", "User:@u", empty="", untyped="@u", nameless="User:", wildcard="User:*"),
        "Host": choice("host", "*", empty="", named="localhost"),
        "Operation": choice("operation", draw.pick(2, 3, 4), unknown=99, any=1),
        "PermissionType": choice("permission", draw.pick(2, 3), unknown=99, any=1),
    }


@template("CreateAcls")
def create_acls(draw: Draw) -> Message:
    return {"Creations": [acl(draw) for _ in range(draw.randint(1, 3))]}


@template("DescribeAcls")
def acl_filter(draw: Draw) -> Message:
    exact = acl(draw)
    fields: list[tuple[str, str, int | None]] = [
        ("ResourceTypeFilter", "ResourceType", 1),
        ("ResourceNameFilter", "ResourceName", None),
        ("PatternTypeFilter", "ResourcePatternType", 1),
        ("PrincipalFilter", "Principal", None),
        ("HostFilter", "Host", None),
        ("Operation", "Operation", 1),
        ("PermissionType", "PermissionType", 1),
    ]
    return {name: exact[source] if draw.rarely(0.4) else anything for name, source, anything in fields}


@template("DeleteAcls")
def delete_acls(draw: Draw) -> Message:
    return {"Filters": [acl_filter(draw) for _ in range(draw.randint(1, 2))]}


def entity_type(draw: Draw, kind: str) -> Choice:
    return draw.name("entity type", kind, ip="ip")


@template("AlterClientQuotas")
def alter_client_quotas(draw: Draw) -> Message:
    def entry(kinds: list[str]) -> Message:
        is_ip = kinds == ["ip"]
        # An address is never replaced by a name, which the servers would look up.
        address = {"EntityType": "ip", "EntityName": choice("address", "127.0.0.9", empty="")}
        named = [
            {"EntityType": draw.name("entity type", it), "EntityName": draw.name("entity name", "@u")} for it in kinds
        ]
        keys = (
            ["connection_creation_rate"]
            if is_ip
            else ["producer_byte_rate", "consumer_byte_rate", "request_percentage"]
        )
        value = choice("quota", 1e6, zero=0.0, negative=-7.0, fractional=1e6 + 0.5, largest=1e300)
        operations = [
            {"Key": draw.name("quota key", it), "Value": value, "Remove": draw.rarely()} for it in draw.some(keys)
        ]
        return {"Entity": [address] if is_ip else named, "Ops": operations}

    entities = draw.some([["user"], ["client-id"], ["user", "client-id"], ["ip"]])
    return {"Entries": [entry(it) for it in entities], "ValidateOnly": draw.rarely()}


@template("DescribeClientQuotas")
def describe_client_quotas(draw: Draw) -> Message:
    def component(kind: str) -> Message:
        match_type, match = draw.pick((0, "@u"), (1, None), (2, None))
        return {
            "EntityType": entity_type(draw, kind),
            "MatchType": choice("match type", match_type, unknown=9),
            "Match": draw.name("entity name", match),
        }

    kinds = [] if draw.is_opening else draw.some(["user", "client-id"])
    return {"Components": [component(it) for it in kinds], "Strict": draw.rarely()}


@template("AlterUserScramCredentials")
def alter_user_scram_credentials(draw: Draw) -> Message:
    request: Message = {"Deletions": [], "Upsertions": []}
    for user in draw.some(["@u", "@v"]):
        mechanism = draw.pick(1, 2)
        credential = {
            "Name": draw.name("user", user, shared="@u"),
            "Mechanism": choice("mechanism", mechanism, zero=0, unknown=9),
            "Iterations": number("iteration count", 4096, low=4095),
            "Salt": choice("salt", b"salt", empty=b""),
            "SaltedPassword": choice("password", b"p" * 32 * mechanism, empty=b""),
        }
        request["Deletions" if draw.rarely(0.4) else "Upsertions"].append(credential)
    return request


@template("DescribeUserScramCredentials")
def describe_user_scram_credentials(draw: Draw) -> Message:
    return {"Users": None if draw.is_opening else [{"Name": draw.name("user", it)} for it in draw.some(["@u", "@v"])]}


@template("CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken")
def delegation_token(draw: Draw) -> Message:
    users = [{"PrincipalType": draw.name("principal type", "User"), "PrincipalName": draw.name("user", "@u")}]
    return {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "Renewers": users, "Owners": users, "Hmac": b"x"}


@template("SaslHandshake", "SaslAuthenticate")
def sasl(draw: Draw) -> Message:
    return {"Mechanism": draw.name("mechanism", "PLAIN"), "AuthBytes": b""}


@template("ApiVersions")
def api_versions(_: Draw) -> Message:
    name = choice("software name", "test", empty="", illegal="a b")
    node = choice("node", -1, unknown=UNKNOWN_NODE)
    return {
        "ClientSoftwareName": name,
        "ClientSoftwareVersion": choice("software version", "1", empty=""),
        "NodeId": node,
    }


@template("DescribeCluster")
def describe_cluster(draw: Draw) -> Message:
    return {
        "IncludeClusterAuthorizedOperations": draw.rarely(0.5),
        "EndpointType": choice("endpoint type", 1, controller=2, unknown=9),
        "IncludeFencedBrokers": draw.rarely(0.5),
    }


@template("DescribeQuorum")
def describe_quorum(draw: Draw) -> Message:
    partitions = [{"PartitionIndex": draw.partition(0)}]
    return {"Topics": [{"TopicName": draw.name("topic", "__cluster_metadata"), "Partitions": partitions}]}


@template("UpdateFeatures")
def update_features(draw: Draw) -> Message:
    # No update is both valid and a change, because all sequences share the features.
    updates = [
        {
            "Feature": draw.name("feature", name),
            "MaxVersionLevel": choice("level", level, zero=0, negative=-7, largest=INT16_MAX),
            "UpgradeType": choice("upgrade type", 1, unknown=9),
        }
        for name, level in draw.some([("group.version", 1), ("transaction.version", 2)])
    ]
    return {"FeatureUpdates": updates, "ValidateOnly": draw.rarely(0.5), **TIMEOUT}


@template("UnregisterBroker", "UnregisterController")
def unregister(_: Draw) -> Message:
    node = choice("node", UNKNOWN_NODE, negative=-1, largest=INT32_MAX)
    return {"BrokerId": node, "ControllerId": node}
