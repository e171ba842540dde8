//! Voters that come and go while the quorum serves.

use std::time::Duration;

use kontiki_control::controller::{ControllerReply, ControllerRequest};
use kontiki_quorum::recover::recover;
use kontiki_protocol::types::NodeId;

use crate::cluster::{Cluster, eventually};

pub(crate) fn add(node: i32) -> ControllerRequest {
    ControllerRequest::AddVoter { node_id: NodeId(node) }
}

pub(crate) fn remove(node: i32) -> ControllerRequest {
    ControllerRequest::RemoveVoter { node_id: NodeId(node) }
}

/// Asks by way of the first node until it is done.
pub(crate) async fn done(cluster: &Cluster, request: ControllerRequest) {
    eventually("the change is done", async || {
        match cluster.node(1).submit(request.clone()).await {
            Ok(Ok(ControllerReply::Done)) => Some(()),
            // Not caught up yet, or the leader changed.
            _ => None,
        }
    })
    .await;
}

async fn refused(cluster: &Cluster, request: ControllerRequest) -> String {
    match cluster.node(1).submit(request).await {
        Ok(Err(refusal)) => refusal.message,
        other => panic!("not refused: {other:?}"),
    }
}

pub(crate) fn voters(cluster: &Cluster, node: i32) -> Vec<i32> {
    let mut voters: Vec<_> =
        cluster.node(node).status().voters.iter().map(|voter| voter.node_id.0).collect();
    voters.sort_unstable();
    voters
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_becomes_a_voter_and_a_voter_goes() {
    let mut cluster = Cluster::started(3).await;
    cluster.node(1).register().await;
    assert!(refused(&cluster, add(4)).await.contains("no member"));
    cluster.start(4).await;
    done(&cluster, add(4)).await;
    let leader = cluster.leader().await;
    assert_eq!(voters(&cluster, leader), [1, 2, 3, 4]);
    done(&cluster, add(4)).await;

    let reason = refused(&cluster, remove(leader)).await;
    assert!(reason.contains("active controller"), "{reason}");
    let goes = if leader == 2 { 3 } else { 2 };
    done(&cluster, remove(goes)).await;
    let left: Vec<i32> = (1..=4).filter(|node| *node != goes).collect();
    assert_eq!(voters(&cluster, leader), left);
    // It still learns everything.
    cluster.node(1).allocated().await;
    cluster.converged().await;
    // The new voter counts: without one of the others there is a majority.
    let dies = left.iter().copied().find(|node| ![1, 4].contains(node)).expect("one more");
    cluster.kill(dies).await;
    cluster.leader().await;
    cluster.node(1).allocated().await;
}

/// Both nodes pause for longer than a lease while the first of the two steps waits for its answer.
#[tokio::test(flavor = "current_thread")]
async fn a_lease_that_expires_between_the_two_steps_does_not_fail_a_change() {
    let mut cluster = Cluster::started(1).await;
    cluster.start(2).await;
    cluster.converged().await;
    let (node, term) = (cluster.node(1), cluster.node(1).status().term);
    cluster.delay_answers(Duration::from_millis(60));
    let adding = eventually("the change is not refused", async || match node.submit(add(2)).await {
        Ok(Err(_)) => None,
        answer => Some(answer),
    });
    let pausing = async {
        eventually("the change has begun", async || (voters(&cluster, 1) == [1, 2]).then_some(())).await;
        std::thread::sleep(Duration::from_millis(320));
    };
    let (answer, ()) = tokio::join!(adding, pausing);
    // Only an election leaves the outcome unknown.
    assert!(answer.is_ok() || node.status().term > term, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_without_its_majority_is_refused() {
    let mut cluster = Cluster::started(3).await;
    cluster.node(1).register().await;
    cluster.node(1).allocated().await;
    let leader = cluster.leader().await;
    let dies = if leader == 3 { 2 } else { 3 };
    cluster.kill(dies).await;
    // The other one answers, so two of three do; of the two that would be left only one does.
    let answers = (1..=3).find(|node| ![leader, dies].contains(node)).expect("one");
    let reason = eventually("the dead one is missed", async || {
        match cluster.node(leader).submit(remove(answers)).await {
            Ok(Err(refusal)) => Some(refusal.message),
            _ => None,
        }
    })
    .await;
    assert!(reason.contains("could not be agreed on"), "{reason}");
    assert_eq!(voters(&cluster, leader), [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_active_controller_moves_on_request() {
    let cluster = Cluster::started(3).await;
    cluster.node(1).register().await;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let next = leader % 3 + 1;
        let mut asked_in_term = 0;
        eventually("it leads", async || {
            let status = cluster.node(next).status();
            // A transfer starts an election, which a starved node can lose.
            if status.leader_id.is_some_and(|id| id != NodeId(next)) && status.term > asked_in_term
            {
                asked_in_term = status.term;
                done(&cluster, ControllerRequest::TransferController { node_id: NodeId(next) })
                    .await;
            }
            (status.leader_id == Some(NodeId(next))).then_some(())
        })
        .await;
    }
    cluster.converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_transfer_message_ends_in_an_election() {
    let cluster = Cluster::started(3).await;
    cluster.node(1).register().await;
    let leader = cluster.leader().await;
    let term = cluster.node(leader).status().term;
    cluster.lose_transfers_of(leader);
    done(&cluster, ControllerRequest::TransferController { node_id: NodeId(leader % 3 + 1) }).await;
    eventually("a new term begins", async || {
        // Requests that confirm the leadership must not keep the followers from electing.
        let _ = cluster.node(1).heartbeat().await;
        (cluster.node(leader).status().term > term).then_some(())
    })
    .await;
    cluster.node(1).allocated().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outgoing_controller_leaves_quorum_changes_to_its_successor() {
    // The first asks for a change; the second asks for the state that the outgoing controller still sees.
    for step in [2, 0] {
        let cluster = Cluster::started(3).await;
        cluster.node(1).register().await;
        let leader = cluster.leader().await;
        let term = cluster.node(leader).status().term;
        let transfer = |step| ControllerRequest::TransferController {
            node_id: NodeId((leader - 1 + step) % 3 + 1),
        };
        cluster.lose_transfers_of(leader);
        done(&cluster, transfer(1)).await;
        done(&cluster, transfer(step)).await;
        let newest = cluster.nodes().map(|node| node.status().term).max();
        assert!(newest > Some(term), "answered in term {term}, by the outgoing controller");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_of_a_lost_majority_becomes_a_quorum_and_the_others_follow() {
    let mut cluster = Cluster::started(3).await;
    cluster.node(1).register().await;
    for _ in 0..3 {
        cluster.node(1).allocated().await;
    }
    let before = cluster.converged().await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    let meta = cluster.directory.path().join("1");
    let survivor = eventually("the lock is free", async || recover(&meta, true).await.ok()).await;
    assert_eq!(survivor.voters.len(), 3);
    assert_eq!(recover(&meta, true).await.expect("a dry run changed nothing"), survivor);
    recover(&meta, false).await.expect("recovered");
    let after = recover(&meta, true).await.expect("readable");
    assert_eq!((after.voters, after.last.1), (vec![NodeId(1)], survivor.last.1 + 2));
    assert!(after.last.0 > survivor.last.0, "another term");

    // Alone it decides, and has everything that it had.
    cluster.open(1).await;
    eventually("it leads", async || {
        (cluster.node(1).status().leader_id == Some(NodeId(1))).then_some(())
    })
    .await;
    cluster.node(1).register().await;
    cluster.node(1).allocated().await;
    let skipped = cluster.node(1).quorum.image().next_producer_id - before.next_producer_id;
    assert!(skipped > 1 << 52, "beyond what a lost controller with any clock handed out");
    // A survivor follows, and votes again when it is asked to.
    cluster.open(2).await;
    done(&cluster, add(2)).await;
    assert_eq!(voters(&cluster, 1), [1, 2]);
    cluster.converged().await;
}
