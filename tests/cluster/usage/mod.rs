//! Tests who uses the cluster and what is about to run out: clients, the last use of topics, backlogs and disks.

mod backlog;
mod clients;
mod disks;
mod last_use;

use kontiki::client::{Producer, Record};
use serde_json::Value;

use crate::harness::{Cluster, eventually, kontiki};

const HOUR_MS: i64 = 3_600_000;

async fn start(more: &[(&str, &str)]) -> Cluster {
    let settings = [
        ("usage.sample.interval.ms", "200"),
        ("offsets.topic.num.partitions", "3"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    Cluster::start_with(&[&settings, more].concat()).await
}

/// Runs a command, and returns its exit code and all its output. Runs of whitespace become one space.
fn text(cluster: &Cluster, line: &str) -> (i32, String) {
    let mut command = kontiki();
    command.args(line.split(' ')).args(["--bootstrap", &cluster.bootstrap().join(",")]);
    let output = command.output().expect("it runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    (output.status.code().expect("it exits"), Vec::from_iter(text.split_whitespace()).join(" "))
}

/// Repeats a command until its output contains all of `parts`, and returns that output.
async fn prints(cluster: &Cluster, line: &str, parts: &[&str]) -> String {
    eventually(line, || async {
        let (_, text) = text(cluster, line);
        if parts.iter().all(|part| text.contains(part)) { Ok(text) } else { Err(text) }
    })
    .await
}

/// Waits until some node's metrics have a line that begins with `series`, and returns its value.
async fn metric(cluster: &Cluster, series: &str) -> f64 {
    eventually(series, || async {
        let pages = cluster.ids().into_iter().filter_map(|id| cluster.get(id, "/metrics").ok());
        let mut values = pages.filter_map(|page| {
            page.body.lines().find(|it| it.starts_with(series))?.rsplit(' ').next()?.parse().ok()
        });
        values.next().ok_or_else(String::new)
    })
    .await
}

async fn send(producer: &Producer, record: Record) {
    producer.send(record.value("v")).await.expect("accepted").await.expect("written");
}

/// The first item of `list` whose `field` is `value`, or null.
fn item<'a>(list: &'a Value, field: &str, value: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|it| it[field] == value).unwrap_or(&Value::Null)
}
