//! Heartbeats, assignments and sessions of share groups.

use crate::coordinator::group::Caller;
use crate::coordinator::group::test_support::{Bench, GROUP};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::*;

/// Sends a heartbeat for `member`. With epoch 0 the member joins and subscribes to topic `t`, which has four
/// partitions.
pub(super) fn beat(
    bench: &mut Bench,
    member: &str,
    member_epoch: i32,
) -> Result<ShareGroupHeartbeatResponse, ErrorCode> {
    let request = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.to_owned().into(),
        member_epoch,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".into()]),
        ..Default::default()
    };
    let caller = Caller { version: 1, client_id: "c".into(), client_host: "/h".into() };
    let (changes, result) =
        bench.run(|shard, context| shard.share_heartbeat(&request, &caller, context));
    bench.take(changes);
    result.map_err(|it| it.code)
}

fn partitions(response: &ShareGroupHeartbeatResponse) -> Option<Vec<i32>> {
    let topics = response.assignment.0.as_ref()?.topic_partitions.iter();
    Some(topics.flat_map(|it| it.partitions.clone()).collect())
}

fn described(bench: &mut Bench) -> Vec<(String, Vec<i32>)> {
    let group = bench.run(|shard, context| shard.describe_share_group(GROUP, context)).unwrap();
    let row = |it: &DescribedShareMember| {
        (
            it.member_id.to_string(),
            it.assignment.topic_partitions.iter().flat_map(|it| it.partitions.clone()).collect(),
        )
    };
    group.members.iter().map(row).collect()
}

#[test]
fn a_new_member_gets_its_share_after_the_assignment_interval() {
    let mut bench = Bench::quick();
    let first = beat(&mut bench, "a", 0).unwrap();
    assert_eq!(
        (first.member_epoch, first.heartbeat_interval_ms, partitions(&first)),
        (2, 5000, Some(vec![0, 1, 2, 3]))
    );
    assert_eq!(partitions(&beat(&mut bench, "a", 2).unwrap()), None, "nothing has changed");
    bench.pass(400);
    let early = beat(&mut bench, "b", 0).unwrap();
    assert_eq!(
        (early.member_epoch, early.heartbeat_interval_ms, partitions(&early)),
        (2, 600, Some(vec![]))
    );
    bench.pass(600);
    assert_eq!(partitions(&beat(&mut bench, "b", 2).unwrap()), Some(vec![1, 3]));
    // The second time as after a lost response.
    for _ in 0..2 {
        assert_eq!(partitions(&beat(&mut bench, "a", 2).unwrap()), Some(vec![0, 2]));
    }
    beat(&mut bench, "a", 3).unwrap();
    assert_eq!(beat(&mut bench, "a", 2), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(&mut bench, "a", 4), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(beat(&mut bench, "x", 3), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn members_outlive_a_failover_and_end_with_their_sessions() {
    let mut bench = Bench::quick();
    for member in ["a", "b", "c", "d", "e", "f"] {
        bench.pass(1000);
        beat(&mut bench, member, 0).unwrap();
    }
    let before = described(&mut bench);
    assert_eq!(
        Vec::from_iter(before.iter().map(|it| it.1.clone())),
        [[0], [1], [2], [3], [0], [1]]
    );
    bench.fail_over();
    assert_eq!(described(&mut bench), before);
    bench.pass(44_000);
    beat(&mut bench, "f", 6).unwrap();
    bench.pass(1000);
    beat(&mut bench, "f", 6).unwrap();
    assert_eq!(described(&mut bench), [("f".to_owned(), vec![0, 1, 2, 3])]);
    bench.pass(45_000);
    assert_eq!(described(&mut bench), []);
}

#[test]
fn a_recreated_topic_is_assigned_under_its_new_id() {
    let mut bench = Bench::quick();
    beat(&mut bench, "a", 0).unwrap();
    bench.pass(1000);
    bench.replace_topic();
    let topics = beat(&mut bench, "a", 1).unwrap().assignment.0.unwrap().topic_partitions;
    assert_eq!(topics[0].topic_id, bench.image.topic("t").unwrap().topic_id);
}

#[test]
fn joins_are_refused_beyond_the_size_limit_and_under_another_type() {
    let mut full = Bench::quick();
    (0..200).for_each(|number| drop(beat(&mut full, &number.to_string(), 0).unwrap()));
    assert_eq!(beat(&mut full, "more", 0), Err(ErrorCode::GroupMaxSizeReached));
    let mut classic = Bench::quick();
    classic.stable(1);
    assert_eq!(beat(&mut classic, "a", 0), Err(ErrorCode::GroupIdNotFound));
}
