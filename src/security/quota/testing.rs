//! Test support: quotas with a manually advanced clock.

#![allow(clippy::unwrap_used, reason = "it serves tests only")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::{ClientQuotas, Clock, QuotaSettings};
use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaValue};
use crate::net::BoxFuture;
use crate::types::time;

#[derive(Debug)]
pub struct ManualClock(watch::Sender<Instant>);

impl ManualClock {
    pub fn advance_ms(&self, ms: u64) {
        self.0.send_modify(|now| *now += Duration::from_millis(ms));
    }

    /// Returns the number of tasks that are sleeping on this clock.
    pub fn sleepers(&self) -> usize {
        self.0.receiver_count()
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Instant {
        *self.0.borrow()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let mut now = self.0.subscribe();
        Box::pin(async move { drop(now.wait_for(|now| *now >= deadline).await) })
    }
}

impl ClientQuotas {
    pub fn with_manual_clock(settings: QuotaSettings) -> (Arc<Self>, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock(watch::Sender::new(time::now())));
        (Arc::new(Self { clock: clock.clone(), ..Self::new(settings) }), clock)
    }

    /// Sets the quotas of `entity`, written like `user=alice client-id`. An entity type without a
    /// name means the default.
    pub fn set(&self, entity: &str, values: &[(QuotaKey, f64)]) {
        let parts = entity.split(' ').map(|part| match part.split_once('=') {
            Some((kind, name)) => (kind, Some(name)),
            None => (part, None),
        });
        let values = values.iter().map(|(key, value)| (*key, QuotaValue::new(*value)));
        self.update(vec![(QuotaEntity::from_parts(parts).unwrap(), values.collect())]);
    }
}
