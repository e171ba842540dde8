//! Tests of nodes whose disks are old, damaged or copied, and the steps that these tests share.

mod copies;
mod damaged_metadata;
pub(crate) mod refusing_proxy;
mod stale_metadata;

use std::fs;
use std::path::{Path, PathBuf};

use kontiki::client::NewTopic;
use kontiki_protocol::types::NodeId;
use serde_json::Value;

use super::harness::{Cluster, eventually};
use super::workload::{Ledger, Load, TOPIC};

/// Starts a cluster and writes acknowledged records to [`TOPIC`].
async fn with_records() -> (Cluster, Ledger) {
    let cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 1).await;
    let ledger = Load::start(&cluster, TOPIC).await.check(&cluster).await;
    (cluster, ledger)
}

/// Creates a topic with one partition, whose only replica is on node `id`.
async fn create_on(cluster: &Cluster, name: &str, id: i32) {
    let topic = NewTopic { assignments: [(0, vec![NodeId(id)])].into(), ..NewTopic::new(name) };
    cluster.client().await.admin().create_topic(topic).await.expect("created");
}

fn data(cluster: &Cluster, id: i32) -> PathBuf {
    cluster.directory().join(format!("node-{id}"))
}

/// Makes `to` a copy of the file or directory `from`.
fn replace(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).expect("copied");
        return;
    }
    if to.exists() {
        fs::remove_dir_all(to).expect("removed");
    }
    fs::create_dir_all(to).expect("created");
    for name in names(from).iter().filter(|name| *name != "reserve") {
        replace(&from.join(name), &to.join(name));
    }
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("a directory");
    entries.map(|entry| entry.expect("listed").file_name().to_string_lossy().into_owned()).collect()
}

fn kill_all(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
}

async fn start_nodes(cluster: &mut Cluster, ids: &[i32]) {
    ids.iter().for_each(|id| cluster.launch(*id));
    cluster.ready().await;
}

fn has_topic(cluster: &Cluster, id: i32, topic: &str) -> bool {
    cluster.get(id, &format!("/v1/topics/{topic}")).expect("answered").status == 200
}

fn quorum(cluster: &Cluster) -> Value {
    cluster.get(cluster.any(), "/v1/quorum").expect("answered").json()
}

/// The peer addresses of the voters, in the form of `--peers`.
fn voters(cluster: &Cluster) -> String {
    let quorum = quorum(cluster);
    let voters = quorum["voters"].as_array().expect("a list").iter();
    let peer = |it: &Value| format!("{}@{}", it["node_id"], it["peer"].as_str().expect("text"));
    let mut voters: Vec<_> = voters.map(peer).collect();
    voters.sort();
    voters.join(",")
}

async fn not_ready_because(cluster: &Cluster, id: i32, words: &str) {
    eventually(&format!("node {id} is not ready and says {words:?}"), || async {
        let answer = cluster.get(id, "/readyz")?;
        assert_ne!(answer.status, 200, "node {id} became ready");
        if answer.body.contains(words) { Ok(()) } else { Err(answer.body) }
    })
    .await;
}

async fn logged(cluster: &mut Cluster, id: i32, words: &str) {
    eventually(&format!("node {id} logs {words:?}"), || {
        let log = cluster.node(id).log();
        async move { if log.contains(words) { Ok(()) } else { Err(log) } }
    })
    .await;
}
