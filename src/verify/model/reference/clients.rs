//! Checks single responses to clients while faults are active: deliveries to a share group, and refusals of new producers.

use super::Model;
use crate::model::facts::Seen;
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::{FaultKind, Op, Outcome, Partition, Step};

/// The time allowed for a broker to recount its producers. It does so every second; the rest is margin for a slow machine.
const RECOUNT_MS: u64 = 2000;
/// How many producer ids a broker may keep past their expiry time because of an open transaction. A test run has two
/// transactional producers, each writing to a few partitions.
const OPEN_PRODUCERS_MAX: usize = 8;

impl Model {
    /// Checks the records that the share group has acquired. Aborted records are tolerated, because the group's configs
    /// take time to reach all brokers.
    pub fn judge_share_delivery(&self, partition: &Partition, records: &[Seen]) -> Vec<Finding> {
        let mut findings = self.judge_delivery(partition, "a share group", records);
        findings.retain(|it| it.anomaly != Anomaly::AbortedRead);
        let is_accepted =
            |it: &&Seen| self.logs.get(partition).is_some_and(|log| log.accepted.contains(it));
        findings.extend(records.iter().find(is_accepted).map(|seen| {
            let text =
                format!("a share group gets offset {} again after it has accepted it", seen.offset);
            Finding::new(Anomaly::Revived, Some(partition), text)
        }));
        findings
    }

    /// Records that the broker confirmed the share group's acceptance of `records`.
    pub fn accept(&mut self, partition: &Partition, records: &[Seen]) {
        self.logs.entry(partition.clone()).or_default().accepted.extend(records);
    }

    /// Checks that a refusal due to `max.broker.producer.ids` is justified: expired producers must not count toward the limit.
    pub fn judge_producer_refusal(&self, partition: &Partition) -> Option<Finding> {
        let limit = self.setup.producer_ids_max?;
        // Expiry is checked once in each period of its length.
        let window_ms = 2 * self.setup.producer_expiry_ms + RECOUNT_MS;
        let is_clock = |kind| matches!(kind, FaultKind::ClockAhead | FaultKind::ClockBehind);
        if self
            .history
            .steps(u64::MAX)
            .any(|(step, _)| matches!(step, Step::Break(it) if is_clock(it.kind)))
        {
            return None;
        }
        let mut recent = OPEN_PRODUCERS_MAX;
        for (step, outcome) in self.history.steps(window_ms) {
            match step {
                Step::Do(Op::Write(_) | Op::CommitOffset { .. }) => {
                    recent += usize::from(outcome != Some(Outcome::Refused))
                }
                // A node that was away has not checked.
                Step::Break(_) | Step::Heal(_) | Step::Do(Op::RetireLogDir(_)) => return None,
                _ => {}
            }
        }
        let text = format!(
            "a new producer is refused at the limit of {limit}, but at most {recent} have not expired"
        );
        (recent < limit && self.active.is_empty())
            .then(|| Finding::new(Anomaly::Blocked, Some(partition), text))
    }
}
