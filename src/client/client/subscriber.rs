//! The interface shared by the consumer group consumer and the share group consumer.

use std::time::Duration;

use tokio::time::Instant;

use super::{ConsumedRecord, Error};
use crate::types::Offset;

/// The interval between heartbeats, and between offset commits.
pub(super) const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait when leaving the group. After this timeout, the member is removed only when its
/// session expires.
pub(super) const LEAVE_MAX: Duration = Duration::from_secs(5);

/// The polled records of one partition, in order. The list may be empty, for example after an aborted transaction.
#[derive(Debug)]
pub struct Polled {
    pub partition: i32,
    pub records: Vec<ConsumedRecord>,
    /// The offset to pass to [`Subscriber::advance`] once the last record is processed.
    pub next_offset: Offset,
}

/// A member of a consumer group or share group that delivers each record at least once.
///
/// Invariant: it commits or accepts a record only after [`Subscriber::advance`] has passed it.
#[expect(async_fn_in_trait, reason = "only `kontiki consume` uses it, on one thread")]
pub trait Subscriber {
    /// Returns the next records, or `None` if none arrived for a while. `wanted` is the maximum number of further
    /// records that the caller will process.
    ///
    /// After a cancelled call, only [`Subscriber::close`] may follow.
    async fn poll(&mut self, wanted: u64) -> Result<Option<Polled>, Error>;

    /// Marks the records before `next_offset` as processed. Returns false if the member is losing the partition;
    /// the caller must then drop the remaining polled records.
    fn advance(&mut self, partition: i32, next_offset: Offset) -> bool;

    /// Returns when [`Subscriber::upkeep`] is next due. The caller must honour this time even while
    /// it processes records.
    fn upkeep_at(&self) -> Instant;

    /// Commits or acknowledges the processed records and sends a heartbeat. Not cancel safe.
    async fn upkeep(&mut self) -> Result<(), Error>;

    /// Returns true if the subscriber was given end offsets and has reached them in all of its partitions.
    fn is_at_end(&self) -> bool;

    /// Returns the warnings since the last call about records that were skipped or may be delivered again.
    fn take_warnings(&mut self) -> Vec<String>;

    /// Commits or acknowledges the processed records and leaves the group.
    async fn close(self) -> Result<(), Error>;
}
