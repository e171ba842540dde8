//! Tests that responses omit a broker that lacks the client's listener, and never substitute its other
//! addresses.

use kontiki_protocol::protocol::kafka::*;

use crate::admin_answers::{describe, produce_request};
use crate::wire::Server;

/// Starts node 1, which clients reach on OUTSIDE, and node 2, which has only INSIDE. Creates topic `t` with the
/// given replicas.
fn cluster(replicas: &[i32]) -> (Server, Server) {
    let settings = |listeners, rack| {
        [
            ("listeners", listeners),
            ("listener.security.protocol.map", "OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT"),
            ("inter.broker.listener.name", "INSIDE"),
            ("broker.rack", rack),
            ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
            ("offsets.topic.num.partitions", "2"),
        ]
    };
    let one = Server::start_with(&settings("OUTSIDE://127.0.0.1:0,INSIDE://127.0.0.1:0", "a"));
    let two = one.add_node(&settings("INSIDE://127.0.0.1:0", "b"));
    let assignments =
        vec![CreatableAssignment { partition_index: 0, broker_ids: replicas.to_vec() }];
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        configs: Vec::new(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    assert_eq!(one.connect().call(5, &request).topics[0].error_code, 0);
    (one, two)
}

#[test]
fn it_is_no_broker_leader_or_coordinator() {
    let (one, two) = cluster(&[2, 1]);
    assert_eq!(two.connect().call(12, &MetadataRequest::default()).brokers.len(), 2);

    let (mut outside, port) = (one.connect(), i32::from(one.endpoints().client.port));
    for (version, code) in [(5, 5), (6, 72)] {
        let metadata = outside.call(version, &MetadataRequest::default());
        assert_eq!(Vec::from_iter(metadata.brokers.iter().map(|it| it.port)), [port]);
        let row = &metadata.topics[0].partitions[0];
        assert_eq!((row.error_code, row.leader_id, &row.offline_replicas), (code, -1, &vec![2]));
    }
    let row = &describe(&one, &["t"], None).topics[0].partitions[0];
    assert_eq!((row.error_code, row.leader_id), (0, -1));
    let brokers = outside.call(2, &DescribeClusterRequest::default()).brokers;
    assert_eq!(Vec::from_iter(brokers.iter().map(|it| it.port)), [port]);

    let produced = outside.call(10, &produce_request(1, 0));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 6);
    assert!(produced.node_endpoints.is_empty());

    // The keys fall into different partitions, and each broker leads one.
    let request = FindCoordinatorRequest {
        coordinator_keys: vec!["a".into(), "b".into()],
        ..Default::default()
    };
    let found = outside.call(4, &request).coordinators;
    let mut found = Vec::from_iter(found.iter().map(|it| (it.error_code, it.port)));
    found.sort_unstable();
    assert_eq!(found, [(0, port), (15, -1)]);
}

#[test]
fn it_is_no_preferred_read_replica() {
    let (one, two) = cluster(&[1, 2]);
    let produced = one.connect().call(10, &produce_request(-1, 60_000));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    // The follower's hint names the leader's INSIDE listener.
    let hint = two.connect().call(10, &produce_request(1, 0)).node_endpoints.remove(0);
    let inside = crate::wire::Connection::to(&format!("{}:{}", hint.host, hint.port));

    let partitions = vec![FetchPartition::default()];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let fetch = FetchRequest { topics, rack_id: "b".into(), ..Default::default() };
    for (mut connection, preferred) in [(inside, 2), (one.connect(), -1)] {
        let row = &connection.call(12, &fetch).responses[0].partitions[0];
        assert_eq!((row.error_code, row.preferred_read_replica), (0, preferred));
    }
}
