//! Tests `Node::start` with a `Config` that a program changed after loading.

use std::path::Path;
use std::time::Duration;

use super::Node;
use super::testing::free_address;
use crate::client::{Client, NewTopic};
use crate::config::Config;

fn load(data: &Path) -> Config {
    let settings = [
        ("node.id", "1".to_owned()),
        ("data.dir", data.display().to_string()),
        ("listeners", free_address()),
        ("peer.listener", free_address()),
        ("admin.listener", free_address()),
    ];
    Config::load(None, &settings.map(|(key, value)| (key.to_owned(), value))).unwrap()
}

#[test]
fn changed_fields_and_texts_apply() {
    let data = tempfile::tempdir().unwrap();
    let mut config = load(data.path());
    config.partition_count = 3;
    for (key, value) in [("delete.topic.enable", "false"), ("max.partitions", "4")] {
        config.texts.insert(key.to_owned(), value.to_owned());
    }
    let node = Node::start(config).unwrap();
    node.wait_until_ready(Duration::from_secs(120)).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&[node.endpoints().client.to_string()]).await.unwrap();
        let admin = client.admin();
        admin.create_topic(NewTopic::new("a")).await.unwrap();
        assert_eq!(admin.describe_topic("a").await.unwrap().partitions.len(), 3);
        let refused = admin.create_topic(NewTopic::new("b")).await.unwrap_err().to_string();
        assert!(refused.contains("max.partitions"), "{refused}");
        let refused = admin.delete_topic("a").await.unwrap_err().to_string();
        assert!(refused.contains("delete.topic.enable"), "{refused}");
    });
    node.shut_down();
}

#[test]
fn invalid_texts_stop_the_start_and_are_all_named() {
    let data = tempfile::tempdir().unwrap();
    let mut config = load(data.path());
    let texts = [("delete.topic.enable", "no"), ("log.journal.bytes", "64M")];
    config.texts.extend(texts.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let metadata_dir = config.metadata_dir();
    let error = Node::start(config).unwrap_err().to_string();
    for (key, value) in texts {
        assert!(error.contains(&format!("{key}={value}: ")), "{error}");
    }
    assert!(!metadata_dir.exists());
}
