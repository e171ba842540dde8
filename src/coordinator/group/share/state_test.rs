//! The durable state of share-partitions: who may write it, and what removes it.

use super::members_test::{beat, bench};
use crate::coordinator::group::test_support::{Bench, GROUP};
use crate::coordinator::{Changes, StateMachine};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{LEAVE_EPOCH, ShareStateBatch, WriteSharePartition};
use crate::protocol::native::{ShareSnapshot, ShareStateAction, ShareStateRequest};
use crate::types::TopicIdPartition;

fn id(bench: &Bench) -> TopicIdPartition {
    TopicIdPartition { topic_id: bench.image.topic("t").unwrap().topic_id, partition: 0 }
}

/// Returns the start offset for a load.
fn call(
    bench: &mut Bench,
    writer: i64,
    action: ShareStateAction,
) -> Result<Option<i64>, ErrorCode> {
    let partition = id(bench);
    let leader_epoch = bench.image.partition(partition).unwrap().leader_epoch;
    let request =
        ShareStateRequest { group: GROUP.into(), partition, leader_epoch, writer, action };
    let (changes, reply) = bench.run(|shard, context| shard.on_share_state(&request, context));
    bench.take(changes);
    Ok(reply.loaded?.map(|(snapshot, _)| snapshot.start_offset))
}

fn write(sequence: i64, start_offset: i64) -> ShareStateAction {
    ShareStateAction::Write { sequence, snapshot: ShareSnapshot { start_offset, runs: Vec::new() } }
}

fn at_offset_20() -> Bench {
    let mut bench = bench();
    beat(&mut bench, "a", 0).unwrap();
    assert_eq!(call(&mut bench, 1, ShareStateAction::Load), Ok(Some(-1)));
    call(&mut bench, 1, write(2, 20)).unwrap();
    bench
}

#[test]
fn neither_a_late_write_nor_a_replaced_leader_moves_the_state_back() {
    let mut bench = at_offset_20();
    bench.fail_over();
    call(&mut bench, 1, write(1, 10)).unwrap();
    assert_eq!(call(&mut bench, 2, ShareStateAction::Load), Ok(Some(20)));
    bench.fail_over();
    assert_eq!(call(&mut bench, 1, write(3, 30)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(call(&mut bench, 1, ShareStateAction::Check), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(call(&mut bench, 2, ShareStateAction::Check), Ok(None));
}

#[test]
fn a_reset_needs_an_empty_group_and_fences_the_leader() {
    let mut bench = at_offset_20();
    let offsets = [(id(&bench), 5)];
    let reset = |bench: &mut Bench| {
        let (changes, results) =
            bench.run(|shard, context| shard.alter_share_offsets(GROUP, &offsets, context));
        bench.take(changes);
        results.map_err(|it| it.code)
    };
    assert_eq!(reset(&mut bench), Err(ErrorCode::NonEmptyGroup));
    beat(&mut bench, "a", LEAVE_EPOCH).unwrap();
    assert_eq!(reset(&mut bench), Ok(vec![Ok(())]));
    assert_eq!(call(&mut bench, 1, write(3, 30)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(call(&mut bench, 2, ShareStateAction::Load), Ok(Some(5)));
}

#[test]
fn state_ends_with_its_topic_or_its_group_and_not_with_time() {
    let mut bench = at_offset_20();
    bench.pass(30 * 24 * 3_600_000);
    assert_eq!(bench.shard.share.partition_count(), 1);
    bench.replace_topic();
    let changes = bench.run(|shard, context| shard.on_image(context));
    bench.take(changes);
    assert_eq!(bench.shard.share.partition_count(), 0);
    let loaded = call(&mut bench, 1, ShareStateAction::Load);
    assert_eq!(loaded, Err(ErrorCode::UnknownTopicOrPartition), "no member subscribes");

    let mut bench = at_offset_20();
    assert_eq!(bench.shard.delete(GROUP).1, Err(ErrorCode::NonEmptyGroup));
    beat(&mut bench, "a", LEAVE_EPOCH).unwrap();
    let (changes, _) = bench.shard.delete(GROUP);
    bench.take(changes);
    let compacted: std::collections::BTreeMap<_, _> =
        bench.log.iter().map(|(it, _)| (&it.key, &it.value)).collect();
    assert!(compacted.values().all(|value| value.is_none()));
    assert_eq!(call(&mut bench, 1, write(3, 30)), Err(ErrorCode::GroupIdNotFound));
}

#[test]
fn writes_in_kafkas_form_are_laid_over_the_stored_batches() {
    let mut bench = at_offset_20();
    let key = (GROUP, id(&bench));
    let batch = |first_offset, last_offset, delivery_state, delivery_count| ShareStateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count,
    };
    for state_batches in [vec![batch(10, 40, 0, 1)], vec![batch(20, 24, 2, 1), batch(30, 31, 4, 1)]]
    {
        let asked = WriteSharePartition {
            leader_epoch: -1,
            start_offset: -1,
            state_batches,
            ..Default::default()
        };
        let records = bench.run(|shard, context| shard.write_share_state(key, &asked, context));
        bench.take(Changes::of(records.unwrap()));
    }
    let progress = bench.shard.share_progress(GROUP)[&key.1];
    assert_eq!((progress.start_offset, progress.completed), (25, 2));
    assert_eq!(call(&mut bench, 1, write(3, 30)), Err(ErrorCode::FencedStateEpoch));
}
