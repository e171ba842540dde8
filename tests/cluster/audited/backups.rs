//! Tests scheduled backups in a secured cluster whose nodes have no ACLs of their own.

use std::fs;

use kontiki::client::NewTopic;

use super::site::{BROKER, Site};
use crate::harness::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_backup_has_the_topics_that_only_super_users_may_read() {
    let mut site = Site::prepare();
    let bucket = site.path("bucket");
    fs::create_dir(&bucket).unwrap();
    site.nodes[BROKER].set("remote.storage.url", &format!("file://{bucket}"));
    site.nodes[BROKER].set("remote.backup.interval.ms", "200");
    let client = site.start().await;
    client.admin().create_topic(NewTopic::new("private").replication_factor(1)).await.unwrap();
    eventually("a manifest has the topic", || async {
        let clusters = fs::read_dir(&bucket).unwrap().flatten();
        let files =
            clusters.flat_map(|it| fs::read_dir(it.path().join("backups"))).flatten().flatten();
        let mut texts = files.flat_map(|it| fs::read_to_string(it.path()));
        texts.find(|it| it.contains(r#""name":"private""#)).ok_or_else(|| site.nodes[BROKER].log())
    })
    .await;
}
