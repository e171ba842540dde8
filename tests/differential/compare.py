"""Finds the differences between two responses, and reads the table of those that are accepted."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from protocol import Message, error_codes, versions

HEADING = "## Accepted differences"
ABSENT, PRESENT, SUCCESS = "absent", "present", "NONE"
# The fields that identify an item of a list. Items with none of them are compared by position.
IDENTITY = (
    *(
        "Name",
        "Topic",
        "TopicName",
        "Index",
        "Partition",
        "PartitionIndex",
        "PartitionId",
        "GroupId",
        "MemberId",
        "Key",
    ),
    *("TransactionalId", "User", "Mechanism", "Entity", "EntityType", "ResourceType", "ResourceName", "PatternType"),
    *("Principal", "Operation", "PermissionType", "Feature", "ApiKey", "StatusCode", "SubtopologyId", "FirstOffset"),
)
SECOND_IDENTITY = ("TopicId", "ProducerId")


@dataclass(frozen=True)
class Difference:
    # Where it is, with the identity of each list item on the way.
    path: str
    field: str
    kafka: str
    kontiki: str

    @property
    def splits_state(self) -> bool:
        """Whether a change may have been made on one server only."""
        outcomes = f"{self.kafka} {self.kontiki}"
        if self.field.endswith("ErrorCode"):
            return any(it in outcomes for it in (SUCCESS, "MEMBER_ID_REQUIRED", "UNKNOWN_SERVER_ERROR", "no answer"))
        return (
            self.field in ("ProducerEpoch", "BaseOffset", "LowWatermark", "GenerationId", "AcquiredRecords")
            or self.field == "MemberEpoch"
            or "repeated" in outcomes
        )


def differences(kafka: Any, kontiki: Any, path: str = "", field: str = "") -> Iterator[Difference]:
    if kafka == kontiki:
        return
    if isinstance(kafka, dict) and isinstance(kontiki, dict):
        # The other fields of a failed item have no meaning.
        failed = _error(kafka) != SUCCESS or _error(kontiki) != SUCCESS
        if failed and _error(kafka) != _error(kontiki):
            yield Difference(path, "ErrorCode", _outcome(kafka), _outcome(kontiki))
        for name in () if failed else kafka | kontiki:
            yield from differences(kafka.get(name), kontiki.get(name), f"{path}.{name}", name)
    elif isinstance(kafka, list) and isinstance(kontiki, list):
        if any(isinstance(it, dict) for it in kafka + kontiki):
            yield from _item_differences(_by_identity(kafka), _by_identity(kontiki), path, field)
        elif sorted(kafka) != sorted(kontiki):
            yield Difference(path, field, str(sorted(kafka)), str(sorted(kontiki)))
    else:
        yield Difference(path, field, _text(kafka), _text(kontiki))


def _item_differences(
    kafka: dict[str, list[Message]], kontiki: dict[str, list[Message]], path: str, field: str
) -> Iterator[Difference]:
    for identity in kafka | kontiki:
        theirs, ours, where = kafka.get(identity, []), kontiki.get(identity, []), f"{path}[{identity}]"
        # The name of a config or a feature says more than the name of its field.
        is_named = field in ("Configs", "Synonyms", "SupportedFeatures", "FinalizedFeatures")
        if len(theirs) == len(ours):
            for pair in zip(theirs, ours, strict=True):
                for it in differences(*pair, where, field):
                    yield Difference(it.path, f"{identity} {it.field}", it.kafka, it.kontiki) if is_named else it
        elif "ErrorCode" in (theirs or ours)[0]:
            outcomes = ("+".join(sorted(map(_error, it))) or ABSENT for it in (theirs, ours))
            yield Difference(where, "ErrorCode", *outcomes)
        else:
            counts = ((ABSENT, PRESENT, "repeated")[min(len(it), 2)] for it in (theirs, ours))
            yield Difference(where, identity if is_named else field, *counts)


def _by_identity(items: list[Message]) -> dict[str, list[Message]]:
    """Clients read a list into a map, so its order, exact repetitions and the grouping by topic do not count."""
    groups: dict[str, list[Message]] = {}
    for position, item in enumerate(items):
        contents = _only_list(item)
        if contents and not item[contents]:
            continue
        names = [it for it in IDENTITY if item.get(it) is not None] or [it for it in SECOND_IDENTITY if it in item]
        parts = (str(sorted(map(str, item[it])) if it == "Entity" else item[it]) for it in names)
        group = groups.setdefault(" ".join(parts) if names else str(position), [])
        if contents and group:
            group[0] = {**item, contents: group[0][contents] + item[contents]}
        elif item not in group:
            group.append(item)
            group.sort(key=_error)
    return groups


def _error(item: Message) -> str:
    return str(item.get("ErrorCode", SUCCESS))


def _outcome(item: Message) -> str:
    """The item's error, or else those of the items in it."""
    inner = set(error_codes(item))
    return _error(item) if _error(item) != SUCCESS or inner <= {SUCCESS} else f"{'+'.join(sorted(inner))} in items"


def _only_list(item: Message) -> str | None:
    """The name of its list, if an item has nothing else but its identity, as a topic with its partitions."""
    names = [it for it in item if it not in (*IDENTITY, *SECOND_IDENTITY)]
    return names[0] if len(names) == 1 and isinstance(item[names[0]], list) else None


def _text(value: Any) -> str:
    if isinstance(value, dict | list):
        return PRESENT if value else "empty"
    return "null" if value is None else str(value) or "empty"


@dataclass(frozen=True)
class Accepted:
    """A row of the table. Each cell lists alternatives, in which `*` matches any text."""

    requests: list[str]
    cases: list[str]
    fields: list[str]
    kafka: list[str]
    kontiki: list[str]

    def covers(self, api: str, version: int, case: str, difference: Difference) -> bool:
        requests = (it.partition(" ") for it in self.requests)
        cells = zip(
            (self.cases, self.fields, self.kafka, self.kontiki),
            (case, difference.field, difference.kafka, difference.kontiki),
            strict=True,
        )
        return any(fnmatchcase(api, name) and version in versions(some or "0+") for name, _, some in requests) and all(
            any(fnmatchcase(value, it) for it in cell) for cell, value in cells
        )

    def splits_state(self, api: str, case: str) -> bool:
        """Whether this row says that the servers' states differ after such a request, although their answers agree."""
        return self.fields == ["state"] and api in self.requests and any(fnmatchcase(case, it) for it in self.cases)


def read_accepted(page: str) -> list[Accepted]:
    section = page.split(f"\n{HEADING}\n")[1].split("\n#")[0]
    rows = []
    for line in re.findall(r"(?m)^\|(.*)\|$", section)[2:]:
        *cells, reason = (it.strip() for it in line.split("|"))
        assert len(cells) == 5 and all(cells) and reason, f"a row needs five cells and a reason: {line}"
        rows.append(Accepted(*(["*"] if it == "any" else it.replace("`", "").split(", ") for it in cells)))
    return rows
