//! Checks a test cluster, once all injected faults have ended, against the reference model: the described contents of
//! each partition, and the stored transaction states.

use std::collections::BTreeMap;

use super::Model;
use crate::model::facts::{Contents, Served, StoredTransaction};
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::{FaultKind, Outcome, Partition};
use crate::types::Offset;

impl Model {
    /// Checks the `contents` from a partition's description. `before` is the leader's log start offset and high
    /// watermark before the description, and `after` is what it served afterwards. Retention and late writes may have
    /// moved both offsets in between.
    pub fn judge_contents(
        &self,
        partition: &Partition,
        before: (Offset, Offset),
        contents: Contents,
        after: &Served,
    ) -> Vec<Finding> {
        let Contents { start_offset: start, end_offset: end, record_count: count } = contents;
        let mut findings = self.judge_bounds(partition, "the description", start..end);
        let mut add =
            |text: String| findings.push(Finding::new(Anomaly::Phantom, Some(partition), text));
        for (name, told, least, most) in [
            ("start", start, before.0, after.log_start),
            ("end", end, before.1, after.high_watermark),
        ] {
            if !(least..=most).contains(&told) {
                add(format!(
                    "the {name} offset is {told}, but the leader had {least}, then {most}"
                ));
            }
        }
        let served = after.uncommitted.iter().filter(|it| (start..end).contains(&it.offset));
        let served = i64::try_from(served.count()).unwrap_or(i64::MAX);
        let mut entries = self.logs.get(partition).into_iter().flat_map(|it| it.entries.values());
        let is_dense = start == after.log_start
            && !self.may_be_compacted(&partition.topic)
            && !self.may_have_late_markers()
            && entries.all(|it| it.transaction.is_none());
        if count != end - start || count < served || (is_dense && count != served) {
            add(format!("{count} records are counted in {start}..{end}, and {served} are served"));
        }
        findings
    }

    /// Returns true if a transaction marker may have reached a topic that has no record of that transaction: through a
    /// late request with an unknown outcome, or because markers go to every kept topic that has had a name.
    fn may_have_late_markers(&self) -> bool {
        !self.transactions.is_empty()
            && (self.deleted.values().any(|is_unknown| *is_unknown)
                || self.setup.undelete_window_ms > 0 && self.has_deleted_topics())
    }

    /// Checks the stored transaction state of each producer. All transactions must have ended.
    pub fn judge_stored_transactions(
        &self,
        stored: &BTreeMap<u32, StoredTransaction>,
    ) -> Vec<Finding> {
        let (mut findings, timeout_ms) = (Vec::new(), self.setup.transaction_timeout_ms.into());
        let ended = StoredTransaction { is_open: false, timeout_ms };
        for (producer, found) in stored.iter().filter(|(_, it)| **it != ended) {
            let text = format!("producer {producer} is {found:?}, and should be {ended:?}");
            findings.push(Finding::new(Anomaly::Phantom, None, text));
        }
        // A clock that jumps lets transactional ids expire.
        let is_clock =
            |it: &FaultKind| matches!(it, FaultKind::ClockAhead | FaultKind::ClockBehind);
        let may_expire = self.setup.faults.iter().any(is_clock);
        let entries = self.logs.values().flat_map(|log| log.entries.values());
        let mut written =
            entries.filter(|it| it.outcome == Outcome::Ok).filter_map(|it| it.transaction);
        if let Some(it) = written.find(|it| !may_expire && !stored.contains_key(&it.producer)) {
            let text =
                format!("producer {} has no record after transaction {}", it.producer, it.number);
            findings.push(Finding::new(Anomaly::Lost, None, text));
        }
        findings
    }
}
