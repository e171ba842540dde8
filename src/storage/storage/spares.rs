//! `kontiki-spare-N`: files that reserve blocks and inodes, so that offset checkpoints can be written on a full disk.
//!
//! Segments are deleted only after the log start checkpoint is written, so that write must succeed on a full disk.
//! Freeing reserved space would not be enough, because the program that filled the disk can take the space first.
//! Instead the checkpoint is written over a spare file, and the two files exchange their names.
//!
//! Invariant: a spare file is never shortened, and its content is never read.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::checkpoint::{OffsetMap, format_offsets};
use super::expectation::Checkpoint;
use super::{Result, fs};
use crate::types::TopicPartition;

/// The number of spare files: one that each checkpoint file may occupy, and one more for the write in progress.
const COUNT: usize = Checkpoint::ALL.len() + 1;
const SIZE_MIN: usize = 4 << 10;
/// Bytes of a checkpoint's line besides the topic: the partition, the offset and three separators.
const LINE_SIZE_MAX: usize = 10 + 19 + 3;

/// The spare files of one log directory.
#[derive(Debug, Default)]
pub(super) struct Spares {
    /// Every spare file is known to have at least this size in bytes.
    size: usize,
}

impl Spares {
    /// Creates or extends the spare files, so that each can hold an offset checkpoint for `logs`.
    pub(super) fn provide<'a>(
        &mut self,
        dir: &Path,
        logs: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<()> {
        let needed: usize = logs.map(|log| log.topic.len() + LINE_SIZE_MAX).sum();
        let size = (2 * needed).next_power_of_two().max(SIZE_MIN);
        if size <= self.size {
            return Ok(());
        }
        for path in paths(dir) {
            let present = find_size(&path);
            if present.is_none() {
                fs::remove_if_exists(&path)?;
            }
            let present = present.unwrap_or(0);
            if present < size {
                let zeros = vec![0; size - present];
                fs::write(&fs::open_or_create(&path)?, &path, &zeros, present as u64)?;
            }
        }
        self.size = size;
        Ok(())
    }

    /// Durably replaces the checkpoint at `target` without allocating a block or an inode. False if no spare file is
    /// large enough.
    pub(super) fn replace(&mut self, target: &Path, offsets: &OffsetMap) -> Result<bool> {
        let dir = target.parent().unwrap_or(target);
        let text = format_offsets(offsets);
        let largest = paths(dir).filter_map(|path| Some((find_size(&path)?, path))).max();
        let Some((size, spare)) = largest.filter(|(size, _)| *size >= text.len()) else {
            return Ok(false);
        };
        self.size = 0;
        let file = fs::open(&spare)?;
        fs::write(&file, &spare, padded(&text, size).as_bytes(), 0)?;
        fs::Change::of(dir).needs_open(&file, &spare).commit(|| fs::exchange(&spare, target))?;
        Ok(true)
    }
}

fn paths(dir: &Path) -> impl Iterator<Item = PathBuf> {
    (0..COUNT).map(|number| dir.join(format!("kontiki-spare-{number}")))
}

/// The size of a spare file. `None` if it is missing or must not be overwritten, for example because a backup holds a
/// hard link to it.
fn find_size(path: &Path) -> Option<usize> {
    let is_own = |found: &Metadata| found.is_file() && found.nlink() == 1;
    path.symlink_metadata().ok().filter(is_own)?.len().try_into().ok()
}

/// Extends a checkpoint to `size` bytes with zeros before its entry count, which Kafka's parser accepts too.
fn padded(text: &str, size: usize) -> String {
    text.replacen('\n', &format!("\n{}", "0".repeat(size - text.len())), 1)
}
