"""The registry of request templates. A template fills the fields of all versions; a request keeps those of its version."""

from collections.abc import Callable

from protocol import Message
from values import Draw

Template = Callable[[Draw], Message]
TEMPLATES: dict[str, Template] = {}

_SHARE_STATE = "Kafka's brokers send it to their share coordinator, and no client does"
_QUORUM = "it changes the quorum, which all sequences share"
_TELEMETRY = "Kafka serves it only with a metrics plugin"
EXCLUDED = {
    "GetTelemetrySubscriptions": _TELEMETRY,
    "PushTelemetry": _TELEMETRY,
    "AddRaftVoter": _QUORUM,
    "RemoveRaftVoter": _QUORUM,
    "InitializeShareGroupState": _SHARE_STATE,
    "ReadShareGroupState": _SHARE_STATE,
    "WriteShareGroupState": _SHARE_STATE,
    "DeleteShareGroupState": _SHARE_STATE,
    "ReadShareGroupStateSummary": _SHARE_STATE,
}
_UNANSWERED = "Kafka does not answer"
_FENCES = "the marker fences that of the coordinator, so the transaction never completes"
# Edge cases that are never sent, by API and case.
SKIPPED = {
    ("Produce", "null Records"): _UNANSWERED,
    ("AlterConfigs", "repeated Resources"): _UNANSWERED,
    ("AddPartitionsToTxn", "empty Transactions"): _UNANSWERED,
    ("WriteTxnMarkers", "repeated *"): _UNANSWERED,
    ("DescribeShareGroupOffsets", "* partition"): _UNANSWERED,
    ("WriteTxnMarkers", "future producer epoch"): _FENCES,
    ("WriteTxnMarkers", "largest producer epoch"): _FENCES,
    ("JoinGroup", "repeated Protocols"): "Kafka fails, and does not answer the group's next join",
    ("AlterClientQuotas", "repeated Entries"): "Kafka reports an error, but applies the first entry",
    ("ShareGroupHeartbeat", "stale member epoch"): "Kafka's epochs depend on when it initialises share partitions",
}


def template(*apis: str) -> Callable[[Template], Template]:
    def register(function: Template) -> Template:
        TEMPLATES.update(dict.fromkeys(apis, function))
        return function

    return register
