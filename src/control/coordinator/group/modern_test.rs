//! Consumer groups as a shard serves them: beside classic groups, made of them, and turned back into them.

use bytes::Bytes;

use super::super::test_support::*;
use super::*;
use crate::coordinator::group::consumer::RegexScope;
use crate::coordinator::{BATCH_OVERHEAD, BATCH_SIZE_MAX, StateMachine};
use crate::metadata::test_support::{apply, partition, topic_records};
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, LEAVE_EPOCH, ListGroupsRequest, OffsetFetchGroup, Text,
    decode_stored,
};

fn at(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.to_owned().into(),
        member_epoch,
        ..Default::default()
    }
}

/// To topic "t", which has four partitions.
fn first(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 5_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..at(member, 0)
    }
}

fn numbers(assignment: &Bytes) -> Vec<i32> {
    let read: ConsumerProtocolAssignment =
        decode_stored(assignment, |_| Some(false)).expect("well formed");
    read.assigned_partitions.iter().flat_map(|topic| topic.partitions.clone()).collect()
}

impl Bench {
    fn beat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let caller = Caller { version: 1, client_id: "c".into(), client_host: "/host".into() };
        let (changes, reply) =
            self.run(|shard, context| shard.consumer_heartbeat(request, &caller, RegexScope::default(), context));
        self.take(changes);
        reply.map_err(|refusal| refusal.code)
    }

    /// Name, type and state of all groups.
    fn listed(&self, kind: &'static str) -> Vec<(String, String)> {
        let request =
            ListGroupsRequest { types_filter: vec![kind.into()], ..ListGroupsRequest::default() };
        let row = |it: &crate::protocol::kafka::ListedGroup| {
            (it.group_type.to_string(), it.group_state.to_string())
        };
        self.shard.list(&request).iter().map(row).collect()
    }

    fn consumer_state(&mut self) -> String {
        let described = self.run(|shard, context| shard.describe_consumer_group(GROUP, context));
        described.expect("a consumer group").group_state.to_string()
    }

    /// A member of the classic protocol joins, and is told what it has.
    fn rejoin(&mut self, id: &Text) -> (i32, Vec<i32>) {
        let joined = self.join(&joining(id, &["range"]), 5);
        let generation = self.joined(joined).expect("at once").expect("let in").generation_id;
        let synced = self.sync(id, generation, &[]);
        (generation, numbers(&self.synced(synced).expect("at once").expect("a member")))
    }
}

#[test]
fn a_group_changes_its_protocol_and_back_while_it_has_members() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(2);
    bench.commit(&ids[0], generation, 7, None).expect("a member");
    let waiting = bench.join(&joining(&ids[0], &["range"]), 5);

    // One of the new protocol comes. Whoever waits for a generation that will not be is told to ask again.
    let new = bench.beat(&first("n")).expect("let in");
    assert_eq!(bench.joined(waiting), Some(Err((ErrorCode::RebalanceInProgress, ids[0].clone()))));
    assert_eq!((bench.state(), bench.listed("classic")), (None, Vec::new()));
    for id in &ids {
        assert_eq!(bench.heartbeat(id, generation), Err(ErrorCode::RebalanceInProgress));
    }
    let mut shares: Vec<_> = ids.iter().map(|id| bench.rejoin(id)).collect();
    let epoch = new.member_epoch;
    let held = bench.beat(&at("n", epoch)).expect("a member");
    let held = held.assignment.0.or(new.assignment.0).expect("a share").topic_partitions;
    for (share, id) in shares.iter_mut().zip(&ids) {
        if bench.heartbeat(id, share.0).is_err() {
            *share = bench.rejoin(id);
        }
    }
    let mut all: Vec<i32> = shares.iter().flat_map(|(_, share)| share.clone()).collect();
    all.extend(held.iter().flat_map(|topic| &topic.partitions));
    all.sort_unstable();
    assert_eq!(all, [0, 1, 2, 3], "{shares:?} {held:?}");
    assert_eq!(bench.consumer_state(), "Stable");

    // All of it is in the log, and offsets belong to the group whatever it is.
    bench.fail_over();
    assert_eq!((bench.consumer_state().as_str(), bench.fetch(true)), ("Stable", Ok(7)));
    for (id, (generation, _)) in ids.iter().zip(&shares) {
        assert_eq!(bench.heartbeat(id, *generation), Ok(()));
        bench.commit(id, *generation, 8, None).expect("a member at its epoch");
    }

    // The last one of the new protocol goes: the others share out its part among themselves, also when the coordinator
    // dies before they have.
    bench.beat(&at("n", LEAVE_EPOCH)).expect("a member");
    assert_eq!(bench.beat(&at("n", epoch)), Err(ErrorCode::UnknownMemberId));
    for _ in 0..2 {
        assert_eq!(bench.state().as_deref(), Some("PreparingRebalance"));
        assert_eq!(bench.heartbeat(&ids[0], epoch), Err(ErrorCode::RebalanceInProgress));
        bench.fail_over();
    }
    let joined: Vec<Ticket> =
        ids.iter().map(|id| bench.join(&joining(id, &["range"]), 5)).collect();
    let generations: Vec<i32> = joined
        .into_iter()
        .map(|ticket| bench.joined(ticket).expect("all are here").expect("let in").generation_id)
        .collect();
    assert!(generations.iter().all(|it| *it == generations[0] && *it > epoch), "{generations:?}");
    let leader = bench.sync(&ids[0], generations[0], &[(&ids[0], "a"), (&ids[1], "b")]);
    let follower = bench.sync(&ids[1], generations[0], &[]);
    assert!(bench.synced(leader).is_some() && bench.synced(follower).is_some());
    assert_eq!(bench.listed("classic"), [("Classic".to_owned(), "Stable".to_owned())]);
    bench.fail_over();
    assert_eq!((bench.state().as_deref(), bench.fetch(true)), (Some("Stable"), Ok(8)));
}

#[test]
fn requests_for_another_kind_of_group_are_refused() {
    let mut bench = Bench::quick();
    assert_eq!(bench.beat(&at("a", LEAVE_EPOCH)), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(bench.beat(&at("a", 4)), Err(ErrorCode::UnknownMemberId), "so that it joins again");
    let joined = bench.beat(&first("a")).expect("let in");
    assert_eq!(joined.member_epoch, 2);
    assert_eq!(bench.listed("consumer"), [("Consumer".to_owned(), "Stable".to_owned())]);
    let refused = bench.shard.describe(GROUP).unwrap_err();
    assert_eq!(refused.message, "Group g is not a classic group.");
    let (changes, result) = bench.run(|shard, _| shard.delete(GROUP));
    bench.take(changes);
    assert_eq!(result, Err(ErrorCode::NonEmptyGroup));

    // Without members, the group is whatever comes next.
    bench.beat(&at("a", LEAVE_EPOCH)).expect("a member");
    assert_eq!(bench.listed("consumer"), [("Consumer".to_owned(), "Empty".to_owned())]);
    let (generation, ids) = bench.stable(1);
    assert_eq!(bench.listed("consumer"), []);
    bench.leave(&ids[0]).expect("a member");
    assert!(generation > 0 && bench.state().as_deref() == Some("Empty"));
    bench.beat(&first("a")).expect("let in");
    assert_eq!(bench.state(), None);
    bench.fail_over();
    assert_eq!(bench.listed("consumer"), [("Consumer".to_owned(), "Stable".to_owned())]);
}

/// So Kafka's admin client empties a group.
#[test]
fn members_of_either_protocol_can_be_taken_out() {
    let mut bench = Bench::quick();
    let (_, ids) = bench.stable(1);
    let new = Text::from("n");
    bench.beat(&first(&new)).expect("let in");
    assert_eq!(bench.leave(&ids[0]), Ok(()));
    assert_eq!(bench.leave(&new), Ok(()));
    assert_eq!(bench.consumer_state(), "Empty");
}

#[test]
fn offsets_are_committed_and_read_at_the_epoch_of_the_member() {
    let mut bench = Bench::quick();
    bench.beat(&first("a")).expect("let in");
    let (a, nobody) = (Text::from("a"), Text::default());
    assert_eq!(bench.commit(&a, 2, 5, None), Ok(()));
    assert_eq!(bench.commit(&a, 0, 6, None), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(bench.commit(&a, 3, 6, None), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(bench.commit(&nobody, -1, 6, None), Err(ErrorCode::UnknownMemberId));
    assert_eq!(bench.fetch(true), Ok(5));
    let mut fetch = |member_epoch| {
        let request = OffsetFetchGroup {
            group_id: GROUP.into(),
            member_id: Some("a".into()),
            member_epoch,
            ..Default::default()
        };
        bench.run(|shard, context| shard.fetch_offsets(&request, true, context)).error_code
    };
    assert_eq!((fetch(2), fetch(3)), (0, ErrorCode::StaleMemberEpoch.code()));
}

#[test]
fn offsets_of_consumer_groups_expire_only_when_nobody_uses_them() {
    let mut bench = forgetful();
    bench.beat(&first("a")).expect("let in");
    bench.commit(&"a".into(), 2, 7, None).expect("a member");
    for _ in 0..(120 * MINUTE_MS / 40_000) {
        bench.pass(40_000);
        bench.beat(&at("a", 2)).expect("in its session");
    }
    assert_eq!(bench.fetch(true), Ok(7));
    // Its session ends 45 s later.
    bench.pass(60 * MINUTE_MS);
    bench.fail_over();
    assert_eq!(bench.fetch(true), Ok(7));
    bench.pass(3 * MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.listed("consumer")), (Ok(-1), Vec::new()));
    assert_eq!(bench.shard.next_deadline_ms(), None, "nothing is left");
}

#[test]
fn who_only_asks_to_join_with_the_classic_protocol_makes_no_offset_older() {
    let mut bench = forgetful();
    bench.commit(&Text::default(), -1, 5, None).expect("a group without members");
    bench.pass(HOUR_MS - MINUTE_MS);
    bench.beat(&first("a")).expect("let in");
    bench.beat(&at("a", LEAVE_EPOCH)).expect("a member");
    bench.new_id();
    bench.pass(HOUR_MS - MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state().as_deref()), (Ok(5), Some("Empty")));
    bench.pass(2 * MINUTE_MS);
    assert_eq!((bench.fetch(true), bench.state()), (Ok(-1), None));
}

#[test]
fn a_member_that_says_more_than_a_batch_can_hold_is_refused_alone() {
    let mut bench = Bench::quick();
    bench.beat(&first("a")).expect("let in");
    let names = (0..BATCH_SIZE_MAX / 200).map(|number| Text::from(format!("{number:0200}")));
    let greedy = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(names.collect()),
        ..first("b")
    };
    assert_eq!(bench.beat(&greedy), Err(ErrorCode::InvalidRequest));
    bench.beat(&first("b")).expect("let in");
}

/// Nobody is to blame for it who leaves, or only goes on.
#[test]
fn what_has_become_too_large_for_one_record_stays_as_it_is() {
    let mut bench = Bench::quick();
    let (_, ids) = bench.stable(5);
    bench.beat(&first("n")).expect("let in");
    // The group as one record, as it would be without "n", is larger than that.
    bench.batch_size_max = BATCH_OVERHEAD + 300;
    bench.beat(&at("n", LEAVE_EPOCH)).expect("a member");
    assert_eq!((bench.listed("consumer").len(), bench.listed("classic").len()), (1, 0));
    bench.rejoin(&ids[0]);

    let mut bench = Bench::quick();
    let matching = |member, regex: &'static str| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(regex.into()),
        ..first(member)
    };
    let epoch = bench.beat(&matching("a", ".*")).expect("let in").member_epoch;
    bench.beat(&first("b")).expect("let in");
    for id in [21, 22] {
        let records = topic_records(&format!("{id:0200}"), id, vec![partition(&[1]); 1]);
        apply(&mut bench.image, records);
    }
    bench.batch_size_max = BATCH_OVERHEAD + 300;
    bench.beat(&at("b", LEAVE_EPOCH)).expect("a member");
    bench.beat(&at("a", epoch)).expect("a member");
    assert_eq!(bench.beat(&matching("c", "0.*")), Err(ErrorCode::InvalidRequest));
    bench.beat(&matching("c", "t")).expect("let in");
}

#[test]
fn a_static_member_may_come_back_with_the_other_protocol() {
    let mut bench = Bench::quick();
    let instance = Some(Text::from("i"));
    let named = JoinGroupRequest { group_instance_id: instance.clone(), ..joining("", &["range"]) };
    let joined = bench.join(&named, 5);
    let old = bench.joined(joined).expect("alone").expect("let in");
    // Partitions 0 and 1 of "t".
    let share = "\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x01\0\0\0\0";
    let synced = bench.sync(&old.member_id, old.generation_id, &[(&old.member_id, share)]);
    assert!(bench.synced(synced).expect("the leader").is_ok());

    let restarted = ConsumerGroupHeartbeatRequest { instance_id: instance, ..first("new") };
    let new = bench.beat(&restarted).expect("let in").assignment.0.expect("what it had");
    assert_eq!(new.topic_partitions[0].partitions, [0, 1]);
    let gone = bench.heartbeat(&old.member_id, old.generation_id);
    assert_eq!(gone, Err(ErrorCode::UnknownMemberId));
    // Two processes that live with one name are told so.
    let other = ConsumerGroupHeartbeatRequest { member_id: "other".into(), ..restarted };
    assert_eq!(bench.beat(&other), Err(ErrorCode::UnreleasedInstanceId));
}

#[test]
fn members_that_join_within_the_assignment_interval_share_one_assignment() {
    let mut bench = Bench::quick();
    let resource = crate::types::ConfigResource::Group(GROUP.into());
    let (key, value) = ("consumer.assignment.interval.ms".to_owned(), Some("2000".to_owned()));
    apply(&mut bench.image, vec![crate::metadata::MetadataRecord::Config { resource, key, value }]);
    let held = |response: ConsumerGroupHeartbeatResponse| {
        response.assignment.0.map(|it| it.topic_partitions.iter().flat_map(|it| &it.partitions).count())
    };
    let joined = bench.beat(&first("a")).unwrap();
    let epoch = joined.member_epoch;
    assert_eq!(held(joined), Some(4), "the first assignment does not wait");
    for member in ["b", "c", "d"] {
        let joined = bench.beat(&first(member)).unwrap();
        assert_eq!((joined.member_epoch, held(joined)), (epoch, Some(0)));
    }
    bench.pass(1999);
    bench.fail_over();
    assert_eq!(held(bench.beat(&at("a", epoch)).unwrap()), None);
    assert_eq!(bench.consumer_state(), "Assigning");
    bench.pass(1);
    assert_eq!(held(bench.beat(&at("a", epoch)).unwrap()), Some(1));
    assert_eq!(bench.consumer_state(), "Reconciling");

    let topics = Some(vec!["other".into()]);
    let moved = ConsumerGroupHeartbeatRequest { subscribed_topic_names: topics, ..at("a", epoch) };
    bench.beat(&moved).unwrap();
    assert_eq!(bench.consumer_state(), "Reconciling", "leaving a topic does not wait");
}
