"""Turns a seed into a sequence of requests."""

import copy
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from typing import Any

import admin_requests  # noqa: F401 (registers templates)
import group_requests  # noqa: F401 (registers templates)
from protocol import Api, Field, Message
from templates import SKIPPED, TEMPLATES
from values import Choice, Configs, Draw

STEPS = 14
EDGE_PROBABILITY = 0.6
ORDINARY = "ordinary"
# The first version of each API in which a producer follows version 2 of the transaction protocol (KIP-890).
TRANSACTIONS_V2 = {"Produce": 12, "EndTxn": 5, "TxnOffsetCommit": 5}
_READ_ONLY = ("Metadata", "Fetch", "OffsetFetch", "OffsetForLeaderEpoch", "FindCoordinator", "ApiVersions")


@dataclass(frozen=True)
class Step:
    api: Api
    version: int
    request: Message
    # The name of the request's edge value. It has at most one, so that the order of a server's checks matters less.
    case: str

    @property
    def is_read_only(self) -> bool:
        return self.api.name in _READ_ONLY or "Describe" in self.api.name or self.api.name.startswith("List")


@dataclass(frozen=True)
class Subject:
    """Each string lists APIs. An API that is named twice in `middle` is drawn twice as often."""

    # Ordinary requests that prepare a state.
    opening: str
    middle: str
    # Ordinary requests that read the resulting state.
    closing: str
    groups: tuple[str, ...] = ("@classic",)


_OFFSETS = "OffsetCommit OffsetCommit OffsetFetch OffsetDelete DeleteGroups ListGroups DescribeGroups"
SUBJECTS = {
    "topics": Subject(
        "CreateTopics",
        "CreateTopics CreateTopics CreateTopics DeleteTopics CreatePartitions Metadata DescribeTopicPartitions ElectLeaders "
        "AlterPartitionReassignments AlterPartitionReassignments ListPartitionReassignments DescribeLogDirs "
        "AlterReplicaLogDirs",
        "Metadata ListPartitionReassignments",
    ),
    "configs": Subject(
        "CreateTopics",
        "IncrementalAlterConfigs IncrementalAlterConfigs IncrementalAlterConfigs AlterConfigs DescribeConfigs ListConfigResources",
        "DescribeConfigs",
    ),
    "records": Subject(
        "CreateTopics InitProducerId Produce",
        "Produce Produce Produce Fetch Fetch ListOffsets ListOffsets OffsetForLeaderEpoch DeleteRecords DescribeProducers "
        "InitProducerId",
        "Fetch ListOffsets DescribeProducers",
    ),
    "transactions": Subject(
        "CreateTopics InitProducerId AddPartitionsToTxn Produce",
        "InitProducerId InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit TxnOffsetCommit Produce Produce "
        "EndTxn EndTxn WriteTxnMarkers DescribeTransactions ListTransactions OffsetFetch Fetch",
        "DescribeTransactions DescribeProducers Fetch OffsetFetch",
    ),
    "classic": Subject(
        "CreateTopics OffsetCommit JoinGroup JoinGroup SyncGroup",
        f"JoinGroup JoinGroup SyncGroup SyncGroup Heartbeat Heartbeat LeaveGroup FindCoordinator OffsetDelete {_OFFSETS}",
        "DescribeGroups OffsetFetch",
        ("@classic", "@static"),
    ),
    "consumer": Subject(
        "CreateTopics OffsetCommit ConsumerGroupHeartbeat",
        f"{'ConsumerGroupHeartbeat ' * 5} ConsumerGroupDescribe ConsumerGroupDescribe Heartbeat LeaveGroup {_OFFSETS}",
        "ConsumerGroupDescribe OffsetFetch",
        ("@consumer", "@classic"),
    ),
    "streams": Subject(
        "CreateTopics StreamsGroupHeartbeat",
        f"{'StreamsGroupHeartbeat ' * 5} StreamsGroupDescribe StreamsGroupTopologyDescriptionUpdate ConsumerGroupHeartbeat "
        f"{_OFFSETS}",
        "StreamsGroupDescribe OffsetFetch",
        ("@streams", "@consumer"),
    ),
    "share": Subject(
        "CreateTopics Produce AlterShareGroupOffsets ShareGroupHeartbeat",
        "ShareGroupHeartbeat ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareFetch ShareAcknowledge DeleteGroups "
        "DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets OffsetCommit",
        "ShareGroupDescribe DescribeShareGroupOffsets",
        ("@share", "@classic"),
    ),
    "access": Subject(
        "CreateAcls",
        "CreateAcls DescribeAcls DeleteAcls AlterClientQuotas AlterClientQuotas DescribeClientQuotas "
        "AlterUserScramCredentials DescribeUserScramCredentials",
        "DescribeAcls DescribeClientQuotas DescribeUserScramCredentials",
    ),
    "cluster": Subject(
        "",
        "ApiVersions DescribeCluster DescribeQuorum UpdateFeatures UnregisterBroker UnregisterController SaslHandshake "
        "SaslAuthenticate CreateDelegationToken RenewDelegationToken "
        "ExpireDelegationToken DescribeDelegationToken",
        "DescribeCluster",
    ),
}
GENERATED = {api for subject in SUBJECTS.values() for api in subject.middle.split()}


def subject_of(seed: int) -> str:
    return list(SUBJECTS)[seed % len(SUBJECTS)]


@dataclass(frozen=True)
class Generator:
    apis: Mapping[str, Api]
    served: Mapping[str, range]
    configs: Configs

    def sequence(self, seed: int) -> list[Step]:
        subject, draw = SUBJECTS[subject_of(seed)], Draw(seed)
        draw.configs, draw.groups = self.configs, subject.groups
        draw.is_transactional = subject_of(seed) == "transactions"
        served = dict(self.served)
        if draw.is_transactional:
            is_v2 = draw.pick(True, False)
            for name, first in TRANSACTIONS_V2.items():
                served[name] = range(first, served[name].stop) if is_v2 else range(served[name].start, first)

        def steps(names: list[str], is_opening: bool) -> list[Step]:
            draw.is_opening = is_opening
            return [self._step(draw, self.apis[it], served[it]) for it in names]

        opening = steps(subject.opening.split(), True)
        middle = steps(draw.choices(subject.middle.split(), k=STEPS), False)
        return opening + middle + steps(subject.closing.split(), True)

    def _step(self, draw: Draw, api: Api, served: range) -> Step:
        draw.version, draw.case = draw.choice(served) if draw.rarely(0.7) else served[-1], None
        draw.api = api.name
        builder = _Builder(draw.version)
        request = builder.struct(api.request, TEMPLATES[api.name](draw))
        skipped = [case for name, case in SKIPPED if name == api.name]
        cases = [case for case in builder.edges if not any(fnmatchcase(case, it) for it in skipped)]
        if draw.case or not cases or not draw.rarely(EDGE_PROBABILITY):
            return Step(api, draw.version, request, draw.case or ORDINARY)
        # By name first, so that a case is not drawn more often for occurring in many items.
        case = draw.choice(cases)
        draw.choice(builder.edges[case])()
        return Step(api, draw.version, request, case)


class _Builder:
    """Builds the ordinary request of one version from a template, and collects the edits that make it an edge case."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.edges: dict[str, list[Callable[[], None]]] = {}

    def struct(self, fields: tuple[Field, ...], template: Message) -> Message:
        message: Message = {}
        for field in fields:
            if field.name in template and self.version in field.versions:
                self._fill(message, field.name, field, template[field.name], field.is_array)
        return message

    def _fill(self, parent: Any, key: str | int, field: Field, template: Any, is_array: bool) -> None:
        edges: dict[str, Any] = {}
        ordinary = template.ordinary if isinstance(template, Choice) else template
        is_nullable = self.version in field.nullable and isinstance(key, str)
        # A list in a choice without edges stays as it is.
        is_fixed = isinstance(template, Choice) and not template.edges
        if isinstance(template, Choice):
            edges = {name: it for name, it in template.edges.items() if it != ordinary}
        if ordinary is None and not is_nullable:
            value = copy.copy(field.default)
        elif is_array and isinstance(ordinary, list):
            value = [None] * len(ordinary)
            for index, item in enumerate(ordinary):
                self._fill(value, index, field, item, False)
            if value and not is_fixed:
                edges |= {f"empty {field.name}": [], f"repeated {field.name}": [*value, value[0]]}
        else:
            value = self.struct(field.fields, ordinary) if isinstance(ordinary, dict) else ordinary
        if is_nullable and value is not None and not is_fixed:
            edges[f"null {field.name}"] = None
        parent[key] = value
        for name, edge in edges.items():
            self.edges.setdefault(name, []).append(partial(parent.__setitem__, key, edge))
