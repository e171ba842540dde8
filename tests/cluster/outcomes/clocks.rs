//! Tests wall clocks that jump, on one node and on all nodes.

use kontiki::client::NewTopic;
use kontiki_protocol::types::{NodeId, TopicIdPartition};

use super::{command, healthy, named, succeed, write};
use crate::harness::{Cluster, eventually};

const HOUR_MS: i64 = 3_600_000;
const SETTINGS: &[(&str, &str)] = &[
    ("log.retention.check.interval.ms", "100"),
    ("offsets.retention.check.interval.ms", "100"),
    ("offsets.topic.num.partitions", "3"),
];

async fn create(cluster: &Cluster, name: &str, replicas: &[i32]) {
    let mut topic = NewTopic::new(name);
    topic.assignments = [(0, replicas.iter().copied().map(NodeId).collect())].into();
    cluster.client().await.admin().create_topic(topic).await.expect("created");
    write(cluster, name).await;
}

/// Returns the log start offset of each replica of the topic's first partition.
async fn log_starts(cluster: &Cluster, name: &str) -> Result<Vec<i64>, String> {
    let admin = cluster.client().await.admin();
    let topic = admin.describe_topic(name).await.map_err(|it| it.to_string())?;
    let (id, mut starts) =
        (TopicIdPartition { topic_id: topic.topic_id, partition: 0 }, Vec::new());
    for node in &topic.partitions[0].replicas {
        starts.push(
            admin.replica_state(*node, id).await.map_err(|it| it.to_string())?.log_start_offset,
        );
    }
    Ok(starts)
}

async fn emptied(cluster: &Cluster, name: &str) {
    eventually(&format!("retention has emptied {name}"), || async {
        let starts = log_starts(cluster, name).await?;
        if starts.contains(&0) { Err(format!("{starts:?}")) } else { Ok(()) }
    })
    .await;
}

/// Groups whose coordinators are on all three brokers.
const GROUPS: [&str; 3] = ["a", "b", "c"];

fn groups_with_offsets(cluster: &Cluster) -> usize {
    let has_offset = |group: &&&str| {
        !command(cluster, &format!("group describe {group}")).1["offsets"][0].is_null()
    };
    GROUPS.iter().filter(has_offset).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_days_ahead_deletes_nothing_until_all_agree() {
    let mut cluster = Cluster::start_with(SETTINGS).await;
    for (name, replicas) in
        [("led", &[1, 2, 3][..]), ("followed", &[2, 1, 3]), ("alone", &[1]), ("short", &[2, 1])]
    {
        create(&cluster, name, replicas).await;
    }
    for group in GROUPS {
        succeed(&cluster, &format!("group reset-offsets {group} --topic led --to latest"));
    }

    cluster.node(1).shift_clock(8 * 24 * HOUR_MS);
    // A change of the config has retention look at once, before the controller knows of the step.
    for name in ["led", "followed", "alone"] {
        succeed(&cluster, &format!("topic config --yes {name} --set retention.bytes=1000000000"));
    }
    succeed(&cluster, "topic config --yes short --set retention.ms=1");
    emptied(&cluster, "short").await;
    for name in ["led", "followed", "alone"] {
        let starts = log_starts(&cluster, name).await.expect("answered");
        assert!(starts.iter().all(|it| *it == 0), "{name}: {starts:?}");
    }
    named(&cluster, "clock-skew", 1, "8 days ahead of").await;
    cluster.other_leader("led", 0, &[1]).await;
    eventually("all groups have their offsets", || async {
        Some(groups_with_offsets(&cluster)).filter(|it| *it == 3).ok_or("some have none".to_owned())
    })
    .await;

    for id in [2, 3] {
        cluster.node(id).shift_clock(8 * 24 * HOUR_MS);
    }
    for name in ["led", "followed", "alone"] {
        emptied(&cluster, name).await;
    }
    healthy(&cluster).await;
    eventually("the offsets expire", || async {
        Some(groups_with_offsets(&cluster)).filter(|it| *it == 0).ok_or("some are left".to_owned())
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_does_not_wait_for_a_long_broker_session() {
    let cluster =
        Cluster::start_with(&[SETTINGS[0], ("broker.session.timeout.ms", "3600000")]).await;
    create(&cluster, "short", &[1, 2, 3]).await;
    succeed(&cluster, "topic config --yes short --set retention.ms=1");
    emptied(&cluster, "short").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_behind_refuses_no_write() {
    let mut cluster = Cluster::start_with(SETTINGS).await;
    create(&cluster, "led", &[1, 2, 3]).await;
    create(&cluster, "alone", &[1]).await;
    cluster.node(1).shift_clock(-2 * HOUR_MS);
    for offset in 1..4 {
        assert_eq!([write(&cluster, "led").await, write(&cluster, "alone").await], [offset; 2]);
    }
    named(&cluster, "clock-skew", 1, "2 hours behind").await;
    cluster.other_leader("led", 0, &[1]).await;
    assert_eq!(write(&cluster, "alone").await, 4);
    cluster.node(1).shift_clock(0);
    healthy(&cluster).await;
    cluster.finish();
}
