//! The metadata disks of the simulator: what the log store needs of sled, in memory, and what a crash leaves of it.
//!
//! Batches come to the disk whole and in their order, so a crash keeps what was synced and any number of the batches that
//! follow. The real store on the real sled is what `raft-tests` crash.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use sled::IVec;

use crate::types::random::Seeded;

type Map = BTreeMap<(&'static str, Vec<u8>), Vec<u8>>;
type Change = ((&'static str, Vec<u8>), Option<Vec<u8>>);

thread_local! {
    static DISKS: RefCell<BTreeMap<PathBuf, Db>> = RefCell::default();
}

/// A disk. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Db(Arc<Mutex<Disk>>);

#[derive(Debug, Default)]
struct Disk {
    durable: Map,
    live: Map,
    /// Batches that are not synced yet.
    pending: Vec<Vec<Change>>,
    fails: bool,
}

/// Finds or makes the disk of this directory.
pub(crate) fn open_database(path: PathBuf) -> io::Result<Db> {
    fs::create_dir_all(path.join("db"))?;
    Ok(disk(&path))
}

fn disk(path: &Path) -> Db {
    DISKS.with_borrow_mut(|disks| disks.entry(path.to_owned()).or_default().clone())
}

/// The machine of this metadata directory stops. What was not synced is there in part, or not at all.
pub fn crash(directory: &Path, random: &mut Seeded) {
    let path = directory.join(super::directory::LOG_DIRECTORY);
    let mut disk = DISKS.with_borrow_mut(|disks| {
        // Whoever still holds the old one writes into the void.
        let old = disks.remove(&path).unwrap_or_default();
        let old = old.0.lock();
        Disk {
            durable: old.durable.clone(),
            live: Map::new(),
            pending: old.pending.clone(),
            fails: false,
        }
    });
    let kept = random.below(disk.pending.len() + 1);
    let pending = std::mem::take(&mut disk.pending);
    for change in pending[..kept].iter().flatten() {
        apply(&mut disk.durable, change);
    }
    disk.live = disk.durable.clone();
    DISKS.with_borrow_mut(|disks| disks.insert(path, Db(Arc::new(Mutex::new(disk)))));
}

/// A copy of what is on the disk of this metadata directory.
pub fn back_up(directory: &Path) -> Db {
    let durable = disk(&directory.join(super::directory::LOG_DIRECTORY)).0.lock().durable.clone();
    Db(Arc::new(Mutex::new(Disk { live: durable.clone(), durable, ..Disk::default() })))
}

/// Replaces the disk of a stopped node with a copy.
pub fn restore(directory: &Path, copy: Db) {
    let path = directory.join(super::directory::LOG_DIRECTORY);
    DISKS.with_borrow_mut(|disks| disks.insert(path, copy));
}

/// The next sync fails, and every one after it.
pub fn fail(directory: &Path) {
    disk(&directory.join(super::directory::LOG_DIRECTORY)).0.lock().fails = true;
}

/// The log at this path was set aside: the next one there is empty.
pub(crate) fn forget(path: &Path) {
    DISKS.with_borrow_mut(|disks| disks.remove(path));
}

/// The disks of a run are no more.
pub fn forget_all() {
    DISKS.take();
}

fn apply(map: &mut Map, (key, value): &Change) {
    match value {
        Some(value) => drop(map.insert(key.clone(), value.clone())),
        None => drop(map.remove(key)),
    }
}

impl Db {
    pub(crate) fn open_tree(&self, name: &'static str) -> sled::Result<Tree> {
        Ok(Tree { disk: self.clone(), name })
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        let mut disk = self.0.lock();
        if disk.fails {
            return Err(io::Error::other("the simulated disk failed"));
        }
        let pending = std::mem::take(&mut disk.pending);
        pending.iter().flatten().for_each(|change| apply(&mut disk.durable, change));
        Ok(())
    }
}

/// As sled's.
#[derive(Debug)]
pub(crate) struct Tree {
    disk: Db,
    name: &'static str,
}

#[derive(Debug, Default)]
pub(crate) struct Batch(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl Batch {
    pub(crate) fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        self.0.push((key.to_vec(), Some(value)));
    }

    pub(crate) fn remove(&mut self, key: &IVec) {
        self.0.push((key.to_vec(), None));
    }
}

impl Tree {
    fn items<'a>(&self, disk: &'a Disk) -> impl DoubleEndedIterator<Item = (IVec, IVec)> + 'a {
        let name = self.name;
        let end = if name == "log" { "log\0" } else { "state\0" };
        disk.live
            .range((name, Vec::new())..(end, Vec::new()))
            .map(|((_, key), value)| (IVec::from(key.as_slice()), IVec::from(value.as_slice())))
    }

    pub(crate) fn range<K: AsRef<[u8]>>(
        &self,
        range: Range<K>,
    ) -> impl Iterator<Item = sled::Result<(IVec, IVec)>> + use<K> {
        let disk = self.disk.0.lock();
        let bound = |key: &K| (self.name, key.as_ref().to_vec());
        let found = disk.live.range(bound(&range.start)..bound(&range.end));
        let found = found.map(|((_, key), value)| {
            Ok((IVec::from(key.as_slice()), IVec::from(value.as_slice())))
        });
        found.collect::<Vec<_>>().into_iter()
    }

    pub(crate) fn first(&self) -> sled::Result<Option<(IVec, IVec)>> {
        let disk = self.disk.0.lock();
        Ok(self.items(&disk).next())
    }

    pub(crate) fn last(&self) -> sled::Result<Option<(IVec, IVec)>> {
        let disk = self.disk.0.lock();
        Ok(self.items(&disk).next_back())
    }

    pub(crate) fn get(&self, key: &[u8]) -> sled::Result<Option<IVec>> {
        let found = self.disk.0.lock().live.get(&(self.name, key.to_vec())).cloned();
        Ok(found.map(IVec::from))
    }

    pub(crate) fn insert(&self, key: &[u8], value: Vec<u8>) -> sled::Result<()> {
        self.apply_batch(Batch(vec![(key.to_vec(), Some(value))]))
    }

    pub(crate) fn remove(&self, key: &[u8]) -> sled::Result<()> {
        self.apply_batch(Batch(vec![(key.to_vec(), None)]))
    }

    /// Written as a whole or not at all.
    pub(crate) fn apply_batch(&self, batch: Batch) -> sled::Result<()> {
        let mut disk = self.disk.0.lock();
        let changes: Vec<Change> =
            batch.0.into_iter().map(|(key, value)| ((self.name, key), value)).collect();
        changes.iter().for_each(|change| apply(&mut disk.live, change));
        if !changes.is_empty() {
            disk.pending.push(changes);
        }
        Ok(())
    }
}
