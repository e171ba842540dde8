//! Tests the messages of health conditions, their entries in the manual, and their effect on a
//! partition's explanation.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::diagnosis::amend;
use super::metadata::{observe_nodes, observe_partitions, unresponsive};
use super::*;
use crate::client::ClusterView;
use crate::metadata::demotion::Symptom;
use crate::metadata::{Explanation, PartitionState, ReplicaVerdict};
use crate::protocol::native::{BrokerView, PartitionView, QuorumMember, QuorumStatus, TopicView};
use crate::service::hidden_topics::HiddenTopics;
use crate::types::{Endpoints, HostPort, LeaderEpoch, PartitionEpoch, Uuid};

fn messages(found: Vec<Observation>) -> Vec<String> {
    Condition::list(found).into_iter().map(|it| it.message).collect()
}

#[test]
fn the_manual_lists_exactly_the_codes_with_their_severity() {
    let page = include_str!("../../../docs/troubleshooting.md");
    let section = page.split("\n## ").find(|it| it.starts_with("Conditions")).unwrap();
    let rows = section.lines().filter_map(|line| {
        let (code, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some((code, rest.split_once(" |")?.0))
    });
    let fixed =
        kinds::ALL.iter().map(|it| (&*it.code, if it.is_error { "error" } else { "warning" }));
    let judged = Symptom::ALL
        .iter()
        .map(|it| (it.code(), if *it == Symptom::BrokenLink { "warning" } else { "error" }));
    assert_eq!(BTreeSet::from_iter(rows), BTreeSet::from_iter(fixed.chain(judged)));
}

#[test]
fn a_broker_that_several_cannot_reach_is_listed_once_with_the_worst_result() {
    let probe = |kind, node, cause| Observation::new(kind, cause).on(NodeId(node));
    let found = vec![
        probe(&kinds::PROBE_UNANSWERED, 3, "1 to 3"),
        probe(&kinds::PROBE_UNANSWERED, 4, "1 to 4"),
        probe(&kinds::PROBE_FAILED, 3, "2 to 3"),
        probe(&kinds::PROBE_UNANSWERED, 4, "2 to 4"),
    ];
    assert_eq!(messages(found), ["2 to 3", "1 to 4"]);
}

/// The explanation of a partition with replicas 1, 2 and 3, which node 1 leads.
fn explanation(state: PartitionState, isr: &[i32], advice: &str) -> Explanation {
    let replicas = (1..=3).map(|id| ReplicaVerdict {
        node_id: NodeId(id),
        is_leader: id == 1,
        in_sync: isr.contains(&id),
        may_lead: isr.contains(&id),
        away_since_ms: None,
        reasons: Vec::new(),
    });
    Explanation {
        topic: "t".to_owned(),
        partition: 0,
        state,
        summary: "node 1 leads".to_owned(),
        replicas: replicas.collect(),
        waits_for: (1..=3)
            .filter(|id| !isr.contains(id))
            .map(|id| format!("node {id} to catch up"))
            .collect(),
        advice: vec![advice.to_owned()],
    }
}

fn blame(node: i32) -> Observation {
    let kind = ConditionKind::blocking_error(Symptom::CannotConnect.code(), "open the port");
    Observation::new(&kind, format!("node {node} cannot connect")).on(NodeId(node))
}

#[test]
fn a_faulty_leader_is_not_protected_and_its_followers_are_not_blamed() {
    let alone = || explanation(PartitionState::ReadOnly, &[1], "do not stop node 1");
    let probe = Observation::new(&kinds::PROBE_FAILED, "1 cannot connect to 2").on(NodeId(2));
    let mut told = alone();
    let conditions = amend(&mut told, &[NodeId(2)], vec![probe, blame(1)]);
    assert!(matches!(&conditions[..], [one] if one.nodes == [NodeId(1)]), "{conditions:?}");
    assert_eq!(told.waits_for, ["the repair of node 1"]);
    assert!(
        matches!(&told.advice[..], [one] if one.starts_with("repair or stop node 1 ")),
        "{told:?}"
    );
    assert_eq!(Vec::from_iter(told.replicas.iter().map(|it| it.reasons.len())), [1, 0, 0]);

    let mut second_fault = alone();
    second_fault.replicas[2].away_since_ms = Some(1);
    amend(&mut second_fault, &[NodeId(2)], vec![blame(1), blame(1)]);
    assert!(second_fault.advice[0].starts_with("repair node 1: more than"), "{second_fault:?}");

    let mut last_copy = alone();
    amend(&mut last_copy, &[], vec![blame(1)]);
    assert!(last_copy.advice[0].starts_with("repair node 1 without wiping"), "{last_copy:?}");
}

#[test]
fn a_faulty_node_degrades_only_its_own_partitions() {
    for (node, state) in [(3, PartitionState::Degraded), (4, PartitionState::Healthy)] {
        let mut told = explanation(PartitionState::Healthy, &[1, 2, 3], "any one node may stop");
        amend(&mut told, &[], vec![blame(node)]);
        assert_eq!((told.state, told.summary.contains("cannot connect")), (state, node == 3));
        assert!(!told.advice.concat().contains("may stop"), "{told:?}");
    }
}

#[test]
fn a_follower_behind_a_broken_link_is_not_catching_up() {
    let kind = ConditionKind::warning(Symptom::BrokenLink.code(), "check the route");
    let link = Observation::new(&kind, "connection refused").on(NodeId(3)).on(NodeId(1));
    let mut told = explanation(PartitionState::ReadOnly, &[1], "do not stop node 1");
    amend(&mut told, &[], vec![link]);
    assert_eq!(
        told.waits_for,
        ["node 2 to catch up", "the repair of the link between nodes 1 and 3"]
    );
    assert_eq!(told.replicas[2].reasons, ["connection refused"]);
}

#[test]
fn problems_are_named() {
    let partition = |number: i32, leader: i32, isr: &[i32]| PartitionView {
        partition: number,
        leader: NodeId(leader),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        replicas: vec![NodeId(1), NodeId(2)],
        isr: isr.iter().map(|id| NodeId(*id)).collect(),
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
    };
    let topic = TopicView {
        topic_id: Uuid([1; 16]),
        name: "t".to_owned(),
        partitions: vec![partition(0, 1, &[1, 2]), partition(1, -1, &[]), partition(2, 1, &[1])],
        configs: BTreeMap::new(),
    };
    let mut view = ClusterView::default();
    view.topics.insert("t".to_owned(), Arc::new(topic));
    let mut quorum = QuorumStatus {
        cluster_id: Uuid([2; 16]),
        node_id: NodeId(1),
        leader_id: Some(NodeId(1)),
        term: 1,
        last_log_index: 1,
        applied_index: 1,
        voters: Vec::new(),
        learners: Vec::new(),
    };
    assert_eq!(
        messages(observe_partitions(&view, &HiddenTopics::default(), |_, _| false)),
        [
            "1 partition without a leader (unavailable): t-1",
            "1 partition with replicas out of sync: t-2"
        ]
    );
    let hidden = HiddenTopics { leaderless: 2, under_min_isr: 1, ..HiddenTopics::default() };
    assert_eq!(
        messages(observe_partitions(&view, &hidden, |_, _| false))[..2],
        [
            "3 partitions without a leader (unavailable): t-1 and 2 more",
            "1 partition below min.insync.replicas (acks=all writes are refused): in topics that this user may not describe"
        ]
    );

    let address: HostPort = "127.0.0.1:1".parse().unwrap();
    let member = |id| QuorumMember {
        node_id: NodeId(id),
        raft_node_id: 1,
        peer: address.clone(),
        lag: None,
    };
    quorum.voters = vec![member(1), member(3)];
    let (client, peer, admin) = (address.clone(), address.clone(), address.clone());
    let broker = BrokerView {
        node_id: NodeId(1),
        endpoints: Endpoints { client, peer, admin },
        rack: None,
        broker_epoch: 1,
        fenced: false,
        in_controlled_shutdown: false,
        offline_directories: BTreeMap::from([("/disk-2".into(), "gone".into())]),
        offline_replicas: 0,
    };
    view.brokers.insert(NodeId(1), broker);
    view.topics.clear();
    let found = messages(observe_nodes(&view, &unresponsive(&view, &quorum, 1)));
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("node 3") && found[1].contains("/disk-2: gone"), "{found:?}");

    // Node 3 is a dedicated controller: it may lag, as long as it reaches the index.
    quorum.last_log_index = 9;
    quorum.voters[1].lag = Some(2);
    assert_eq!(unresponsive(&view, &quorum, 7), []);
    assert_eq!(unresponsive(&view, &quorum, 8), [NodeId(3)]);
    quorum.leader_id = None;
    assert_eq!(unresponsive(&view, &quorum, 8), []);
}
