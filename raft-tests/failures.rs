//! Failures of other systems' quorums, tried on ours. `docs/guarantees.md` has the expected behaviour.

use std::time::Duration;

use kontiki_control::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest,
};
use kontiki_protocol::types::{ConfigResource, NodeId};
use tokio::time::Instant;

use crate::cluster::{Cluster, eventually};
use crate::membership::{add, done, remove, voters};
use crate::snapshot::written;

/// Formed, with brokers registered, and with snapshots as often as in a test.
async fn with_snapshots(count: i32) -> Cluster {
    let mut cluster = Cluster::of(count);
    cluster.snapshot_entries = 20;
    for node in 1..=count {
        cluster.open(node).await;
    }
    cluster.join_all().await;
    cluster.leader().await;
    for node in cluster.nodes() {
        node.register().await;
    }
    cluster
}

fn others<const N: usize>(count: i32, not: [i32; N]) -> Vec<i32> {
    (1..=count).filter(|node| !not.contains(node)).collect()
}

/// B1, B15: a leader that two of five follow commits nothing, and says so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_five_decide_nothing() {
    let cluster = with_snapshots(5).await;
    let (leader, friend) = (cluster.leader().await, cluster.follower().await);
    let majority = others(5, [leader, friend]);
    for &there in &majority {
        for here in [leader, friend] {
            cluster.cut(here, there);
            cluster.cut(there, here);
        }
    }
    for node in [leader, friend] {
        let alone = cluster.node(node).allocate(Duration::from_secs(1)).await;
        assert!(!matches!(alone, Ok(Ok(_))), "{alone:?}");
    }
    cluster.leader_other_than(leader).await;
    let next = cluster.node(majority[0]).allocated().await;
    cluster.heal();
    assert!(cluster.node(leader).allocated().await > next);
    cluster.converged().await;
}

/// B2, B22: what a node knew is replaced by a snapshot, members and metadata, and not added to.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_replaces_members_and_metadata() {
    let mut cluster = with_snapshots(3).await;
    let key = "log.retention.ms".to_owned();
    let alter = |operation| ControllerRequest::AlterConfigs {
        changes: vec![ConfigChange {
            resource: ConfigResource::Cluster,
            operations: vec![(key.clone(), operation)],
        }],
        validate_only: false,
    };
    let leader = cluster.leader().await;
    let set = alter(ConfigOperation::Set("5".to_owned()));
    assert!(matches!(cluster.node(leader).submit(set).await, Ok(Ok(_))));
    cluster.start(4).await;
    assert!(!cluster.converged().await.configs.is_empty());

    let away = others(3, [leader, 1])[0];
    cluster.cut_off(away);
    done(&cluster, add(4)).await;
    let leader = cluster.leader().await;
    assert!(matches!(cluster.node(leader).submit(alter(ConfigOperation::Delete)).await, Ok(Ok(_))));
    written(&cluster, leader, 100).await;
    cluster.heal();
    assert!(cluster.converged().await.configs.is_empty());
    assert_eq!(voters(&cluster, away), [1, 2, 3, 4]);
}

/// B3: a request that waits at a leader which lost its quorum, and gets a snapshot in place of its log, comes to an end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_was_overtaken_by_a_snapshot_ends() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    cluster.cut_off(leader);
    let waiting = {
        let node = cluster.node(leader).clone();
        tokio::spawn(async move { node.allocate(Duration::from_secs(30)).await })
    };
    let next = cluster.leader_other_than(leader).await;
    written(&cluster, next, 100).await;
    cluster.heal();
    // Whatever it is: the witness knows if it is wrong.
    drop(waiting.await.expect("no panic"));
    cluster.converged().await;
}

/// B10: a disk is lost, and nothing is left of the log but a snapshot, and nobody writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_voter_catches_up_from_an_idle_leader_without_a_log() {
    let mut cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    written(&cluster, leader, 100).await;
    cluster.converged().await;
    let wiped = others(3, [leader, 1])[0];
    cluster.kill(wiped).await;
    let directory = cluster.directory.path().join(wiped.to_string());
    std::fs::remove_dir_all(directory).expect("removed");
    cluster.start(wiped).await;
    cluster.converged().await;
    eventually("it votes in its old place", async || {
        let status = cluster.node(cluster.leader().await).status();
        (status.voters.len() == 3 && status.learners.is_empty()).then_some(())
    })
    .await;
}

/// B12: who hangs is removed while requests to it hang, and nobody waits for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_hangs_is_removed_and_holds_up_nobody() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    let hangs = others(3, [leader, 1])[0];
    cluster.cut_off(hangs);
    let since = Instant::now();
    done(&cluster, remove(hangs)).await;
    cluster.node(1).allocated().await;
    assert!(since.elapsed() < Duration::from_secs(30), "{:?}", since.elapsed());
    assert_eq!(voters(&cluster, leader), others(3, [hangs]));
    cluster.heal();
    cluster.converged().await;
}

/// B14: leadership is not given to a node that does not answer. Somebody leads, and what is answered holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_not_given_to_a_node_that_hangs() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    let hangs = others(3, [leader, 1])[0];
    cluster.cut_off(hangs);
    let transfer = ControllerRequest::TransferController { node_id: NodeId(hangs) };
    let asked = cluster.node(leader).submit(transfer).await;
    assert!(!matches!(asked, Ok(Ok(_))), "{asked:?}");
    cluster.node(1).allocated().await;
    cluster.heal();
    cluster.node(hangs).allocated().await;
    cluster.converged().await;
}

/// J3: a leader that is heard and hears nobody gives way, though somebody waits for its word.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deaf_leader_gives_way_while_a_request_waits() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    for other in others(3, [leader]) {
        cluster.cut(other, leader);
    }
    // It changes nothing, so its answer waits until the others confirm who leads.
    let request = ControllerRequest::AlterConfigs { changes: Vec::new(), validate_only: true };
    let waiting = {
        let node = cluster.node(leader).clone();
        tokio::spawn(async move { node.submit(request).await })
    };
    let next = cluster.leader_other_than(leader).await;
    cluster.node(next).allocated().await;
    cluster.heal();
    drop(waiting.await.expect("no panic"));
    cluster.converged().await;
}

/// J3: so does one that hears nobody from its election on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_never_followed_gives_way() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    let next = others(3, [leader])[0];
    let before = cluster.node(leader).status().term;
    cluster.lose_acknowledgements_of(next);
    let transfer = ControllerRequest::TransferController { node_id: NodeId(next) };
    drop(cluster.node(leader).submit(transfer).await);
    // The term after the present one is that of the deaf leader.
    eventually("a leader that hears the others", async || {
        let status = cluster.node(leader).status();
        let is_other = status.leader_id.is_some_and(|id| id != NodeId(next));
        (is_other && status.term > before + 1).then_some(())
    })
    .await;
    cluster.node(leader).allocated().await;
    cluster.heal();
    cluster.converged().await;
}

/// B15: a controller that was replaced behind its back describes no quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_who_leads_describes_the_quorum() {
    let cluster = with_snapshots(3).await;
    let leader = cluster.leader().await;
    cluster.cut_off(leader);
    let next = cluster.leader_other_than(leader).await;
    let describe = async |node| {
        let call = ControllerCall::new("test", ControllerRequest::DescribeQuorum);
        cluster.node(node).quorum.submit(call, Duration::from_secs(1)).await
    };
    let deposed = describe(leader).await;
    assert!(deposed.is_err(), "{deposed:?}");
    eventually("the one that leads does", async || match describe(next).await {
        Ok(Ok(ControllerReply::Quorum(status))) => Some(status),
        _ => None,
    })
    .await;
    cluster.heal();
    cluster.converged().await;
}

/// J7: answers that take longer than the time between two heartbeats count.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_confirmed_where_answers_are_slow() {
    let cluster = with_snapshots(3).await;
    cluster.delay_answers(Duration::from_millis(60));
    let leader = cluster.leader().await;
    cluster.cut_off(leader);
    let next = cluster.leader_other_than(leader).await;
    cluster.node(next).allocated().await;
    cluster.delay_answers(Duration::ZERO);
    cluster.heal();
    cluster.converged().await;
}

/// B31, J3: each link cut in one direction. Whatever happens meanwhile, somebody leads afterwards, and answers hold.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_way_cuts_end_with_a_leader() {
    let cluster = with_snapshots(3).await;
    for from in 1..=3 {
        for to in others(3, [from]) {
            cluster.cut(from, to);
            let third = others(3, [from, to])[0];
            // With two of three it may decide, or not.
            drop(cluster.node(third).allocate(Duration::from_secs(1)).await);
            cluster.heal();
            cluster.node(third).allocated().await;
        }
    }
    cluster.converged().await;
}

/// J8: in a ring of five each node hears two neighbours only, so each sees another majority. One of them may lead; what is
/// answered holds, and afterwards all agree.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ring_of_majorities_agrees() {
    let cluster = with_snapshots(5).await;
    for node in 0..5_i32 {
        for step in [2, 3] {
            cluster.cut(node + 1, (node + step) % 5 + 1);
        }
    }
    for node in 1..=5 {
        drop(cluster.node(node).allocate(Duration::from_secs(1)).await);
    }
    cluster.heal();
    for node in 1..=5 {
        cluster.node(node).allocated().await;
    }
    cluster.converged().await;
}
