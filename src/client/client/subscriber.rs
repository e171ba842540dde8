//! What reading a topic in a consumer group and in a share group have in common.

use std::time::Duration;

use tokio::time::Instant;

use super::{ConsumedRecord, Error};
use crate::types::Offset;

/// Between two heartbeats, and two commits.
pub(super) const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// A member that cannot leave within this is removed when its session expires.
pub(super) const LEAVE_MAX: Duration = Duration::from_secs(5);

/// Records of one partition, in order. There may be none, as after an aborted transaction.
#[derive(Debug)]
pub struct Polled {
    pub partition: i32,
    pub records: Vec<ConsumedRecord>,
    /// What to pass to [`Subscriber::advance`] after the last record.
    pub next_offset: Offset,
}

/// A member that delivers each record at least once.
///
/// Invariant: it commits or accepts a record only after [`Subscriber::advance`] has passed it.
#[expect(async_fn_in_trait, reason = "only `kontiki consume` uses it, on one thread")]
pub trait Subscriber {
    /// `None` if no records came for a while. The caller will process at most `wanted` more.
    ///
    /// After a cancelled call, only [`Subscriber::close`] may follow.
    async fn poll(&mut self, wanted: u64) -> Result<Option<Polled>, Error>;

    /// Marks the records before `next_offset` as processed. False if the member is losing the partition: the caller
    /// then drops the rest of what it polled.
    fn advance(&mut self, partition: i32, next_offset: Offset) -> bool;

    /// When to call [`Subscriber::upkeep`], also while records are being processed.
    fn upkeep_at(&self) -> Instant;

    /// Stores the progress and sends a heartbeat. Not cancel safe.
    async fn upkeep(&mut self) -> Result<(), Error>;

    /// Whether it was given end offsets, and has reached them in all of its partitions.
    fn is_at_end(&self) -> bool;

    /// Sentences about records that were skipped or may be repeated, since the last call.
    fn take_warnings(&mut self) -> Vec<String>;

    /// Stores the progress and leaves the group.
    async fn close(self) -> Result<(), Error>;
}
