//! Tests DescribeQuorum, and the voter changes that `kafka-metadata-quorum` and `kafka-cluster`
//! request.

use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::{Uuid, time};

use crate::wire::{Connection, DEADLINE, Server};

const INVALID_REQUEST: i16 = 42;
const VOTER_NOT_FOUND: i16 = 127;
const NOT_REGISTERED: i16 = 136;

pub(crate) const DEDICATED: &[(&str, &str)] = &[
    ("process.roles", "controller"),
    ("listeners", "QUORUM://127.0.0.1:0"),
    ("controller.listener.names", "QUORUM"),
    ("listener.security.protocol.map", "QUORUM:PLAINTEXT"),
    ("peer.listener", ""),
];

pub(crate) fn describe_request() -> DescribeQuorumRequest {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    let topic = DescribeQuorumTopic { topic_name: METADATA_TOPIC.into(), partitions };
    DescribeQuorumRequest { topics: vec![topic] }
}

/// Describes the quorum until `holds` is true.
fn wait_for(to: &mut Connection, holds: impl Fn(&QuorumPartition) -> bool) -> QuorumPartition {
    let deadline = time::now() + DEADLINE;
    loop {
        let mut response = to.call(2, &describe_request());
        assert_eq!(response.error_code, 0, "{response:?}");
        let partition = response.topics.remove(0).partitions.remove(0);
        if holds(&partition) {
            return partition;
        }
        assert!(time::now() < deadline, "{partition:?}");
    }
}

fn ids(replicas: &[QuorumReplica]) -> Vec<i32> {
    replicas.iter().map(|it| it.replica_id).collect()
}

fn addition(voter_id: i32, voter_directory_id: Uuid, port: u16) -> AddRaftVoterRequest {
    let listeners = vec![VoterListener { name: "QUORUM".into(), host: "localhost".into(), port }];
    AddRaftVoterRequest { voter_id, voter_directory_id, listeners, ..Default::default() }
}

fn add(to: &mut Connection, request: &AddRaftVoterRequest) -> (i16, String) {
    let response = to.call(1, request);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

fn remove(to: &mut Connection, voter_id: i32, voter_directory_id: Uuid) -> (i16, String) {
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
    let response = to.call(0, &request);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

fn unregister(to: &mut Connection, controller_id: i32) -> (i16, String) {
    let response = to.call(0, &UnregisterControllerRequest { controller_id });
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

#[track_caller]
fn assert_refused((code, message): (i16, String), expected: i16, words: &str) {
    assert!(code == expected && message.contains(words), "{code}: {message}");
}

#[test]
fn a_controller_is_added_removed_and_unregistered() {
    let one = Server::start();
    let two = one.add_node(DEDICATED);
    let (id, port) = (two.directory_id(""), two.endpoints().peer.port);
    let (broker, other) = (&mut one.connect(), Uuid([7; 16]));

    assert_refused(add(broker, &addition(2, other, port)), INVALID_REQUEST, &id.to_string());
    assert_refused(add(broker, &addition(2, id, 1)), INVALID_REQUEST, &port.to_string());
    assert_refused(add(broker, &addition(2, Uuid::ZERO, port)), INVALID_REQUEST, "not a valid");
    assert_refused(add(broker, &addition(9, id, port)), 7, "node 9 has not joined");
    let foreign = AddRaftVoterRequest { cluster_id: Some("x".into()), ..addition(2, id, port) };
    assert_refused(add(broker, &foreign), 104, "\"x\"");
    assert_refused(remove(broker, 2, id), VOTER_NOT_FOUND, "not among the voters 1 (");
    assert_refused(remove(broker, 1, one.directory_id("logs")), VOTER_NOT_FOUND, "only voter");

    assert_eq!(add(&mut two.connect_to_controller(), &addition(2, id, port)).0, 0);
    let voters = wait_for(broker, |_| true).current_voters;
    assert_eq!((ids(&voters), voters[1].replica_directory_id), (vec![1, 2], id));
    assert_refused(add(broker, &addition(2, id, port)), 126, "already among the voters");
    assert_refused(remove(broker, 2, other), VOTER_NOT_FOUND, &id.to_string());
    assert_refused(unregister(broker, 2), INVALID_REQUEST, "is a voter");

    assert_eq!(remove(broker, 2, id), (0, String::new()));
    assert_eq!(ids(&wait_for(broker, |_| true).observers), [2]);
    assert_refused(unregister(broker, 2), INVALID_REQUEST, "still runs");
    drop(two);
    assert_eq!(unregister(broker, 2), (0, String::new()));
    assert_eq!(wait_for(broker, |_| true).observers, []);
    assert_refused(unregister(broker, 2), NOT_REGISTERED, "as 2");
}

#[test]
fn the_active_controller_hands_over_before_it_is_removed() {
    let one = Server::start();
    let two = one.add_node(&[]);
    let broker = &mut one.connect();
    let request = addition(2, two.directory_id("logs"), two.endpoints().peer.port);
    assert_eq!(add(broker, &request), (0, String::new()));
    let before = wait_for(broker, |_| true);
    let leader = before.current_voters.iter().find(|it| it.replica_id == before.leader_id).unwrap();
    let (gone, stays) = (leader.replica_id, 3 - leader.replica_id);

    assert_eq!(remove(broker, gone, leader.replica_directory_id), (0, String::new()));
    let after = wait_for(broker, |_| true);
    assert_eq!((after.leader_id, ids(&after.current_voters)), (stays, vec![stays]));
    assert_refused(unregister(broker, gone), INVALID_REQUEST, "registered as a broker");
    if stays == 2 {
        // Node 1 stops while it has a controller.
        drop(one);
    }
}

#[test]
fn a_removal_that_would_lose_the_majority_leaves_the_active_controller_in_place() {
    // So that a busy machine causes no election either.
    let patient = ("controller.quorum.election.timeout.ms", "2000");
    let one = Server::start_with(&[patient]);
    let broker = &mut one.connect();
    let [two, three] = [2, 3].map(|id| {
        let node = one.add_node(&[DEDICATED, &[patient, ("node.id", &*id.to_string())]].concat());
        let request = addition(id, node.directory_id(""), node.endpoints().peer.port);
        assert_eq!(add(broker, &request), (0, String::new()));
        node
    });
    drop(three);
    let before = wait_for(broker, |_| true);
    let leader = before.current_voters.iter().find(|it| it.replica_id == before.leader_id).unwrap();

    let answer = remove(broker, leader.replica_id, leader.replica_directory_id);
    let after = wait_for(broker, |_| true);
    assert_eq!((after.leader_id, after.leader_epoch), (before.leader_id, before.leader_epoch));
    assert_eq!(ids(&after.current_voters), [1, 2, 3]);
    assert_refused(answer, INVALID_REQUEST, "only 1 of the other 2 voters answer");
    // Node 1 stops while it has a controller.
    drop(one);
    drop(two);
}

#[test]
fn a_stopped_observer_is_refused_as_silent() {
    let one = Server::start();
    let (two, broker) = (one.add_node(DEDICATED), &mut one.connect());
    let request = addition(2, two.directory_id(""), two.endpoints().peer.port);
    wait_for(broker, |it| it.observers[0].log_end_offset >= it.high_watermark);
    drop(two);
    wait_for(broker, |it| time::wall_ms() - it.observers[0].last_fetch_timestamp > 2500);
    assert_refused(add(broker, &request), INVALID_REQUEST, "node 2 does not answer");
}

#[test]
fn an_observer_is_described_from_any_node_and_keeps_its_times_when_it_stops() {
    let (started, one) = (time::wall_ms(), Server::start());
    let two = one.add_node(&[("process.roles", "broker"), ("peer.listener", "")]);
    let is_current = |it: &QuorumPartition| it.observers[0].log_end_offset >= it.high_watermark;
    for node in [&one, &two] {
        let quorum = wait_for(&mut node.connect(), is_current);
        for replica in [&quorum.current_voters[0], &quorum.observers[0]] {
            let times = [replica.last_fetch_timestamp, replica.last_caught_up_timestamp];
            assert!(times.iter().all(|it| (started..=time::wall_ms()).contains(it)), "{replica:?}");
            assert_ne!(replica.replica_directory_id.0[8..], [0; 8]);
        }
    }
    let broker = &mut one.connect();
    let nodes = broker.call(2, &describe_request()).nodes;
    let listeners = nodes.iter().map(|it| (it.listeners[0].name.as_str(), it.listeners[0].port));
    let expected =
        [("CONTROLLER", one.endpoints().peer.port), ("PLAINTEXT", two.endpoints().client.port)];
    assert_eq!(Vec::from_iter(listeners), expected);
    let request = addition(2, two.directory_id("logs"), two.endpoints().peer.port);
    assert_refused(add(broker, &request), INVALID_REQUEST, "process.roles=broker");
    assert_refused(unregister(broker, 2), NOT_REGISTERED, "is a broker");

    let id = wait_for(broker, |_| true).observers[0].replica_directory_id;
    drop(two);
    let stopped = time::wall_ms();
    one.create_topic("t", None);
    let observer = &wait_for(broker, |it| !is_current(it)).observers[0];
    assert_eq!(observer.replica_directory_id, id);
    assert!((started..=stopped + 50).contains(&observer.last_fetch_timestamp), "{observer:?}");
    let caught_up = observer.last_caught_up_timestamp;
    assert!((started..=observer.last_fetch_timestamp).contains(&caught_up), "{observer:?}");
}
