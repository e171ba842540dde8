//! The reference model's support for checking a cluster that mirrors another one over a cluster link.

use super::Model;
use crate::model::step::{FaultKind, Partition, Step};
use crate::types::Offset;

impl Model {
    /// Whether the topic may have lost records that a reader had already got.
    pub fn may_have_lost_records(&self, topic: &str) -> bool {
        use FaultKind::{FailSync, FullDisk, PowerLoss, PowerLossAll};
        let drops_cache = |(step, _): (&Step, _)| matches!(step, Step::Break(it) if matches!(it.kind, PowerLoss | PowerLossAll | FailSync | FullDisk));
        self.spec(topic).is_some_and(|it| it.is_page_cache)
            && self.history.steps(u64::MAX).any(drops_cache)
    }

    /// Whether a tombstone or a transaction's marker may have been removed before a reader got to it.
    pub fn may_outrun_a_reader(&self, partition: &Partition) -> bool {
        let (topic, now_ms) = (&partition.topic, self.history.now_ms.cast_signed());
        let expires_markers = self.spec(topic).is_some_and(|it| it.delete_retention_ms < now_ms);
        let skips_markers = self.logs.get(partition).is_some_and(|log| {
            (log.trimmed_max > 0 || self.has_had_retention(topic))
                && log.entries.values().any(|it| it.transaction.is_some())
        });
        (expires_markers && self.may_be_compacted(topic)) || skips_markers
    }

    /// Forgets the records from offset `end` on, which a failover did not carry over.
    pub fn cut_off(&mut self, partition: &Partition, end: Offset) {
        let Some(log) = self.logs.get_mut(partition) else { return };
        log.owners.retain(|offset, _| *offset < end);
        log.entries.retain(|_, entry| entry.offset.is_none_or(|offset| offset < end));
    }
}
