//! Disk space for replica moves: checks before moves start, and finds the copies that are
//! waiting for free space.
//!
//! Brokers pause a copy by themselves when space runs low (`storage::room`). These checks only refuse early
//! the moves that could never finish.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::timeout;

use super::blockers::moving;
use super::log_dirs::BrokerDirs;
use super::moves::{Move, without};
use super::{ClusterService, Result, refused};
use crate::client::{Admin, ClusterView};
use crate::controller::DiskUsage;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::DescribeLogDirsResult;
use crate::storage::Space;
use crate::types::settings::keys::LOG_DIRS_MIN_FREE;
use crate::types::{ConfigResource, NodeId, TopicIdPartition};

/// The timeout for asking brokers for their free space. A move must remain possible while some
/// broker does not answer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for finding the copies that wait for free space. After it, progress is shown
/// without that information.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);

const UNCHECKED: &str =
    "a broker did not report its disks, so the move may not fit; it then waits for free space";

/// The brokers on which the copy of a partition waits for free space, by topic and partition.
pub(super) type Shortages = BTreeMap<(String, i32), Vec<NodeId>>;

/// The broker's `log.dirs.min.free`. `None` means the default, which is also assumed if the caller may
/// not describe configs.
pub(super) async fn min_free(admin: &Admin, node: NodeId) -> Option<u64> {
    let configs = Box::pin(admin.describe_configs(ConfigResource::Broker(node))).await.ok()?;
    configs.into_iter().find(|it| it.name == LOG_DIRS_MIN_FREE)?.value?.trim().parse().ok()
}

fn space_of(dir: &DescribeLogDirsResult) -> Option<Space> {
    Some(Space { free: dir.usable_bytes.try_into().ok()?, total: dir.total_bytes.try_into().ok()? })
}

impl BrokerDirs {
    pub(super) fn room(&self, dir: &DescribeLogDirsResult) -> Option<u64> {
        Some(space_of(dir)?.room_for_moves(self.min_free))
    }

    /// Fails if replicas of these `sizes` do not fit into the log directory `dir`, together with those
    /// already being moved there.
    pub(super) fn check_room<'a>(
        &'a self,
        dir: &DescribeLogDirsResult,
        mut sizes: BTreeMap<(&'a str, i32), u64>,
    ) -> Result<()> {
        // Both a replica and a copy in progress already have their bytes there.
        for log in self.logs().filter(|it| it.dir == &*dir.log_dir) {
            if let Some(size) = sizes.get_mut(&(log.topic, log.partition)) {
                *size = if log.is_copy { size.saturating_sub(log.size) } else { 0 };
            }
        }
        let asked: u64 = sizes.values().sum();
        let queued = self.moves();
        let queued = queued.iter().filter(|it| {
            *it.to == *dir.log_dir && !sizes.contains_key(&(&*it.topic, it.partition))
        });
        let bytes = asked + queued.map(|it| it.bytes_left).sum::<u64>();
        let Some(room) = self.room(dir).filter(|room| asked > 0 && bytes > *room) else {
            return Ok(());
        };
        let message = format!(
            "{} has {room} bytes free beside the space reserved for log.dirs.min.free, and the replicas take {bytes}",
            dir.log_dir
        );
        Err(refused(ErrorCode::InvalidRequest, message))
    }
}

/// Computes the bytes that a new replica of each partition must copy, and the free space that each broker
/// has for further moves.
pub(super) fn usage(
    cluster: &ClusterView,
    brokers: &BTreeMap<NodeId, BrokerDirs>,
    tails: &BTreeMap<TopicIdPartition, u64>,
) -> DiskUsage {
    let mut usage = DiskUsage::default();
    for log in brokers.values().flat_map(|broker| broker.logs()).filter(|it| it.size > 0) {
        let sizes = usage.sizes.entry(log.topic.to_owned()).or_default();
        let size = sizes.entry(log.partition).or_default();
        let id = |topic_id| TopicIdPartition { topic_id, partition: log.partition };
        let tail = cluster.topics.get(log.topic).and_then(|topic| tails.get(&id(topic.topic_id)));
        *size = tail.copied().unwrap_or(log.size.max(*size));
    }
    for (node, broker) in brokers {
        let incoming = incoming(cluster, *node);
        let total: u64 =
            incoming.iter().map(|(topic, partition)| size_of(&usage, topic, *partition)).sum();
        let copied =
            broker.logs().filter(|it| !it.is_copy && incoming.contains(&(it.topic, it.partition)));
        let pending = total.saturating_sub(copied.map(|it| it.size).sum());
        let online = broker.dirs.iter().filter(|dir| dir.error_code == 0);
        let room: Option<u64> = online.map(|dir| broker.room(dir)).sum();
        usage.free.extend(room.map(|room| (*node, room.saturating_sub(pending))));
    }
    usage
}

pub(super) fn size_of(usage: &DiskUsage, topic: &str, partition: i32) -> u64 {
    usage.sizes.get(topic).and_then(|it| it.get(&partition)).copied().unwrap_or(0)
}

/// The partitions that reassignments are copying to `node`.
fn incoming(cluster: &ClusterView, node: NodeId) -> BTreeSet<(&str, i32)> {
    let copying = moving(cluster)
        .filter(|(_, view)| view.adding.contains(&node) && !view.isr.contains(&node));
    copying.map(|(topic, view)| (&*topic.name, view.partition)).collect()
}

impl ClusterService {
    /// Fails if the moves do not fit on their target brokers. Returns a warning if that
    /// cannot be determined.
    pub(super) async fn check_moves_fit(
        &self,
        cluster: &ClusterView,
        moves: &[Move],
    ) -> Result<Option<String>> {
        let copies: Vec<_> = moves
            .iter()
            .map(|it| (it, without(&it.adding, &it.assigned)))
            .filter(|(_, new)| !new.is_empty())
            .collect();
        if copies.is_empty() {
            return Ok(None);
        }
        let Ok(Ok((dirs, failures))) = timeout(CHECK_TIMEOUT, self.all_log_dirs(cluster)).await
        else {
            return Ok(Some(UNCHECKED.to_owned()));
        };
        let usage = usage(cluster, &dirs, &self.tier_tails(cluster).await);
        let mut gains = BTreeMap::<NodeId, u64>::new();
        for (planned, new) in copies {
            for node in new {
                *gains.entry(node).or_default() +=
                    size_of(&usage, &planned.topic, planned.partition);
            }
        }
        for (node, gain) in gains {
            usage.check_gain(node, gain)?;
        }
        Ok((!failures.is_empty()).then(|| UNCHECKED.to_owned()))
    }

    /// The total free disk space of all live brokers, beyond `log.dirs.min.free`. `None` if a
    /// broker does not report it.
    pub(crate) async fn total_room(&self, cluster: &ClusterView) -> Option<u64> {
        let (dirs, failures) =
            timeout(CHECK_TIMEOUT, self.all_log_dirs(cluster)).await.ok()?.ok()?;
        let free = usage(cluster, &dirs, &self.tier_tails(cluster).await).free;
        (failures.is_empty() && free.len() == dirs.len()).then(|| free.values().sum())
    }

    pub(super) async fn shortages(&self, cluster: &ClusterView) -> Shortages {
        let targets: BTreeSet<_> =
            moving(cluster).flat_map(|(_, view)| without(&view.adding, &view.isr)).collect();
        let mut asked = ClusterView { brokers: cluster.brokers.clone(), ..ClusterView::default() };
        asked.brokers.retain(|node, _| targets.contains(node));
        let mut shortages = Shortages::new();
        if asked.brokers.is_empty() {
            return shortages;
        }
        let Ok(Ok((brokers, _))) = timeout(SAMPLE_TIMEOUT, self.all_log_dirs(&asked)).await else {
            return shortages;
        };
        for (node, broker) in &brokers {
            let incoming = incoming(cluster, *node);
            for log in broker
                .logs()
                .filter(|it| !it.is_copy && incoming.contains(&(it.topic, it.partition)))
            {
                let space =
                    broker.dirs.iter().find(|dir| *dir.log_dir == *log.dir).and_then(space_of);
                if space.is_some_and(|it| it.stops_copy(broker.min_free, log.size)) {
                    shortages.entry((log.topic.to_owned(), log.partition)).or_default().push(*node);
                }
            }
        }
        shortages
    }
}
