"""The values of generated requests, and their edge values.

A request is the same for both servers. `@` in a string stands for the prefix of the sequence's names, and `Learned` for a
value that each server chooses, such as a topic id.
"""

import random
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from protocol import NO_ID, Message

INT16_MAX, INT32_MAX, INT64_MAX = 2**15 - 1, 2**31 - 1, 2**63 - 1
NODE, UNKNOWN_NODE = 1, 7
UNKNOWN_ID = uuid.UUID(int=0xABCDEF)
# The counts are even, so that every assignor gives two members equal shares.
PARTITIONS = {"@a": 2, "@b": 4}
GROUPS = ("@classic", "@static", "@consumer", "@share", "@streams")
TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
# For each type of resource, the type and default of each config that Kafka describes.
Configs = Mapping[int, Mapping[str, tuple[int, str | None]]]


@dataclass(frozen=True)
class Learned:
    """A value from an earlier response of the same server."""

    name: str
    default: Any
    plus: int = 0

    def __repr__(self) -> str:
        return f"<{self.name}{f' {self.plus:+}' if self.plus else ''}>"


@dataclass(frozen=True)
class Batch:
    """The arguments of `encode_batch`."""

    arguments: Message


@dataclass(frozen=True)
class Subscription:
    """The member metadata of a classic consumer."""

    topics: Sequence[str]


@dataclass(frozen=True)
class Choice:
    """An ordinary value, and the edge values that can replace it, by the name of each case."""

    ordinary: Any
    edges: Mapping[str, Any]


def choice(noun: str, ordinary: Any, **edges: Any) -> Choice:
    return Choice(ordinary, {f"{name.replace('_', ' ')} {noun}": value for name, value in edges.items()})


def number(noun: str, ordinary: Any, largest: int = INT32_MAX, **edges: Any) -> Choice:
    return choice(noun, ordinary, zero=0, negative=-7, largest=largest, **edges)


def epoch(noun: str, current: Learned, largest: int = INT32_MAX) -> Choice:
    stale, future = replace(current, plus=-1), replace(current, plus=1)
    return choice(noun, current, stale=stale, future=future, negative=-7, largest=largest)


class Draw(random.Random):
    """The random source of one sequence."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.configs: Configs = {}
        # The groups that requests for any type of group name.
        self.groups: Sequence[str] = GROUPS
        self.is_transactional = False
        # Whether the current request prepares a state, and should therefore succeed.
        self.is_opening = False
        self.api, self.version = "", 0
        # Set by a template whose ordinary values already make an edge case.
        self.case: str | None = None
        self.names = 0

    def pick(self, *options: Any) -> Any:
        return self.choice(options)

    def rarely(self, probability: float = 0.2) -> bool:
        return not self.is_opening and self.random() < probability

    def some(self, options: Sequence[Any], most: int = 2) -> list[Any]:
        return self.sample(options, self.randint(1, min(most, len(options))))

    def unused_name(self) -> str:
        self.names += 1
        return f"@x{self.names}"

    def name(self, noun: str, ordinary: Any, **edges: Any) -> Choice:
        return choice(noun, ordinary, empty="", unknown=self.unused_name(), **edges)

    def topic_name(self, topic: str) -> Choice:
        return self.name("topic", topic, illegal="@a b", overlong="@" + "n" * 250, reserved="__cluster_metadata")

    def topic_id(self, topic: str) -> Choice:
        return choice("topic id", Learned(f"id of {topic}", UNKNOWN_ID), unknown=UNKNOWN_ID, zero=NO_ID)

    def topic_names(self) -> list[str]:
        return list(PARTITIONS) if self.is_opening else self.some(list(PARTITIONS))

    def partition(self, index: int) -> Choice:
        return choice("partition", index, absent=99, negative=-1, largest=INT32_MAX)

    def topics(self, name: str, partitions: str, item: Any = None) -> list[Message]:
        """Some partitions of some topics. `name` and `partitions` are field names; `item` makes a partition's struct."""
        return [
            {
                name: self.topic_name(topic),
                "TopicId": self.topic_id(topic),
                partitions: [item(self.partition(it)) if item else self.partition(it) for it in self.some((0, 1))],
            }
            for topic in self.topic_names()
        ]

    def group(self, *own: str) -> str:
        """One of `own`, or rarely another group of the sequence."""
        others = [it for it in self.groups if it not in own]
        if own and others and self.rarely(0.12):
            self.case = "group of another type"
            return self.choice(others)
        return self.choice([it for it in self.groups if it in own] or own or self.groups)

    def group_id(self, group: str) -> Choice:
        return self.name("group id", group)

    def group_ids(self) -> list[Choice]:
        return [self.group_id(it) for it in self.some(self.groups)]
