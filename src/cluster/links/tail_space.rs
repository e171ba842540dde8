//! Checks before a truncation that the brokers have room to save the records that it cuts off.
//!
//! The sizes are estimated from offsets. Each broker makes the exact check, and keeps its replica offline until it passes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use crate::client::{Admin, ClusterView};
use crate::log_dirs::BrokerDirs;
use crate::space::min_free;
use crate::types::NodeId;

/// How long to wait for a broker's report of its log directories. A broker that does not answer is assumed to have room.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The extent of a partition's truncation: the number of offsets that are cut off, and the number in the whole log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tail {
    pub(super) cut: u64,
    pub(super) all: u64,
}

impl Tail {
    fn size(self, log_size: u64) -> u64 {
        let size = u128::from(log_size) * u128::from(self.cut) / u128::from(self.all.max(1));
        size.try_into().unwrap_or(log_size)
    }
}

/// For each partition to be truncated, by topic name and index: how many of its offsets are cut off.
pub(super) type Tails = BTreeMap<(String, i32), Tail>;

#[derive(Debug, Default)]
pub(super) struct Shortfalls {
    /// A message for each partition in which no in-sync replica has room to save the truncated records.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) async fn check(admin: &Admin, view: &ClusterView, tails: &Tails) -> Shortfalls {
    let mut found = Shortfalls::default();
    if tails.is_empty() {
        return found;
    }
    let ask = async |node: NodeId| {
        let address = view.brokers.get(&node).filter(|it| !it.fenced)?.endpoints.client.clone();
        let dirs = admin.log_dirs(&address).await.ok()?;
        Some((node, BrokerDirs { address, dirs, min_free: min_free(admin, node).await }))
    };
    let asked = view.brokers.keys().map(|node| timeout(ANSWER_TIMEOUT, ask(*node)));
    let mut short = BTreeMap::<&(String, i32), Vec<NodeId>>::new();
    for (node, broker) in join_all(asked).await.into_iter().flatten().flatten() {
        for dir in &broker.dirs {
            let logs = broker.logs().filter(|it| !it.is_copy && it.dir == &*dir.log_dir);
            let cut = Vec::from_iter(logs.filter_map(|log| {
                let (name, tail) = tails.get_key_value(&(log.topic.to_owned(), log.partition))?;
                Some((name, tail.size(log.size)))
            }));
            let size: u64 = cut.iter().map(|(_, size)| size).sum();
            let Some(room) = broker.room(dir).filter(|room| size > *room) else { continue };
            cut.iter().for_each(|(name, _)| short.entry(name).or_default().push(node));
            found.warnings.push(format!(
                "broker {node} must save about {size} bytes in {}, which has {room} beside log.dirs.min.free; \
                 its replicas of the truncated topics stay offline until there is room",
                dir.log_dir
            ));
        }
    }
    for ((topic, partition), nodes) in short {
        let partitions = view.topics.get(topic.as_str()).into_iter().flat_map(|it| &it.partitions);
        let mut in_sync = partitions.filter(|it| it.partition == *partition).flat_map(|it| &it.isr);
        if in_sync.all(|node| nodes.contains(node)) {
            found.problems.push(format!(
                "no in-sync replica of {topic}-{partition} has room beside log.dirs.min.free to save \
                 the records that are cut off; free space on its brokers first"
            ));
        }
    }
    found
}
