//! The metrics of tiered storage. Each broker reports the partitions that it leads.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::DescriptorEncoder;

use super::bucket::OPERATIONS;
use super::status::LedTier;
use crate::broker::Broker;
use crate::types::metrics::{NO_LABELS, counters, gauge};

/// Writes the tiered storage metrics. A broker with neither a bucket nor a tiered partition reports no values.
pub(in crate::broker) fn encode(
    broker: Option<&Broker>,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let led = broker.map(|it| it.report_tiers(&|_| true).led).unwrap_or_default();
    let tiering = broker.map(|it| &it.tiering).filter(|it| it.has_bucket() || !led.is_empty());
    let bucket = tiering.and_then(|it| it.bucket.as_ref());
    let cache = tiering.map(|it| {
        let cache = it.cache.lock();
        [cache.used as u64, cache.hits, cache.misses, cache.failures]
    });
    let sum = |of: fn(&LedTier) -> u64| tiering.map(|_| led.iter().map(of).sum::<u64>());
    let is_up = tiering.and_then(|it| it.bucket_health()).map(|it| u64::from(it.is_ok()));
    let backup = tiering.and_then(|it| it.backups.status.lock().clone());
    for (name, help, value) in [
        (
            "kontiki_tier_backup_age_seconds",
            "Time since the cut of the newest scheduled backup",
            backup.as_ref().map(|it| it.age_ms() / 1000),
        ),
        (
            "kontiki_tier_backup_interval_seconds",
            "remote.backup.interval.ms",
            backup.as_ref().map(|it| it.interval_ms / 1000),
        ),
        ("kontiki_tier_store_up", "1 if the bucket answers and is the cluster's", is_up),
        (
            "kontiki_tier_copy_lag_bytes",
            "Closed segments that are not uploaded",
            sum(|it| it.lag_bytes),
        ),
        ("kontiki_tier_remote_bytes", "Batches in the bucket", sum(|it| it.remote_bytes)),
        (
            "kontiki_tier_stalled_partitions",
            "Tiered partitions whose last upload, deletion or read failed",
            sum(|it| it.problem.is_some().into()),
        ),
        (
            "kontiki_tier_cache_bytes",
            "Memory of the cache for reads of the bucket",
            cache.map(|it| it[0]),
        ),
    ] {
        gauge(encoder, name, help, value.map(|it| i64::try_from(it).unwrap_or(i64::MAX)))?;
    }
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    for (name, help, value) in [
        (
            "kontiki_tier_uploaded_bytes",
            "Bytes written to the bucket",
            bucket.map(|it| load(&it.uploaded_bytes)),
        ),
        (
            "kontiki_tier_downloaded_bytes",
            "Bytes read from the bucket",
            bucket.map(|it| load(&it.downloaded_bytes)),
        ),
        (
            "kontiki_tier_deleted_objects",
            "Objects deleted",
            bucket.map(|it| load(&it.deleted_objects)),
        ),
        (
            "kontiki_tier_cache_hits",
            "Reads of a block that was in the cache",
            cache.map(|it| it[1]),
        ),
        ("kontiki_tier_cache_misses", "Reads that had to load a block", cache.map(|it| it[2])),
        ("kontiki_tier_read_errors", "Loads for readers that failed", cache.map(|it| it[3])),
    ] {
        counters(encoder, name, help, value.map(|it| (NO_LABELS, it)))?;
    }
    for (name, help, values) in [
        ("kontiki_tier_requests", "Requests to the bucket", bucket.map(|it| &it.requests)),
        (
            "kontiki_tier_request_errors",
            "Requests to the bucket that failed",
            bucket.map(|it| &it.failures),
        ),
    ] {
        let series = OPERATIONS.into_iter().zip(values.into_iter().flatten());
        counters(
            encoder,
            name,
            help,
            series.map(|(operation, it)| ([("operation", operation)], load(it))),
        )?;
    }
    Ok(())
}
