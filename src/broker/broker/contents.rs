//! Reports this broker's offsets, sizes and rates by topic, and its disk usage.
//!
//! The reports are sent to clients, so their wire formats must not change. The calls that return them are in
//! `service::content_calls`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::coop::consume_budget;

use super::partition::Partition;
use super::{Broker, disk_watch};
use crate::metadata::TopicImage;
use crate::protocol::native::OffsetQuery;
use crate::types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};

/// If a disk has stalled for longer than this, disk usage is not queried, so that repeated polls do
/// not pile up blocked threads.
const STALL_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TopicReport {
    /// The partitions that this broker leads and can serve.
    pub led: Vec<LedPartition>,
    pub is_compacted: bool,
    pub has_transactions: bool,
    /// Produced bytes, produced records and fetched bytes, in thousandths per second. `None` for a topic
    /// beyond `metrics.max.series`.
    pub milli_rates: Option<[u64; 3]>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct LedPartition {
    pub partition: i32,
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub size: u64,
    /// The partition's size in tiered storage, in bytes. `None` if the partition is not tiered.
    pub remote_size: Option<u64>,
}

/// The disk usage of a broker's online log directories.
#[derive(Debug, Serialize, Deserialize)]
pub struct DiskReport {
    pub log_bytes: u64,
    pub free_bytes: u64,
    pub total_bytes: u64,
}

impl Broker {
    /// Reports the offsets and sizes of the partitions of `topic` that this broker leads, and the
    /// topic's rates. Reads no records.
    pub async fn report_topic(&self, topic: &TopicImage) -> TopicReport {
        let mut report = TopicReport::default();
        let mut counters = Vec::new();
        for (partition, image) in (0..).zip(&topic.partitions) {
            consume_budget().await;
            let id = TopicIdPartition { topic_id: topic.topic_id, partition };
            let Some(held) = self.registry.get(id) else { continue };
            counters.extend(held.traffic.get().cloned());
            if image.leader == self.node_id() {
                self.report_partition(&held, &mut report);
            }
        }
        report.milli_rates = self.metrics.workload.topics.milli_rates(&counters);
        report
    }

    /// How many partitions of a topic this broker leads and can measure, and their bytes on its disks.
    pub fn led_size(&self, topic_id: TopicId) -> (usize, u64) {
        let ids = self.image().topic_by_id(topic_id).map(|topic| topic.partition_ids());
        let held = ids.into_iter().flatten().filter_map(|id| self.registry.get(id));
        let led = held.filter(|it| !it.is_blocked() && it.is_leader());
        led.fold((0, 0), |(count, size), it| {
            (count + 1, size + disk_watch::on_log(it.log(), || it.log().size()))
        })
    }

    fn report_partition(&self, held: &Partition, report: &mut TopicReport) {
        let (id, log) = (held.id(), held.log());
        let start_offset = log.first_offset();
        // Refused by a leader that is cut off, has a hung disk, or does not know its high watermark yet.
        let Ok(end) = self.list_offset(id, OffsetQuery::Latest, LeaderEpoch::NONE, false) else {
            return;
        };
        disk_watch::on_log(log, || {
            if end.offset > start_offset {
                report.is_compacted |= log.config().cleanup_policy.compact
                    || self.image().was_ever_compacted(id.topic_id);
                report.has_transactions = report.has_transactions || log.knows_transactions();
            }
            let (partition, high_watermark) = (id.partition, end.offset);
            let tier = log.tier().filter(|it| it.is_enabled);
            report.led.push(LedPartition {
                partition,
                start_offset,
                high_watermark,
                size: log.size(),
                remote_size: tier.map(|it| it.row.live_root().map_or(0, |root| root.size)),
            });
        });
    }

    /// Reports this broker's disk usage. `None` if a disk does not respond, or none has a size. A file system with several
    /// log directories counts once.
    pub fn report_disks(&self) -> Option<DiskReport> {
        if self.logs.stall() > STALL_MAX {
            return None;
        }
        let (mut log_bytes, mut spaces) = (0, BTreeMap::new());
        for dir in self.describe_log_dirs().iter().filter(|dir| !dir.is_offline) {
            log_bytes += dir.logs.iter().map(|log| log.size).sum::<u64>();
            let device = disk_watch::on_file(|| dir.path.metadata()).ok()?.dev();
            spaces.extend(dir.space.map(|it| (device, it)));
        }
        (!spaces.is_empty()).then(|| DiskReport {
            log_bytes,
            free_bytes: spaces.values().map(|space| space.free).sum(),
            total_bytes: spaces.values().map(|space| space.total).sum(),
        })
    }
}
