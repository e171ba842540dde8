//! The forecast of when a disk will be full.

use std::time::Duration;

use kontiki::client::{ProducerConfig, Record};

use super::{metric, prints, start};
use crate::operations::command;

#[tokio::test(flavor = "multi_thread")]
async fn a_filling_disk_is_reported_with_the_topic_that_grows() {
    // Clients can fill 10 GB, however large the disk is.
    let disk = rustix::fs::statvfs(std::env::temp_dir()).unwrap();
    let min_free = (disk.f_bavail * disk.f_frsize).saturating_sub(10_000_000_000).to_string();
    let cluster = start(&[("log.dirs.min.free", &min_free)]).await;
    command(&cluster, "topic create hog --assign 0=1 --config retention.ms=-1");
    let producer = cluster.client().await.producer(ProducerConfig::default());
    let load = tokio::spawn(async move {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        loop {
            ticks.tick().await;
            producer.send(Record::to("hog").value(vec![0; 100_000])).await.unwrap().await.unwrap();
        }
    });
    prints(&cluster, "broker list", &["FULL IN", "TOPICS THAT GROW MOST", "/s hog "]).await;
    prints(
        &cluster,
        "cluster status",
        &["disk-filling", "of broker 1 will be full within", "much of which is topic hog"],
    )
    .await;
    assert!(metric(&cluster, "kontiki_disk_full_in_seconds{").await > 0.0);
    load.abort();
    cluster.finish();
}
