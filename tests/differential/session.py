"""Runs a sequence on one server, and rewrites the responses so that they can be compared with the other's."""

import re
import struct
import uuid
from collections.abc import Mapping, Sequence
from typing import Any

from protocol import NO_ID, Connection, Message
from records import RECORDS_PER_BATCH, describe_batches, encode_batch
from sequences import Step
from servers import INTERNAL_CONFIG, MARKER, Server
from values import Batch, Learned, Subscription

# Stands for the error code of a request that got no response.
CLOSED, UNANSWERED = "disconnect", "no answer"
METADATA_CHANGES = re.compile("(Create|Delete)(Topics|Partitions|Acls)|.*Alter(Configs|Client.*|User.*|Partition.*)")
# Texts, addresses, sizes, clocks, and identifiers that nothing refers to.
IGNORED = re.compile(
    ".*ErrorMessage|StatusDetail|Documentation|ThrottleTimeMs|Port|ClusterId|CurrentLeader|SessionId"
    "|LogDir|PartitionSize|TotalBytes|UsableBytes|TransactionStartTimeMs|LastTimestamp|FinalizedFeaturesEpoch"
)
# The same for single APIs.
IGNORED_IN = {
    # The two metadata logs hold different records.
    "DescribeQuorum": {"LeaderEpoch", "HighWatermark", "LogEndOffset", "LastFetchTimestamp", "LastCaughtUpTimestamp"}
    | {"ReplicaDirectoryId", "Nodes"},
    # Kafka initialises share partitions in the background, and assigns them in a later epoch.
    "ShareGroupHeartbeat": {"MemberEpoch", "Assignment"},
    "ShareGroupDescribe": {"MemberEpoch", "Assignment", "GroupEpoch", "AssignmentEpoch"},
}
OTHER_NAMES = re.compile(
    rf"q\d+-.*|{MARKER}.*|.*{INTERNAL_CONFIG}|__(consumer_offsets|transaction_state|share_group_state)", re.DOTALL
)


class Session:
    def __init__(self, server: Server, seed: int, errors: Mapping[int, str]) -> None:
        self.server, self.prefix, self.errors = server, f"q{seed}-", errors
        self.connection = Connection(server.address)
        self.learned: dict[str, Any] = {"log directory": server.log_directory}
        # The identifiers that the server chose, and what stands for each in a comparison.
        self.aliases: dict[object, str] = {}

    def run(self, steps: Sequence[Step]) -> list[Message]:
        responses = [self._send(it) for it in steps]
        self.connection.close()
        self.server.clean({it.api.name for it in steps})
        return responses

    def _send(self, step: Step) -> Message:
        request = self._resolve(step.request)
        try:
            response = self.connection.call(step.api, step.version, request)
            aborts = (
                step.api.name == "InitProducerId" and self.errors[response["ErrorCode"]] == "CONCURRENT_TRANSACTIONS"
            )
            if aborts:
                # The server has begun to abort the open transaction, and expects the request again.
                self.server.await_markers(request["TransactionalId"])
                response = self.connection.call(step.api, step.version, request)
        except TimeoutError:
            return {"ErrorCode": UNANSWERED}
        except ConnectionError:
            return {"ErrorCode": CLOSED}
        self._learn(step, response)
        self._settle(step.api.name, request, response)
        if aborts and response["ErrorCode"]:
            return {"ErrorCode": f"{self.errors[response['ErrorCode']]} after an abort"}
        return dict(self._normalise(step.api.name, "", response))

    def _resolve(self, value: Any) -> Any:
        match value:
            case str():
                return value.replace("@", self.prefix)
            case list():
                return [self._resolve(it) for it in value]
            case dict():
                return {name: self._resolve(it) for name, it in value.items()}
            case Learned(name, default, plus):
                return self.learned.get(name, default) + plus if plus else self.learned.get(name, default)
            case Batch(arguments):
                return encode_batch(**self._resolve(arguments))
            case Subscription(topics):
                names = b"".join(struct.pack(">h", len(it)) + it.encode() for it in self._resolve(topics))
                return struct.pack(">hi", 0, len(topics)) + names + struct.pack(">i", -1)
        return value

    def _settle(self, api: str, request: Message, response: Message) -> None:
        """Waits for the work that a server does after it has answered."""
        if METADATA_CHANGES.fullmatch(api):
            self.server.await_metadata()
        elif api in ("EndTxn", "InitProducerId") and request["TransactionalId"]:
            self.server.await_markers(request["TransactionalId"])
        elif api == "ShareGroupHeartbeat" and not response["ErrorCode"]:
            self.server.await_share_partitions(request["GroupId"])

    def _alias(self, identifier: object, noun: str) -> None:
        count = sum(it.startswith(noun) for it in self.aliases.values())
        self.aliases.setdefault(identifier, f"{noun} {count + 1}")

    def _learn(self, step: Step, response: Message) -> None:
        request, learned, group = step.request, self.learned, step.request.get("GroupId")
        error = self.errors[response.get("ErrorCode", 0)]
        match step.api.name:
            case "CreateTopics":
                self.server.await_metadata()
                for topic in self.server.topics():
                    name = topic["Name"].replace(self.prefix, "@")
                    learned[f"id of {name}"], self.aliases[topic["TopicId"]] = topic["TopicId"], f"id of {name}"
            case "InitProducerId" | "EndTxn" if error == "NONE" and response.get("ProducerId", -1) >= 0:
                self._alias(response["ProducerId"], "producer")
                if request["TransactionalId"] in ("@txn", None):
                    self.learned = {name: it for name, it in learned.items() if not name.startswith("sequence of")}
                    self.learned |= {"producer id": response["ProducerId"], "producer epoch": response["ProducerEpoch"]}
            case "Produce":
                self._learn_sequences(request, response)
            case "JoinGroup" if error in ("NONE", "MEMBER_ID_REQUIRED"):
                self._alias(response["MemberId"], "member")
                learned[f"member of {group}"] = response["MemberId"]
                if error == "NONE":
                    learned[f"generation of {group}"] = response["GenerationId"]
            case "JoinGroup" if error == "UNKNOWN_MEMBER_ID" and step.case == "ordinary":
                learned.pop(f"member of {group}", None)
            case "ConsumerGroupHeartbeat" | "ShareGroupHeartbeat" | "StreamsGroupHeartbeat" if error == "NONE":
                self._learn_membership(f"{request['MemberId']} in {group}", response)
            case "ShareFetch" | "ShareAcknowledge" if error == "NONE":
                learned["share session epoch"] = self._resolve(request["ShareSessionEpoch"]) + 1

    def _learn_sequences(self, request: Message, response: Message) -> None:
        sequences = {
            batch.arguments["sequence"]
            for topic in request["TopicData"]
            for it in topic["PartitionData"]
            if (batch := it["Records"]) and "sequence" in batch.arguments
        }
        for topic in response["Responses"]:
            name = self._normalise("Produce", "", topic.get("Name", topic.get("TopicId"))).removeprefix("id of ")
            for partition in topic["PartitionResponses"]:
                sequence = Learned(f"sequence of {name}-{partition['Index']}", 0)
                if not partition["ErrorCode"] and sequence in sequences:
                    self.learned[sequence.name] = self._resolve(sequence) + RECORDS_PER_BATCH
                    sequences.remove(sequence)

    def _learn_membership(self, member: str, response: Message) -> None:
        if response["MemberId"] and not response["MemberId"].startswith(self.prefix):
            self._alias(response["MemberId"], "member")
        if response["MemberEpoch"] > 0:
            self.learned[f"epoch of {member}"] = response["MemberEpoch"]
        if response.get("Assignment"):
            self.learned[f"assignment of {member}"] = response["Assignment"]["TopicPartitions"]
        for tasks in ("ActiveTasks", "StandbyTasks", "WarmupTasks"):
            if response.get(tasks) is not None:
                self.learned[f"{tasks} of {member}"] = response[tasks]

    def _normalise(self, api: str, name: str, value: Any) -> Any:
        match value:
            case int() if name.endswith("ErrorCode"):
                return self.errors.get(value, str(value))
            case int() if name == "ProducerId":
                return self.aliases.get(value, value)
            case uuid.UUID():
                return self.aliases.get(value, "zero" if value == NO_ID else "unknown id")
            case str():
                return self.aliases.get(value, value.replace(self.prefix, "@"))
            case bytes() | None if name == "Records":
                return describe_batches(value or b"")
            case bytes():
                return repr(value.replace(self.prefix.encode(), b"@"))
            case dict() if api.startswith("ConsumerGroup") and name.endswith("Assignment"):
                # Assignors are free to choose which partitions a member gets.
                return f"{sum(len(it['Partitions']) for it in value['TopicPartitions'])} partitions"
            case list() if api.startswith("StreamsGroup") and name == "Partitions":
                return f"{len(value)} partitions"
            case dict():
                kept = [it for it in value if not IGNORED.fullmatch(it) and it not in IGNORED_IN.get(api, ())]
                return {it: self._normalise(api, it, value[it]) for it in kept}
            case list():
                return [self._normalise(api, name, it) for it in value if not self._is_foreign(it)]
        return value

    def _is_foreign(self, item: Any) -> bool:
        """Whether a listed item belongs to another sequence, the test itself or the server."""
        if not isinstance(item, dict):
            return False
        names = (it for it in item.values() if isinstance(it, str) and not it.startswith(self.prefix))
        return any(map(OTHER_NAMES.fullmatch, names)) or any(map(self._is_foreign, item.get("Entity", [])))
