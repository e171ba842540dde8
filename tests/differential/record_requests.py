"""Templates for records and transactions."""

from dataclasses import replace

from protocol import Message
from records import CONTROL, RECORDS_PER_BATCH, TIMESTAMP, TRANSACTIONAL
from templates import template
from values import INT16_MAX, INT32_MAX, INT64_MAX, Batch, Choice, Draw, Learned, choice, epoch, number

PRODUCER_ID, PRODUCER_EPOCH = Learned("producer id", 10**9), Learned("producer epoch", 0)


def producer(draw: Draw) -> Message:
    return {
        "TransactionalId": draw.name("transactional id", "@txn"),
        "ProducerId": choice("producer id", PRODUCER_ID, unknown=10**9 + 1, negative=-1),
        "ProducerEpoch": epoch("producer epoch", PRODUCER_EPOCH, INT16_MAX),
    }


def batch(draw: Draw, topic: str, partition: int) -> Choice:
    ordinary: Message = {"timestamp": TIMESTAMP + draw.randrange(3)}
    edges: dict[str, Message] = {
        "batch without records": {"count": 0},
        "two batches": {"copies": 2},
        "no batch": {"copies": 0},
        "wrong checksum": {"checksum_error": 1},
        "nonzero base offset": {"base_offset": 5},
        "control batch": {"attributes": CONTROL},
        "records without keys": {"has_keys": False},
        "missing timestamp": {"timestamp": -1},
        "largest timestamp": {"timestamp": INT64_MAX},
    }
    if draw.is_transactional or draw.rarely(0.5):
        sequence = Learned(f"sequence of {topic}-{partition}", 0)
        ordinary |= {"producer": PRODUCER_ID, "epoch": PRODUCER_EPOCH, "sequence": sequence}
        ordinary["attributes"] = TRANSACTIONAL * draw.is_transactional
        edges |= {
            "repeated sequence": {"sequence": replace(sequence, plus=-RECORDS_PER_BATCH)},
            "skipped sequence": {"sequence": replace(sequence, plus=5)},
            "stale producer epoch": {"epoch": replace(PRODUCER_EPOCH, plus=-1)},
            "future producer epoch": {"epoch": replace(PRODUCER_EPOCH, plus=1)},
            "other transactional flag": {"attributes": ordinary["attributes"] ^ TRANSACTIONAL},
        }
    return Choice(Batch(ordinary), {name: Batch(ordinary | edge) for name, edge in edges.items()})


@template("Produce")
def produce(draw: Draw) -> Message:
    topics = draw.topics("Name", "PartitionData", lambda it: {"Index": it})
    for topic in topics:
        for partition in topic["PartitionData"]:
            partition["Records"] = batch(draw, topic["Name"].ordinary, partition["Index"].ordinary)
    return {
        "TransactionalId": draw.name("transactional id", "@txn") if draw.is_transactional else None,
        "Acks": choice("acks", -1, unknown=2),
        "TimeoutMs": 10_000,
        "TopicData": topics,
    }


def leader_epoch(draw: Draw) -> Choice:
    return choice("leader epoch", draw.pick(-1, 0), future=1, negative=-7, largest=INT32_MAX)


def offset(ordinary: int) -> Choice:
    return number("offset", ordinary, INT64_MAX, future=1000, unset=-1)


@template("Fetch")
def fetch(draw: Draw) -> Message:
    def partition(index: Choice) -> Message:
        return {
            "Partition": index,
            "CurrentLeaderEpoch": leader_epoch(draw),
            "FetchOffset": offset(draw.pick(1, 2) if draw.rarely() else 0),
            "LastFetchedEpoch": choice("last fetched epoch", -1, current=0, future=1),
            "PartitionMaxBytes": number("partition byte limit", 100_000),
        }

    return {
        "MinBytes": number("minimum size", 1),
        "MaxBytes": number("byte limit", 1_000_000),
        "IsolationLevel": choice("isolation level", draw.pick(0, 1), unknown=9),
        "SessionId": choice("session", 0, unknown=7),
        "SessionEpoch": choice("session epoch", -1, first=0, future=5),
        "Topics": draw.topics("Topic", "Partitions", partition),
    }


@template("ListOffsets")
def list_offsets(draw: Draw) -> Message:
    def partition(index: Choice) -> Message:
        special = {"unknown_negative": -99, "newest": -3, "first_local": -4, "last_tiered": -5, "first_pending": -6}
        time = choice("timestamp", draw.pick(-1, -1, -2, TIMESTAMP + 1), zero=0, largest=INT64_MAX, **special)
        return {"PartitionIndex": index, "CurrentLeaderEpoch": leader_epoch(draw), "Timestamp": time}

    return {
        "ReplicaId": choice("replica", -1, debugging=-2),
        "IsolationLevel": choice("isolation level", draw.pick(0, 1), unknown=9),
        "Topics": draw.topics("Name", "Partitions", partition),
        "TimeoutMs": 10_000,
    }


@template("OffsetForLeaderEpoch")
def offset_for_leader_epoch(draw: Draw) -> Message:
    def partition(index: Choice) -> Message:
        wanted = number("requested epoch", 0, future=1, unset=-1)
        return {"Partition": index, "CurrentLeaderEpoch": leader_epoch(draw), "LeaderEpoch": wanted}

    return {"ReplicaId": -1, "Topics": draw.topics("Topic", "Partitions", partition)}


@template("DeleteRecords")
def delete_records(draw: Draw) -> Message:
    topics = draw.topics("Name", "Partitions", lambda it: {"PartitionIndex": it, "Offset": offset(draw.pick(1, 2))})
    return {"Topics": topics, "TimeoutMs": 10_000}


@template("InitProducerId")
def init_producer_id(draw: Draw) -> Message:
    request: Message = (
        producer(draw) if draw.rarely(0.5) else {"TransactionalId": draw.name("transactional id", "@txn")}
    )
    if not draw.is_transactional:
        request["TransactionalId"] = None
    return {**request, "TransactionTimeoutMs": number("transaction timeout", 60_000)}


@template("AddPartitionsToTxn")
def add_partitions_to_txn(draw: Draw) -> Message:
    transaction = {**producer(draw), "Topics": draw.topics("Name", "Partitions")}
    if draw.is_opening:
        transaction["Topics"] = [{"Name": it, "Partitions": [0, 1]} for it in draw.topic_names()]
    old = {f"V3AndBelow{name}": value for name, value in transaction.items()}
    return {**old, "Transactions": [{**transaction, "VerifyOnly": draw.rarely()}]}


@template("AddOffsetsToTxn", "EndTxn")
def add_offsets_or_end(draw: Draw) -> Message:
    return {**producer(draw), "GroupId": draw.group_id(draw.group()), "Committed": draw.pick(True, False)}


@template("WriteTxnMarkers")
def write_txn_markers(draw: Draw) -> Message:
    """An abort, as `kafka-transactions abort` sends it."""
    marker = {**producer(draw), "Topics": draw.topics("Name", "PartitionIndexes"), "CoordinatorEpoch": 0}
    return {"Markers": [marker]}


@template("DescribeTransactions")
def describe_transactions(draw: Draw) -> Message:
    return {"TransactionalIds": [draw.name("transactional id", "@txn")]}


@template("ListTransactions")
def list_transactions(draw: Draw) -> Message:
    states = [draw.name("state", it, lower_case=it.lower()) for it in draw.some(["Ongoing", "Empty", "CompleteAbort"])]
    return {
        "StateFilters": states if draw.rarely(0.5) else [],
        "ProducerIdFilters": [producer(draw)["ProducerId"]] if draw.rarely() else [],
        "DurationFilter": choice("duration", -1, negative=-7, largest=INT64_MAX),
        "TransactionalIdPattern": draw.name("pattern", "@.*", malformed="(", partial="@t"),
    }
