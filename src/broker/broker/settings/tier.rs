//! The broker's settings of tiered storage.

use std::collections::BTreeMap;
use std::time::Duration;

use super::live::dynamic;
use crate::net::bucket::Location;
use crate::types::gather::Gather;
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
/// The upper bound on the settings for how long a fetch or ListOffsets request waits for the bucket.
const WAIT_MAX_MS: i64 = 60_000;
/// The most scheduled backups that can be kept. It is limited because each sweep reads the object
/// lists of every kept backup.
const BACKUPS_KEPT_MAX: i64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TierSettings {
    pub(crate) cache_bytes: usize,
    pub(crate) delete_delay: Duration,
    /// The interval between two runs of a tiered replica's background work (the *task interval*).
    pub(crate) interval: Duration,
    /// The minimum time that a fetch waits for data from the tiered storage bucket when it has no other records to
    /// return.
    pub(crate) fetch_wait: Duration,
    pub(crate) list_timeout: Duration,
    /// The limit on uploads to the bucket, in bytes per second. `fetch_rate` limits downloads in the same unit.
    pub(crate) copy_rate: u64,
    pub(crate) fetch_rate: u64,
    /// If true, a new replica skips the records that are already in tiered storage (KIP-1023).
    pub(crate) skips_tiered: bool,
    /// The interval between scheduled backups. Zero disables them.
    pub(crate) backup_interval: Duration,
    pub(crate) backups_kept: usize,
}

impl TierSettings {
    /// Parses the tiered storage settings. Out-of-range numbers in Kafka's settings are clamped instead of refused,
    /// because earlier releases accepted any number.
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

/// Parses the location of the tiered storage bucket. Reads key files and trust stores, but sends no request.
pub(super) fn read_bucket(reader: &mut Reader<'_>) -> Option<Location> {
    let is_on = (!reader.text(TIER_SWITCH).is_empty()).then(|| reader.boolean(TIER_SWITCH));
    let given = reader.set.iter().map(|(key, value)| ((*key).to_owned(), value.trim().to_owned()));
    let location = Location::of_node(given.filter(|it| !it.1.is_empty()).gather(), is_on);
    location.unwrap_or_else(|problem| {
        reader.problems.push(problem);
        None
    })
}
