//! `kontiki apply` as the chart's job runs it: before the cluster has started.

use std::process::Stdio;

use super::{command, printed};
use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn the_job_waits_for_the_cluster_and_for_all_brokers() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, "topics: [{name: t}]").expect("written");
    let bootstrap = cluster.bootstrap().join(",");
    let apply = |timeout: u32| {
        let mut apply = command(&format!(
            "apply --wait-for-brokers 3 --timeout {timeout} --bootstrap {bootstrap}"
        ));
        apply.arg(file.path());
        apply
    };
    let job = apply(120).stdout(Stdio::piped()).spawn().expect("the built binary starts");
    printed(&mut apply(1), 3);
    for id in [1, 2] {
        cluster.launch(id);
    }
    for id in [1, 2] {
        cluster.node_ready(id).await;
    }
    assert!(printed(&mut apply(5), 3).contains("only 2 of 3 brokers are active"));
    cluster.launch(3);
    assert!(job.wait_with_output().expect("it ends").status.success());
    let topic = cluster.client().await.admin().describe_topic("t").await.expect("it exists");
    assert_eq!(topic.partitions[0].replicas.len(), 3);
    cluster.finish();
}
