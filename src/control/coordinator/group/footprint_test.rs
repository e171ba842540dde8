//! Tests of `max.broker.member.bytes` with members of every type of group.

use super::*;
use crate::coordinator::StateMachine;
use crate::coordinator::group::Caller;
use crate::coordinator::group::consumer::RegexScope;
use crate::coordinator::group::test_support::{Bench, HOUR_MS, joining};
use crate::metadata::test_support::{apply, partition, topic_records};
use crate::protocol::kafka::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use crate::types::quota::Quota;

const MAX: u64 = 64 << 10;

fn limit(shard: &mut GroupShard, members: &Arc<Quota>) {
    let unlimited = Quota::new("unlimited", u64::MAX);
    shard.limit(&unlimited, &unlimited, members);
}

fn limited() -> (Bench, Arc<Quota>) {
    let (mut bench, quota) = (Bench::quick(), Quota::new("max.broker.member.bytes", MAX));
    limit(&mut bench.shard, &quota);
    let changes = bench.run(|shard, context| shard.on_loaded(context));
    bench.take(changes);
    (bench, quota)
}

/// Sends a heartbeat for the only member of a group. With `member_epoch` 0, the member joins and subscribes to all
/// topics.
fn heartbeat(
    bench: &mut Bench,
    group: usize,
    member_epoch: i32,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let joins = member_epoch == 0;
    let request = ConsumerGroupHeartbeatRequest {
        group_id: format!("group-{group}").into(),
        member_id: "member".into(),
        member_epoch,
        rebalance_timeout_ms: 10_000,
        subscribed_topic_regex: joins.then(|| ".*".into()),
        topic_partitions: joins.then(Vec::new),
        ..Default::default()
    };
    let caller = Caller { version: 1, ..Caller::default() };
    let (changes, reply) = bench.run(|shard, context| {
        shard.consumer_heartbeat(&request, &caller, RegexScope::default(), context)
    });
    bench.take(changes);
    reply
}

/// Adds single-member groups until the member memory limit refuses one. Returns how many were admitted.
fn fill(bench: &mut Bench) -> usize {
    (0..1000).find(|group| heartbeat(bench, *group, 0).is_err()).expect("one is refused")
}

#[test]
fn new_members_are_refused_until_others_expire() {
    let (mut bench, quota) = limited();
    let count = fill(&mut bench);
    assert!(count > 1 && quota.used() <= MAX, "{count} members take {}", quota.used());
    let refusal = heartbeat(&mut bench, count, 0).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::CoordinatorLoadInProgress);
    assert!(refusal.message.contains("max.broker.member.bytes=65536"), "{refusal}");
    assert_eq!(heartbeat(&mut bench, 0, 2).map(|it| it.member_epoch), Ok(2));
    assert!(heartbeat(&mut bench, 0, 0).is_ok(), "a member may join again");
    bench.now_ms += HOUR_MS;
    let expired = bench.run(|shard, context| shard.on_time(context));
    bench.take(expired);
    assert_eq!(quota.used(), 0);
    assert!(heartbeat(&mut bench, count, 0).is_ok());
}

#[test]
fn stored_members_are_loaded_and_counted_above_the_limit() {
    let (mut bench, quota) = limited();
    fill(&mut bench);
    let (mut loaded, lower) =
        (GroupShard::new(Arc::default(), Arc::default()), Quota::new("lower", 1));
    limit(&mut loaded, &lower);
    for (record, _) in &bench.log {
        loaded.replay(&record.view(None)).expect("well formed");
    }
    bench.shard = loaded;
    bench.run(|shard, context| shard.on_loaded(context));
    assert_eq!((quota.used(), lower.used() > MAX / 2), (0, true));
    assert_eq!(heartbeat(&mut bench, 0, 2).map(|it| it.member_epoch), Ok(2));
}

#[test]
fn members_keep_their_assignment_when_new_topics_do_not_fit() {
    let (mut bench, quota) = limited();
    let count = fill(&mut bench);
    apply(&mut bench.image, topic_records("new", 77, vec![partition(&[1, 2, 3]); 40]));
    let epochs: Vec<i32> = (0..count)
        .map(|group| heartbeat(&mut bench, group, 2).expect("it keeps working").member_epoch)
        .collect();
    assert_eq!((epochs[0], epochs[count - 1]), (3, 2));
    assert!(quota.used() <= MAX + MAX / 4, "{}", quota.used());

    for group in 0..count / 2 {
        heartbeat(&mut bench, group, -1).expect("it leaves");
    }
    assert_eq!(heartbeat(&mut bench, count - 1, 2).map(|it| it.member_epoch), Ok(3));
}

#[test]
fn a_classic_group_rebalances_without_a_member_that_was_refused() {
    let (mut bench, quota) = limited();
    let (generation, ids) = bench.stable(1);
    let id = bench.new_id();
    let rejoin = bench.join(&joining(&ids[0], &["range"]), 5);
    assert_eq!(bench.joined(rejoin), None, "it waits for the new member");

    let mut large = joining(&id, &["range"]);
    large.protocols[0].metadata = vec![0; 40 << 10].into();
    let refused = bench.join(&large, 5);
    assert_eq!(bench.joined(refused), Some(Err((ErrorCode::CoordinatorLoadInProgress, id))));
    let joined = bench.joined(rejoin).expect("it waits no longer").expect("it is a member");
    assert_eq!((joined.generation_id, joined.members.len()), (generation + 1, 1));

    let sync = bench.sync(&ids[0], generation + 1, &[(&ids[0], "x".repeat(60 << 10).leak())]);
    assert_eq!(bench.synced(sync), Some(Err(ErrorCode::CoordinatorNotAvailable)));
    assert_eq!((bench.leave(&ids[0]), quota.used()), (Ok(()), 0));
}
