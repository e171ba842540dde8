//! Offsets and groups against what may happen to them: expiry, compaction, transactions, coordinators that die.
//!
//! The simulation runs members that lose answers and stop at any point, on coordinators that are killed at any point. It
//! checks that a commit counts only in the generation of its member, that an acknowledged offset is never gone, and that
//! after the last fault the group is stable in bounded time. Its seed is in the message of a failure.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::test_support::*;
use super::{GroupConfig, GroupShard};
use crate::coordinator::{Producer, StateMachine, Ticket};
use crate::metadata::MetadataRecord;
use crate::metadata::test_support::apply;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    JoinGroupRequest, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
    OffsetDeletePartition, OffsetDeleteRequest, OffsetDeleteTopic, Text,
};
use crate::types::TimestampMs;
use crate::types::random::Seeded;

fn commit_alone(bench: &mut Bench, offset: i64) {
    bench.commit(&Text::default(), -1, offset, None).expect("a group without members");
}

#[test]
fn offsets_expire_only_when_nobody_uses_them() {
    // Without members: by the age of the commit, through a fail-over.
    let mut bench = forgetful();
    commit_alone(&mut bench, 5);
    bench.pass(HOUR_MS - MINUTE_MS);
    bench.fail_over();
    assert_eq!(bench.fetch(true), Ok(5));
    bench.pass(2 * MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));

    // With members that read the topic: never, however long nothing is committed.
    let mut bench = forgetful();
    let (generation, ids) = bench.stable(1);
    bench.commit(&ids[0], generation, 7, None).expect("a member");
    for _ in 0..(2 * HOUR_MS / 9_000) {
        bench.pass(9_000);
        bench.heartbeat(&ids[0], generation).expect("in its session");
    }
    assert_eq!(bench.fetch(true), Ok(7));
    // From when the last one left.
    bench.leave(&ids[0]).expect("a member");
    bench.pass(HOUR_MS - MINUTE_MS);
    bench.fail_over();
    assert_eq!(bench.fetch(true), Ok(7));
    bench.pass(3 * MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
}

#[test]
fn offsets_grow_old_only_after_the_last_member_even_if_it_never_synced() {
    let mut bench = forgetful();
    commit_alone(&mut bench, 5);
    // Its session ends just when offsets are looked at.
    bench.pass(HOUR_MS - 10_000);
    let id = bench.new_id();
    bench.join(&joining(&id, &["range"]), 5);
    bench.pass(HOUR_MS);
    assert_eq!((bench.fetch(true), bench.state().as_deref()), (Ok(5), Some("Empty")));
    bench.pass(MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
}

/// By a client that assigns partitions itself, or a tool.
#[test]
fn what_is_committed_to_an_empty_group_is_kept_as_long_as_anything_else() {
    let mut bench = forgetful();
    let (generation, ids) = bench.stable(1);
    bench.commit(&ids[0], generation, 7, None).expect("a member");
    bench.leave(&ids[0]).expect("a member");
    bench.pass(HOUR_MS - MINUTE_MS);
    commit_alone(&mut bench, 8);
    bench.pass(HOUR_MS - MINUTE_MS);
    assert_eq!(bench.fetch(true), Ok(8));
    bench.pass(2 * MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
}

fn commit_for(bench: &mut Bench, retention_time_ms: TimestampMs) {
    let partitions = vec![OffsetCommitPartition { committed_offset: 5, ..Default::default() }];
    let request = OffsetCommitRequest {
        group_id: GROUP.into(),
        retention_time_ms,
        topics: vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let (changes, _) = bench.run(|shard, context| shard.commit_offsets(&request, None, None, context));
    bench.take(changes);
}

#[test]
fn a_client_may_say_how_long_its_offsets_are_kept() {
    for (retention_time_ms, kept_ms) in
        [(MINUTE_MS, MINUTE_MS), (2 * HOUR_MS, 2 * HOUR_MS), (-1, HOUR_MS)]
    {
        let mut bench = forgetful();
        commit_for(&mut bench, retention_time_ms);
        bench.fail_over();
        bench.pass(kept_ms - 1);
        assert_eq!(bench.fetch(true), Ok(5), "{retention_time_ms}");
        bench.pass(2 * MINUTE_MS);
        assert_eq!(bench.fetch(true), Ok(-1), "{retention_time_ms}");
    }
}

/// With them, the group would skip records of the new one.
#[test]
fn offsets_that_a_client_keeps_longer_go_with_their_topic_all_the_same() {
    let mut bench = forgetful();
    commit_for(&mut bench, 2 * HOUR_MS);
    bench.replace_topic();
    bench.fail_over();
    assert_eq!(bench.fetch(true), Ok(-1));
}

#[test]
fn offsets_may_be_looked_at_never() {
    let config = GroupConfig { retention_check_ms: TimestampMs::MAX, ..GroupConfig::default() };
    let mut bench = Bench::new(config, 1);
    commit_alone(&mut bench, 5);
    bench.run(|shard, context| shard.expire(context));
    bench.pass(365 * 24 * HOUR_MS);
    assert_eq!(bench.fetch(true), Ok(5));
}

/// However often somebody joins under a new name, in whichever way, and whatever becomes of it.
#[test]
fn groups_that_nobody_uses_leave_nothing() {
    let mut bench = forgetful();
    let new = |name: String, protocols: &[&'static str]| JoinGroupRequest {
        group_id: name.into(),
        ..joining("", protocols)
    };
    for number in 0..10 {
        let refused = bench.join(&new(format!("refused-{number}"), &[]), 5);
        assert!(bench.joined(refused).expect("at once").is_err());
        // It never comes back with the id that it is given.
        bench.join(&new(format!("asked-{number}"), &["range"]), 5);
        // These never sync.
        bench.join(&new(format!("old-{number}"), &["range"]), 0);
        let instance_id = Some("i".into());
        let named = new(format!("static-{number}"), &["range"]);
        bench.join(&JoinGroupRequest { group_instance_id: instance_id, ..named }, 5);
    }
    let (_, ids) = bench.stable(1);
    bench.leave(&ids[0]).expect("a member");
    assert_eq!(bench.shard.groups.len(), 31);
    bench.pass(3 * MINUTE_MS);
    assert_eq!((bench.shard.groups.len(), bench.shard.next_deadline_ms()), (0, None));
    bench.fail_over();
    assert_eq!(bench.shard.groups.len(), 0);
}

#[test]
fn a_deleted_group_is_gone_and_its_name_is_free() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(1);
    bench.commit(&ids[0], generation, 7, None).expect("a member");
    let delete = |bench: &mut Bench| {
        let (changes, result) = bench.run(|shard, _| shard.delete(GROUP));
        bench.take(changes);
        result
    };
    assert_eq!(delete(&mut bench), Err(ErrorCode::NonEmptyGroup));
    bench.leave(&ids[0]).expect("a member");
    // Somebody has asked for an id, and never joins with it.
    bench.new_id();
    assert_eq!(delete(&mut bench), Ok(()));
    assert_eq!(delete(&mut bench), Err(ErrorCode::GroupIdNotFound));
    bench.fail_over();
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
    commit_alone(&mut bench, 1);
    bench.fail_over();
    assert_eq!(bench.fetch(true), Ok(1));
}

#[test]
fn offsets_of_topics_that_members_read_are_not_deleted() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(1);
    bench.commit(&ids[0], generation, 7, None).expect("a member");
    let delete = |bench: &mut Bench, topic: &'static str| {
        let partitions = vec![OffsetDeletePartition { partition_index: 0 }];
        let request = OffsetDeleteRequest {
            group_id: GROUP.into(),
            topics: vec![OffsetDeleteTopic { name: topic.into(), partitions }],
        };
        let (changes, response) =
            bench.run(|shard, context| shard.delete_offsets(&request, context));
        bench.take(changes);
        response.topics[0].partitions[0].error_code
    };
    assert_eq!(delete(&mut bench, "t"), ErrorCode::GroupSubscribedToTopic.code());
    assert_eq!(delete(&mut bench, "u"), 0);
    bench.leave(&ids[0]).expect("a member");
    assert_eq!(delete(&mut bench, "t"), 0);
    assert_eq!(bench.fetch(true), Ok(-1));
}

#[test]
fn offsets_of_a_deleted_topic_go_with_it() {
    let mut bench = Bench::quick();
    commit_alone(&mut bench, 5);
    let topic_id = bench.image.topic("t").expect("created").topic_id;
    apply(&mut bench.image, vec![MetadataRecord::RemoveTopic { topic_id }]);
    assert_eq!(
        bench.commit(&Text::default(), -1, 6, None),
        Err(ErrorCode::UnknownTopicOrPartition)
    );
    bench.fail_over();
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
    bench.run(|shard, context| shard.expire(context));
    assert_eq!(bench.shard.offsets.topics.len(), 0, "not even its name is left");
}

#[test]
fn offsets_of_a_transaction_count_when_it_is_committed() {
    let (first, second) = (Producer { id: 1, epoch: 0 }, Producer { id: 2, epoch: 0 });
    let nobody = Text::default();
    let mut bench = Bench::quick();
    commit_alone(&mut bench, 5);
    bench.commit(&nobody, -1, 9, Some(first)).expect("in its transaction");
    for fail_over in [false, true] {
        if fail_over {
            bench.fail_over();
        }
        assert_eq!(bench.fetch(false), Ok(5));
        assert_eq!(bench.fetch(true), Err(ErrorCode::UnstableOffsetCommit));
    }
    bench.shard.replay_end(second, true);
    assert_eq!(bench.fetch(false), Ok(5), "that was of somebody else");
    bench.shard.replay_end(first, false);
    assert_eq!(bench.fetch(true), Ok(5));
    bench.commit(&nobody, -1, 11, Some(second)).expect("in its transaction");
    bench.shard.replay_end(second, true);
    assert_eq!(bench.fetch(true), Ok(11));
    // What was committed in the meantime is later, whatever the transaction's end says then.
    bench.commit(&nobody, -1, 12, Some(first)).expect("in its transaction");
    commit_alone(&mut bench, 20);
    bench.shard.replay_end(first, true);
    assert_eq!(bench.fetch(true), Ok(20));
}

proptest! {
    /// Compaction keeps the last record of each key, and those of other keys come before or after it as they will.
    #[test]
    fn any_order_of_the_last_records_makes_the_same_shard(seed: u64, keep: u64) {
        let mut bench = Bench::quick();
        let mut random = Seeded(seed);
        let (generation, ids) = bench.stable(2);
        for step in 0..40 {
            match random.below(4) {
                0 => { let _ = bench.commit(&ids[0], generation, step, None); }
                1 => { let _ = bench.leave(&ids[random.below(2)]); }
                2 => { let (changes, _) = bench.run(|shard, _| shard.delete(GROUP)); bench.take(changes); }
                _ => bench.pass(9_000),
            }
        }
        let mut last = BTreeMap::new();
        for (record, _) in &bench.log {
            last.insert(record.key.clone(), record.clone());
        }
        let mut last: Vec<_> = last.into_values().collect();
        let mut order = Seeded(keep);
        for end in (1..last.len()).rev() {
            last.swap(end, order.below(end + 1));
        }
        // A tombstone may be there or not.
        last.retain(|record| record.value.is_some() || order.below(2) == 0);
        bench.fail_over();
        let (offset, state) = (bench.fetch(true), bench.state());
        bench.log = last.into_iter().map(|record| (record, None)).collect();
        bench.fail_over();
        prop_assert_eq!((bench.fetch(true), bench.state()), (offset, state));
    }
}

/// A client: what it knows, and what it waits for.
#[derive(Debug, Default)]
struct Client {
    id: Text,
    generation: i32,
    joining: Option<Ticket>,
    syncing: Option<Ticket>,
    is_stopped: bool,
}

struct World {
    bench: Bench,
    random: Seeded,
    clients: Vec<Client>,
    acknowledged: i64,
}

impl World {
    fn one_in(&mut self, count: usize) -> bool {
        self.random.below(count) == 0
    }

    fn client(&mut self, at: usize, faults: bool) {
        if self.clients[at].is_stopped || faults && self.one_in(200) {
            self.clients[at].is_stopped = true;
            return;
        }
        if faults && self.one_in(30) {
            // The connection is gone, and with it the answer.
            (self.clients[at].joining, self.clients[at].syncing) = (None, None);
        }
        let Client { id, generation, joining: join, syncing: sync, .. } = &self.clients[at];
        let (id, generation) = (id.clone(), *generation);
        match (*join, *sync) {
            (Some(ticket), _) => self.on_join(at, ticket),
            (_, Some(ticket)) => match self.bench.synced(ticket) {
                None => {}
                Some(Ok(_)) => self.clients[at].syncing = None,
                Some(Err(code)) => self.rejoin(at, code),
            },
            _ if generation == 0 => self.rejoin(at, ErrorCode::RebalanceInProgress),
            _ => {
                if let Err(code) = self.bench.heartbeat(&id, generation) {
                    return self.rejoin(at, code);
                }
                let next = self.acknowledged + 1;
                let current = self.bench.shard.groups[GROUP].generation;
                if self.bench.commit(&id, generation, next, None).is_ok() {
                    assert_eq!(generation, current, "a commit of an earlier generation counted");
                    self.acknowledged = next;
                }
            }
        }
    }

    fn on_join(&mut self, at: usize, ticket: Ticket) {
        match self.bench.joined(ticket) {
            None => {}
            Some(Err((ErrorCode::MemberIdRequired, id))) => {
                self.clients[at].id = id;
                self.rejoin(at, ErrorCode::RebalanceInProgress);
            }
            Some(Err((code, _))) => self.rejoin(at, code),
            Some(Ok(joined)) => {
                let id = joined.member_id.clone();
                let shares: Vec<_> =
                    joined.members.iter().map(|member| (&member.member_id, "share")).collect();
                let ticket = self.bench.sync(&id, joined.generation_id, &shares);
                let client = &mut self.clients[at];
                (client.joining, client.syncing) = (None, Some(ticket));
                (client.id, client.generation) = (id, joined.generation_id);
            }
        }
    }

    fn rejoin(&mut self, at: usize, code: ErrorCode) {
        if matches!(code, ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) {
            self.clients[at].id = Text::default();
        }
        let id = self.clients[at].id.clone();
        let ticket = self.bench.join(&joining(&id, &["range"]), 5);
        let client = &mut self.clients[at];
        (client.joining, client.syncing, client.generation) = (Some(ticket), None, 0);
    }

    fn kill_coordinator(&mut self) {
        self.bench.fail_over();
        for client in &mut self.clients {
            (client.joining, client.syncing) = (None, None);
        }
        let expected = if self.acknowledged == 0 { -1 } else { self.acknowledged };
        assert_eq!(self.bench.fetch(true), Ok(expected), "an acknowledged offset");
    }

    fn is_stable(&self) -> bool {
        let group: &GroupShard = &self.bench.shard;
        let members = group.groups.get(GROUP).map_or(0, |group| group.members.len());
        let live = self.clients.iter().filter(|client| !client.is_stopped).count();
        let expected = if live == 0 { "Empty" } else { "Stable" };
        members == live && self.bench.state().is_none_or(|state| state == expected)
    }
}

fn simulate(seed: u64) {
    let config = GroupConfig { initial_rebalance_delay_ms: 1_000, ..GroupConfig::default() };
    let clients = (0..4).map(|_| Client::default()).collect();
    let bench = Bench::new(config, seed);
    let mut world = World { bench, random: Seeded(seed), clients, acknowledged: 0 };
    for _ in 0..600 {
        let at = world.random.below(4);
        world.client(at, true);
        let ms = i64::try_from(world.random.below(2_000)).expect("small");
        world.bench.pass(ms);
        if world.one_in(40) {
            world.kill_coordinator();
        }
        if world.one_in(100) {
            world.clients[at] = Client::default();
        }
    }
    let healed_ms = world.bench.now_ms;
    while !world.is_stable() {
        // Who stopped takes a session to be missed and a rebalance after it, and another may have stopped behind it.
        assert!(world.bench.now_ms - healed_ms < 2 * (20_000 + 10_000), "not stable in time");
        for at in 0..4 {
            world.client(at, false);
        }
        world.bench.pass(200);
    }
}

#[test]
fn groups_survive_members_and_coordinators_that_stop_anywhere() {
    for seed in 0..200 {
        let run = std::panic::catch_unwind(|| simulate(seed));
        assert!(run.is_ok(), "seed {seed}");
    }
}
