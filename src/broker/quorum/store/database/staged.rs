//! Serves reads from memory, and holds writes until the sync thread gives them to sled.
//!
//! sled counts what it has written as durable, and may then reuse the space of what it replaced. It writes at every batch,
//! and when a read splits or merges a node. `log_size` bounds the memory.
//!
//! Invariant: writes reach sled in order, and an `fdatasync` follows each operation in which sled wrote.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::{Bound, Range};
use std::sync::Arc;

use parking_lot::Mutex;
use sled::transaction::{ConflictableTransactionResult, TransactionError};
use sled::{IVec, Transactional};

use super::segments::{write_buffer, written_end};

/// A round takes no further write once it has this many keys: sled keeps their old values in memory until it ends.
const ROUND_KEYS_MAX: usize = 2000;

/// `None` removes the key.
type Changes = BTreeMap<IVec, Option<IVec>>;
type Item = (IVec, IVec);

/// The database. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Db {
    sled: sled::Db,
    stage: Arc<Mutex<Stage>>,
}

#[derive(Debug, Default)]
struct Stage {
    trees: Vec<sled::Tree>,
    /// Oldest first, each with its position in `trees`.
    writes: VecDeque<(usize, Changes)>,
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
    pub(super) fn new(sled: sled::Db) -> Self {
        Self { sled, stage: Arc::default() }
    }

    /// Call it once per name, and then [`Db::write_out`] before anything is staged.
    pub(crate) fn open_tree(&self, name: &str) -> sled::Result<Tree> {
        let sled = self.sled.open_tree(name)?;
        let items = Arc::new(Mutex::new(sled.iter().collect::<sled::Result<_>>()?));
        let mut stage = self.stage.lock();
        stage.trees.push(sled);
        Ok(Tree { items, position: stage.trees.len() - 1, stage: self.stage.clone() })
    }

    /// Writes everything staged so far to sled's file, and calls `sync` after each round. For one thread only.
    pub(crate) fn write_out(&self, mut sync: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        let (trees, mut writes) = {
            let mut stage = self.stage.lock();
            (stage.trees.clone(), std::mem::take(&mut stage.writes))
        };
        loop {
            let (mut round, mut keys) = (Vec::new(), 0);
            while keys < ROUND_KEYS_MAX
                && let Some(write) = writes.pop_front()
            {
                keys += write.1.len();
                round.push(write);
            }
            // A transaction reads its keys before its atomic part begins, so those reads must find nothing to do.
            while self.read_keys(&trees, &round, &mut sync)? {}
            if keys > 0 {
                apply(&trees, &round)?;
            }
            write_buffer(&self.sled)?;
            sync()?;
            if writes.is_empty() {
                return Ok(());
            }
        }
    }

    /// Syncs after each read that split or merged a node. True if one did, which may give an earlier key more to do.
    fn read_keys(
        &self,
        trees: &[sled::Tree],
        round: &[(usize, Changes)],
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

fn apply(trees: &[sled::Tree], round: &[(usize, Changes)]) -> sled::Result<()> {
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
        for (key, value) in &batch.0 {
            match value {
                Some(value) => items.insert(key.clone(), value.clone()),
                None => items.remove(key),
            };
        }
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
