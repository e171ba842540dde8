//! Tests that OffsetCommit returns the same error codes as Kafka 4.4.

use kontiki_protocol::protocol::ErrorCode::{
    self, GroupIdNotFound, IllegalGeneration, UnknownMemberId, UnknownTopicOrPartition,
    UnsupportedVersion,
};
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::time;

use crate::wire::{Connection, DEADLINE, Server};

/// Repeats a request until its coordinator is available and loaded, and returns the answer.
fn once_loaded<T>(mut ask: impl FnMut() -> (i16, T)) -> T {
    let deadline = time::now() + DEADLINE;
    loop {
        let (code, answer) = ask();
        if !(14..=16).contains(&code) {
            return answer;
        }
        assert!(time::now() < deadline, "no coordinator: {code}");
    }
}

/// Commits offsets for an existing partition, a missing partition and a missing topic. Returns the
/// three error codes.
fn commit(
    connection: &mut Connection,
    version: i16,
    (group, generation, member): (&'static str, i32, &'static str),
) -> Vec<ErrorCode> {
    let topic = |name: &'static str, partitions: &[i32]| {
        let partition =
            |it: &i32| OffsetCommitPartition { partition_index: *it, ..Default::default() };
        let partitions = partitions.iter().map(partition).collect();
        OffsetCommitTopic { name: name.into(), partitions, ..Default::default() }
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        topics: vec![topic("t", &[0, 99]), topic("none", &[0])],
        ..Default::default()
    };
    once_loaded(|| {
        let topics = connection.call(version, &request).topics;
        let codes: Vec<_> =
            topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code).collect();
        (codes[0], codes.into_iter().map(ErrorCode::from_code).collect())
    })
}

#[test]
fn unknown_partitions_are_reported_before_the_groups_error() {
    let server = Server::start_with(&[("offsets.topic.num.partitions", "1")]);
    server.create_topic("t", None);
    let mut connection = server.connect();
    let find = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    once_loaded(|| (connection.call(1, &find).error_code, ()));
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "modern".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let epoch = once_loaded(|| {
        let joined = connection.call(1, &join);
        (joined.error_code, joined.member_epoch)
    });
    for (version, committer, expected) in [
        (2, ("new", 1, "m"), IllegalGeneration),
        (9, ("new", 1, "m"), GroupIdNotFound),
        (2, ("simple", -1, ""), ErrorCode::None),
        (2, ("simple", 1, "m"), UnknownMemberId),
        (2, ("modern", -1, ""), UnknownMemberId),
        (8, ("modern", epoch, "m"), UnsupportedVersion),
        (9, ("modern", epoch, "m"), ErrorCode::None),
    ] {
        assert_eq!(
            commit(&mut connection, version, committer),
            [expected, UnknownTopicOrPartition, UnknownTopicOrPartition],
            "version {version}, {committer:?}"
        );
    }
}
