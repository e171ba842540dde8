//! Decides whether the disk has room for sled to write. sled cannot continue after a failed write, so it
//! must never meet a full disk.
//!
//! Blocks are preallocated beyond the end of sled's file, in case the disk fills up during a write. That alone is not
//! enough: sled shortens the file when its last segments are free, which releases those blocks.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;

use rustix::io::Errno;

use super::segments::SEGMENT_SIZE;

/// The bytes preallocated beyond what the next write needs, so that most writes allocate nothing.
const HEADROOM: u64 = 2 << 20;
/// The bytes that even the smallest write needs.
const NEEDED_MIN: u64 = 2 * SEGMENT_SIZE;
/// An estimate of what sled writes for each key besides its value, when it rewrites tree nodes.
const KEY_COST: u64 = 1 << 10;

/// The disk space that must be available before sled may write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// sled may write only if blocks are preallocated for the write, and the disk has the same amount free in addition.
    FreeSpace,
    /// sled may write if blocks are preallocated for the write, even if the disk has no other free space.
    Allocation,
}

/// A file system that reports no size is taken to have room.
fn free_space(data: &File) -> u64 {
    let disk = rustix::fs::fstatvfs(data).ok().filter(|disk| disk.f_blocks > 0);
    disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Whether the disk of sled's file `data` has too little free space for any write.
pub(crate) fn is_full(data: &File) -> bool {
    free_space(data) < NEEDED_MIN
}

/// Returns true if sled's file `data` has room for a write of `keys` keys and `size` bytes.
/// Preallocates blocks if needed.
pub(super) fn has_room(data: &File, keys: usize, size: usize, need: Need) -> io::Result<bool> {
    let needed = NEEDED_MIN + 2 * size as u64 + KEY_COST * keys as u64;
    let free = free_space(data);
    let file = data.metadata()?;
    let allocated = (file.blocks() * 512).saturating_sub(file.len());
    if allocated >= needed {
        return Ok(need == Need::Allocation || free >= needed);
    }
    let size = if free >= 2 * (needed + HEADROOM) { needed + HEADROOM } else { needed };
    // Where blocks cannot be allocated in advance, the free space decides.
    Ok(free >= needed
        && !matches!(allocate(data, file.len(), size), Err(Errno::NOSPC | Errno::DQUOT)))
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn allocate(file: &File, position: u64, size: u64) -> rustix::io::Result<()> {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, position, size)
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn allocate(_file: &File, _position: u64, _size: u64) -> rustix::io::Result<()> {
    Err(Errno::OPNOTSUPP)
}
