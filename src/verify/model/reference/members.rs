//! Checks a consumer group whose members join one after the other, process some records, and then commit or crash.
//!
//! Together, the members must process every committed record that the log keeps, and none again after its offset was committed.

use super::Model;
use crate::model::facts::Seen;
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::Partition;
use crate::types::Offset;

/// The tested consumer group's progress in one partition: what its members have processed and committed.
#[derive(Debug, Clone, Default)]
pub(super) struct Reading {
    processed: Vec<Seen>,
    /// The highest committed offset that the coordinator confirmed.
    committed: Offset,
}

impl Model {
    /// Checks and remembers the records that a `read_committed` member has processed.
    pub fn process(&mut self, partition: &Partition, records: &[Seen]) -> Vec<Finding> {
        let mut findings = self.judge_delivery(partition, "a group member", records);
        let keeps_offsets = self.keeps_offsets(partition);
        let reading = &mut self.logs.entry(partition.clone()).or_default().reading;
        let committed = reading.committed;
        if let Some(seen) = records.iter().find(|it| keeps_offsets && it.offset < committed) {
            let text =
                format!("a group member gets offset {} after a commit of {committed}", seen.offset);
            findings.push(Finding::new(Anomaly::Duplicated, Some(partition), text));
        }
        reading.processed.extend(records);
        findings
    }

    /// Records that a member's commit of `offset` was confirmed.
    pub fn confirm_progress(&mut self, partition: &Partition, offset: Offset) {
        let reading = &mut self.logs.entry(partition.clone()).or_default().reading;
        reading.committed = reading.committed.max(offset);
    }

    /// Checks that the group skipped no record below `end`, the offset that a member has reached. `kept` is what a
    /// `read_committed` consumer got afterwards.
    ///
    /// Replicas compact independently, so the member's leader may have lacked a tombstone or a superseded record that
    /// is in `kept`.
    pub fn judge_progress(
        &self,
        partition: &Partition,
        end: Offset,
        kept: &[Seen],
    ) -> Option<Finding> {
        let reading = &self.logs.get(partition).filter(|_| self.keeps_offsets(partition))?.reading;
        let key = |seen: &Seen| seen.record.map(|it| it.key);
        let is_obsolete = |seen: &Seen| {
            seen.record.is_some_and(|it| it.size.is_none())
                || kept.iter().any(|it| it.offset > seen.offset && key(it) == key(seen))
        };
        let is_compacted = self.may_be_compacted(&partition.topic);
        let mut due = kept.iter().filter(|it| !is_compacted || !is_obsolete(it));
        let skipped = due.find(|it| it.offset < end && !reading.processed.contains(it))?;
        let text = format!("the group is at {end}, but no member got offset {}", skipped.offset);
        Some(Finding::new(Anomaly::Lost, Some(partition), text))
    }

    /// Returns true if offsets in the partition are never reused. With `page-cache` durability, new records may take
    /// the offsets of lost ones.
    fn keeps_offsets(&self, partition: &Partition) -> bool {
        self.spec(&partition.topic).is_some_and(|it| !it.is_page_cache)
    }
}
