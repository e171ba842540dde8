//! Tells whether Kontiki or Apache Kafka formatted a log directory, without locking or changing it.
//!
//! Both write `meta.properties`, with the same ids if the operator kept the cluster id. Kafka's has a date comment and
//! Kontiki's does not. An unreadable directory counts as unformatted here; opening it reports the error.

use std::path::{Path, PathBuf};

use super::home_properties;
use super::identity::{self, IDENTITY, Owner};
use super::manifest::MANIFEST;
use crate::types::NodeId;

/// The name of a node's metadata directory, which may be inside a log directory.
pub const META: &str = "meta";

/// Entries of a log directory that only Apache Kafka creates.
const KRAFT_FILES: [&str; 2] = ["bootstrap.checkpoint", "__cluster_metadata-0"];

fn read_identity(dir: &Path) -> String {
    let file = Some(dir.join(IDENTITY)).filter(|file| file.is_file());
    let bytes = file.and_then(|file| std::fs::read(file).ok()).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn find_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once(['=', ':']));
    pairs.find(|(found, _)| found.trim() == key).map(|(_, value)| value.trim())
}

fn parse_owner(text: &str) -> Option<Owner> {
    let cluster_id = find_value(text, "cluster.id")?.parse().ok()?;
    Some(Owner { cluster_id, node_id: NodeId(find_value(text, "node.id")?.parse().ok()?) })
}

/// The cluster and node that `meta.properties` names.
pub fn find_owner(dir: &Path) -> Option<Owner> {
    parse_owner(&read_identity(dir))
}

/// The log directory that tools assume for the node whose metadata is in `home`.
pub fn default_log_dir(home: &Path) -> PathBuf {
    let has_identity = |dir: &Path| dir.join(IDENTITY).exists() && !home_properties::exists(dir);
    let is_log_dir = |dir: &Path| has_identity(dir) || dir.join(MANIFEST).exists();
    let logs = home.join("logs");
    if is_log_dir(home) && !is_log_dir(&logs) { home.to_owned() } else { logs }
}

/// Fails if Apache Kafka formatted `dir`. `ours` is a cluster id and node id that only Kontiki can have written.
pub fn refuse_kafka(dir: &Path, ours: Option<Owner>) -> Result<(), String> {
    let text = read_identity(dir);
    let owner = parse_owner(&text);
    let is_our_format = owner.is_some_and(|owner| {
        identity::parse(text.as_bytes(), owner).is_ok_and(|id| identity::format(owner, id) == text)
    });
    let has_our_ids = ours.is_some() && owner == ours;
    let has = |key| find_value(&text, key).is_some();
    let is_kafka = if KRAFT_FILES.iter().any(|name| dir.join(name).exists()) {
        !(is_our_format && has_our_ids)
    } else {
        has("version") && (has("node.id") || has("broker.id")) && !is_our_format && !has_our_ids
    };
    if !is_kafka || dir.join(MANIFEST).exists() {
        return Ok(());
    }
    Err(format!(
        "{} was formatted by Apache Kafka and was left untouched. Give Kontiki an empty directory (it needs no \
         format step); docs/migrating-from-kafka.md explains how to move the data",
        dir.display()
    ))
}
