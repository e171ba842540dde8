//! Memory limits for the records that a backup has fetched or collected, but not yet uploaded.

use crate::client::LogReader;

const MIB: usize = 1 << 20;
/// A scheduled backup may use the node's memory divided by this number.
const NODE_SHARE: u64 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Buffers {
    /// How many partitions are read concurrently, each with one fetch in flight.
    pub(super) readers: usize,
    /// The byte limit for data files that are being collected in memory, and separately for those being uploaded. Above
    /// the first limit, the largest collected files are uploaded; at the second, the next upload waits.
    pub(super) stage_size: usize,
}

impl Buffers {
    /// The largest buffer sizes, used by the backup command and by nodes with plenty of memory.
    pub(super) const FULL: Self = Self { readers: super::CONCURRENCY, stage_size: 64 * MIB };

    /// The buffer sizes for a scheduled backup on a node with `memory_bytes` of memory. Reading, collecting and
    /// uploading each get a third of the backup's share.
    pub(super) fn of_node(memory_bytes: u64) -> Self {
        let third = usize::try_from(memory_bytes / NODE_SHARE / 3).unwrap_or(usize::MAX);
        Self {
            readers: (third / LogReader::READ_SIZE).clamp(1, Self::FULL.readers),
            stage_size: third.clamp(LogReader::READ_SIZE, Self::FULL.stage_size),
        }
    }

    /// The size at which a backup data file that is being collected in memory is uploaded.
    pub(super) fn object_size(self) -> usize {
        self.stage_size / 2
    }
}
