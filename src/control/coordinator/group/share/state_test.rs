//! Tests of the durable state of share-partitions: which leader may write it, and what removes it.

use super::members_test::beat;
use crate::coordinator::group::test_support::{Bench, GROUP};
use crate::coordinator::{Changes, StateMachine};
use crate::metadata::test_support::{apply, partition};
use crate::metadata::{MetadataRecord, PartitionRecord};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{LEAVE_EPOCH, ShareStateBatch, WriteSharePartition};
use crate::protocol::native::{ShareSnapshot, ShareStateAction, ShareStateRequest};
use crate::types::TopicIdPartition;

fn id(bench: &Bench) -> TopicIdPartition {
    TopicIdPartition { topic_id: bench.image.topic("t").unwrap().topic_id, partition: 0 }
}

/// Sends a share state request for partition 0. Returns the start offset if `action` is a load.
fn call(
    bench: &mut Bench,
    writer: i64,
    action: ShareStateAction,
) -> Result<Option<i64>, ErrorCode> {
    call_for(bench, 0, writer, action)
}

fn call_for(
    bench: &mut Bench,
    partition: i32,
    writer: i64,
    action: ShareStateAction,
) -> Result<Option<i64>, ErrorCode> {
    let partition = TopicIdPartition { partition, ..id(bench) };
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
    let mut bench = Bench::quick();
    beat(&mut bench, "a", 0).unwrap();
    assert_eq!(call(&mut bench, 1, ShareStateAction::Load), Ok(Some(-1)));
    call(&mut bench, 1, write(2, 20)).unwrap();
    bench
}

fn add_partition(bench: &mut Bench, number: i32) {
    let (topic_id, state) = (id(bench).topic_id, partition(&[1, 2, 3]).into());
    let record = PartitionRecord { topic_id, partition: number, state };
    apply(&mut bench.image, vec![MetadataRecord::Partition(record)]);
}

/// The start offsets that the leaders of the first partitions load.
fn starts(bench: &mut Bench, count: i32) -> Vec<i64> {
    let load = |number| call_for(bench, number, 9, ShareStateAction::Load).unwrap().unwrap();
    (0..count).map(load).collect()
}

#[test]
fn an_added_partition_starts_at_its_first_record_however_the_group_comes_to_it() {
    for ways in 0..16 {
        let [has_read, is_empty, fails_over, beats] = [1, 2, 4, 8].map(|bit| ways & bit != 0);
        let mut bench = if has_read { at_offset_20() } else { Bench::quick() };
        beat(&mut bench, "a", 0).unwrap();
        if is_empty {
            beat(&mut bench, "a", LEAVE_EPOCH).unwrap();
        }
        add_partition(&mut bench, 4);
        add_partition(&mut bench, 5);
        if fails_over {
            bench.fail_over();
        }
        if beats || is_empty {
            beat(&mut bench, "a", 0).unwrap();
        }
        let expected = [if has_read { 20 } else { -1 }, -1, -1, -1, 0, 0];
        assert_eq!(starts(&mut bench, 6), expected, "ways {ways}");
        // A leader that fails before its first write changes nothing.
        bench.fail_over();
        assert_eq!(starts(&mut bench, 6), expected, "ways {ways}");
    }
}

#[test]
fn the_reset_setting_applies_to_every_partition_of_a_topic_that_is_new_to_the_group() {
    let mut bench = at_offset_20();
    bench.replace_topic();
    add_partition(&mut bench, 4);
    assert_eq!(starts(&mut bench, 5), [-1; 5], "created again, and fetched before a heartbeat");

    beat(&mut bench, "a", LEAVE_EPOCH).unwrap();
    let topics = [id(&bench).topic_id];
    let (changes, _) = bench.run(|shard, _| shard.delete_share_offsets(GROUP, &topics));
    bench.take(changes);
    add_partition(&mut bench, 5);
    beat(&mut bench, "a", 0).unwrap();
    assert_eq!(starts(&mut bench, 6), [-1; 6], "its offsets were deleted");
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
    assert_eq!(bench.shard.share.partition_count(&bench.image), 4);
    bench.replace_topic();
    let changes = bench.run(|shard, context| shard.on_image(context));
    bench.take(changes);
    assert_eq!(bench.shard.share.partition_count(&bench.image), 0);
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
