//! A layer over sled that serves reads from memory, and stages writes until the sync thread passes them to sled.
//!
//! sled treats what it has written as durable even before a sync, and may then reuse the space of the data that it
//! replaced. It writes at every batch, and when a read splits or merges a tree node. The `log_size` module bounds the
//! metadata log, and with it the memory used here. On a full disk, writes go to the `overflow` file first.
//!
//! Invariant: writes reach sled in order, and an `fdatasync` follows each operation in which sled wrote.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use sled::transaction::{ConflictableTransactionResult, TransactionError};
use sled::{IVec, Transactional};

use super::files::DATA_FILE;
use super::overflow::{Overflow, StoredWrite};
use super::room::{Need, has_room};
use super::segments::{write_buffer, written_end};
use crate::types::gather::Gather;
use crate::types::log::error;

/// A round (the writes of one sled transaction) takes no further write once it has this many keys, because sled keeps their
/// old values in memory until it ends.
const ROUND_KEYS_MAX: usize = 2000;
/// The bytes per transaction when writes that a full disk diverted to the overflow file are copied into sled. They fit
/// into the one free segment that sled keeps when it shortens its file.
const BACKLOG_STEP: usize = 128 << 10;
const ROOM_POLL: Duration = Duration::from_millis(100);

/// New values by key. `None` removes the key.
type Changes = BTreeMap<IVec, Option<IVec>>;
/// The changes to one tree, with that tree's index in `Stage::trees`.
type Write = (usize, Changes);
/// A queue of writes, oldest first.
type Writes = VecDeque<Write>;
type Item = (IVec, IVec);

/// The sled database of the metadata log, with its staged writes. Clones share the same database.
#[derive(Debug, Clone)]
pub(crate) struct Db {
    sled: sled::Db,
    stage: Arc<Mutex<Stage>>,
    /// The database files, which the sync thread writes. Take this lock before that of `stage`.
    disk: Arc<Mutex<Disk>>,
    flags: Arc<Flags>,
}

/// The database state that can be read without a lock, even while the sync thread waits for the disk.
#[derive(Debug, Default)]
struct Flags {
    is_closing: AtomicBool,
    is_overflowing: AtomicBool,
}

#[derive(Debug, Default)]
struct Stage {
    trees: Vec<sled::Tree>,
    writes: Writes,
}

/// The files and the backlog of writes that only the sync thread uses.
#[derive(Debug)]
struct Disk {
    /// sled's data file.
    data: File,
    overflow: Overflow,
    /// Writes that a full disk diverted to the overflow file. They are durable there, but not in sled yet.
    backlog: Writes,
}

/// One key space of the database.
#[derive(Debug)]
pub(crate) struct Tree {
    items: Arc<Mutex<BTreeMap<IVec, IVec>>>,
    position: usize,
    stage: Arc<Mutex<Stage>>,
}

/// Changes that survive a crash together or not at all.
#[derive(Debug, Default)]
pub(crate) struct Batch(Changes);

impl Batch {
    pub(crate) fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        self.0.insert(key.into(), Some(value.into()));
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        self.0.insert(key.into(), None);
    }
}

impl Db {
    /// Wraps the opened database `sled`, whose directory is `path`, and loads the writes in its overflow file.
    pub(super) fn new(sled: sled::Db, path: &Path) -> io::Result<Self> {
        let (overflow, stored) = Overflow::open(path)?;
        let (mut stage, mut backlog) = (Stage::default(), Writes::new());
        for StoredWrite { tree, changes } in stored {
            let changes =
                changes.into_iter().map(|(key, value)| (key.into(), value.map(IVec::from)));
            backlog.push_back((stage.open(&sled, &tree)?, changes.gather()));
        }
        let data = File::options().write(true).open(path.join(DATA_FILE))?;
        let disk = Arc::new(Mutex::new(Disk { data, overflow, backlog }));
        Ok(Self { sled, stage: Arc::new(Mutex::new(stage)), disk, flags: Arc::default() })
    }

    /// Opens the tree `name` and loads it into memory. Call it once per name, and then [`Db::write_out`]
    /// before anything is staged.
    pub(crate) fn open_tree(&self, name: &str) -> sled::Result<Tree> {
        let (disk, mut stage) = (self.disk.lock(), self.stage.lock());
        let position = stage.open(&self.sled, name.as_bytes())?;
        let mut items = stage.trees[position].iter().collect::<sled::Result<_>>()?;
        for (_, changes) in disk.backlog.iter().filter(|write| write.0 == position) {
            change(&mut items, changes);
        }
        Ok(Tree { items: Arc::new(Mutex::new(items)), position, stage: self.stage.clone() })
    }

    /// Makes pending and later writes fail if the disk is full, instead of waiting for room.
    pub(crate) fn stop_waiting(&self) {
        self.flags.is_closing.store(true, Ordering::Relaxed);
    }

    /// Whether a full disk has diverted writes to the overflow file that are not in sled yet. [`Db::write_out`] copies
    /// them when there is room.
    pub(crate) fn is_overflowing(&self) -> bool {
        self.flags.is_overflowing.load(Ordering::Relaxed)
    }

    /// Makes all writes that are queued in memory durable; `sync` must sync sled's file. Only one thread may call this.
    ///
    /// Waits for room if neither sled nor the overflow file has any.
    pub(crate) fn write_out(&self, mut sync: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        let disk = &mut *self.disk.lock();
        let (trees, mut writes) = {
            let mut stage = self.stage.lock();
            (stage.trees.clone(), std::mem::take(&mut stage.writes))
        };
        disk.overflow.allocate();
        if writes.is_empty() {
            self.store(&trees, &[], &mut sync)?;
            return self.store_backlog(disk, &trees, Need::FreeSpace, &mut sync).map(drop);
        }
        while !writes.is_empty() {
            let count = round_length(&writes, usize::MAX);
            let round: Vec<Write> = writes.drain(..count).collect();
            let mut has_waited = false;
            while !self.try_round(disk, &trees, &round, &mut sync)? {
                if self.flags.is_closing.load(Ordering::Relaxed) {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                if !std::mem::replace(&mut has_waited, true) {
                    error!(
                        "no space left for the metadata log; this node follows no metadata change until space is freed"
                    );
                }
                std::thread::sleep(ROOM_POLL);
            }
        }
        Ok(())
    }

    /// Makes the writes in `round` durable: in sled or, on a full disk, in the preallocated overflow file. Returns
    /// false if neither has room.
    fn try_round(
        &self,
        disk: &mut Disk,
        trees: &[sled::Tree],
        round: &[Write],
        sync: &mut impl FnMut() -> io::Result<()>,
    ) -> io::Result<bool> {
        for need in [Need::FreeSpace, Need::Allocation] {
            if self.store_backlog(disk, trees, need, sync)? && disk.has_room(round, need)? {
                return self.store(trees, round, sync).map(|()| true);
            }
            if disk.overflow.append(round.iter().map(|write| to_stored(trees, write)).collect())? {
                disk.backlog.extend(round.iter().cloned());
                self.flags.is_overflowing.store(true, Ordering::Relaxed);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies the writes that a full disk diverted to the overflow file into sled, and clears the file. Returns true if
    /// that is complete, so sled may take later writes.
    fn store_backlog(
        &self,
        disk: &mut Disk,
        trees: &[sled::Tree],
        need: Need,
        sync: &mut impl FnMut() -> io::Result<()>,
    ) -> io::Result<bool> {
        while !disk.backlog.is_empty() {
            let count = round_length(&disk.backlog, BACKLOG_STEP);
            let round: Vec<Write> = disk.backlog.range(..count).cloned().collect();
            if !disk.has_room(&round, need)? {
                self.flags.is_overflowing.store(true, Ordering::Relaxed);
                return Ok(false);
            }
            self.store(trees, &round, sync)?;
            disk.backlog.drain(..count);
        }
        let is_clear = disk.overflow.clear()?;
        self.flags.is_overflowing.store(!is_clear, Ordering::Relaxed);
        Ok(is_clear)
    }

    /// Writes `round` to sled as one transaction, and syncs it.
    fn store(
        &self,
        trees: &[sled::Tree],
        round: &[Write],
        sync: &mut impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        // A transaction reads its keys before its atomic part begins, so those reads must find nothing to do.
        while self.read_keys(trees, round, sync)? {}
        if round.iter().any(|(_, changes)| !changes.is_empty()) {
            apply(trees, round)?;
        }
        write_buffer(&self.sled)?;
        sync()
    }

    /// Reads every key that the writes in `round` change, so that sled splits or merges its tree nodes before their
    /// transaction. Syncs after each read that caused this. Returns true if any did, because earlier keys must then be
    /// read again.
    fn read_keys(
        &self,
        trees: &[sled::Tree],
        round: &[Write],
        sync: &mut impl FnMut() -> io::Result<()>,
    ) -> io::Result<bool> {
        let mut has_written = false;
        for (position, changes) in round {
            for key in changes.keys() {
                let synced = written_end(&self.sled);
                trees[*position].get(key)?;
                if write_buffer(&self.sled)? != synced {
                    sync()?;
                    has_written = true;
                }
            }
        }
        Ok(has_written)
    }
}

impl Stage {
    /// Opens the tree `name` unless it is already open, and returns its index in `trees`.
    fn open(&mut self, sled: &sled::Db, name: &[u8]) -> sled::Result<usize> {
        if let Some(position) = self.trees.iter().position(|tree| tree.name() == name) {
            return Ok(position);
        }
        self.trees.push(sled.open_tree(name)?);
        Ok(self.trees.len() - 1)
    }
}

impl Disk {
    fn has_room(&self, round: &[Write], need: Need) -> io::Result<bool> {
        let keys = round.iter().map(|(_, changes)| changes.len()).sum();
        has_room(&self.data, keys, round.iter().map(values_size).sum(), need)
    }
}

fn values_size((_, changes): &Write) -> usize {
    changes.values().flatten().map(|value| value.len()).sum()
}

/// Returns how many of the oldest `writes` go into one sled transaction. The transaction ends with the write that
/// brings its total to `size_max` bytes or [`ROUND_KEYS_MAX`] keys.
fn round_length(writes: &Writes, size_max: usize) -> usize {
    let (mut keys, mut size) = (0, 0);
    let takes = |write: &&Write| {
        let has_room = keys < ROUND_KEYS_MAX && size < size_max;
        (keys, size) = (keys + write.1.len(), size + values_size(write));
        has_room
    };
    writes.iter().take_while(takes).count()
}

fn to_stored(trees: &[sled::Tree], (position, changes): &Write) -> StoredWrite {
    let changes =
        changes.iter().map(|(key, value)| (key.to_vec(), value.as_deref().map(Vec::from)));
    StoredWrite { tree: trees[*position].name().to_vec(), changes: changes.collect() }
}

fn change(items: &mut BTreeMap<IVec, IVec>, changes: &Changes) {
    for (key, value) in changes {
        match value {
            Some(value) => items.insert(key.clone(), value.clone()),
            None => items.remove(key),
        };
    }
}

fn apply(trees: &[sled::Tree], round: &[Write]) -> sled::Result<()> {
    let applied = trees.transaction(|trees| -> ConflictableTransactionResult<(), sled::Error> {
        for (position, changes) in round {
            for (key, value) in changes {
                match value {
                    Some(value) => trees[*position].insert(key, value)?,
                    None => trees[*position].remove(key)?,
                };
            }
        }
        Ok(())
    });
    applied.map_err(|(TransactionError::Abort(error) | TransactionError::Storage(error))| error)
}

impl Tree {
    pub(crate) fn apply_batch(&self, batch: Batch) -> sled::Result<()> {
        let mut items = self.items.lock();
        change(&mut items, &batch.0);
        self.stage.lock().writes.push_back((self.position, batch.0));
        Ok(())
    }

    pub(crate) fn insert(&self, key: &[u8], value: Vec<u8>) -> sled::Result<()> {
        self.apply_batch(Batch([(key.into(), Some(value.into()))].into()))
    }

    pub(crate) fn remove(&self, key: &[u8]) -> sled::Result<()> {
        self.apply_batch(Batch([(key.into(), None)].into()))
    }

    pub(crate) fn get(&self, key: &[u8]) -> sled::Result<Option<IVec>> {
        Ok(self.items.lock().get(&IVec::from(key)).cloned())
    }

    pub(crate) fn range<K: AsRef<[u8]>>(
        &self,
        range: Range<K>,
    ) -> impl Iterator<Item = sled::Result<Item>> + use<K> {
        let items = self.items.clone();
        let mut from = Bound::Included(IVec::from(range.start.as_ref()));
        let to = Bound::Excluded(IVec::from(range.end.as_ref()));
        std::iter::from_fn(move || {
            let item =
                items.lock().range::<IVec, _>((from.as_ref(), to.as_ref())).next().map(owned)?;
            from = Bound::Excluded(item.0.clone());
            Some(Ok(item))
        })
    }

    pub(crate) fn first(&self) -> sled::Result<Option<Item>> {
        Ok(self.items.lock().first_key_value().map(owned))
    }

    pub(crate) fn last(&self) -> sled::Result<Option<Item>> {
        Ok(self.items.lock().last_key_value().map(owned))
    }
}

fn owned((key, value): (&IVec, &IVec)) -> Item {
    (key.clone(), value.clone())
}
