//! Tests of streams groups on a coordinator shard with a simulated log and clock.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::tasks::{Role, Tasks};
use super::testing::*;
use crate::coordinator::group::test_support::{
    Bench, GROUP, HOUR_MS, MINUTE_MS, forgetful, joining,
};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::*;

const NO_STATUS: [i8; 0] = [];
const SESSION_MS: i64 = 45_000;

fn refused(thread: &mut Thread, bench: &mut Bench) -> ErrorCode {
    thread.try_beat(bench).unwrap_err().code
}

/// The type and state of each group.
fn listed(bench: &Bench) -> Vec<String> {
    let groups = bench.shard.list(&ListGroupsRequest::default());
    groups.iter().map(|it| format!("{} {}", it.group_type, it.group_state)).collect()
}

#[test]
fn a_group_waits_for_its_internal_topics_and_the_initial_delay() {
    let (mut bench, mut a) = (Bench::quick(), Thread::new("a"));
    let (_, missing) = send(&mut bench, &a.request()).unwrap();
    assert_eq!(missing, [internal("log", 4), internal("r", 4)]);
    let (delayed, missing) =
        (StreamsStatus::ASSIGNMENT_DELAYED, StreamsStatus::MISSING_INTERNAL_TOPICS);
    assert_eq!(a.beat(&mut bench), [delayed, missing]);
    assert_eq!((a.epoch, listed(&bench)), (1, vec!["Streams NotReady".to_owned()]));

    create(&mut bench.image, "r", 4);
    create(&mut bench.image, "log", 4);
    assert_eq!(a.beat(&mut bench), [delayed]);
    assert_eq!(listed(&bench), ["Streams Assigning"]);
    bench.pass(3_000);
    assert_eq!(a.beat(&mut bench), NO_STATUS);
    assert_eq!((a.count(Role::Active), listed(&bench)), (8, vec!["Streams Stable".to_owned()]));

    let mut b = Thread::new("b");
    assert_eq!(b.beat(&mut bench), [delayed], "within the assignment interval");
    bench.pass(1_000);
    assert_eq!(b.beat(&mut bench), NO_STATUS);
    assert_eq!(listed(&bench), ["Streams Reconciling"]);
}

#[test]
fn a_task_moves_only_after_it_was_revoked() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    a.beat(&mut bench);
    let first_epoch = a.epoch;
    b.beat(&mut bench);
    a.beat(&mut bench);
    assert_eq!((a.tasks.len(), a.epoch), (4, first_epoch));
    b.beat(&mut bench);
    assert!(b.tasks.is_empty(), "the revocation is not confirmed");
    a.beat(&mut bench);
    b.beat(&mut bench);
    assert_eq!((b.tasks.len(), a.epoch), (4, b.epoch));

    let written = bench.log.len();
    assert_eq!(a.try_beat(&mut bench).unwrap().active_tasks, None);
    assert_eq!(bench.log.len(), written, "a stable member writes nothing");
}

#[test]
fn standby_tasks_follow_the_config_and_are_promoted_in_place() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!(a.count(Role::Standby), 0);
    configure(&mut bench, "streams.num.standby.replicas", "1");
    settle(&mut bench, &mut [&mut a, &mut b]);
    assert_eq!([&a, &b].map(|it| (it.count(Role::Active), it.count(Role::Standby))), [(4, 2); 2]);
    b.leave(&mut bench, LEAVE_EPOCH);
    a.beat(&mut bench);
    assert_eq!((a.count(Role::Active), a.count(Role::Standby)), (8, 0));
}

#[test]
fn members_are_removed_after_their_timeouts() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    a.beat(&mut bench);
    b.beat(&mut bench);
    // It goes on sending heartbeats without revoking anything.
    for _ in 0..2 {
        send(&mut bench, &a.request()).unwrap();
        bench.pass(i64::from(REBALANCE_TIMEOUT_MS) / 2);
    }
    assert_eq!(refused(&mut a, &mut bench), ErrorCode::UnknownMemberId);
    b.beat(&mut bench);
    assert_eq!(b.tasks.len(), 8);

    bench.pass(SESSION_MS - 1);
    bench.fail_over();
    bench.pass(SESSION_MS - 1);
    assert_eq!(listed(&bench), ["Streams Stable"]);
    bench.pass(1);
    assert_eq!(listed(&bench), ["Streams Empty"]);
}

#[test]
fn a_lost_response_is_repeated_and_other_epochs_are_fenced() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    settle(&mut bench, &mut [&mut a, &mut b]);
    b.leave(&mut bench, LEAVE_EPOCH);
    send(&mut bench, &a.request()).unwrap();
    a.beat(&mut bench);
    assert_eq!(a.tasks.len(), 8);
    for epoch in [a.epoch + 1, a.epoch - 2] {
        let code = refused(&mut Thread { epoch, ..a.clone() }, &mut bench);
        assert_eq!(code, ErrorCode::FencedMemberEpoch);
    }
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let with_instance = |id| {
        let mut thread = Thread::new(id);
        thread.template.instance_id = Some("i".into());
        thread
    };
    let (mut bench, mut old, mut new) = (ready(), with_instance("a1"), with_instance("a2"));
    settle(&mut bench, &mut [&mut old, &mut Thread::new("b")]);
    assert_eq!(refused(&mut new, &mut bench), ErrorCode::UnreleasedInstanceId);
    let mut before = old.clone();
    old.leave(&mut bench, STATIC_LEAVE_EPOCH);
    new.beat(&mut bench);
    assert_eq!((&new.tasks, new.epoch), (&before.tasks, before.epoch));
    assert_eq!(refused(&mut before, &mut bench), ErrorCode::FencedInstanceId);

    new.leave(&mut bench, STATIC_LEAVE_EPOCH);
    bench.pass(SESSION_MS);
    assert_eq!(listed(&bench), ["Streams Empty"]);
}

#[test]
fn a_shutdown_request_holds_until_the_group_is_empty() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    settle(&mut bench, &mut [&mut a, &mut b]);
    a.template.shutdown_application = true;
    a.leave(&mut bench, LEAVE_EPOCH);
    assert_eq!(b.beat(&mut bench), [StreamsStatus::SHUTDOWN_APPLICATION]);
    b.leave(&mut bench, LEAVE_EPOCH);
    assert_eq!(b.beat(&mut bench), NO_STATUS);
}

#[test]
fn a_topology_is_set_once() {
    let with_topology = |id, epoch, source: &'static str| {
        let (mut thread, mut topology) = (Thread::new(id), word_count());
        (topology.epoch, topology.subtopologies[0].source_topics) = (epoch, vec![source.into()]);
        thread.template.topology = Nullable(Some(topology));
        thread
    };
    let mut bench = ready();
    with_topology("a", 1, "t").beat(&mut bench);
    let mut reordered = with_topology("b", 1, "t");
    reordered.template.topology.0.as_mut().unwrap().subtopologies.reverse();
    assert_eq!(reordered.beat(&mut bench), NO_STATUS);
    assert_eq!(with_topology("c", 0, "u").beat(&mut bench), [StreamsStatus::STALE_TOPOLOGY]);
    for epoch in [1, 2] {
        assert_eq!(
            refused(&mut with_topology("d", epoch, "u"), &mut bench),
            ErrorCode::InvalidRequest
        );
    }
}

#[test]
fn malformed_heartbeats_are_refused() {
    type Change = fn(&mut StreamsGroupHeartbeatRequest);
    let cases: [(&str, Change); 8] = [
        ("MemberId", |it| it.member_id = "".into()),
        ("RebalanceTimeoutMs", |it| it.rebalance_timeout_ms = -1),
        ("all null or all set", |it| it.warmup_tasks = None),
        ("must be empty", |it| it.active_tasks = Some(vec![StreamsTaskIds::default()])),
        ("Topology must be", |it| it.topology = Nullable(None)),
        ("Topology can only", |it| it.member_epoch = 3),
        ("at least -2", |it| (it.member_epoch, it.topology) = (-3, Nullable(None))),
        ("too large", |it| it.member_id = "m".repeat(40_000).into()),
    ];
    let mut bench = ready();
    for (reason, change) in cases {
        let mut request = Thread::new("a").request();
        change(&mut request);
        let refusal = send(&mut bench, &request).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::InvalidRequest);
        assert!(refusal.message.contains(reason), "{refusal}");
    }
    assert_eq!(listed(&bench), [""; 0]);
}

#[test]
fn missing_client_tags_are_reported() {
    let (mut bench, mut a) = (ready(), Thread::new("a"));
    configure(&mut bench, "streams.rack.aware.assignment.tags", "zone");
    assert_eq!(a.beat(&mut bench), [StreamsStatus::MISSING_CLIENT_TAGS]);
    a.template.client_tags = Some(vec![StreamsKeyValue { key: "zone".into(), value: "x".into() }]);
    assert_eq!(a.beat(&mut bench), NO_STATUS);
}

#[test]
fn endpoints_are_sent_when_they_change() {
    let [mut a, mut b] = [("a", 1), ("b", 2)].map(|(id, port)| {
        let mut thread = Thread::new(id);
        thread.template.user_endpoint = Nullable(Some(StreamsEndpoint { host: "h".into(), port }));
        thread
    });
    let mut bench = ready();
    settle(&mut bench, &mut [&mut a, &mut b]);
    bench.fail_over();
    assert_eq!(a.try_beat(&mut bench).unwrap().partitions_by_user_endpoint, None);
    b.leave(&mut bench, LEAVE_EPOCH);
    let endpoints = a.try_beat(&mut bench).unwrap().partitions_by_user_endpoint.unwrap();
    let all = |topic: &'static str| StreamsTopicPartitions {
        topic: topic.into(),
        partitions: vec![0, 1, 2, 3],
    };
    assert_eq!((endpoints.len(), endpoints[0].user_endpoint.port), (1, 1));
    assert_eq!(endpoints[0].active_partitions, [all("t"), all("r")]);
}

#[test]
fn an_earlier_epoch_commits_only_the_tasks_that_it_had() {
    let (mut bench, mut a, mut b) = (ready(), Thread::new("a"), Thread::new("b"));
    a.beat(&mut bench);
    let (first_epoch, id_a, id_b) = (a.epoch, Text::from("a"), Text::from("b"));
    settle(&mut bench, &mut [&mut a, &mut b]);
    bench.fail_over();
    assert_eq!(bench.commit(&id_a, first_epoch, 1, None), Ok(()));
    assert_eq!(bench.commit(&id_a, a.epoch + 1, 2, None), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(bench.commit(&"".into(), -1, 2, None), Err(ErrorCode::UnknownMemberId));

    let without_task = b.epoch;
    a.leave(&mut bench, LEAVE_EPOCH);
    b.beat(&mut bench);
    assert_eq!(bench.commit(&id_b, without_task, 2, None), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(bench.commit(&id_b, b.epoch, 3, None), Ok(()));
    assert_eq!(bench.fetch(false), Ok(3));
    let stale = OffsetFetchGroup {
        group_id: GROUP.into(),
        member_id: Some(id_b),
        member_epoch: without_task,
        topics: None,
    };
    let fetched = bench.run(|shard, context| shard.fetch_offsets(&stale, false, context));
    assert_eq!(fetched.error_code, ErrorCode::StaleMemberEpoch.code());
}

#[test]
fn offsets_are_kept_while_members_read_them() {
    let (mut bench, mut a) = (forgetful(), Thread::new("a"));
    a.beat(&mut bench);
    assert_eq!(bench.commit(&"a".into(), a.epoch, 7, None), Ok(()));
    for _ in 0..150 {
        bench.pass(MINUTE_MS / 2);
        a.beat(&mut bench);
    }
    let topic = OffsetDeleteTopic { name: "t".into(), partitions: vec![Default::default()] };
    let request = OffsetDeleteRequest { group_id: GROUP.into(), topics: vec![topic] };
    let (_, response) = bench.run(|shard, context| shard.delete_offsets(&request, context));
    assert_eq!(
        response.topics[0].partitions[0].error_code,
        ErrorCode::GroupSubscribedToTopic.code()
    );
    assert_eq!(bench.shard.delete(GROUP).1, Err(ErrorCode::NonEmptyGroup));

    a.leave(&mut bench, LEAVE_EPOCH);
    bench.pass(HOUR_MS - MINUTE_MS);
    assert_eq!(bench.fetch(false), Ok(7));
    bench.pass(3 * MINUTE_MS);
    assert_eq!((bench.fetch(false), listed(&bench)), (Ok(-1), vec![]));
}

#[test]
fn an_empty_group_changes_between_the_protocols_with_its_offsets() {
    let (mut bench, mut a) = (ready(), Thread::new("a"));
    let (generation, ids) = bench.stable(1);
    assert_eq!(bench.commit(&ids[0], generation, 7, None), Ok(()));
    assert_eq!(refused(&mut a, &mut bench), ErrorCode::GroupIdNotFound);
    assert_eq!(bench.leave(&ids[0]), Ok(()));
    a.beat(&mut bench);
    for _ in 0..2 {
        assert_eq!(
            (bench.fetch(false), listed(&bench)),
            (Ok(7), vec!["Streams Stable".to_owned()])
        );
        bench.fail_over();
    }

    let ticket = bench.join(&joining("", &["range"]), 5);
    assert_eq!(bench.joined(ticket).unwrap().unwrap_err().0, ErrorCode::InconsistentGroupProtocol);
    a.leave(&mut bench, LEAVE_EPOCH);
    bench.stable(1);
    bench.fail_over();
    assert_eq!((bench.fetch(false), listed(&bench)), (Ok(7), vec!["Classic Stable".to_owned()]));
}

#[test]
fn a_deleted_group_leaves_only_tombstones_and_its_members_rejoin() {
    let (mut bench, mut a) = (ready(), Thread::new("a"));
    a.beat(&mut bench);
    bench.pass(SESSION_MS);
    let (changes, result) = bench.shard.delete(GROUP);
    bench.take(changes);
    assert_eq!((result, listed(&bench)), (Ok(()), vec![]));
    let mut keys = BTreeSet::new();
    let mut latest = bench.log.iter().rev().filter(|(record, _)| keys.insert(record.key.clone()));
    assert!(latest.all(|(record, _)| record.value.is_none()));
    assert_eq!(Vec::from_iter(keys.iter().map(|key| key[1])), [17, 19, 20, 21, 22, 23]);
    assert_eq!(refused(&mut a, &mut bench), ErrorCode::UnknownMemberId);
}

/// Asserts that no task is active on two threads, and that no process holds a task twice, as the threads themselves see
/// it.
fn check_exclusive(threads: &[Thread]) {
    let (mut active, mut held) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        for (task, role) in &thread.tasks {
            assert!(*role == Role::Standby || active.insert(task), "{task:?} is active twice");
            let process = thread.template.process_id.as_deref();
            assert!(held.insert((process, task)), "{task:?} is twice in {process:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn tasks_stay_exclusive_through_lost_responses_and_failovers(
        steps in prop::collection::vec((0..5_usize, 0..16), 1..120),
    ) {
        let mut bench = ready();
        let mut threads = ["a1", "a2", "b1", "b2", "c1"].map(Thread::new);
        let beat = |thread: &mut Thread, bench: &mut Bench| {
            if let Err(refusal) = thread.try_beat(bench) {
                assert_eq!(refusal.code, ErrorCode::FencedMemberEpoch);
                (thread.epoch, thread.tasks) = (0, Tasks::new());
            }
        };
        for (index, step) in steps {
            let thread = &mut threads[index];
            match step {
                0 if thread.epoch > 0 => thread.leave(&mut bench, LEAVE_EPOCH),
                1 => drop(send(&mut bench, &thread.request())),
                2 => configure(&mut bench, "streams.num.standby.replicas", &(index % 3).to_string()),
                3 => {
                    let before = bench.shard.streams.stored.clone();
                    bench.fail_over();
                    prop_assert_eq!(&before, &bench.shard.streams.stored);
                }
                _ => beat(thread, &mut bench),
            }
            check_exclusive(&threads);
        }
        threads.iter_mut().for_each(|thread| beat(thread, &mut bench));
        settle(&mut bench, &mut threads.each_mut());
        check_exclusive(&threads);
        prop_assert_eq!(threads.iter().map(|it| it.count(Role::Active)).sum::<usize>(), 8);
    }
}
