//! Refuses to load records into a topic whose retention would delete them at once.

use std::path::PathBuf;

use crate::cli::error::Failure;
use crate::client::Admin;
use crate::storage::inspect::LogFile;
use crate::types::{ConfigResource, Offset, TimestampMs, time};

/// Fails if the retention of `topic` would delete records whose newest timestamp is `newest_ms`, or a log of `size`
/// bytes.
pub(super) async fn check(
    admin: &Admin,
    topic: &str,
    newest_ms: Option<TimestampMs>,
    size: u64,
) -> Result<(), Failure> {
    const REMEDY: &str = "pass --accept-loss to load the records anyway";
    let configs = match admin.describe_configs(ConfigResource::Topic(topic.into())).await {
        Err(error) if error.is_access_denied() => {
            return Err(Failure::refused(format!(
                "cannot read the retention of {topic}: {error}; {REMEDY}"
            )));
        }
        configs => configs?,
    };
    let value = |key: &str| configs.iter().find(|it| it.name == key)?.value.as_deref();
    if !value("cleanup.policy").is_some_and(|it| it.contains("delete")) {
        return Ok(());
    }
    let age_ms = newest_ms.and_then(|it| u64::try_from(time::wall_ms() - it).ok()).unwrap_or(0);
    for (key, amount) in [("retention.ms", age_ms), ("retention.bytes", size)] {
        if let Some(limit) =
            value(key).and_then(|it| it.parse::<u64>().ok()).filter(|it| amount > *it)
        {
            return Err(Failure::refused(format!(
                "{key}={limit} of {topic} would delete loaded records; nothing was written; run `kontiki topic config \
                 {topic} --set {key}=-1` first, or {REMEDY}"
            )));
        }
    }
    Ok(())
}

/// The newest timestamp of the oldest batch with records in the segments `files`, from offset `from` on. Retention
/// judges by the newest timestamp of a segment, which may have no later batch.
pub(super) fn oldest_batch_ms(
    files: &[PathBuf],
    from: Offset,
) -> Result<Option<TimestampMs>, Failure> {
    let mut oldest_ms = None;
    for file in files {
        LogFile::open(file)?.walk(|_, batch| {
            let header = batch.header;
            if !header.is_control() && header.next_offset() > from && header.max_timestamp_ms >= 0 {
                oldest_ms = oldest_ms.into_iter().chain([header.max_timestamp_ms]).min();
            }
            Ok::<(), Failure>(())
        })?;
    }
    Ok(oldest_ms)
}
