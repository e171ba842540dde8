"""The comparison must notice what differs, and the table must accept no more than it says."""

import unittest

from compare import HEADING, Difference, differences, read_accepted
from protocol import Message


def partitions(*errors: tuple[int, str]) -> Message:
    return {"Partitions": [{"Index": index, "ErrorCode": error} for index, error in errors]}


def found(kafka: Message, kontiki: Message) -> list[tuple[str, str, str]]:
    return [(it.field, it.kafka, it.kontiki) for it in differences(kafka, kontiki)]


def table(row: str) -> str:
    return f"\n{HEADING}\n\n| header |\n|---|\n{row}\n\n## Next\n\n| another | table |\n"


class Compare(unittest.TestCase):
    def test_items_are_matched_by_identity(self) -> None:
        self.assertEqual(found(partitions((0, "A"), (1, "B")), partitions((1, "B"), (0, "A"), (0, "A"))), [])
        self.assertEqual(
            found(partitions((0, "A"), (1, "B")), partitions((1, "A"))),
            [("ErrorCode", "A", "absent"), ("ErrorCode", "B", "A")],
        )

    def test_a_topic_may_be_split_or_left_out_when_empty(self) -> None:
        def topics(*lists: Message) -> Message:
            return {"Topics": [{"Name": "a", **it} for it in lists]}

        split = topics(partitions((0, "A")), partitions((1, "B")))
        self.assertEqual(found(split, topics(partitions((0, "A"), (1, "B")))), [])
        self.assertEqual(found(split, topics(partitions((0, "A")))), [("ErrorCode", "B", "absent")])
        self.assertEqual(found(topics(), topics(partitions())), [])

    def test_state_counts_only_without_an_error(self) -> None:
        for error, expected in (("NONE", [("Offset", "1", "2")]), ("A", [])):
            self.assertEqual(found({"ErrorCode": error, "Offset": 1}, {"ErrorCode": error, "Offset": 2}), expected)

    def test_a_row_must_match_in_every_cell(self) -> None:
        (row,) = read_accepted(table("| Fetch 4-6, Produce | `empty *` | `ErrorCode` | `A`, `B` | any | A reason. |"))
        difference = Difference("", "ErrorCode", "B", "C")
        self.assertTrue(row.covers("Fetch", 6, "empty topic", difference))
        self.assertTrue(row.covers("Produce", 9, "empty topic", difference))
        self.assertFalse(row.covers("Fetch", 7, "empty topic", difference))
        self.assertFalse(row.covers("Metadata", 6, "empty topic", difference))
        self.assertFalse(row.covers("Fetch", 6, "ordinary", difference))
        self.assertFalse(row.covers("Fetch", 6, "empty topic", Difference("", "Offset", "B", "C")))
        self.assertFalse(row.covers("Fetch", 6, "empty topic", Difference("", "ErrorCode", "C", "B")))

    def test_a_row_needs_a_reason(self) -> None:
        with self.assertRaises(AssertionError):
            read_accepted(table("| Fetch | any | any | any | any | |"))
