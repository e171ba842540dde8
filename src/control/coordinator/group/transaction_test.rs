//! Offsets of transactions that are still open, against what happens to their partitions and groups meanwhile.

use super::test_support::*;
use crate::coordinator::{Changes, Producer, StateMachine};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup, Text,
};
use crate::types::quota::Quota;

const ONE: Producer = Producer { id: 1, epoch: 0 };
const TWO: Producer = Producer { id: 2, epoch: 0 };

impl Bench {
    pub(super) fn commit_at(&mut self, partition: i32, offset: i64, transaction: Option<Producer>) {
        let partition = OffsetCommitPartition {
            partition_index: partition,
            committed_offset: offset,
            ..Default::default()
        };
        let partitions = vec![partition];
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let (changes, response) =
            self.run(|shard, context| shard.commit_offsets(&request, transaction, None, context));
        self.take(changes);
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    /// Partitions and offsets of all topics.
    pub(super) fn committed(&mut self) -> Vec<(i32, i64)> {
        let request = OffsetFetchGroup { group_id: GROUP.into(), ..Default::default() };
        let fetched = self.run(|shard, context| shard.fetch_offsets(&request, false, context));
        let rows = fetched.topics.iter().flat_map(|topic| &topic.partitions);
        rows.map(|row| (row.partition_index, row.committed_offset)).collect()
    }

    pub(super) fn look_at_topics(&mut self) {
        let changes = self.run(|shard, context| shard.on_image(context));
        self.take(changes);
    }
}

#[test]
fn of_two_transactions_the_later_commit_of_an_offset_counts() {
    for is_reloaded in [false, true] {
        for (ends, expected) in [
            ([(ONE, true), (TWO, true)], 150),
            ([(TWO, true), (ONE, true)], 150),
            ([(TWO, false), (ONE, true)], 100),
        ] {
            let mut bench = Bench::quick();
            bench.commit_at(0, 100, Some(ONE));
            bench.commit_at(0, 150, Some(TWO));
            if is_reloaded {
                bench.fail_over();
            }
            for (producer, commits) in ends {
                bench.shard.replay_end(producer, commits);
            }
            assert_eq!(bench.committed(), [(0, expected)], "{ends:?}");
        }
    }
}

#[test]
fn offsets_of_a_deleted_topic_do_not_come_back_with_a_transaction() {
    for is_known in [false, true] {
        let mut bench = Bench::quick();
        bench.commit_at(0, 5, Some(ONE));
        bench.replace_topic();
        if is_known {
            bench.look_at_topics();
        }
        bench.commit_at(1, 7, None);
        bench.shard.replay_end(ONE, true);
        assert_eq!(bench.committed(), [(1, 7)], "known: {is_known}");
    }
    // Nor where the group has read nothing else, while another transaction has an offset of the new topic.
    let mut bench = Bench::quick();
    bench.commit_at(0, 5, Some(ONE));
    bench.commit_at(1, 6, Some(ONE));
    bench.replace_topic();
    bench.commit_at(0, 7, Some(TWO));
    bench.look_at_topics();
    bench.shard.replay_end(TWO, true);
    bench.shard.replay_end(ONE, true);
    assert_eq!(bench.committed(), [(0, 7)]);
}

#[test]
fn a_deleted_group_does_not_come_back_with_a_transaction() {
    for has_committed in [false, true] {
        let mut bench = Bench::quick();
        bench.commit_at(1, 5, Some(ONE));
        if has_committed {
            bench.commit(&Text::default(), -1, 6, None).expect("a group without members");
        }
        let (changes, deleted): (Changes<_>, _) = bench.run(|shard, _| shard.delete(GROUP));
        bench.take(changes);
        assert_eq!(deleted, Ok(()));
        bench.shard.replay_end(ONE, true);
        assert_eq!((bench.committed(), bench.state()), (vec![], None));
    }
}

#[test]
fn offsets_count_as_memory_until_their_transaction_ends_or_they_are_replaced() {
    const SIZE: u64 = 2304 + GROUP.len() as u64;
    let (unlimited, memory) = (Quota::new("unlimited", u64::MAX), Quota::new("memory", 2 * SIZE));
    let mut bench = Bench::quick();
    bench.shard.limit(&unlimited, &unlimited, &memory);
    for transaction in [None, Some(ONE), Some(ONE), Some(TWO)] {
        bench.commit_at(0, 1, transaction);
    }
    assert_eq!(memory.used(), 2 * SIZE);
    let third = Some(Producer { id: 3, epoch: 0 });
    let refused = bench.commit(&Text::default(), -1, 2, third);
    assert_eq!(refused, Err(ErrorCode::CoordinatorLoadInProgress));

    bench.shard.replay_end(ONE, false);
    assert_eq!(memory.used(), SIZE);
    bench.commit_at(1, 2, third);
    bench.shard.replay_end(TWO, true);
    assert_eq!(memory.used(), SIZE);
    bench.commit_at(1, 3, None);
    assert_eq!(memory.used(), 0);
}
