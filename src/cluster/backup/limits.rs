//! Keeps a restore within the target cluster's limits.
//!
//! Data that exceeds a per-request limit is split over several requests. A backup that exceeds a cluster-wide limit
//! is refused before anything is written.

use std::time::Duration;

use tokio::time::sleep;

use super::brokers::Brokers;
use super::manifest::Manifest;
use super::{Error, Result};
use crate::client::{self, ClusterView};
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;

pub(super) const REQUEST_SIZE: &str = "socket.request.max.bytes";
/// The most partitions that one request creates. The controller accepts 10,000 metadata records per request, including
/// those for the topic's configs.
pub(super) const NEW_PARTITIONS_MAX: usize = 5000;
/// The most entries in one request, except for requests that create partitions.
const ITEMS_MAX: usize = 1000;
/// An upper bound on the bytes of one request entry, not counting its strings.
const ITEM_OVERHEAD: usize = 64;
/// The most bytes of entries in one request. A single larger entry is sent alone.
const CONTENT_SIZE_MAX: usize = 1 << 20;
/// An upper bound on the bytes of an import request, not counting its batches.
const IMPORT_OVERHEAD: usize = 128;
const THROTTLE_PAUSE: Duration = Duration::from_millis(250);

/// The size limit for one request to the target cluster.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestLimit {
    /// The lowest `socket.request.max.bytes` among the target's brokers.
    size_max: usize,
}

impl RequestLimit {
    pub(super) fn of(brokers: &Brokers) -> Self {
        Self { size_max: brokers.numbers(REQUEST_SIZE).min().unwrap_or(usize::MAX) }
    }

    /// Bytes of entries to put in one request. The rest is left to its header.
    pub(super) fn content_size(self) -> usize {
        CONTENT_SIZE_MAX.min(self.size_max / 2)
    }

    /// Splits `items` into chunks that each fit into one request. `text_size` counts the bytes of an item's strings.
    pub(super) fn split<T>(self, items: &[T], text_size: impl Fn(&T) -> usize) -> Vec<&[T]> {
        let (mut requests, mut first, mut size) = (Vec::new(), 0, 0);
        for (index, item) in items.iter().enumerate() {
            let added = ITEM_OVERHEAD + text_size(item);
            if index > first && (index - first == ITEMS_MAX || size + added > self.content_size()) {
                requests.push(&items[first..index]);
                (first, size) = (index, 0);
            }
            size += added;
        }
        requests.extend((first < items.len()).then(|| &items[first..]));
        requests
    }

    /// Fails if a batch is too large for one import request. A batch cannot be split, because its checksum and its
    /// producer's sequence numbers cover all of it.
    pub(super) fn check_batch(self, topic: &str, batch_size: usize) -> Result<()> {
        let (needed, limit) = (batch_size + IMPORT_OVERHEAD, self.size_max);
        if needed <= limit {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "topic {topic} has a batch of {batch_size} bytes, too large for this cluster's {REQUEST_SIZE}={limit}; raise that to {needed}, or pass --exclude-topic"
        )))
    }
}

/// Fails if the restore would exceed the target's `max.partitions` or `offset.metadata.max.bytes`. The limits of
/// group coordinators are checked in `groups`.
pub(super) fn check(manifest: &Manifest, view: &ClusterView, brokers: &Brokers) -> Result<()> {
    let present = view.topics.values().filter(|it| InternalTopic::of_name(&it.name).is_none());
    let present: usize = present.map(|it| it.partitions.len()).sum();
    let added = manifest.topics.iter().map(|topic| {
        let found = view.topics.get(&topic.name).map_or(0, |it| it.partitions.len());
        topic.partitions.len().saturating_sub(found)
    });
    let added: usize = added.sum();
    let partitions = if added == 0 { 0 } else { present + added };

    let groups = manifest.groups.values();
    let offsets = groups.flat_map(|it| it.offsets.values().chain(it.share_offsets.values()));
    let offsets = offsets.flatten();
    let metadata_size = offsets.map(|it| it.metadata.len()).max().unwrap_or(0);

    let lowest = |name: &'static str| (name, brokers.numbers(name).min());
    let skip = "--skip groups";
    for (needed, what, (name, limit), option) in [
        (partitions, "partitions", lowest("max.partitions"), "--exclude-topic"),
        (metadata_size, "bytes of an offset's metadata", lowest("offset.metadata.max.bytes"), skip),
    ] {
        if let Some(limit) = limit.filter(|limit| needed > *limit) {
            return Err(no_room(needed, what, (name, limit), option));
        }
    }
    Ok(())
}

pub(super) fn no_room(
    needed: usize,
    what: &str,
    (name, limit): (&str, usize),
    option: &str,
) -> Error {
    Error::Refused(format!(
        "the restore needs room for {needed} {what}, and this cluster's {name} allows {limit}; raise it, or pass {option}"
    ))
}

/// Repeats a request until the user's `controller_mutation_rate` admits it.
pub(super) async fn when_admitted<T, F: Future<Output = Result<T, client::Error>>>(
    request: impl Fn() -> F,
) -> Result<T> {
    loop {
        match request().await {
            Err(error) if error.code() == Some(ErrorCode::ThrottlingQuotaExceeded) => {}
            answer => return Ok(answer?),
        }
        sleep(THROTTLE_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_bounded_by_entries_and_bytes_and_omit_nothing() {
        let lengths = |size_max, sizes: &[usize]| {
            let requests = RequestLimit { size_max }.split(sizes, |size| *size);
            assert_eq!(requests.concat(), sizes);
            Vec::from_iter(requests.iter().map(|it| it.len()))
        };
        assert!(lengths(usize::MAX, &[]).is_empty());
        assert_eq!(lengths(usize::MAX, &[0; 2001]), [1000, 1000, 1]);
        assert_eq!(lengths(2000, &[5000, 400, 400, 400, 5000]), [1, 2, 1, 1]);
    }
}
