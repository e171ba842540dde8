//! A cached block of a data object in tiered storage. It is held in an anonymous file, so that it can be sent like part
//! of a segment.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use super::Corrupt;
use super::object::BlockEntry;
use crate::record::{batches, visit_timestamps};
use crate::storage::{ReadError, Slice, TimestampedOffset};
use crate::types::{Offset, TimestampMs};

#[derive(Debug)]
pub struct Block {
    file: Arc<File>,
    /// For each batch, the offset and the byte position just after it.
    ends: Vec<(Offset, usize)>,
}

impl Block {
    /// Verifies the downloaded `bytes` of a block and stores them in an anonymous file. The outer error is a local I/O
    /// failure; the inner error means that the object is corrupt.
    pub fn of(entry: &BlockEntry, bytes: &[u8]) -> io::Result<Result<Self, Corrupt>> {
        let find_ends = || {
            let bytes = entry.open(bytes)?;
            let (mut ends, mut position) = (Vec::new(), 0);
            for batch in batches(&bytes) {
                let header = batch.map_err(Corrupt::because)?.header;
                position += header.size;
                ends.push((header.next_offset(), position));
            }
            Ok((bytes, ends))
        };
        let (bytes, ends) = match find_ends() {
            Ok(found) => found,
            Err(corrupt) => return Ok(Err(corrupt)),
        };
        let mut file = anonymous_file()?;
        file.write_all(&bytes)?;
        Ok(Ok(Self { file: Arc::new(file), ends }))
    }

    /// The bytes of memory that the block uses in addition to its file.
    pub fn overhead(&self) -> usize {
        self.ends.capacity() * size_of::<(Offset, usize)>()
    }

    /// Returns the batches in `offsets` as a slice, with the same limits as
    /// [`PartitionLog::read`](crate::storage::PartitionLog::read).
    pub fn slice(&self, offsets: Range<Offset>, size_max: usize, at_least_one: bool) -> Slice {
        let first = self.ends.partition_point(|it| it.0 <= offsets.start);
        let position = first.checked_sub(1).map_or(0, |before| self.ends[before].1);
        let rest = &self.ends[first..];
        let rest = &rest[..rest.partition_point(|it| it.0 <= offsets.end)];
        let count = rest.partition_point(|it| it.1 - position <= size_max);
        let count = count.max(usize::from(at_least_one)).min(rest.len());
        match rest[..count].last() {
            None => Slice::empty(offsets.start),
            Some(&(next_offset, end)) => Slice {
                file: Some(self.file.clone()),
                position: position as u64,
                size: end - position,
                next_offset,
                segment: None,
            },
        }
    }

    /// Calls `visit` for each record within `offsets` whose timestamp is at least `from_ms`.
    pub fn visit(
        &self,
        offsets: &Range<Offset>,
        from_ms: TimestampMs,
        visit: &mut dyn FnMut(TimestampedOffset),
    ) -> Result<(), ReadError> {
        let mut bytes = Vec::new();
        self.slice(offsets.start..Offset::MAX, usize::MAX, true).read_into(&mut bytes)?;
        for batch in batches(&bytes) {
            let batch = batch?;
            if batch.header.max_timestamp_ms >= from_ms && batch.header.base_offset < offsets.end {
                let leader_epoch = batch.header.leader_epoch;
                visit_timestamps(&batch, |offset, timestamp_ms| {
                    if offsets.contains(&offset) && timestamp_ms >= from_ms {
                        visit(TimestampedOffset { timestamp_ms, offset, leader_epoch });
                    }
                })?;
            }
        }
        Ok(())
    }
}

/// Creates an anonymous file in memory, so that reads from tiered storage work even if the local disk is full or
/// failing.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn anonymous_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("kontiki-tier", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn anonymous_file() -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;

    let path = std::env::temp_dir().join(format!("kontiki-tier-{}", crate::types::random::uuid()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path).map(|()| file)
}
