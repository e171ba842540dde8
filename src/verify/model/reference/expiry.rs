//! Tracks when each retention and cleanup policy may have been in force, and so which records may have been deleted.
//!
//! All times are by the driver's clock, which clock faults do not change. A value may be in force from the request that
//! sets it until the driver reports with [`Model::settle_configs`] that a later value has replaced it.

use super::{Entry, Model};
use crate::model::step::{FaultKind, Op, Policy, Retention};

/// How long a broker may still act on a config after it was replaced. The broker trusts its metadata for a while after
/// the active controller last confirmed it as current.
const STALE_MS_MAX: u64 = 2000;

/// The values that a config may have had, in the order of their requests.
#[derive(Debug, Clone)]
pub(super) struct Timeline<T>(Vec<Period<T>>);

#[derive(Debug, Clone)]
struct Period<T> {
    value: T,
    from_ms: u64,
    until_ms: u64,
    /// True if no delayed duplicate of the request that set this config value can set it again after a later change.
    is_final: bool,
}

impl<T: Copy> Timeline<T> {
    pub(super) fn new(value: T) -> Self {
        Self(vec![Period { value, from_ms: 0, until_ms: u64::MAX, is_final: true }])
    }

    pub(super) fn push(&mut self, value: T, from_ms: u64) {
        self.0.push(Period { value, from_ms, until_ms: u64::MAX, is_final: false });
    }

    pub(super) fn values(&self) -> impl Iterator<Item = T> {
        self.0.iter().map(|it| it.value)
    }

    /// Records that the most recently requested config value is committed. Each earlier value then stops being possibly
    /// in force, unless a delayed request can set it again. `is_final` is true if no delayed request can set the new
    /// value again.
    fn settle(&mut self, now_ms: u64, is_final: bool) {
        let Some((last, earlier)) = self.0.split_last_mut() else { return };
        last.is_final = is_final;
        for period in earlier.iter_mut().filter(|it| it.is_final) {
            period.until_ms = period.until_ms.min(now_ms + STALE_MS_MAX);
        }
    }
}

/// Returns true if `retention`, in force until `until_ms`, may delete the record.
fn expires(retention: Retention, entry: &Entry, until_ms: u64) -> bool {
    let kept_ms = match retention {
        Retention::Inherited | Retention::Forever => return false,
        Retention::Day if !entry.is_old => return false,
        Retention::Ms(ms) if !entry.is_old => ms.unsigned_abs(),
        Retention::Day | Retention::Ms(_) | Retention::Bytes(_) => 0,
    };
    entry.written_ms + kept_ms <= until_ms
}

impl Model {
    /// Records that `op`, a change of retention or cleanup policy, was acknowledged. Call it between the model's
    /// `begin` and `end` calls for that step. If `attempts` is 1, no delayed request can bring the value back after a
    /// later change.
    pub fn settle_configs(&mut self, op: &Op, attempts: usize) {
        // Older metadata brings earlier configs back.
        if self.setup.faults.contains(&FaultKind::OldMetadata) {
            return;
        }
        let (now_ms, is_final) = (self.history.now_ms, attempts == 1);
        match op {
            Op::AlterDefaultRetention(_) => self.default_retentions.settle(now_ms, is_final),
            Op::AlterTopic { topic, .. } => {
                self.update_topic(topic, |it| it.cleanups.settle(now_ms, is_final));
            }
            _ => {}
        }
    }

    /// Returns true if retention may have deleted the record by the time `by_ms`.
    pub(super) fn may_expire(&self, topic: &str, entry: &Entry, by_ms: u64) -> bool {
        if self.may_lose_tier.contains(topic) {
            return true;
        }
        let periods = self.topics.get(topic).into_iter().flat_map(|it| &it.cleanups.0);
        periods.filter(|it| it.value.0 != Policy::Compact).any(|period| {
            let until_ms = period.until_ms.min(by_ms);
            match period.value.1 {
                Retention::Inherited => self.default_retentions.0.iter().any(|default| {
                    let until_ms = until_ms.min(default.until_ms);
                    default.from_ms.max(period.from_ms) <= until_ms
                        && expires(default.value, entry, until_ms)
                }),
                retention => expires(retention, entry, until_ms),
            }
        })
    }

    /// Whether retention may have removed any record of the topic.
    pub(super) fn has_had_retention(&self, topic: &str) -> bool {
        let is_limited =
            |retention| !matches!(retention, Retention::Inherited | Retention::Forever);
        let mut cleanups = self.topics.get(topic).into_iter().flat_map(|it| it.cleanups.values());
        self.may_lose_tier.contains(topic)
            || cleanups.any(|(policy, retention)| match retention {
                _ if policy == Policy::Compact => false,
                Retention::Inherited => self.default_retentions.values().any(is_limited),
                retention => is_limited(retention),
            })
    }

    /// Whether the topic may have been compacted since the record was written.
    pub(super) fn may_compact(&self, topic: &str, entry: &Entry) -> bool {
        let mut periods = self.topics.get(topic).into_iter().flat_map(|it| &it.cleanups.0);
        periods.any(|it| it.value.0 != Policy::Delete && entry.written_ms <= it.until_ms)
    }
}
