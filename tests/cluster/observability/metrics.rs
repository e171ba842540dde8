//! Tests that metrics reflect traffic, lag and the loss of the quorum, and that the shipped alert rules name
//! only metrics that exist.

use std::future::ready;

use kontiki::client::{NewTopic, ProducerConfig, Record};
use kontiki_protocol::types::NodeId;
use regex::Regex;

use crate::harness::{Cluster, eventually, kontiki};

/// Sums the metric series that start with `prefix` over all nodes that answer. `None` if there is no such
/// series.
pub(super) fn sum(cluster: &Cluster, prefix: &str) -> Option<f64> {
    let bodies = (1..=3).filter_map(|id| cluster.get(id, "/metrics").ok());
    let text: String = bodies.map(|response| response.body).collect();
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    let values = lines.map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    values.map(|value| value.expect("a number")).reduce(|sum, value| sum + value)
}

pub(super) async fn becomes(cluster: &Cluster, prefix: &str, is_right: impl Fn(f64) -> bool) {
    eventually(prefix, || {
        let value = sum(cluster, prefix);
        ready(value.filter(|value| is_right(*value)).ok_or_else(|| format!("{value:?}")))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_follow_traffic_lag_and_the_loss_of_the_quorum() {
    let settings = [("metrics.max.series", "1"), ("offsets.topic.num.partitions", "1")];
    let mut cluster = Cluster::start_with(&settings).await;
    let client = cluster.client().await;
    // One partition on each broker, so the coordinator must ask the other two.
    let mut topic = NewTopic::new("orders");
    topic.assignments.extend((0..3).map(|partition| (partition, vec![NodeId(partition + 1)])));
    client.admin().create_topic(topic).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    for partition in [0, 1, 1, 2, 2, 2] {
        let record = Record::to("orders").partition(partition).value(vec![7; 100]);
        producer.send(record).await.unwrap().await.unwrap();
    }
    let read = ["consume", "orders", "--until-end", "--bootstrap", &cluster.bootstrap()[0]];
    assert!(kontiki().args(read).output().unwrap().status.success());
    for (group, offsets) in [("a \"slow\" one", [0, 1, 1]), ("fast", [1, 2, 2])] {
        let offsets = (0..).zip(offsets).collect();
        client.admin().reset_group_offsets(group, "orders", &offsets).await.unwrap();
    }

    let lag = r#"kontiki_group_lag{group="a \"slow\" one",topic="orders"}"#;
    becomes(&cluster, lag, |lag| lag == 4.0).await;
    becomes(&cluster, r#"kontiki_group_lag_omitted{reason="limit"}"#, |it| it == 1.0).await;
    // A producer's retry counts again.
    becomes(&cluster, r#"kontiki_topic_produced_records_total{topic="orders"}"#, |it| it >= 6.0)
        .await;
    for series in [
        "produced_bytes_total{topic=\"orders\"}",
        "fetched_bytes_total{topic=\"orders\"}",
        "size_bytes",
    ] {
        becomes(&cluster, &format!("kontiki_topic_{series}"), |bytes| bytes > 600.0).await;
    }
    for series in [
        r#"kontiki_clients_request_duration_seconds_count{protocol="native",api="Produce"}"#,
        r#"kontiki_clients_request_duration_seconds_count{protocol="kafka",api="OffsetCommit"}"#,
        r#"kontiki_disk_sync_duration_seconds_count{kind="data"}"#,
        r#"kontiki_disk_sync_duration_seconds_count{kind="metadata"}"#,
        "kontiki_controller_commit_duration_seconds_count",
        "kontiki_disk_free_bytes",
    ] {
        becomes(&cluster, series, |value| value > 0.0).await;
    }
    becomes(&cluster, "kontiki_controller_partitions", |it| it == 4.0).await;
    becomes(&cluster, "kontiki_quorum_metadata_stale", |it| it == 0.0).await;

    cluster.kill(3);
    becomes(&cluster, "kontiki_controller_offline_partitions", |it| it == 1.0).await;
    becomes(&cluster, r#"kontiki_controller_brokers{state="fenced"}"#, |it| it == 1.0).await;
    becomes(&cluster, r#"kontiki_group_lag_omitted{reason="unavailable"}"#, |it| it == 2.0).await;
    becomes(&cluster, r#"kontiki_conditions{code="partition-offline""#, |it| it == 1.0).await;
    cluster.kill(2);
    becomes(&cluster, "kontiki_quorum_metadata_stale", |it| it == 1.0).await;
    eventually("no cluster-wide gauge is reported", || {
        let value = sum(&cluster, "kontiki_controller_offline_partitions");
        ready(value.map_or(Ok(()), |value| Err(value.to_string())))
    })
    .await;
    cluster.finish();
}

/// Checking against `docs/metrics.md` is enough, because another test compares that page with the metrics that
/// a node reports.
#[test]
fn rules_and_dashboard_name_only_documented_metrics() {
    let dashboard = include_str!("../../../deploy/grafana/kontiki.json");
    serde_json::from_str::<serde_json::Value>(dashboard).unwrap();
    let page = include_str!("../../../docs/metrics.md");
    let names = Regex::new(r"\b(?:kontiki|process)_\w+").unwrap();
    for text in [dashboard, include_str!("../../../deploy/prometheus/alerts.yml")] {
        assert!(names.find_iter(text).count() > 10);
        for name in names.find_iter(text).map(|found| found.as_str()) {
            let histogram =
                ["_bucket", "_count", "_sum"].iter().find_map(|it| name.strip_suffix(it));
            let row = match histogram {
                Some(histogram) => format!("| `{histogram}` | histogram |"),
                None => format!("| `{name}` |"),
            };
            // Those that exist only with a security feature are in a list.
            let is_listed = page.contains(&format!(" `{name}`: "));
            assert!(is_listed || page.contains(&row), "{name} is not a metric");
        }
    }
}
