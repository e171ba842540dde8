//! How much a backup holds in memory: the records that it has fetched, collected, and not uploaded yet.

use crate::client::LogReader;

const MIB: usize = 1 << 20;
/// A scheduled backup takes this part of its node's memory.
const NODE_SHARE: u64 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Buffers {
    /// Partitions that are read at a time, each with one fetch.
    pub(super) readers: usize,
    /// Bytes of growing data files above which the largest are uploaded, and of uploads above which the next one waits.
    pub(super) stage_size: usize,
}

impl Buffers {
    /// Of a command, and of a large node.
    pub(super) const FULL: Self = Self { readers: super::CONCURRENCY, stage_size: 64 * MIB };

    /// Reading, collecting and uploading each get a third.
    pub(super) fn of_node(memory_bytes: u64) -> Self {
        let third = usize::try_from(memory_bytes / NODE_SHARE / 3).unwrap_or(usize::MAX);
        Self {
            readers: (third / LogReader::READ_SIZE).clamp(1, Self::FULL.readers),
            stage_size: third.clamp(LogReader::READ_SIZE, Self::FULL.stage_size),
        }
    }

    /// A data file is uploaded once it has this size.
    pub(super) fn object_size(self) -> usize {
        self.stage_size / 2
    }
}
