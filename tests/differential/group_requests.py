"""Templates for groups and their offsets.

A classic group has one member, because the JoinGroup of a second would wait for the first.
"""

from protocol import Message
from record_requests import offset, producer
from templates import template
from values import INT32_MAX, PARTITIONS, Choice, Draw, Learned, Subscription, choice, epoch, number

EMPTY_ASSIGNMENT = bytes(6) + b"\xff" * 4


def classic_member(draw: Draw, group: str) -> Message:
    return {
        "GroupId": draw.group_id(group),
        "MemberId": draw.name("member id", Learned(f"member of {group}", "")),
        "GroupInstanceId": draw.name("instance id", "@instance" if group == "@static" else None),
        "GenerationId": epoch("generation", Learned(f"generation of {group}", 1)),
    }


def protocol_type(draw: Draw) -> Choice:
    return draw.name("protocol type", "consumer")


@template("JoinGroup")
def join_group(draw: Draw) -> Message:
    group = draw.group("@classic", "@static")
    protocols = [{"Name": draw.name("protocol", "range"), "Metadata": Subscription(draw.topic_names())}]
    return {
        **classic_member(draw, group),
        "MemberId": choice("member id", Learned(f"member of {group}", ""), unknown=draw.unused_name()),
        "GroupInstanceId": "@instance" if group == "@static" else None,
        "SessionTimeoutMs": number("session timeout", 60_000),
        "RebalanceTimeoutMs": choice("rebalance timeout", 60_000, largest=INT32_MAX),
        "ProtocolType": protocol_type(draw),
        "Protocols": protocols,
    }


@template("SyncGroup", "Heartbeat")
def sync_group(draw: Draw) -> Message:
    member = classic_member(draw, draw.group("@classic", "@static"))
    assignments = [{"MemberId": member["MemberId"], "Assignment": EMPTY_ASSIGNMENT}]
    protocol = {"ProtocolType": protocol_type(draw), "ProtocolName": draw.name("protocol", "range")}
    return {**member, **protocol, "Assignments": assignments}


@template("LeaveGroup")
def leave_group(draw: Draw) -> Message:
    member = classic_member(draw, draw.group("@classic", "@static"))
    return {**member, "Members": [member]}


def heartbeat(draw: Draw, group: str, member: str, joining: Message, staying: Message) -> Message:
    """A member joins, stays or leaves."""
    current = epoch("member epoch", Learned(f"epoch of {member} in {group}", 5))
    action = "join" if draw.is_opening else draw.pick("join", "stay", "stay", "stay", "leave")
    fields = {
        "join": {"MemberEpoch": 0, **joining},
        "stay": {"MemberEpoch": current, **staying},
        "leave": {"MemberEpoch": choice("leave", -1, static=-2)},
    }[action]
    member_id = draw.name("member id", member)
    return {"GroupId": draw.group_id(group), "MemberId": member_id, "RackId": choice("rack", None, empty=""), **fields}


def subscribed_topics(draw: Draw) -> list[Choice]:
    return [draw.topic_name(it) for it in draw.topic_names()]


def rebalance_timeout() -> Choice:
    return choice("rebalance timeout", 60_000, unset=-1, largest=INT32_MAX)


@template("ConsumerGroupHeartbeat")
def consumer_group_heartbeat(draw: Draw) -> Message:
    group, member = draw.group("@consumer"), "@m2" if draw.rarely() else "@m1"
    joining = {
        "InstanceId": choice("instance id", None, empty="", shared="@instance"),
        "RebalanceTimeoutMs": rebalance_timeout(),
        "SubscribedTopicNames": [draw.topic_name(it) for it in ("@a", "@b")],
        # Kafka resolves a valid pattern in the background, and no response says when it has.
        "SubscribedTopicRegex": choice("pattern", None, malformed="("),
        "ServerAssignor": draw.name("assignor", None),
        "TopicPartitions": [],
    }
    staying = {"TopicPartitions": Learned(f"assignment of {member} in {group}", None)}
    return heartbeat(draw, group, member, joining, staying)


@template("ShareGroupHeartbeat")
def share_group_heartbeat(draw: Draw) -> Message:
    return heartbeat(draw, draw.group("@share"), "@m1", {"SubscribedTopicNames": subscribed_topics(draw)}, {})


@template("StreamsGroupHeartbeat")
def streams_group_heartbeat(draw: Draw) -> Message:
    group = draw.group("@streams")
    subtopology = {
        "SubtopologyId": "0",
        "SourceTopics": [draw.topic_name("@a")],
        "SourceTopicRegex": choice("source pattern", [], valid=["@.*"]),
    }
    tasks = ("ActiveTasks", "StandbyTasks", "WarmupTasks")
    joining = {
        "InstanceId": choice("instance id", None, empty="", shared="@instance"),
        "RebalanceTimeoutMs": rebalance_timeout(),
        "Topology": {"Epoch": choice("topology epoch", 0, future=1, negative=-7), "Subtopologies": [subtopology]},
        "ProcessId": draw.name("process id", "@process"),
        **{it: [] for it in tasks},
    }
    staying = {it: Learned(f"{it} of @m1 in {group}", []) for it in tasks}
    return heartbeat(draw, group, "@m1", joining, {**staying, "ShutdownApplication": draw.rarely(0.1)})


@template("StreamsGroupTopologyDescriptionUpdate")
def streams_topology_description(draw: Draw) -> Message:
    return {"GroupId": draw.group_id("@streams"), "MemberId": draw.name("member id", "@m1")}


@template("DescribeGroups", "ConsumerGroupDescribe", "ShareGroupDescribe", "StreamsGroupDescribe", "DeleteGroups")
def groups_by_id(draw: Draw) -> Message:
    groups = list(draw.groups) if draw.is_opening else draw.group_ids()
    return {"Groups": groups, "GroupIds": groups, "GroupsNames": groups, "IncludeAuthorizedOperations": draw.rarely()}


@template("ListGroups")
def list_groups(draw: Draw) -> Message:
    def some(noun: str, *names: str) -> list[Choice]:
        chosen = [draw.name(noun, it, upper_case=it.upper(), padded=f" {it} ") for it in draw.some(names)]
        return chosen if draw.rarely(0.5) else []

    return {
        "StatesFilter": some("state", "Stable", "Empty"),
        "TypesFilter": some("type", "classic", "consumer", "share"),
    }


@template("FindCoordinator")
def find_coordinator(draw: Draw) -> Message:
    keys = draw.group_ids()
    return {"Key": keys[0], "CoordinatorKeys": keys, "KeyType": choice("key type", draw.pick(0, 1), share=2, unknown=9)}


def committer(draw: Draw, group: str) -> Message:
    """The group's member, or a client that is not a member."""
    if not draw.rarely(0.6):
        member = {"MemberId": draw.name("member id", ""), "GenerationId": choice("generation", -1, future=1)}
    elif group in ("@classic", "@static"):
        member = classic_member(draw, group)
    else:
        current = epoch("member epoch", Learned(f"epoch of @m1 in {group}", 5))
        member = {"MemberId": draw.name("member id", "@m1"), "GenerationId": current}
    return {**member, "GroupId": draw.group_id(group), "GenerationIdOrMemberEpoch": member["GenerationId"]}


@template("OffsetCommit")
def offset_commit(draw: Draw) -> Message:
    def partition(index: Choice) -> Message:
        return {
            "PartitionIndex": index,
            "CommittedOffset": offset(draw.randrange(100)),
            "CommittedLeaderEpoch": number("leader epoch", -1),
            "CommittedMetadata": choice("metadata", "note", empty="", overlong="m" * 4097),
        }

    return {**committer(draw, draw.group()), "Topics": draw.topics("Name", "Partitions", partition)}


@template("TxnOffsetCommit")
def txn_offset_commit(draw: Draw) -> Message:
    return {**offset_commit(draw), **producer(draw)}


@template("OffsetFetch")
def offset_fetch(draw: Draw) -> Message:
    def group(name: str) -> Message:
        topics = draw.topics("Name", "PartitionIndexes") if draw.rarely(0.8) else None
        identity: Message = {"MemberId": choice("member id", None, empty="")}
        if draw.rarely():
            current = epoch("member epoch", Learned(f"epoch of @m1 in {name}", 5))
            identity = {"MemberId": choice("member id", "@m1", unknown=draw.unused_name()), "MemberEpoch": current}
        return {"GroupId": draw.group_id(name), "Topics": topics, **identity}

    groups = [group(it) for it in (draw.groups if draw.is_opening else draw.some(draw.groups))]
    return {**groups[0], "Groups": groups, "RequireStable": draw.rarely(0.5)}


@template("OffsetDelete")
def offset_delete(draw: Draw) -> Message:
    topics = draw.topics("Name", "Partitions", lambda it: {"PartitionIndex": it})
    return {"GroupId": draw.group_id(draw.group()), "Topics": topics}


@template("DescribeShareGroupOffsets")
def describe_share_group_offsets(draw: Draw) -> Message:
    topics = draw.topics("TopicName", "Partitions")
    return {"Groups": [{"GroupId": draw.group_id(draw.group("@share")), "Topics": topics}]}


@template("AlterShareGroupOffsets", "DeleteShareGroupOffsets")
def alter_share_group_offsets(draw: Draw) -> Message:
    topics = draw.topics("TopicName", "Partitions", lambda it: {"PartitionIndex": it, "StartOffset": offset(0)})
    if draw.is_opening:
        topics = [
            {"TopicName": topic, "Partitions": [{"PartitionIndex": it, "StartOffset": 0} for it in range(count)]}
            for topic, count in PARTITIONS.items()
        ]
    return {"GroupId": draw.group_id(draw.group("@share")), "Topics": topics}


def share_request(draw: Draw, session_epoch: object, acknowledges: bool) -> Message:
    """For one partition, because Kafka rotates the order in which it serves several."""
    acknowledgement = {
        "FirstOffset": choice("first offset", 0, negative=-7, future=1000),
        "LastOffset": choice("last offset", draw.pick(0, 1), negative=-7, future=1000),
        "AcknowledgeTypes": [choice("acknowledgement type", draw.pick(1, 2, 3), gap=0, renewing=4, unknown=9)],
    }
    partition = {"PartitionIndex": draw.partition(0), "AcknowledgementBatches": [acknowledgement] * acknowledges}
    return {
        "GroupId": choice("group id", "@share", empty=""),
        "MemberId": choice("member id", "@m1", empty=""),
        "ShareSessionEpoch": session_epoch,
        "Topics": [{"TopicId": draw.topic_id("@a"), "Partitions": [partition]}],
    }


def share_session_epoch() -> Choice:
    return choice("session epoch", Learned("share session epoch", 0), first=0, final=-1, future=99, negative=-7)


@template("ShareFetch")
def share_fetch(draw: Draw) -> Message:
    # Kafka loads a share partition in the background, and has no records for a request that does not wait for that.
    limits = {"MaxWaitMs": 200, "MinBytes": 1, "MaxBytes": 1_000_000, "BatchSize": 100}
    records = choice("record limit", 100, smallest=1, largest=INT32_MAX)
    return {**share_request(draw, share_session_epoch(), draw.rarely(0.4)), **limits, "MaxRecords": records}


@template("ShareAcknowledge")
def share_acknowledge(draw: Draw) -> Message:
    return share_request(draw, share_session_epoch(), True)
