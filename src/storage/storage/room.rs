//! Whether there is room on a disk for more records.
//!
//! Below the floor clients are refused, so that what must go on can: the metadata log, checkpoints, and, down to
//! a quarter of it, compaction, followers, coordinators and the ends of transactions. The disk is asked again after a
//! fraction of what was spare.
//!
//! Copies that a move makes, and records that are set aside, stop earlier, a headroom above the floor, so that they never get clients refused.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{AppendError, Error, PartitionLog};
use crate::types::log::{info, warn};
use crate::types::probes::regressed;

/// Without a configured floor: this, but no more than a twentieth of the file system.
const FLOOR: u64 = 256 << 20;
const FLOOR_SHARE: u64 = 20;
/// Written at most between two looks.
const CREDIT_MAX: u64 = if cfg!(feature = "simulation") { 256 } else { 1 << 20 };
/// A copy leaves this share of its size free above the floor: at least the minimum, else no more than the floor again.
const HEADROOM_SHARE: u64 = 8;
const HEADROOM_MIN: u64 = 4 << 20;
/// Records are given up early only for this share of the floor, or [`HEADROOM_MIN`] if that is less.
const GAIN_SHARE: u64 = 16;
/// XFS refuses new files while it still reports some free blocks and inodes.
const EXHAUSTED_SIZE: u64 = 1 << 20;
const EXHAUSTED_INODES: u64 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Writer {
    Client,
    /// Brokers write to replicate, to coordinate, and to end transactions.
    Broker,
}

#[derive(Debug)]
pub(super) struct Room {
    /// As configured.
    pub(super) min_free: Option<u64>,
    /// Bytes that may be written without a look.
    credit: AtomicU64,
    is_full: AtomicBool,
    /// The size of the largest refused write, until a look finds room for it.
    refused: AtomicU64,
    /// Less than twice the floor was free at the last look.
    is_short: AtomicBool,
    /// The last copy that asked had no room.
    stops_copies: AtomicBool,
}

/// The bytes of a directory that refuses clients.
#[derive(Debug, Clone, Copy)]
pub struct Shortage {
    pub free: u64,
    pub floor: u64,
}

/// What a directory lacks that has less than twice the floor free, or no room for a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lack {
    pub free: u64,
    /// The fewest freed bytes that help: they let refused writers go on, or else make up a quarter of the shortage.
    pub least: u64,
    /// The freed bytes that end the shortage.
    pub wanted: u64,
}

impl Lack {
    pub fn of(free: u64, floor: u64) -> Option<Self> {
        let goal = floor.saturating_mul(2).max(EXHAUSTED_SIZE);
        // New files, followers and clients each need more room than the one before.
        let marks = [0, floor / 4, floor].map(|it| it.max(EXHAUSTED_SIZE));
        let (lacking, gain) = (goal.checked_sub(free).filter(|it| *it > 0)?, (floor / GAIN_SHARE).clamp(1, HEADROOM_MIN));
        let to_next_mark = marks.into_iter().find_map(|it| it.checked_sub(free));
        let least = to_next_mark.map_or(gain.max(lacking / 4), |it| it + gain);
        Some(Self { free, least, wanted: least.max(lacking) })
    }
}

/// A log directory that is short of space.
#[derive(Debug)]
pub struct ShortDir {
    pub path: PathBuf,
    pub lack: Lack,
    /// Whether it refuses clients.
    pub is_full: bool,
    /// Whether deleted files are left to remove, which may end the shortage.
    pub is_removing: bool,
    pub logs: Vec<Arc<PartitionLog>>,
}

/// Bytes of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    pub free: u64,
    pub total: u64,
}

impl Space {
    /// The free bytes below which clients are refused, given `log.dirs.min.free`.
    pub fn floor(total: u64, min_free: Option<u64>) -> u64 {
        min_free.unwrap_or(FLOOR.min(total / FLOOR_SHARE))
    }

    /// The bytes that a move may plan to copy here.
    pub fn room_for_moves(self, min_free: Option<u64>) -> u64 {
        let spare = self.free.saturating_sub(Self::floor(self.total, min_free));
        self.free.saturating_sub(self.reserve(min_free, spare))
    }

    /// Whether a copy of `copy_size` bytes has used up its room.
    pub fn stops_copy(self, min_free: Option<u64>, copy_size: u64) -> bool {
        self.free < self.reserve(min_free, copy_size)
    }

    /// The free bytes that a copy of `copy_size` bytes must leave.
    fn reserve(self, min_free: Option<u64>, copy_size: u64) -> u64 {
        if regressed!(MoveIntoReservedSpace) {
            return 0;
        }
        let floor = Self::floor(self.total, min_free);
        floor.saturating_add((copy_size / HEADROOM_SHARE).min(floor).max(HEADROOM_MIN))
    }

    /// `None` if the space is unknown, as on a file system without a size.
    pub fn of(dir: &Path) -> Option<Self> {
        #[cfg(feature = "simulation")]
        if let Some(machine) = crate::types::simulation::machine() {
            return Some(Self { free: machine.free_bytes, total: 1 << 40 });
        }
        let disk = rustix::fs::statvfs(dir).ok().filter(|it| it.f_blocks > 0)?;
        Some(Self { free: disk.f_bavail * disk.f_frsize, total: disk.f_blocks * disk.f_frsize })
    }
}

/// Whether the file system may refuse even a small new file, for lack of blocks or inodes.
pub(super) fn is_exhausted(dir: &Path) -> bool {
    // A file system that allocates inodes without a limit reports none at all.
    let lacks_inodes = |disk: rustix::fs::StatVfs| disk.f_files > 0 && disk.f_favail < EXHAUSTED_INODES;
    Space::of(dir).is_some_and(|space| space.free < EXHAUSTED_SIZE)
        || (!cfg!(feature = "simulation") && rustix::fs::statvfs(dir).is_ok_and(lacks_inodes))
}

/// The error of a copy to `target` that would use up the space reserved for clients.
pub(super) fn no_room_for_copy(target: &Path) -> Error {
    let action = "keep log.dirs.min.free while copying records to";
    Error::io(action, target)(rustix::io::Errno::NOSPC.into())
}

impl Room {
    pub(super) fn new(min_free: Option<u64>) -> Self {
        let [is_full, is_short, stops_copies] = [false; 3].map(AtomicBool::new);
        let [credit, refused] = [0; 2].map(AtomicU64::new);
        Self { min_free, credit, is_full, refused, is_short, stops_copies }
    }

    /// Clients are refused, by the last look.
    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Asks the disk, whose space also changes between writes. Writes stop a little above the floor, so a refused
    /// one must fit too.
    pub(super) fn shortage(&self, dir: &Path) -> Option<Shortage> {
        let Space { free, total } = Space::of(dir)?;
        let floor = self.floor(total);
        let is_full = free.saturating_sub(floor) <= self.refused.load(Ordering::Relaxed);
        is_full.then_some(Shortage { free, floor })
    }

    /// Whether the writes of followers and coordinators no longer fit either.
    pub(super) fn refuses_brokers(&self, Shortage { free, floor }: Shortage) -> bool {
        free.saturating_sub(floor / 4) <= self.refused.load(Ordering::Relaxed)
    }

    /// Whether deleted files must go at once. Asks the disk, which another program may have filled.
    pub(super) fn needs_space(&self, dir: &Path) -> bool {
        self.lack(dir).is_some() || self.shortage(dir).is_some()
    }

    /// Whether less than twice the floor is free. Asks the disk only if a write has found that.
    pub(super) fn is_short(&self, dir: &Path) -> bool {
        let is_short = |Space { free, total }| free / 2 < self.floor(total);
        self.is_short.load(Ordering::Relaxed) && {
            let is_short = Space::of(dir).is_some_and(is_short);
            self.is_short.store(is_short, Ordering::Relaxed);
            is_short
        }
    }

    /// Asks the disk. Where only inodes are short, any removed log helps.
    pub(super) fn lack(&self, dir: &Path) -> Option<Lack> {
        let Space { free, total } = Space::of(dir)?;
        let of_inodes = || is_exhausted(dir).then_some(Lack { free, least: 1, wanted: 1 });
        let lack = Lack::of(free, self.floor(total)).or_else(of_inodes);
        self.is_short.fetch_or(lack.is_some(), Ordering::Relaxed);
        lack
    }

    fn floor(&self, total: u64) -> u64 {
        Space::floor(total, self.min_free)
    }

    /// Whether there is room for `size` bytes of compaction.
    pub(super) fn has(&self, dir: &Path, size: u64) -> bool {
        Space::of(dir)
            .is_none_or(|Space { free, total }| free.saturating_sub(self.floor(total) / 4) > size)
    }

    /// Whether `size` bytes can be taken without using up the headroom that copies leave to clients.
    pub(super) fn has_spare(&self, dir: &Path, size: u64) -> bool {
        Space::of(dir).is_none_or(|it| it.free.saturating_sub(it.reserve(self.min_free, 0)) > size)
    }

    /// Whether a move of `size` bytes to `dir` can be started.
    pub(super) fn has_room_for_move(&self, dir: &Path, size: u64) -> bool {
        Space::of(dir).is_none_or(|it| size <= it.room_for_moves(self.min_free))
    }

    /// Room for the next `size` bytes of a copy of `copy_size` bytes. They may take half of the least headroom.
    pub(super) fn check_copy(
        &self,
        dir: &Path,
        size: u64,
        copy_size: u64,
    ) -> Result<(), AppendError> {
        let Some(space) = Space::of(dir) else { return Ok(()) };
        let (free, floor) = (space.free, self.floor(space.total));
        let after =
            Space { free: free.saturating_sub(size.saturating_sub(HEADROOM_MIN / 2)), ..space };
        let is_stopped = after.stops_copy(self.min_free, copy_size);
        let was_stopped = self.stops_copies.swap(is_stopped, Ordering::Relaxed);
        if !is_stopped {
            return Ok(());
        }
        if !was_stopped {
            let dir = dir.display();
            warn!(%dir, free, floor, "free space is near log.dirs.min.free; moves to this directory stop");
        }
        Err(AppendError::NoRoom { dir: dir.to_path_buf(), free, floor })
    }

    /// Room for `size` bytes in `dir`.
    pub(super) fn take(&self, dir: &Path, size: u64, writer: Writer) -> Result<(), AppendError> {
        let take = |credit: u64| credit.checked_sub(size);
        if self.credit.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
            return Ok(());
        }
        // If the disk does not answer, writing to it tells more.
        let Some(Space { free, total }) = Space::of(dir) else { return Ok(()) };
        let floor = self.floor(total);
        let spare = free.saturating_sub(floor);
        let is_full = spare <= size;
        let refused = self.refused.load(Ordering::Relaxed).max(size);
        self.refused.store(if spare <= refused { refused } else { 0 }, Ordering::Relaxed);
        self.is_short.store(spare < floor, Ordering::Relaxed);
        self.credit.store((spare / 8).min(CREDIT_MAX), Ordering::Relaxed);
        if self.is_full.swap(is_full, Ordering::Relaxed) != is_full {
            let dir = dir.display();
            if is_full {
                warn!(%dir, free, floor, "free space is below log.dirs.min.free; refusing writes");
            } else {
                info!(%dir, free, floor, "free space recovered; accepting writes");
            }
        }
        if is_full && (writer == Writer::Client || free.saturating_sub(floor / 4) <= size) {
            return Err(AppendError::NoRoom { dir: dir.to_path_buf(), free, floor });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_is_not_full() {
        assert!(Room::new(None).shortage(Path::new("/proc")).is_none());
    }

    #[test]
    fn clients_stop_at_the_floor_and_brokers_later() {
        let dir = tempfile::tempdir().unwrap();
        let Space { free, .. } = Space::of(dir.path()).unwrap();
        let take = |room: &Room, writer| room.take(dir.path(), 1_000, writer).is_ok();
        for (floor, client, broker) in
            [(free / 2, true, true), (free * 2, false, true), (free * 8, false, false)]
        {
            let room = Room::new(Some(floor));
            assert_eq!((take(&room, Writer::Client), room.is_full()), (client, !client));
            assert_eq!(take(&room, Writer::Broker), broker);
        }
        let room = Room::new(Some(free / 2));
        assert!(take(&room, Writer::Client));
        assert!(room.credit.load(Ordering::Relaxed) <= CREDIT_MAX);
    }

    #[test]
    fn a_shortage_begins_at_the_floor_or_at_a_refused_write() {
        let dir = tempfile::tempdir().unwrap();
        let Space { free, .. } = Space::of(dir.path()).unwrap();
        let floor = |room: &Room| room.shortage(dir.path()).map(|it| it.floor);
        assert_eq!(floor(&Room::new(Some(free * 2))), Some(free * 2));
        let room = Room::new(Some(free / 2));
        assert_eq!(floor(&room), None);
        assert!(room.take(dir.path(), free, Writer::Client).is_err());
        assert_eq!(floor(&room), Some(free / 2));
        room.credit.store(0, Ordering::Relaxed);
        assert!(room.take(dir.path(), 1_000, Writer::Broker).is_ok());
        assert_eq!(floor(&room), Some(free / 2), "a smaller write that fits does not end it");
    }

    #[test]
    fn a_planned_move_fits_and_leaves_clients_a_headroom() {
        const MIB: u64 = 1 << 20;
        for (free, total, min_free, room) in [
            (50, 80, None, 42),
            (7, 80, None, 0),
            (100_000, 200_000, None, 100_000 - 512),
            (100_080, 200_000, Some(100_000), 70),
            (10, 80, Some(0), 6),
        ] {
            let (total, min_free) = (total * MIB, min_free.map(|it| it * MIB));
            assert_eq!(Space { free: free * MIB, total }.room_for_moves(min_free), room * MIB);
            let left = Space { free: (free - room) * MIB, total };
            assert_eq!(left.stops_copy(min_free, room * MIB), room == 0);
        }
    }
}
