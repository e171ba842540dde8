//! Holds writes in memory until the sync thread gives them to sled.
//!
//! sled writes its buffer out at every batch, counts that as durable, and may then reuse the space of what the batch
//! replaced. So it gets one atomic batch per `fdatasync`. Reads see staged writes at once.
//!
//! Invariant: writes reach sled in order, and leave the stage only after sled has them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::{Range, RangeBounds};
use std::sync::Arc;

use parking_lot::Mutex;
use sled::transaction::{ConflictableTransactionResult, TransactionError};
use sled::{IVec, Transactional};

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
    writes: VecDeque<(usize, Arc<Changes>)>,
}

/// One key space of the database.
#[derive(Debug)]
pub(crate) struct Tree {
    sled: sled::Tree,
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

    /// Call it once per name.
    pub(crate) fn open_tree(&self, name: &str) -> sled::Result<Tree> {
        let sled = self.sled.open_tree(name)?;
        let mut stage = self.stage.lock();
        stage.trees.push(sled.clone());
        Ok(Tree { sled, position: stage.trees.len() - 1, stage: self.stage.clone() })
    }

    /// Writes everything staged so far to sled's file, and calls `sync` after each round. For one thread only.
    pub(crate) fn write_out(&self, mut sync: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        let (trees, mut writes) = {
            let stage = self.stage.lock();
            (stage.trees.clone(), stage.writes.clone())
        };
        loop {
            let (mut round, mut keys) = (Vec::new(), 0);
            while keys < ROUND_KEYS_MAX
                && let Some(write) = writes.pop_front()
            {
                keys += write.1.len();
                round.push(write);
            }
            if keys > 0 {
                apply(&trees, &round)?;
            }
            self.sled.flush()?;
            self.stage.lock().writes.drain(..round.len());
            sync()?;
            if writes.is_empty() {
                return Ok(());
            }
        }
    }
}

fn apply(trees: &[sled::Tree], round: &[(usize, Arc<Changes>)]) -> sled::Result<()> {
    let applied = trees.transaction(|trees| -> ConflictableTransactionResult<(), sled::Error> {
        for (position, changes) in round {
            for (key, value) in changes.iter() {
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
        self.stage.lock().writes.push_back((self.position, Arc::new(batch.0)));
        Ok(())
    }

    pub(crate) fn insert(&self, key: &[u8], value: Vec<u8>) -> sled::Result<()> {
        self.apply_batch(Batch([(key.into(), Some(value.into()))].into()))
    }

    pub(crate) fn remove(&self, key: &[u8]) -> sled::Result<()> {
        self.apply_batch(Batch([(key.into(), None)].into()))
    }

    pub(crate) fn get(&self, key: &[u8]) -> sled::Result<Option<IVec>> {
        match self.staged(IVec::from(key)..=IVec::from(key)).pop_first() {
            Some((_, value)) => Ok(value),
            None => self.sled.get(key),
        }
    }

    pub(crate) fn range<K: AsRef<[u8]>>(
        &self,
        range: Range<K>,
    ) -> impl Iterator<Item = sled::Result<Item>> + use<K> {
        let staged = self.staged(IVec::from(range.start.as_ref())..IVec::from(range.end.as_ref()));
        merge(staged.into_iter(), self.sled.range(range), IVec::lt)
    }

    pub(crate) fn first(&self) -> sled::Result<Option<Item>> {
        merge(self.staged(..).into_iter(), self.sled.iter(), IVec::lt).next().transpose()
    }

    pub(crate) fn last(&self) -> sled::Result<Option<Item>> {
        let staged = self.staged(..).into_iter().rev();
        merge(staged, self.sled.iter().rev(), IVec::gt).next().transpose()
    }

    /// Call it before reading sled, or a write that moves there in between is missed.
    fn staged(&self, range: impl RangeBounds<IVec> + Clone) -> Changes {
        let stage = self.stage.lock();
        let own = stage.writes.iter().filter(|(position, _)| *position == self.position);
        let mut merged = Changes::new();
        for (key, value) in own.flat_map(|(_, changes)| changes.range(range.clone())) {
            merged.insert(key.clone(), value.clone());
        }
        merged
    }
}

/// Lays staged changes over stored items. Both are sorted by `precedes`.
fn merge(
    staged: impl Iterator<Item = (IVec, Option<IVec>)>,
    stored: impl Iterator<Item = sled::Result<Item>>,
    precedes: fn(&IVec, &IVec) -> bool,
) -> impl Iterator<Item = sled::Result<Item>> {
    let (mut staged, mut stored) = (staged.peekable(), stored.peekable());
    std::iter::from_fn(move || {
        loop {
            let Some((changed, _)) = staged.peek() else { return stored.next() };
            match stored.peek() {
                Some(Ok((key, _))) if key == changed => drop(stored.next()),
                Some(Ok((key, _))) if precedes(key, changed) => return stored.next(),
                Some(Err(_)) => return stored.next(),
                Some(Ok(_)) | None => {}
            }
            if let (key, Some(value)) = staged.next()? {
                return Some(Ok((key, value)));
            }
        }
    })
}
