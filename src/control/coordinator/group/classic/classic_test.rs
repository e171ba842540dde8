//! The classic protocol, member by member.

use bytes::Bytes;

use super::join::PENDING_MAX;
use crate::coordinator::group::test_support::*;
use crate::coordinator::group::{GroupConfig, Late};
use crate::coordinator::{BATCH_SIZE_MAX, StateMachine};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{JoinGroupRequest, Text};

fn named(id: &str, instance_id: &'static str) -> JoinGroupRequest {
    JoinGroupRequest { group_instance_id: Some(instance_id.into()), ..joining(id, &["range"]) }
}

#[test]
fn members_share_one_generation_and_the_leader_assigns() {
    let mut bench = Bench::new(GroupConfig::default(), 1);
    let (a, b) = (bench.new_id(), bench.new_id());
    assert_ne!(a, b);
    let join_a = bench.join(&joining(&a, &["sticky", "range"]), 5);
    bench.pass(1_000);
    let join_b = bench.join(&joining(&b, &["range"]), 5);
    assert!(bench.joined(join_a).is_none(), "the first waits for others");
    // The wait of 3 s begins with the first member, and is extended because there was another.
    bench.pass(2_000);
    assert!(bench.joined(join_a).is_none());
    bench.pass(3_000);
    let joined_a = bench.joined(join_a).expect("answered").expect("joined");
    let joined_b = bench.joined(join_b).expect("answered").expect("joined");
    assert_eq!((joined_a.generation_id, joined_b.generation_id), (1, 1));
    assert_eq!(joined_a.protocol_name.as_deref(), Some("range"), "the only common one");
    assert_eq!((&*joined_a.leader, &*joined_b.leader), (&*a, &*a));
    assert_eq!((joined_a.members.len(), joined_b.members.len()), (2, 0));

    let sync_b = bench.sync(&b, 1, &[]);
    assert!(bench.synced(sync_b).is_none(), "it waits for the leader");
    assert_eq!(bench.heartbeat(&b, 1), Ok(()));
    assert_eq!(bench.commit(&a, 1, 5, None), Err(ErrorCode::RebalanceInProgress));
    let sync_a = bench.sync(&a, 1, &[(&a, "for a"), (&b, "for b")]);
    assert_eq!(bench.synced(sync_a), Some(Ok(Bytes::from_static(b"for a"))));
    assert_eq!(bench.synced(sync_b), Some(Ok(Bytes::from_static(b"for b"))));
    assert_eq!(bench.commit(&a, 1, 5, None), Ok(()));

    // The stable generation is what a fail-over finds, to the assignments.
    bench.fail_over();
    assert_eq!(bench.heartbeat(&a, 1), Ok(()));
    let sync_b = bench.sync(&b, 1, &[]);
    assert_eq!(bench.synced(sync_b), Some(Ok(Bytes::from_static(b"for b"))));
    assert_eq!(bench.fetch(true), Ok(5));
}

#[test]
fn what_members_are_refused() {
    use ErrorCode::{
        IllegalGeneration, InconsistentGroupProtocol, InvalidGroupId, InvalidSessionTimeout,
        RebalanceInProgress, UnknownMemberId,
    };
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(2);
    let (stranger, nobody) = (Text::from("x"), Text::default());
    assert_eq!(bench.heartbeat(&stranger, generation), Err(UnknownMemberId));
    assert_eq!(bench.heartbeat(&ids[1], generation - 1), Err(IllegalGeneration));
    assert_eq!(bench.commit(&ids[1], generation - 1, 1, None), Err(IllegalGeneration));
    assert_eq!(bench.commit(&stranger, generation, 1, None), Err(UnknownMemberId));
    assert_eq!(bench.commit(&nobody, -1, 1, None), Err(UnknownMemberId), "others commit here");
    let sync = bench.sync(&ids[1], generation + 1, &[]);
    assert_eq!(bench.synced(sync), Some(Err(IllegalGeneration)));
    let mut code = |request: &JoinGroupRequest| {
        let ticket = bench.join(request, 5);
        bench.joined(ticket).expect("at once").expect_err("refused").0
    };
    assert_eq!(code(&joining("x", &["range"])), UnknownMemberId);
    assert_eq!(code(&joining("", &["other"])), InconsistentGroupProtocol);
    assert_eq!(code(&joining("", &[])), InconsistentGroupProtocol);
    let of_type = |protocol_type: &'static str| JoinGroupRequest {
        protocol_type: protocol_type.into(),
        ..joining("", &["range"])
    };
    assert_eq!(code(&of_type("connect")), InconsistentGroupProtocol);
    let session =
        |session_timeout_ms| JoinGroupRequest { session_timeout_ms, ..joining("", &["range"]) };
    assert_eq!(code(&session(5_999)), InvalidSessionTimeout);
    assert_eq!(code(&session(1_800_001)), InvalidSessionTimeout);
    let nameless = JoinGroupRequest { group_id: Text::default(), ..joining("", &["range"]) };
    assert_eq!(code(&nameless), InvalidGroupId);

    // A third one comes: the others hear of it by every way, and their commits still count.
    let third = bench.new_id();
    let join = bench.join(&joining(&third, &["range"]), 5);
    assert_eq!(bench.state().as_deref(), Some("PreparingRebalance"));
    for id in &ids {
        assert_eq!(bench.heartbeat(id, generation), Err(RebalanceInProgress));
        assert_eq!(bench.commit(id, generation, 1, None), Ok(()));
        let sync = bench.sync(id, generation, &[]);
        assert_eq!(bench.synced(sync), Some(Err(RebalanceInProgress)));
    }
    assert!(bench.joined(join).is_none());
}

#[test]
fn rejoining_is_a_retry_or_a_rebalance() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(2);
    let mut rejoin = |id: &Text, protocols: &[&'static str]| {
        let ticket = bench.join(&joining(id, protocols), 5);
        bench.joined(ticket).map(|joined| joined.expect("joined").generation_id)
    };
    assert_eq!(rejoin(&ids[1], &["range"]), Some(generation), "a follower has nothing new");
    assert_eq!(rejoin(&ids[0], &["range"]), None, "a leader wants to assign anew");
    assert_eq!(rejoin(&ids[1], &["range", "sticky"]), Some(generation + 1));
    assert_eq!(rejoin(&ids[1], &["range", "sticky"]), Some(generation + 1), "the answer was lost");
}

#[test]
fn who_is_silent_is_left_behind() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(2);
    for _ in 0..4 {
        bench.pass(4_000);
        let _ = bench.heartbeat(&ids[0], generation);
    }
    assert_eq!(bench.heartbeat(&ids[1], generation), Err(ErrorCode::UnknownMemberId));
    assert_eq!(bench.heartbeat(&ids[0], generation), Err(ErrorCode::RebalanceInProgress));
    let join = bench.join(&joining(&ids[0], &["range"]), 5);
    let joined = bench.joined(join).expect("nobody else is waited for").expect("joined");
    assert_eq!((joined.generation_id, joined.members.len()), (generation + 1, 1));
    // It does not sync: 20 s later it is no member any more, and nothing is.
    bench.pass(30_000);
    assert_eq!(bench.state().as_deref(), Some("Empty"));
    let log = bench.log.len();
    bench.fail_over();
    assert_eq!(bench.state().as_deref(), Some("Empty"));
    assert_eq!(bench.log.len(), log);
}

#[test]
fn an_id_that_nobody_joins_with_is_forgotten() {
    let mut bench = Bench::quick();
    bench.new_id();
    assert!(bench.state().is_some());
    bench.pass(10_000);
    assert_eq!(bench.state(), None, "the group was nothing else");
    assert!(bench.shard.next_deadline_ms().is_none(), "nothing wants to be woken");
}

#[test]
fn leaving_members_make_room() {
    let mut bench = Bench::quick();
    let (generation, ids) = bench.stable(2);
    assert_eq!(bench.leave(&ids[0]), Ok(()));
    assert_eq!(bench.leave(&ids[0]), Err(ErrorCode::UnknownMemberId));
    let join = bench.join(&joining(&ids[1], &["range"]), 5);
    let joined = bench.joined(join).expect("the last one").expect("joined");
    assert_eq!((joined.generation_id, &*joined.leader), (generation + 1, &*ids[1]));
    assert_eq!(bench.leave(&ids[1]), Ok(()));
    assert_eq!(bench.state().as_deref(), Some("Empty"));
}

#[test]
fn a_static_member_comes_back_without_a_rebalance() {
    let mut bench = Bench::quick();
    let first = bench.join(&named("", "one"), 5);
    let first = bench.joined(first).expect("at once").expect("joined").member_id;
    let second = bench.join(&named("", "two"), 5);
    let again = bench.join(&named(&first, "one"), 5);
    let joined = bench.joined(again).expect("all are there").expect("joined");
    let generation = joined.generation_id;
    let second = bench.joined(second).expect("answered").expect("joined").member_id;
    bench.sync(&first, generation, &[(&first, "1"), (&second, "2")]);

    let restarted = bench.join(&named("", "two"), 5);
    let restarted = bench.joined(restarted).expect("at once").expect("joined");
    assert_eq!((restarted.generation_id, &*restarted.leader), (generation, &*first));
    let new_id = restarted.member_id;
    assert_ne!(new_id, second);
    // Its new id holds after a fail-over as well, and the old one is fenced.
    bench.fail_over();
    assert_eq!(bench.heartbeat(&new_id, generation), Ok(()));
    let sync = bench.sync(&new_id, generation, &[]);
    assert_eq!(bench.synced(sync), Some(Ok(Bytes::from_static(b"2"))));
    let fenced = bench.join(&named(&second, "two"), 5);
    let (code, _) = bench.joined(fenced).expect("at once").expect_err("fenced");
    assert_eq!(code, ErrorCode::FencedInstanceId);
    // The leader is told that there is nothing to assign, in the way that its version understands.
    let leader = bench.join(&named("", "one"), 9);
    let leader = bench.joined(leader).expect("at once").expect("joined");
    assert!(leader.skip_assignment && leader.members.len() == 2);
    assert_eq!(leader.leader, leader.member_id);
    let old_version = bench.join(&named("", "one"), 5);
    let old_version = bench.joined(old_version).expect("at once").expect("joined");
    assert!(old_version.leader != old_version.member_id && old_version.members.is_empty());
}

#[test]
fn a_static_member_may_come_back_with_a_shorter_session() {
    let mut bench = Bench::quick();
    let with_session =
        |session_timeout_ms| JoinGroupRequest { session_timeout_ms, ..named("", "one") };
    let join = bench.join(&with_session(60_000), 5);
    let joined = bench.joined(join).expect("alone").expect("joined");
    let (id, generation) = (joined.member_id, joined.generation_id);
    let sync = bench.sync(&id, generation, &[(&id, "share")]);
    assert!(bench.synced(sync).expect("the leader").is_ok());
    // The time to sync is over, and nothing but the session is left to wake the group.
    bench.pass(30_000);
    assert_eq!(bench.heartbeat(&id, generation), Ok(()));
    let join = bench.join(&with_session(6_000), 5);
    assert_eq!(bench.joined(join).expect("alone").expect("joined").generation_id, generation);
    bench.pass(6_000);
    assert_ne!(bench.state().as_deref(), Some("Stable"));
}

#[test]
fn of_two_live_members_with_one_name_the_later_wins() {
    let mut bench = Bench::new(GroupConfig::default(), 2);
    let earlier = bench.join(&named("", "one"), 5);
    let later = bench.join(&named("", "one"), 5);
    let (code, _) = bench.joined(earlier).expect("at once").expect_err("fenced");
    assert_eq!(code, ErrorCode::FencedInstanceId);
    bench.pass(6_000);
    assert!(bench.joined(later).expect("answered").is_ok());
}

#[test]
fn a_full_group_takes_nobody_however_many_come_at_once() {
    let config = GroupConfig { size_max: 10, ..GroupConfig::default() };
    let mut bench = Bench::new(config, 3);
    let ids: Vec<Text> = (0..1000).map(|_| bench.new_id()).collect();
    let tickets: Vec<_> = ids.iter().map(|id| bench.join(&joining(id, &["range"]), 5)).collect();
    bench.pass(20_000);
    let answers = tickets.into_iter().map(|ticket| bench.joined(ticket).expect("answered"));
    let (members, refused): (Vec<_>, Vec<_>) = answers.partition(Result::is_ok);
    assert_eq!((members.len(), refused.len()), (10, 990));
    for refusal in refused {
        assert_eq!(refusal.expect_err("refused").0, ErrorCode::GroupMaxSizeReached);
    }
}

#[test]
fn a_static_member_comes_back_to_a_full_group() {
    let config =
        GroupConfig { size_max: 1, initial_rebalance_delay_ms: 0, ..GroupConfig::default() };
    let mut bench = Bench::new(config, 1);
    let join = bench.join(&named("", "one"), 5);
    let joined = bench.joined(join).expect("alone").expect("joined");
    bench.sync(&joined.member_id, joined.generation_id, &[]);
    let again = bench.join(&named("", "one"), 5);
    let again = bench.joined(again).expect("at once").expect("has a place");
    assert_eq!(again.generation_id, joined.generation_id);
    let other = bench.join(&named("", "two"), 5);
    let (code, _) = bench.joined(other).expect("at once").expect_err("full");
    assert_eq!(code, ErrorCode::GroupMaxSizeReached);
}

#[test]
fn an_old_client_joins_without_an_id_and_is_not_waited_for_for_ever() {
    let mut bench = Bench::quick();
    let lost =
        bench.join(&JoinGroupRequest { rebalance_timeout_ms: -1, ..joining("", &["range"]) }, 0);
    assert!(
        matches!(bench.answers.get(&lost), Some(Late::Joined(joined)) if joined.generation_id == 1)
    );
    bench.pass(10_000);
    assert_eq!(bench.state().as_deref(), Some("Empty"), "its session is its rebalance, too");
}

#[test]
fn the_id_of_a_member_with_a_long_name_can_be_written_down() {
    let mut bench = Bench::quick();
    let name = Some(Text::from("n".repeat(0x7fff)));
    let request = JoinGroupRequest { group_instance_id: name, ..joining("", &["range"]) };
    let join = bench.join(&request, 5);
    let joined = bench.joined(join).expect("alone").expect("joined");
    let sync = bench.sync(&joined.member_id, joined.generation_id, &[]);
    assert_eq!(bench.synced(sync), Some(Ok(Bytes::new())));
}

#[test]
fn a_group_that_is_too_large_to_be_written_down_is_refused() {
    let mut bench = Bench::quick();
    let id = bench.new_id();
    let mut request = joining(&id, &["range"]);
    request.protocols[0].metadata = vec![0; BATCH_SIZE_MAX].into();
    let join = bench.join(&request, 5);
    let generation = bench.joined(join).expect("alone").expect("joined").generation_id;
    let sync = bench.sync(&id, generation, &[(&id, "share")]);
    assert_eq!(bench.synced(sync), Some(Err(ErrorCode::UnknownServerError)));
    assert!(bench.log.is_empty());

    let join = bench.join(&joining(&id, &["range"]), 5);
    let generation = bench.joined(join).expect("alone").expect("joined").generation_id;
    let sync = bench.sync(&id, generation, &[(&id, "share")]);
    assert_eq!(bench.synced(sync), Some(Ok(Bytes::from_static(b"share"))));
    assert_eq!(bench.log.len(), 1);
}

#[test]
fn a_static_member_that_wants_no_waiting_keeps_nobody_busy() {
    let mut bench = Bench::quick();
    let hasty = |id: &Text| JoinGroupRequest { rebalance_timeout_ms: 0, ..named(id, "i") };
    let join = bench.join(&hasty(&Text::default()), 5);
    let joined = bench.joined(join).expect("alone").expect("joined");
    let (id, generation) = (joined.member_id, joined.generation_id);
    let sync = bench.sync(&id, generation, &[(&id, "share")]);
    assert!(bench.synced(sync).expect("the leader").is_ok());
    // Somebody comes and goes: now the group waits for its static member only.
    let other = bench.new_id();
    let join =
        bench.join(&JoinGroupRequest { rebalance_timeout_ms: 0, ..joining(&other, &["range"]) }, 5);
    bench.leave(&other).expect("a member");
    assert!(bench.joined(join).expect("answered").is_err());
    assert_eq!(bench.state().as_deref(), Some("PreparingRebalance"));
    bench.pass(3_000);
    assert_eq!(bench.state().as_deref(), Some("PreparingRebalance"));
    let join = bench.join(&hasty(&id), 5);
    assert_eq!(bench.joined(join).expect("alone").expect("joined").generation_id, generation + 1);
}

#[test]
fn ids_that_nobody_joins_with_are_forgotten() {
    let mut bench = Bench::quick();
    let first = bench.new_id();
    bench.pass(1);
    let ids: Vec<Text> = (0..PENDING_MAX).map(|_| bench.new_id()).collect();
    assert_eq!(bench.shard.groups[GROUP].pending.len(), PENDING_MAX);
    let join = bench.join(&joining(&first, &["range"]), 5);
    assert_eq!(bench.joined(join), Some(Err((ErrorCode::UnknownMemberId, first))));
    let join = bench.join(&joining(&ids[0], &["range"]), 5);
    assert!(!matches!(bench.joined(join), Some(Err(_))));
}
