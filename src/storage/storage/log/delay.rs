//! Delays the effect of configs that delete more than the previous ones, so that a mistake can be corrected.
//!
//! Replaced retention rules stay in force for one `log.retention.check.interval.ms`, beside the new ones, and a record
//! is deleted only if all rules in force allow it. Each has its own end, so a series of changes prolongs none of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::PartitionLog;
use crate::metadata::config::TopicConfig;
use crate::metadata::config::retention::RetentionRules;
use crate::types::time::now;

/// Limits a delay under an interval that stands for "never", so that its end can be represented.
const DELAY_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Replaced retention rules, which stay in force until `end`.
#[derive(Debug)]
pub(super) struct Delay {
    rules: RetentionRules,
    end: Instant,
}

impl PartitionLog {
    /// How long replaced retention rules stay in force.
    pub fn expiry_delay(&self) -> Duration {
        self.dir().retention_check_interval.min(DELAY_MAX)
    }

    /// Keeps the present retention rules in force for a while if `next` deletes more. Call it before the log gets the
    /// config `next`.
    pub fn delay_expiry_by(&self, next: &TopicConfig) {
        let (present, next) = (RetentionRules::of(&self.config()), RetentionRules::of(next));
        if present.union(next) != next {
            self.delay_expiry(present);
        }
    }

    /// Keeps what `rules` keep for [`PartitionLog::expiry_delay`].
    pub fn delay_expiry(&self, rules: RetentionRules) {
        let (now, mut delays) = (now(), self.delays.lock());
        delays.retain(|it| it.end > now && it.rules.union(rules) != rules);
        delays.push(Delay { rules, end: now + self.expiry_delay() });
    }

    /// Lets the present configs take effect at once, because disk space is needed.
    pub fn end_delays(&self) {
        if !std::mem::take(&mut *self.delays.lock()).is_empty() {
            self.dir().chores.add(|chores| chores.retention.set(&self.name, now()));
            self.compact_soon();
        }
    }

    /// The settings by which retention and compaction may delete now, and when the next delay ends.
    pub fn expiry_config(&self) -> (Arc<TopicConfig>, Option<Instant>) {
        // A delay is added before its config is stored, so the config must be read first.
        let (settings, now) = (self.config(), now());
        let mut delays = self.delays.lock();
        delays.retain(|it| it.end > now);
        let Some(first) = delays.first() else { return (settings, None) };
        let rules =
            delays.iter().fold(RetentionRules::of(&settings), |all, it| all.union(it.rules));
        (Arc::new(rules.applied_to(&settings)), Some(first.end))
    }
}
