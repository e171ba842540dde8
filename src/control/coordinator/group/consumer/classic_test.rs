//! Members of both protocols in one group, and the ways there and back.

use std::sync::Arc;

use bytes::Bytes;

use super::classic::{assignment, read_subscription};
use super::testing::*;
use super::*;
use crate::metadata::test_support::uuid;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, GroupMetadataMember,
    GroupMetadataValue, HeartbeatRequest, JoinGroupProtocol, JoinGroupRequest, Records,
    SyncGroupRequest, TopicPartitions, decode_stored, encode_stored,
};
use crate::types::TopicIdPartition;

fn subscription(owned: &[i32]) -> Bytes {
    let owned_partitions = vec![TopicPartitions { topic: "t".into(), partitions: owned.to_vec() }];
    let said = ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions,
        ..Default::default()
    };
    encode_stored(1, false, &said).expect("short").into()
}

fn joining(member: &str, owned: &[i32]) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 5_000,
        member_id: member.to_owned().into(),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupProtocol { name: "range".into(), metadata: subscription(owned) }],
        ..Default::default()
    }
}

fn t(numbers: &[i32]) -> Vec<TopicIdPartition> {
    numbers.iter().map(|n| TopicIdPartition { topic_id: uuid(1), partition: *n }).collect()
}

fn numbers(assignment: &Bytes) -> Vec<i32> {
    let read: ConsumerProtocolAssignment =
        decode_stored(assignment, |_| Some(false)).expect("well formed");
    read.assigned_partitions.iter().flat_map(|topic| topic.partitions.clone()).collect()
}

impl Bench {
    /// The generation after a join.
    fn join(&mut self, member: &str, owned: &[i32]) -> i32 {
        let client = Client { id: "client", host: "/host" };
        let fresh_id = || "fresh".into();
        let request = joining(member, owned);
        let reply = self.decide(|group, context, settings| {
            group.classic_join(&request, client, false, fresh_id, context, settings)
        });
        reply.expect("let in").generation_id
    }

    fn sync(&mut self, member: &str, generation: i32) -> Result<Vec<i32>, ErrorCode> {
        self.sync_as(member, generation, None)
    }

    fn sync_as(
        &mut self,
        member: &str,
        generation: i32,
        protocol: Option<&'static str>,
    ) -> Result<Vec<i32>, ErrorCode> {
        let request = SyncGroupRequest {
            member_id: member.to_owned().into(),
            generation_id: generation,
            protocol_name: protocol.map(Into::into),
            ..Default::default()
        };
        let synced = self.group.classic_sync(&request, &self.image);
        synced.and_then(|(_, told)| told).map(|it| numbers(&it)).map_err(|refusal| refusal.code)
    }

    fn beat(&self, member: &str, generation: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            member_id: member.to_owned().into(),
            generation_id: generation,
            ..Default::default()
        };
        let told = self.group.classic_heartbeat(&request).and_then(|(_, told)| told);
        told.map_or_else(|refusal| refusal.code, |()| ErrorCode::None)
    }
}

/// Two members of a classic group in generation 7, with two partitions each.
fn stored(bench: &Bench) -> GroupMetadataValue {
    let member = |(id, owned): (&str, &[i32])| {
        let assigned = t(owned).into_iter().map(|partition| (partition, 0)).collect();
        GroupMetadataMember {
            member_id: id.to_owned().into(),
            session_timeout: 10_000,
            rebalance_timeout: 5_000,
            subscription: subscription(owned),
            assignment: assignment(&Current { assigned, ..Default::default() }, &bench.image),
            ..Default::default()
        }
    };
    GroupMetadataValue {
        protocol_type: "consumer".into(),
        generation: 7,
        protocol: Some("range".into()),
        members: [("a", &[0, 1][..]), ("b", &[2, 3])].map(member).to_vec(),
        ..Default::default()
    }
}

fn upgraded() -> Bench {
    let mut bench = Bench::new(&[("t", 4)]);
    let stored = stored(&bench);
    bench
        .decide(|_, context, _| {
            let (after, records) = ConsumerGroup::upgraded(&stored, context).expect("can be");
            let records = records.iter().map(|record| record.encode(GROUP)).collect();
            Ok(Decision { records, timers: Vec::new(), after, reply: () })
        })
        .expect("decided");
    assert_eq!((bench.group.epoch.epoch, bench.group.state()), (7, "Stable"));
    assert!(bench.group.is_all_classic());
    bench
}

#[test]
fn a_classic_group_goes_on_as_a_consumer_group() {
    let mut bench = upgraded();
    bench.check();
    // Nothing has changed for its members yet.
    assert_eq!((bench.beat("a", 7), bench.sync("b", 7)), (ErrorCode::None, Ok(vec![2, 3])));
    assert_eq!(bench.beat("a", 6), ErrorCode::IllegalGeneration);
    assert_eq!(bench.beat("x", 7), ErrorCode::UnknownMemberId);
    // One of the new protocol joins: one of the others must give up a partition for it.
    let new = bench.heartbeat(&super::testing::joining("n", &["t"])).expect("let in");
    assert_eq!((new.member_epoch, assigned(&new)), (8, Some(Vec::new())));
    for (member, owned) in [("a", [0, 1]), ("b", [2, 3])] {
        assert_eq!(bench.beat(member, 7), ErrorCode::RebalanceInProgress);
        assert_eq!(bench.sync(member, 7), Err(ErrorCode::RebalanceInProgress));
        let mut generation = bench.join(member, &owned);
        let mut kept = bench.sync(member, generation).expect("joined");
        if kept.len() < 2 {
            // It gives up, and joins again with what it has kept.
            assert_eq!(bench.beat(member, generation), ErrorCode::RebalanceInProgress);
            generation = bench.join(member, &kept);
            kept = bench.sync(member, generation).expect("joined");
        }
        assert_eq!(generation, 8);
        assert_eq!(bench.beat(member, 8), ErrorCode::None, "{member} has {kept:?}");
        bench.check();
    }
    let new = bench.heartbeat(&beat("n", 8)).expect("known");
    assert_eq!(assigned(&new).map(|it| it.len()), Some(1));
    assert_eq!(bench.group.state(), "Stable");
    bench.fail_over();
    let described = bench.group.describe(GROUP, &bench.image, &bench.settings);
    assert_eq!(described.members.iter().map(|it| it.member_type).collect::<Vec<_>>(), [0, 0, 1]);
}

/// Whether a group can be upgraded in which a member has this assignment, made by this assignor.
fn is_upgraded(assignor: &'static str, assignment: Bytes) -> bool {
    let bench = Bench::new(&[("t", 4)]);
    let mut stored = stored(&bench);
    stored.protocol = Some(assignor.into());
    stored.members[1].assignment = assignment;
    ConsumerGroup::upgraded(&stored, &bench.context()).is_some()
}

fn assignment_with(user_data: &[u8]) -> Bytes {
    let user_data = Records::Bytes(user_data.into());
    let said = ConsumerProtocolAssignment { user_data, ..Default::default() };
    encode_stored(0, false, &said).expect("short").into()
}

/// Kafka Streams reads its own data in each assignment, and ends without it.
#[test]
fn a_group_stays_classic_if_its_assignments_say_more_than_partitions() {
    assert!(is_upgraded("stream", assignment_with(b"")));
    assert!(!is_upgraded("stream", assignment_with(b"tasks")));
    assert!(is_upgraded("stream", Bytes::new()), "it has not synced yet");
    assert!(!is_upgraded("stream", Bytes::from_static(b"share")), "it may have anything");
}

/// librdkafka's leaders return the data of subscriptions, which may be older than what members say by now.
#[test]
fn a_group_with_a_sticky_assignor_is_upgraded_whatever_its_assignments_say() {
    for assignor in ["sticky", "cooperative-sticky"] {
        assert!(is_upgraded(assignor, assignment_with(b"what it had")), "{assignor}");
        assert!(!is_upgraded(assignor, Bytes::from_static(b"share")), "it may have anything");
    }
}

#[test]
fn it_becomes_classic_again_when_all_members_are() {
    let mut bench = upgraded();
    bench.heartbeat(&super::testing::joining("n", &["t"])).expect("let in");
    assert!(!bench.group.is_all_classic());
    bench.heartbeat(&beat("n", -1)).expect("left");
    assert!(bench.group.is_all_classic());
    let classic = bench.group.downgraded(&bench.image, bench.now_ms);
    assert_eq!((classic.generation, classic.protocol.as_deref()), (7, Some("range")));
    assert_eq!(classic.leader, None, "so they join again");
    let members: Vec<_> =
        classic.members.iter().map(|it| (&*it.member_id, numbers(&it.assignment))).collect();
    assert_eq!(members, [("a", vec![0, 1]), ("b", vec![2, 3])]);
    for record in bench.group.dissolved() {
        replay(&mut bench.group, &record.encode(GROUP));
    }
    assert_eq!(bench.group, ConsumerGroup::default());
}

#[test]
fn members_without_common_assignors_stay_outside() {
    let bench = upgraded();
    let join = |change: fn(&mut JoinGroupRequest)| {
        let mut request = joining("c", &[]);
        change(&mut request);
        let mut bench = Bench { group: bench.group.clone(), ..Bench::new(&[("t", 4)]) };
        let client = Client { id: "c", host: "/h" };
        let reply = bench.decide(|group, context, settings| {
            group.classic_join(&request, client, false, || Arc::from("f"), context, settings)
        });
        reply.map_or_else(|refusal| refusal.code, |_| ErrorCode::None)
    };
    assert_eq!(join(|_| ()), ErrorCode::None);
    assert_eq!(
        join(|it| it.protocol_type = "connect".into()),
        ErrorCode::InconsistentGroupProtocol
    );
    assert_eq!(join(|it| it.protocols.clear()), ErrorCode::InconsistentGroupProtocol);
    assert_eq!(
        join(|it| it.protocols[0].name = "sticky".into()),
        ErrorCode::InconsistentGroupProtocol
    );
    assert_eq!(
        join(|it| it.protocols[0].metadata = Bytes::from_static(&[0])),
        ErrorCode::InconsistentGroupProtocol
    );
}

#[test]
fn subscriptions_that_leave_out_what_their_version_has_are_read() {
    let full = subscription(&[1]);
    assert_eq!(read_subscription(&full).expect("read").owned_partitions.len(), 1);
    let short = [&[0, 1][..], &[0, 0, 0, 1, 0, 1, b't'], &[0xff; 4]].concat();
    let read = read_subscription(&short).expect("read");
    assert_eq!((read.topics.len(), read.owned_partitions.len()), (1, 0));
    let later = [&[0, 9][..], &full[2..], &[0xff; 4], &[0xff; 2], b"more"].concat();
    assert_eq!(read_subscription(&later).expect("read").owned_partitions.len(), 1);
    for none in [&[][..], &[0], &[0xff, 0xff, 0, 0], &[0, 1, 0x7f, 0xff]] {
        assert!(read_subscription(none).is_none());
    }
}

#[test]
fn a_sync_is_for_the_protocol_that_the_member_joined_with() {
    let mut bench = upgraded();
    assert_eq!(bench.sync_as("a", 7, Some("range")), Ok(vec![0, 1]));
    let refused = Err(ErrorCode::InconsistentGroupProtocol);
    assert_eq!(bench.sync_as("a", 7, Some("sticky")), refused);
}
