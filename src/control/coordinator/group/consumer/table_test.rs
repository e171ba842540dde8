//! What a group says to single requests.

use super::testing::*;
use super::*;
use crate::controller::Refusal;
use crate::metadata::test_support::uuid;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, STATIC_LEAVE_EPOCH,
};

type Reply = Result<ConsumerGroupHeartbeatResponse, Refusal>;

fn numbers(reply: &ConsumerGroupHeartbeatResponse) -> Option<Vec<i32>> {
    assigned(reply).map(|it| it.iter().map(|partition| partition.partition).collect())
}

fn code(reply: Reply) -> ErrorCode {
    reply.expect_err("refused").code
}

fn t(numbers: &[i32]) -> Vec<TopicIdPartition> {
    numbers.iter().map(|n| TopicIdPartition { topic_id: uuid(1), partition: *n }).collect()
}

/// One member at epoch 2 with four partitions.
fn one() -> Bench {
    let mut bench = Bench::new(&[("t", 4)]);
    let reply = bench.heartbeat(&joining("a", &["t"])).expect("let in");
    assert_eq!((reply.member_epoch, numbers(&reply)), (2, Some(vec![0, 1, 2, 3])));
    assert_eq!((&*reply.member_id.expect("an id"), reply.heartbeat_interval_ms), ("a", 5_000));
    bench
}

#[test]
fn a_partition_is_given_up_before_it_is_given_away() {
    let mut bench = one();
    let b = bench.heartbeat(&joining("b", &["t"])).expect("let in");
    assert_eq!((b.member_epoch, numbers(&b)), (3, Some(Vec::new())));
    assert_eq!(bench.group.state(), "Reconciling");
    // `a` stays at its epoch while it still has all of them, said or not.
    let a = bench.heartbeat(&beat("a", 2)).expect("known");
    assert_eq!((a.member_epoch, numbers(&a)), (2, Some(vec![0, 1])));
    let a = bench.heartbeat(&owning("a", 2, &t(&[0, 1, 2, 3]))).expect("known");
    assert_eq!((a.member_epoch, numbers(&a)), (2, None));
    let b = bench.heartbeat(&beat("b", 3)).expect("known");
    assert_eq!((b.member_epoch, numbers(&b)), (3, None));
    // It has given up.
    let a = bench.heartbeat(&owning("a", 2, &t(&[0, 1]))).expect("known");
    assert_eq!((a.member_epoch, numbers(&a)), (3, None));
    let b = bench.heartbeat(&beat("b", 3)).expect("known");
    assert_eq!((b.member_epoch, numbers(&b)), (3, Some(vec![2, 3])));
    assert_eq!(bench.group.state(), "Stable");
    bench.fail_over();
}

#[test]
fn who_does_not_give_up_in_time_is_fenced() {
    let mut bench = one();
    bench.heartbeat(&joining("b", &["t"])).expect("let in");
    bench.heartbeat(&beat("a", 2)).expect("known");
    bench.pass(999);
    assert_eq!(bench.group.size(), 2);
    bench.fail_over();
    bench.pass(1_000);
    assert_eq!(code(bench.heartbeat(&beat("a", 2))), ErrorCode::UnknownMemberId);
    let b = bench.heartbeat(&beat("b", 3)).expect("known");
    assert_eq!((b.member_epoch, numbers(&b)), (4, Some(vec![0, 1, 2, 3])));
}

#[test]
fn sessions_end_and_heartbeats_keep_them() {
    let mut bench = one();
    bench.pass(40_000);
    bench.heartbeat(&beat("a", 2)).expect("known");
    bench.pass(44_999);
    assert_eq!(bench.group.state(), "Stable");
    bench.pass(1);
    assert_eq!((bench.group.state(), bench.group.epoch.epoch), ("Empty", 3));
    bench.fail_over();
    for record in bench.group.dissolved() {
        replay(&mut bench.group, &record.encode(GROUP));
    }
    assert_eq!(bench.group, ConsumerGroup::default());
}

#[test]
fn epochs_fence() {
    let mut bench = one();
    assert_eq!(code(bench.heartbeat(&beat("a", 3))), ErrorCode::FencedMemberEpoch);
    assert_eq!(code(bench.heartbeat(&beat("x", 2))), ErrorCode::UnknownMemberId);
    // Retries of who has not got the last reply.
    bench.heartbeat(&joining("a", &["t"])).expect("a retry");
    bench.create("u", 2, 2);
    let mut request = owning("a", 2, &t(&[0, 1, 2, 3]));
    request.subscribed_topic_names = Some(vec!["t".into(), "u".into()]);
    assert_eq!(bench.heartbeat(&request).expect("known").member_epoch, 3);
    let again = bench.heartbeat(&request).expect("a retry");
    assert_eq!((again.member_epoch, assigned(&again)), (3, None));
    assert_eq!(code(bench.heartbeat(&beat("a", 2))), ErrorCode::FencedMemberEpoch);
    let foreign = [TopicIdPartition { topic_id: uuid(9), partition: 0 }];
    assert_eq!(code(bench.heartbeat(&owning("a", 2, &foreign))), ErrorCode::FencedMemberEpoch);
}

#[test]
fn malformed_requests_are_refused_with_kafkas_codes() {
    type Change = fn(&mut ConsumerGroupHeartbeatRequest);
    let cases: [(ErrorCode, Change); 13] = [
        (ErrorCode::InvalidRequest, |it| it.group_id = "".into()),
        (ErrorCode::InvalidRequest, |it| it.member_id = "".into()),
        (ErrorCode::InvalidRequest, |it| it.member_id = "x".repeat(40_000).into()),
        (ErrorCode::InvalidRequest, |it| it.instance_id = Some("".into())),
        (ErrorCode::InvalidRequest, |it| it.rack_id = Some("".into())),
        (ErrorCode::InvalidRequest, |it| it.rebalance_timeout_ms = -1),
        (ErrorCode::InvalidRequest, |it| it.topic_partitions = None),
        (ErrorCode::InvalidRequest, |it| it.subscribed_topic_names = None),
        (ErrorCode::InvalidRequest, |it| it.member_epoch = STATIC_LEAVE_EPOCH),
        (ErrorCode::InvalidRequest, |it| it.member_epoch = -3),
        (ErrorCode::UnsupportedAssignor, |it| it.server_assignor = Some("sticky".into())),
        (ErrorCode::InvalidRegularExpression, |it| it.subscribed_topic_regex = Some("(".into())),
        (ErrorCode::UnknownMemberId, |it| it.member_epoch = -1),
    ];
    let mut bench = one();
    for (number, (expected, change)) in cases.into_iter().enumerate() {
        let mut request = joining("x", &["t"]);
        change(&mut request);
        assert_eq!(code(bench.heartbeat(&request)), expected, "case {number}");
    }
    assert_eq!(bench.group.size(), 1);
}

#[test]
fn a_full_group_lets_in_nobody_new() {
    let mut bench = one();
    bench.settings.size_max = 1;
    assert_eq!(code(bench.heartbeat(&joining("b", &["t"]))), ErrorCode::GroupMaxSizeReached);
    bench.heartbeat(&joining("a", &["t"])).expect("a retry");
}

fn static_joining(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some("i".into()), ..joining(member, &["t"]) }
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut bench = Bench::new(&[("t", 4)]);
    bench.heartbeat(&static_joining("a")).expect("let in");
    bench.heartbeat(&joining("b", &["t"])).expect("let in");
    bench.heartbeat(&owning("a", 2, &t(&[0, 1]))).expect("known");
    assert_eq!(code(bench.heartbeat(&static_joining("c"))), ErrorCode::UnreleasedInstanceId);
    let leaving = ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..beat("a", STATIC_LEAVE_EPOCH)
    };
    let left = bench.heartbeat(&leaving).expect("let go");
    assert_eq!(left.member_epoch, STATIC_LEAVE_EPOCH);
    bench.fail_over();
    let b = bench.heartbeat(&owning("b", 3, &[])).expect("known");
    assert_eq!(numbers(&b), Some(vec![2, 3]), "what it left stays its own");
    // Under another id, also after a change of coordinator; the group epoch stays.
    let epoch = bench.group.epoch.epoch;
    let c = bench.heartbeat(&static_joining("c")).expect("let in");
    assert_eq!((c.member_epoch, numbers(&c)), (3, Some(vec![0, 1])));
    assert_eq!(bench.group.epoch.epoch, epoch);
    bench.fail_over();
    for (member, expected) in [("a", ErrorCode::FencedInstanceId), ("c", ErrorCode::None)] {
        let request =
            ConsumerGroupHeartbeatRequest { instance_id: Some("i".into()), ..beat(member, 3) };
        let got =
            bench.heartbeat(&request).map_or_else(|refusal| refusal.code, |_| ErrorCode::None);
        assert_eq!(got, expected, "{member}");
    }
    assert_eq!(code(bench.heartbeat(&beat("a", 3))), ErrorCode::UnknownMemberId);
}

#[test]
fn a_static_member_that_stays_away_is_fenced() {
    let mut bench = Bench::new(&[("t", 4)]);
    bench.heartbeat(&static_joining("a")).expect("let in");
    let leaving = ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..beat("a", STATIC_LEAVE_EPOCH)
    };
    bench.heartbeat(&leaving).expect("let go");
    bench.pass(45_000);
    assert_eq!(bench.group.state(), "Empty");
    let b = bench.heartbeat(&static_joining("b")).expect("let in");
    assert_eq!(numbers(&b), Some(vec![0, 1, 2, 3]));
}

#[test]
fn topics_that_come_grow_or_go_change_the_assignment() {
    let mut bench = one();
    let mut epoch = 2;
    for (id, name) in [(2, "u"), (3, "v")] {
        // One that nobody subscribes to, and one that somebody is waiting for.
        if name == "v" {
            let mut request = beat("a", epoch);
            request.subscribed_topic_names = Some(vec!["t".into(), "v".into()]);
            epoch = bench.heartbeat(&request).expect("known").member_epoch;
        }
        bench.create(name, id, 1);
        let reply = bench.heartbeat(&beat("a", epoch)).expect("known");
        assert_eq!(reply.member_epoch > epoch, name == "v");
        epoch = reply.member_epoch;
    }
    bench.delete(1);
    let reply = bench.heartbeat(&beat("a", epoch)).expect("known");
    assert_eq!(
        assigned(&reply).expect("changed"),
        [TopicIdPartition { topic_id: uuid(3), partition: 0 }]
    );
}

#[test]
fn regular_expressions_are_matched_here_and_kept_in_the_log() {
    let mut bench = Bench::new(&[("orders-1", 1), ("other", 1)]);
    let mut request = joining("a", &[]);
    request.subscribed_topic_names = None;
    request.subscribed_topic_regex = Some("orders-.*".into());
    assert_eq!(assigned(&bench.heartbeat(&request).expect("let in")).expect("full").len(), 1);
    let keys =
        |bench: &Bench| bench.group.regexes.keys().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(keys(&bench), ["orders-.*"]);
    bench.create("orders-2", 3, 1);
    let reply = bench.heartbeat(&beat("a", 2)).expect("known");
    assert_eq!(assigned(&reply).expect("changed").len(), 2);
    assert!(bench.group.subscribes_to("orders-2") && !bench.group.subscribes_to("other"));
    bench.fail_over();
    // Another one, then none.
    for (regex, count, known) in [("other", 1, vec!["other"]), ("", 0, vec![])] {
        let epoch = bench.group.current("a").epoch;
        let mut request = owning("a", epoch, &[]);
        request.subscribed_topic_regex = Some(regex.into());
        let mut reply = bench.heartbeat(&request).expect("known");
        reply = bench
            .heartbeat(&ConsumerGroupHeartbeatRequest {
                rebalance_timeout_ms: 1_000,
                subscribed_topic_names: Some(Vec::new()),
                ..owning("a", reply.member_epoch, &[])
            })
            .expect("known");
        assert_eq!(assigned(&reply).expect("full").len(), count);
        assert_eq!(keys(&bench), known);
    }
}

#[test]
fn most_members_choose_the_assignor() {
    let mut bench = one();
    assert_eq!(bench.group.assignor(&bench.settings), Assignor::Uniform);
    for (member, assignor) in [("b", Some("range")), ("c", None)] {
        let mut request = joining(member, &["t"]);
        request.server_assignor = assignor.map(Into::into);
        bench.heartbeat(&request).expect("let in");
    }
    assert_eq!(bench.group.assignor(&bench.settings), Assignor::Range);
    let described = bench.group.describe(GROUP, &bench.image, &bench.settings);
    assert_eq!((&*described.assignor_name, described.members.len()), ("range", 3));
    assert!(described.members.iter().all(|member| member.member_type == 1));
}

#[test]
fn commits_are_those_of_members_at_their_epoch() {
    let mut bench = one();
    let check = |bench: &Bench, member: &str, epoch, transactional| {
        let committer = bench.group.check_commit(member, epoch, transactional);
        committer.map(|it| it.may_commit(t(&[3])[0])).map_err(|refusal| refusal.code)
    };
    assert_eq!(check(&bench, "a", 2, false), Ok(true));
    assert_eq!(check(&bench, "a", 1, false), Ok(false));
    assert_eq!(check(&bench, "a", 3, false), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(check(&bench, "x", 2, false), Err(ErrorCode::UnknownMemberId));
    assert_eq!(check(&bench, "", -1, false), Err(ErrorCode::UnknownMemberId));
    assert_eq!(check(&bench, "", -1, true), Ok(true), "a transaction that names nobody");
    // What it has had since epoch 2 it may commit as of epoch 2, until it is gone.
    bench.heartbeat(&joining("b", &[])).expect("let in");
    bench.heartbeat(&beat("a", 2)).expect("known");
    assert_eq!(check(&bench, "a", 2, false), Ok(true));
    bench
        .heartbeat(&ConsumerGroupHeartbeatRequest { member_epoch: -1, ..beat("b", 0) })
        .expect("left");
    bench
        .heartbeat(&ConsumerGroupHeartbeatRequest { member_epoch: -1, ..beat("a", 0) })
        .expect("left");
    assert_eq!(check(&bench, "", -1, false), Ok(true), "an admin client, of an empty group");

    let fetch =
        |member, epoch| bench.group.check_fetch(member, epoch).map_err(|refusal| refusal.code);
    assert_eq!(fetch(None, -1), Ok(()));
    assert_eq!(fetch(Some("a"), 1), Err(ErrorCode::UnknownMemberId));
}
