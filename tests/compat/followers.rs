//! Tests what a follower and its leader answer about their replicas, against the answers of Apache Kafka 4.4.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;

use crate::share_groups::until;
use crate::wire::Server;

const DEBUGGING: i32 = -2;
const REPLICA_NOT_AVAILABLE: i16 = 9;

/// Starts the leader and the follower of `t-0`.
fn start() -> [Server; 2] {
    let leader = Server::start();
    let follower = leader.add_node(&[("process.roles", "broker")]);
    let assignment = CreatableAssignment { partition_index: 0, broker_ids: vec![1, 2] };
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    assert_eq!(leader.connect().call(5, &request).topics[0].error_code, 0);
    [leader, follower]
}

fn latest(server: &Server, replica_id: i32, current_leader_epoch: i32) -> (ErrorCode, i64) {
    let partition = ListOffsetsPartition {
        partition_index: 0,
        current_leader_epoch,
        timestamp: TIMESTAMP_LATEST,
    };
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions: vec![partition] }];
    let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
    let row = &server.connect().call(7, &request).topics[0].partitions[0];
    (ErrorCode::from_code(row.error_code), row.offset)
}

fn epoch_end(server: &Server, current_leader_epoch: i32) -> ErrorCode {
    let partition =
        OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch: 0 };
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions: vec![partition] }];
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
    ErrorCode::from_code(server.connect().call(4, &request).topics[0].partitions[0].error_code)
}

#[test]
fn a_follower_checks_the_leader_epoch_first() {
    let [_leader, follower] = start();
    for (epoch, code) in [
        (-1, ErrorCode::NotLeaderOrFollower),
        (0, ErrorCode::NotLeaderOrFollower),
        (1, ErrorCode::UnknownLeaderEpoch),
    ] {
        assert_eq!([latest(&follower, -1, epoch).0, epoch_end(&follower, epoch)], [code; 2]);
    }
}

#[test]
fn a_follower_lists_its_offsets_for_the_debugging_replica() {
    for server in &start() {
        until("the offset", || {
            (latest(server, DEBUGGING, 0) == (ErrorCode::None, 0)).then_some(())
        });
    }
}

#[test]
fn version_0_of_metadata_leaves_out_stopped_replicas() {
    let [leader, follower] = start();
    drop(follower);
    let row = |version| {
        let request =
            MetadataRequest { topics: (version == 0).then(Vec::new), ..Default::default() };
        let topics = leader.connect().call(version, &request).topics;
        let topic = topics.into_iter().find(|it| it.name.as_deref() == Some("t"));
        topic.unwrap().partitions.remove(0)
    };
    until("the broker's fence", || (row(5).offline_replicas == [2]).then_some(()));
    assert_eq!((row(1).error_code, row(1).replica_nodes), (0, vec![1, 2]));
    assert_eq!((row(0).error_code, row(0).replica_nodes), (REPLICA_NOT_AVAILABLE, vec![1]));
}
