//! Nodes that are stopped and come back.

use kontiki::client::NewTopic;
use kontiki_protocol::protocol::kafka::MetadataRequest;

use super::harness::{Cluster, DEADLINE, kafka};
use super::workload::{Load, TOPIC, under_load};

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_disturbs_nobody() {
    let (mut cluster, load) = under_load(3).await;

    for id in cluster.ids() {
        cluster.stop(id).await;
        load.progress().await;
        cluster.restart(id).await;
        cluster.in_sync().await;
    }

    load.check(&cluster).await;
    cluster.finish();
}

/// C15.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_stops_although_a_follower_is_frozen() {
    let (mut cluster, load) = under_load(3).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let frozen = cluster.ids().into_iter().find(|id| *id != leader).expect("two of them");
    cluster.pause(frozen);
    cluster.stop(leader).await;
    cluster.resume(frozen);
    cluster.restart(leader).await;
    cluster.in_sync().await;
    load.progress().await;
    load.check(&cluster).await;
    cluster.finish();
}

fn rounds() -> u32 {
    let text = std::env::var("KONTIKI_KILL_ROUNDS").unwrap_or_default();
    if text.is_empty() { 3 } else { text.parse().expect("KONTIKI_KILL_ROUNDS is a number") }
}

/// One node after the other, and now and then all of them; the load changes with the partitions that are made meanwhile.
/// `make kill-rounds ROUNDS=200` is the long one.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_outlives_kill_9_again_and_again() {
    let mut loads = Vec::new();
    let (mut cluster, first) = under_load(3).await;
    loads.push(first);
    for round in 0..rounds() {
        // A second load on more partitions, with segments that end all the time, joins in and ends again.
        if round % 20 == 1 {
            let name = format!("round-{round}");
            let topic = NewTopic::new(&name).partitions(12).replication_factor(3);
            let client = cluster.client().await;
            let topic = topic.config("segment.ms", "500");
            client.admin().create_topic(topic).await.expect("created");
            loads.push(Load::start(&cluster, &name).await);
        }
        let ids = cluster.ids();
        let some = [ids[round as usize % ids.len()]];
        let killed: &[i32] = if round % 5 == 2 { &ids } else { &some };
        killed.iter().for_each(|id| cluster.kill(*id));
        killed.iter().for_each(|id| cluster.launch(*id));
        cluster.ready().await;
        for load in &loads {
            load.progress().await;
        }
        if round % 20 == 19 {
            cluster.in_sync().await;
            while loads.len() > 1 {
                loads.pop().expect("two").check(&cluster).await;
            }
        }
    }
    cluster.in_sync().await;
    for load in loads {
        load.check(&cluster).await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_stopped_is_the_same_cluster_afterwards() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 3).await;
    let ledger = Load::start(&cluster, TOPIC).await.check(&cluster).await;
    let before = cluster.get(1, "/v1/cluster").expect("answered").json();
    let topic_before = cluster.get(1, &format!("/v1/topics/{TOPIC}")).expect("answered").json();

    for _ in 0..2 {
        // One after the other: the last one has nobody left to hand anything to, and must end all the same.
        for id in cluster.ids() {
            cluster.stop(id).await;
        }
        for id in cluster.ids() {
            cluster.launch(id);
        }
        cluster.ready().await;
    }

    cluster.in_sync().await;
    let after = cluster.get(1, "/v1/cluster").expect("answered").json();
    assert_eq!(after["cluster_id"], before["cluster_id"]);
    let topic_after = cluster.get(1, &format!("/v1/topics/{TOPIC}")).expect("answered").json();
    assert_eq!(topic_after["topic_id"], topic_before["topic_id"]);
    ledger.check(&cluster).await;
    cluster.finish();
}

/// librdkafka would cache a missing leader, and fail its offset queries for 15 minutes.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_crash_of_all_nodes_ready_nodes_name_every_leader() {
    // On a busy machine, a node that was ready must not lose its session again.
    let mut cluster = Cluster::start_with(&[("broker.session.timeout.ms", "10000")]).await;
    cluster.create_topic(TOPIC, 30).await;
    for _ in 0..3 {
        cluster.in_sync().await;
        for step in [Cluster::pause, Cluster::kill, Cluster::launch] {
            cluster.ids().into_iter().for_each(|id| step(&mut cluster, id));
        }
        let deadline = kontiki_protocol::types::time::now() + DEADLINE;
        for id in cluster.ids() {
            // The harness polls too rarely to meet the election.
            while !cluster.get(id, "/readyz").is_ok_and(|it| it.status == 200) {
                assert!(kontiki_protocol::types::time::now() < deadline, "node {id} is not ready");
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
        }
        for address in cluster.bootstrap() {
            let request = MetadataRequest { topics: None, ..Default::default() };
            let topic = kafka::call(&address, 9, &request).topics.remove(0);
            assert_eq!(topic.partitions.iter().filter(|it| it.leader_id >= 0).count(), 30);
        }
    }
    cluster.finish();
}
