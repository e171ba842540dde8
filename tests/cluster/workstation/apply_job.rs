//! Tests `kontiki apply` as the Helm chart's job runs it: before the cluster has started.

use std::process::{Child, Stdio};

use super::{command, printed};
use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn the_job_waits_for_the_cluster_and_for_all_brokers() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "topics: [{name: t}]").expect("written");
    let bootstrap = cluster.bootstrap().join(",");
    let apply = |flags: &str| {
        let mut apply = command(&format!("apply {flags} --bootstrap {bootstrap}"));
        apply.arg(file.path());
        apply
    };
    let job = apply("--wait-for-brokers 3 --timeout 120").stdout(Stdio::piped()).spawn();
    printed(&mut apply("--timeout 1"), 3);
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    let job = job.and_then(Child::wait_with_output).expect("the built binary runs");
    assert!(job.status.success());
    let text = printed(&mut apply("--wait-for-brokers 4 --timeout 3"), 3);
    assert!(text.contains("only 3 of 4 brokers are active"), "{text}");
    let topic = cluster.client().await.admin().describe_topic("t").await.expect("it exists");
    assert_eq!(topic.partitions[0].replicas.len(), 3);
    cluster.finish();
}
