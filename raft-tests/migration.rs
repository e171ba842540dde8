//! The migration of a cluster whose format level is below the oldest that this release serves.

use std::ops::RangeInclusive;
use std::time::Duration;

use kontiki_control::controller::{ControllerCall, ControllerRequest};
use kontiki_control::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use kontiki_quorum::Error;

use crate::cluster::{Cluster, eventually};

const OLD_LEVEL: i16 = 7;
const OLD: RangeInclusive<i16> = OLD_LEVEL..=OLD_LEVEL;
/// The previous release, which leaves an old cluster at its level.
const PREVIOUS: RangeInclusive<i16> = OLD_LEVEL..=FORMAT_LEVEL_MIN;
const CURRENT: RangeInclusive<i16> = FORMAT_LEVEL_MIN..=FORMAT_LEVEL_MAX;

async fn old_cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.format_levels = OLD;
    for node in 1..=3 {
        cluster.open(node).await;
    }
    cluster.join_all().await;
    reach_level(&cluster, OLD_LEVEL).await;
    cluster
}

/// Starts a node again as a release that supports `levels`.
async fn replace(cluster: &mut Cluster, node: i32, levels: RangeInclusive<i16>) {
    cluster.shut_down(node).await;
    cluster.format_levels = levels;
    cluster.open(node).await;
}

async fn reach_level(cluster: &Cluster, level: i16) {
    eventually("every running node has the level", async || {
        cluster.nodes().all(|node| node.quorum.image().format_level() == level).then_some(())
    })
    .await;
}

async fn obstacle_naming(cluster: &Cluster, node: i32, text: &str) -> String {
    let quorum = &cluster.node(node).quorum;
    eventually(text, async || quorum.obstacle().filter(|it| it.contains(text))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_gets_the_newest_level_in_its_first_batch() {
    let cluster = Cluster::started(3).await;
    reach_level(&cluster, FORMAT_LEVEL_MAX).await;
    assert_eq!(cluster.converged().await.batch_count, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_migrates_a_stopped_cluster_and_a_late_node_follows() {
    let mut cluster = old_cluster().await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    cluster.format_levels = CURRENT;
    for node in [3, 1] {
        cluster.open(node).await;
    }
    reach_level(&cluster, FORMAT_LEVEL_MIN).await;
    cluster.start(2).await;
    reach_level(&cluster, FORMAT_LEVEL_MIN).await;
    assert_eq!(cluster.converged().await.batch_count, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_dies_before_it_commits_leaves_the_migration_to_the_next() {
    let mut cluster = old_cluster().await;
    for node in 1..=3 {
        cluster.kill(node).await;
        cluster.lose_acknowledgements_of(node);
    }
    cluster.format_levels = CURRENT;
    for node in 1..=3 {
        cluster.open(node).await;
    }
    let leader = cluster.leader().await;
    assert!(cluster.nodes().all(|node| node.quorum.image().format_level() == OLD_LEVEL));
    cluster.kill(leader).await;
    cluster.heal();
    cluster.start(leader).await;
    reach_level(&cluster, FORMAT_LEVEL_MIN).await;
    assert_eq!(cluster.converged().await.batch_count, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_waits_while_an_incompatible_binary_answers() {
    let mut cluster = old_cluster().await;
    for node in [1, 2] {
        replace(&mut cluster, node, CURRENT).await;
    }
    for node in [1, 2] {
        let obstacle = obstacle_naming(&cluster, node, "node 3 runs a release before").await;
        assert!(obstacle.contains("stop all nodes"), "{obstacle}");
    }
    let before = cluster.node(1).status();

    // The old release goes on with another node, while node 1 gets none of its entries.
    for node in [2, 3] {
        replace(&mut cluster, node, OLD).await;
    }
    eventually("a new term has its first entry", async || {
        let leader = cluster.node(2).status();
        (leader.term > before.term && leader.applied_index > before.last_log_index).then_some(())
    })
    .await;
    let after = cluster.node(1).status();
    assert_eq!((after.term, after.last_log_index), (before.term, before.last_log_index));
    reach_level(&cluster, OLD_LEVEL).await;

    cluster.shut_down(3).await;
    replace(&mut cluster, 2, CURRENT).await;
    reach_level(&cluster, FORMAT_LEVEL_MIN).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_follows_the_previous_release_and_leaves_the_level_to_it() {
    let mut cluster = old_cluster().await;
    for node in 1..=3 {
        cluster.shut_down(node).await;
    }
    let term = {
        cluster.format_levels = PREVIOUS;
        cluster.open(3).await;
        cluster.open(2).await;
        cluster.open(1).await;
        cluster.leader().await;
        cluster.converged().await;
        cluster.node(3).status().term
    };
    // Node 3 has every entry, and is the only one that may stand.
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    cluster.open(3).await;
    cluster.format_levels = CURRENT;
    for node in [1, 2] {
        cluster.open(node).await;
    }
    eventually("both follow a new leader", async || {
        let follows =
            |it: &crate::cluster::Node| it.status().term > term && it.status().leader_id.is_some();
        cluster.nodes().all(follows).then_some(())
    })
    .await;
    assert_eq!(cluster.leader().await, 3);
    for node in [1, 2] {
        obstacle_naming(
            &cluster,
            node,
            "format level 7 is too old for a rolling upgrade, and node 3",
        )
        .await;
    }
    assert_eq!(cluster.converged().await.format_level(), OLD_LEVEL);
    let call = ControllerCall::new("test", ControllerRequest::read_barrier());
    let sent = cluster.node(1).quorum.submit(call, Duration::from_millis(200)).await;
    assert!(matches!(sent, Err(Error::NoController(_))), "{sent:?}");

    replace(&mut cluster, 3, CURRENT).await;
    reach_level(&cluster, FORMAT_LEVEL_MIN).await;
    eventually("no obstacle is left", async || {
        cluster.nodes().all(|node| node.quorum.obstacle().is_none()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_names_another_that_runs_the_previous_release() {
    let mut cluster = Cluster::of(3);
    cluster.open(1).await;
    cluster.format_levels = PREVIOUS;
    for node in [2, 3] {
        cluster.open(node).await;
    }
    for node in cluster.nodes() {
        let (quorum, seeds) = (node.quorum.clone(), cluster.seeds().to_vec());
        tokio::spawn(async move { quorum.form_or_join(&seeds).await });
    }
    obstacle_naming(&cluster, 1, "node 2 runs 0.4.0; start all nodes of a new cluster").await;
}
