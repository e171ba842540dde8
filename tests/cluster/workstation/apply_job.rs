//! Tests commands that run before the cluster has started, as `kontiki apply` does in the Helm chart's job.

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

#[tokio::test(flavor = "multi_thread")]
async fn commands_with_their_own_client_wait_for_the_cluster_too() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let bootstrap = cluster.bootstrap().join(",");
    let waiting = |line: &str, seconds: u32| {
        command(&format!("{line} --timeout {seconds} --bootstrap {bootstrap}"))
    };
    let jobs = ["bench produce --records 1", "doctor --only cluster"].map(|line| {
        waiting(line, 120).stdout(Stdio::piped()).spawn().expect("the built binary starts")
    });
    // Outlasts a single attempt to connect.
    printed(&mut waiting("topic list", 5), 3);
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    let [bench, doctor] = jobs.map(|it| it.wait_with_output().expect("it ends"));
    assert!(bench.status.success(), "{bench:?}");
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("quorum"), "{doctor:?}");
    cluster.finish();
}
