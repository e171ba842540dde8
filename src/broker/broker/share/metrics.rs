//! The metrics of share consumers on this broker.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::DescriptorEncoder;

use super::Shares;
use crate::coordinator::group::share::window::Tally;
use crate::types::metrics::{counters, gauge};

const EVENTS: [&str; 7] = [
    "delivered",
    "accepted",
    "released",
    "rejected",
    "renewed",
    "lock_expired",
    "delivery_limit_reached",
];

#[derive(Debug, Default)]
pub(super) struct ShareMetrics {
    /// The number of records for each event, in the order of [`EVENTS`].
    records: [AtomicU64; EVENTS.len()],
    pub(super) dead_letters_written: AtomicU64,
    pub(super) dead_letters_dropped: AtomicU64,
}

impl ShareMetrics {
    pub(super) fn count_delivered(&self, count: u64) {
        self.records[0].fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn count(&self, tally: &Tally) {
        let Tally { accepted, released, rejected, renewed, expired, exhausted } = *tally;
        let counts = [accepted, released, rejected, renewed, expired, exhausted];
        for (counter, count) in self.records[1..].iter().zip(counts).filter(|(_, count)| *count > 0)
        {
            counter.fetch_add(count, Ordering::Relaxed);
        }
    }
}

impl Shares {
    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (metrics, load) = (&self.metrics, |count: &AtomicU64| count.load(Ordering::Relaxed));
        let labels = EVENTS.map(|event| [("event", event)]);
        let series = labels.into_iter().zip(metrics.records.iter().map(load));
        counters(encoder, "kontiki_share_records", "Records of share groups, by event", series)?;
        let series = [
            ([("result", "written")], load(&metrics.dead_letters_written)),
            ([("result", "dropped")], load(&metrics.dead_letters_dropped)),
        ];
        counters(encoder, "kontiki_share_dead_letters", "Records for dead-letter topics", series)?;
        let sessions = self.sessions.lock().len() as i64;
        gauge(encoder, "kontiki_share_sessions", "Open share sessions", Some(sessions))?;
        let all: Vec<_> =
            self.cache.lock().groups.values().flat_map(|it| it.values().cloned()).collect();
        gauge(
            encoder,
            "kontiki_share_partitions",
            "Share-partitions in use",
            Some(all.len() as i64),
        )?;
        let locks: i64 = all.iter().filter_map(|it| it.look(|window| window.locks())).sum();
        gauge(
            encoder,
            "kontiki_share_record_locks",
            "Records that consumers have acquired",
            Some(locks),
        )
    }
}
