//! The broker's settings of tiered storage.

use std::collections::BTreeMap;
use std::time::Duration;

use super::live::dynamic;
use crate::net::bucket::Location;
use crate::types::settings::keys::{
    BACKUP_INTERVAL, BACKUP_KEEP, SKIP_TIERED, TIER_CACHE, TIER_DELETE_DELAY, TIER_INTERVAL,
    TIER_SWITCH,
};
use crate::types::settings::{INT_MAX, Reader};

const FETCH_WAIT: &str = "remote.fetch.max.wait.ms";
const LIST_TIMEOUT: &str = "remote.list.offsets.request.timeout.ms";
const COPY_RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
const FETCH_RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";
const CACHE_DEFAULT: usize = 256 << 20;
/// Of a request that waits for the bucket.
const WAIT_MAX_MS: i64 = 60_000;
/// Each sweep reads the lists of every kept backup.
const BACKUPS_KEPT_MAX: i64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TierSettings {
    pub(crate) cache_bytes: usize,
    pub(crate) delete_delay: Duration,
    /// Between two looks at a tiered replica.
    pub(crate) interval: Duration,
    /// How long a fetch that has nothing waits for a load, at least.
    pub(crate) fetch_wait: Duration,
    pub(crate) list_timeout: Duration,
    /// Bytes per second.
    pub(crate) copy_rate: u64,
    pub(crate) fetch_rate: u64,
    /// A new replica begins at the end of the tier (KIP-1023).
    pub(crate) skips_tiered: bool,
    /// Zero for no scheduled backups.
    pub(crate) backup_interval: Duration,
    pub(crate) backups_kept: usize,
}

impl TierSettings {
    /// Kafka's settings take every number, as they did while they had no effect.
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let mut millis =
            |name, usable| Duration::from_millis(reader.clamped(name, i64::MIN, usable));
        let interval = millis(TIER_INTERVAL, 10..=INT_MAX);
        let (fetch_wait, list_timeout) =
            (millis(FETCH_WAIT, 1..=WAIT_MAX_MS), millis(LIST_TIMEOUT, 1..=WAIT_MAX_MS));
        let is_sized = !reader.text(TIER_CACHE).is_empty();
        Self {
            cache_bytes: if is_sized {
                reader.number(TIER_CACHE, 1 << 20..=1 << 40)
            } else {
                CACHE_DEFAULT
            },
            delete_delay: Duration::from_millis(reader.number(TIER_DELETE_DELAY, 0..=INT_MAX)),
            interval,
            fetch_wait,
            list_timeout,
            copy_rate: reader.clamped(COPY_RATE, i64::MIN, 1..=i64::MAX),
            fetch_rate: reader.clamped(FETCH_RATE, i64::MIN, 1..=i64::MAX),
            skips_tiered: reader.boolean(SKIP_TIERED),
            backup_interval: Duration::from_millis(reader.number(BACKUP_INTERVAL, 0..=INT_MAX)),
            backups_kept: reader.number(BACKUP_KEEP, 1..=BACKUPS_KEPT_MAX),
        }
    }

    pub(super) fn with_dynamic(self, settings: &BTreeMap<String, String>) -> Self {
        let number = |key| dynamic(settings, key, |it| it.parse::<u64>().ok()).map(|it| it.max(1));
        let wait =
            |key| number(key).map(|ms| Duration::from_millis(ms.min(WAIT_MAX_MS.cast_unsigned())));
        Self {
            fetch_wait: wait(FETCH_WAIT).unwrap_or(self.fetch_wait),
            list_timeout: wait(LIST_TIMEOUT).unwrap_or(self.list_timeout),
            copy_rate: number(COPY_RATE).unwrap_or(self.copy_rate),
            fetch_rate: number(FETCH_RATE).unwrap_or(self.fetch_rate),
            skips_tiered: dynamic(settings, SKIP_TIERED, |it| it.parse().ok())
                .unwrap_or(self.skips_tiered),
            ..self
        }
    }
}

/// Where tiered records go. It reads key files and trust stores, and sends nothing.
pub fn read_bucket(reader: &mut Reader<'_>) -> Option<Location> {
    let is_on = (!reader.text(TIER_SWITCH).is_empty()).then(|| reader.boolean(TIER_SWITCH));
    let given = reader.set.iter().map(|(key, value)| ((*key).to_owned(), value.trim().to_owned()));
    let location = Location::of_node(given.filter(|it| !it.1.is_empty()).collect(), is_on);
    location.unwrap_or_else(|problem| {
        reader.problems.push(problem);
        None
    })
}
