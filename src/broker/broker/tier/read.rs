//! Reads from the bucket, through the cache. A read never waits: it starts the loads that it needs, and is repeated.
//!
//! Invariant: an offset that should be in the bucket and cannot be read is an error that clients retry, never out of range.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::bucket::corrupt;
use super::cache::{Found, Key, Value, Waiting, block_charge};
use super::{Error, Problems, Replica, Result, Tiering};
use crate::broker::partition::FetchLimits;
use crate::metadata::tier::{Kind, Part, Tier};
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::storage::remote::{BLOCK_SIZE, Block, Index, List, object_name};
use crate::storage::{Aborted, Slice};
use crate::types::log::warn;
use crate::types::tasks::{boxed, sleep};
use crate::types::{Offset, time};

/// Once a load has taken this long, readers get an error saying that the bucket does not answer. The load continues.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// How long a failed load stays cached, and is returned to readers, before it is tried again.
const FAILED_FOR: Duration = Duration::from_millis(250);
const LOG_EVERY: Duration = Duration::from_mins(1);
const ROOM_POLL: Duration = Duration::from_millis(5);
/// The most blocks in one read-ahead request to the bucket.
const RUN: usize = 4;

/// Why a read of tiered records cannot return data at the moment.
#[derive(Debug)]
pub(in crate::broker) enum Miss {
    /// The data is being loaded from the bucket. The reader's waiter is woken when the load ends.
    Loading,
    Failed(String),
}

impl From<Miss> for PartitionError {
    fn from(miss: Miss) -> Self {
        let message = match miss {
            Miss::Loading => "the records are still being loaded from the bucket".to_owned(),
            Miss::Failed(reason) => reason,
        };
        Self::new(ErrorCode::KafkaStorageError, message)
    }
}

pub(super) type Looked<T> = std::result::Result<T, Miss>;

/// One non-blocking attempt to read the tiered objects of a partition through the cache.
pub(super) struct Look<'a> {
    tiering: &'a Arc<Tiering>,
    problems: &'a Mutex<Problems>,
    partition: i32,
    /// Collects the loads that the reader must wait for. `None` for read-ahead and retention, which do not wait.
    waiting: Option<&'a mut Waiting>,
    /// The cache key of the latest cache miss in this read attempt.
    lacked: Option<Key>,
}

impl Replica {
    pub(super) fn look<'a>(&'a self, waiting: Option<&'a mut Waiting>) -> Look<'a> {
        let (tiering, problems) = (&self.tiering, &self.problems);
        Look { tiering, problems, partition: self.folder.partition, waiting, lacked: None }
    }

    /// Reads batches at `offsets` from one block (a cached range of a tiered object), with their aborted transactions.
    /// Starts read-ahead up to `local_offset`, where the local log begins.
    pub(in crate::broker) fn read(
        &self,
        (row, local_offset): (&Tier, Offset),
        offsets: Range<Offset>,
        limits: FetchLimits,
        waiting: &mut Waiting,
    ) -> Looked<(Slice, Vec<Aborted>)> {
        if limits.bytes_max == 0 && !limits.at_least_one {
            return Ok((Slice::empty(offsets.start), Vec::new()));
        }
        let mut look = self.look(Some(waiting));
        let read = look.locate(row, offsets.start).and_then(|(part, index, number)| {
            let block = look.block(&part, &index, number);
            self.read_ahead(row, (part, index.clone(), number + 1), local_offset);
            let entry = &index.blocks[number];
            let slice = block?.slice(offsets.clone(), limits.bytes_max, limits.at_least_one);
            if slice.next_offset >= entry.end {
                self.tiering.cache.lock().keep((part.id, Some(number)), time::now());
            }
            let read_end = slice.next_offset.max(offsets.start + 1);
            self.problems.lock().reads.end_within(offsets.start..read_end);
            let is_wanted = limits.committed_only && !slice.is_empty();
            let aborted = is_wanted.then(|| entry.aborted.within(offsets.start..slice.next_offset));
            Ok((slice, aborted.unwrap_or_default()))
        });
        read.map_err(|miss| self.note_miss(miss, look.lacked, offsets.start))
    }

    /// The largest timestamp in the block that holds `offset`. `None` while its list or index cannot be read.
    pub(in crate::broker) fn block_timestamp(
        &self,
        row: &Tier,
        offset: Offset,
        waiting: &mut Waiting,
    ) -> Option<i64> {
        let (_, index, number) = self.look(Some(waiting)).locate(row, offset).ok()?;
        Some(index.blocks[number].max_timestamp_ms)
    }

    /// Records the failure of a read at `offset` for `kontiki tier describe`, and logs it. `key` is the cache entry
    /// that the read was missing.
    ///
    /// A fetch that ends during the next attempt to load the same key gets that failure again. An empty answer would tell
    /// its client that the failure is over.
    fn note_miss(&self, miss: Miss, key: Option<Key>, offset: Offset) -> Miss {
        let Miss::Failed(error) = &miss else {
            let earlier = key.and_then(|key| self.current_problems().reads.of(key).cloned());
            return earlier.map_or(miss, Miss::Failed);
        };
        let (mut known, now) = (self.problems.lock(), time::now());
        if known.read_logged_at.is_none_or(|at| now >= at + LOG_EVERY) {
            warn!(folder = %self.folder, error, "cannot read tiered records");
            known.read_logged_at = Some(now);
        }
        known.reads.add(key, offset, error.clone(), now);
        miss
    }

    /// Starts concurrent downloads of the indexes of the tiered objects that hold the next `blocks` blocks to read
    /// ahead. Small objects would otherwise be read one at a time.
    fn load_indexes(
        &self,
        row: &Tier,
        (part, index, from): &(Part, Arc<Index>, usize),
        local_offset: Offset,
        blocks: usize,
    ) {
        let mut left = blocks.saturating_sub(index.blocks.len() - from) as u64;
        let (mut look, mut offset) = (self.look(None), part.end);
        while left > 0 && offset < local_offset.min(row.end()) {
            let Ok(next) = look.object_at(row, offset) else { return };
            if matches!(look.index(&next), Err(Miss::Failed(_))) {
                return;
            }
            (left, offset) = (left.saturating_sub(next.size.div_ceil(BLOCK_SIZE as u64)), next.end);
        }
    }

    fn read_ahead(&self, row: &Tier, mut next: (Part, Arc<Index>, usize), local_offset: Offset) {
        let mut left = self.tiering.cache.lock().window(self.id(), time::now());
        self.load_indexes(row, &next, local_offset, 2 * left);
        let run_min = RUN.min(left / 2).max(1);
        while left > 0 {
            let (part, index, from) = &next;
            let wanted = index.blocks.len().min(index.position(local_offset - 1) + 1);
            let end = wanted.min(from + left).max(*from);
            // A short run waits until the window has moved on, unless the object ends.
            let run_min = if end == wanted { 1 } else { run_min };
            self.tiering.load_ahead(self.folder.partition, part, index, *from..end, run_min);
            left -= end - from;
            if left == 0 || part.end >= local_offset.min(row.end()) {
                return;
            }
            let Ok(found) = self.look(None).locate(row, part.end) else { return };
            next = found;
        }
    }
}

fn absent(offset: Offset) -> Miss {
    Miss::Failed(format!(
        "offset {offset} is neither on this broker nor in the bucket; see `kontiki tier describe`"
    ))
}

impl Look<'_> {
    /// Finds the tiered object that holds `offset`, or else the next batch after it. Returns the object, its index, and
    /// the number of the block within the object.
    fn locate(&mut self, row: &Tier, offset: Offset) -> Looked<(Part, Arc<Index>, usize)> {
        let part = self.object_at(row, offset)?;
        let index = self.index(&part)?;
        let number = Some(index.position(offset)).filter(|it| *it < index.blocks.len());
        Ok((part, index, number.ok_or_else(|| absent(offset))?))
    }

    fn object_at(&mut self, row: &Tier, offset: Offset) -> Looked<Part> {
        let absent = || absent(offset);
        let mut part = *row.root.as_ref().filter(|root| offset < root.end).ok_or_else(absent)?;
        while part.id.kind != Kind::Data {
            part = *self
                .list(&part)?
                .find(offset)
                .filter(|it| it.base <= offset)
                .ok_or_else(absent)?;
        }
        Ok(part)
    }

    /// Looks up `key` in the cache. `Ok(None)` means that it is absent, and the caller must start the load.
    fn find(&mut self, key: Key) -> Looked<Option<Value>> {
        let now = time::now();
        self.tiering.bucket().map_err(|error| Miss::Failed(error.to_string()))?;
        let found = self.tiering.cache.lock().find(key, self.waiting.as_deref_mut(), now);
        // An unmounted directory lacks every object, so a missing one is left to the sweep.
        if let Found::Failed(error @ Error::Corrupt { .. }) = &found {
            self.problems.lock().damaged.insert(key.0, error.clone());
        }
        match &found {
            Found::Ready(_) => self.problems.lock().reads.on_loaded(key),
            _ => self.lacked = Some(key),
        }
        match found {
            Found::Ready(value) => Ok(Some(value)),
            Found::Absent => Ok(None),
            Found::Failed(error) => Err(Miss::Failed(error.to_string())),
            Found::Loading(since) if now < since + SLOW_AFTER => Err(Miss::Loading),
            Found::Loading(_) => Err(Miss::Failed(format!(
                "the bucket has not delivered {} within {} s",
                object_name(&key.0, self.partition),
                SLOW_AFTER.as_secs()
            ))),
        }
    }

    fn head(&mut self, part: &Part) -> Looked<Value> {
        self.find((part.id, None))?.ok_or_else(|| {
            self.tiering.spawn(boxed(self.tiering.clone().load_head(self.partition, *part)));
            Miss::Loading
        })
    }

    pub(super) fn list(&mut self, part: &Part) -> Looked<Arc<List>> {
        let Value::List(list) = self.head(part)? else { unreachable!("the key has the kind") };
        Ok(list)
    }

    pub(super) fn index(&mut self, part: &Part) -> Looked<Arc<Index>> {
        let Value::Index(index) = self.head(part)? else { unreachable!("the key has the kind") };
        Ok(index)
    }

    pub(super) fn block(
        &mut self,
        part: &Part,
        index: &Arc<Index>,
        number: usize,
    ) -> Looked<Arc<Block>> {
        if let Some(Value::Block(block)) = self.find((part.id, Some(number)))? {
            return Ok(block);
        }
        let (tiering, partition, part, index) =
            (self.tiering.clone(), self.partition, *part, index.clone());
        let charge = block_charge(index.blocks[number].size);
        // Before the read-ahead of the same reader takes the room.
        let mut has_room = tiering.cache.lock().reserve(charge, false, time::now());
        self.tiering.spawn(boxed(async move {
            while !has_room {
                sleep(ROOM_POLL).await;
                has_room = tiering.cache.lock().reserve(charge, false, time::now());
            }
            tiering.load_blocks(partition, part, index, number..number + 1).await;
        }));
        Err(Miss::Loading)
    }
}

impl Tiering {
    /// Starts loading those of `blocks` that are not cached, as far as the cache and the transfer limit allow.
    fn load_ahead(
        self: &Arc<Self>,
        partition: i32,
        part: &Part,
        index: &Arc<Index>,
        mut blocks: Range<usize>,
        run_min: usize,
    ) {
        let now = time::now();
        loop {
            let mut cache = self.cache.lock();
            let is_absent = |number: &usize| !cache.contains(&(part.id, Some(*number)));
            let Some(first) = blocks.clone().find(is_absent) else { return };
            let run = first..first + (first..blocks.end).take(RUN).take_while(is_absent).count();
            let charge = index.blocks[run.clone()].iter().map(|it| block_charge(it.size)).sum();
            let count = u32::try_from(run.len()).unwrap_or(u32::MAX);
            let Ok(turn) = self.transfers.clone().try_acquire_many_owned(count) else { return };
            if (run.len() < run_min && run.end == blocks.end) || !cache.reserve(charge, true, now) {
                return;
            }
            run.clone().for_each(|number| _ = cache.find((part.id, Some(number)), None, now));
            drop(cache);
            blocks.start = run.end;
            let load = self.clone().load_blocks(partition, *part, index.clone(), run);
            self.spawn(boxed(async move {
                load.await;
                drop(turn);
            }));
        }
    }

    async fn load_head(self: Arc<Self>, partition: i32, part: Part) {
        let load = async {
            Ok(match part.id.kind {
                Kind::Data => {
                    Value::Index(self.bucket()?.read_index(&part, partition).await?.into())
                }
                _ => Value::List(self.bucket()?.read_list(&part, partition).await?.into()),
            })
        };
        let loaded = load.await.map(|value| (value, head_charge(&part)));
        self.finish(vec![(((part.id, None), 0), loaded)]).await;
    }

    /// Downloads `blocks` of a data object into the cache. The caller has reserved the room for them.
    async fn load_blocks(
        self: Arc<Self>,
        partition: i32,
        part: Part,
        index: Arc<Index>,
        blocks: Range<usize>,
    ) {
        let (name, entries) = (object_name(&part.id, partition), &index.blocks[blocks.clone()]);
        let range = entries[0].range().start..entries[entries.len() - 1].range().end;
        let get = async {
            let bucket = self.bucket()?;
            bucket.fetch_pace.admit(range.len(), || self.settings().fetch_rate).await;
            bucket.get(&name, Some(range.start as u64..range.end as u64)).await
        };
        let bytes = get.await;
        let results = blocks.zip(entries).map(|(number, entry)| {
            let (charge, at) = (block_charge(entry.size), entry.range());
            let loaded = bytes.as_ref().map_err(Error::clone).and_then(|bytes| {
                let bytes = bytes.get(at.start - range.start..at.end - range.start);
                let block = Block::of(entry, bytes.unwrap_or_default())
                    .map_err(|error| Error::Failed(format!("cannot cache {name}: {error}")))?
                    .map_err(corrupt(&name))?;
                let charge = charge + block.overhead();
                Ok((Value::Block(block.into()), charge))
            });
            (((part.id, Some(number)), charge), loaded)
        });
        let results = results.collect();
        drop(bytes);
        self.finish(results).await;
    }

    async fn finish(&self, results: Vec<Loaded>) {
        let failed = Vec::from_iter(results.iter().filter(|it| it.1.is_err()).map(|it| it.0.0));
        for (load, result) in results {
            let waiters = self.cache.lock().finish(load, result, time::now());
            waiters.iter().filter_map(Weak::upgrade).for_each(|waiter| waiter.wake());
        }
        if !failed.is_empty() {
            sleep(FAILED_FOR).await;
            failed.iter().for_each(|key| self.cache.lock().forget_failure(key));
        }
    }

    /// Returns the contents of `part`, an object that lists other tiered objects, from the cache or the bucket. Unlike
    /// a client's read, this waits for the download; it is for the leader's own work.
    pub(super) async fn list(&self, part: &Part, partition: i32) -> Result<Arc<List>> {
        let cached = self.cache.lock().peek(&(part.id, None));
        if let Some(Value::List(list)) = cached {
            return Ok(list);
        }
        let list = Arc::new(self.bucket()?.read_list(part, partition).await?);
        self.remember(part, list.clone());
        Ok(list)
    }

    pub(super) fn remember(&self, part: &Part, list: Arc<List>) {
        let loaded = Ok((Value::List(list), head_charge(part)));
        let waiters = self.cache.lock().finish(((part.id, None), 0), loaded, time::now());
        waiters.iter().filter_map(Weak::upgrade).for_each(|waiter| waiter.wake());
    }
}

/// A finished load: the cache key with its reserved bytes, and the loaded value with the bytes to charge for it.
type Loaded = ((Key, usize), Result<(Value, usize)>);

/// Estimates the cache bytes needed for the decoded index of the data object `part`, or for its entries if it is a list
/// of other objects. Includes the overhead of the cache entry.
fn head_charge(part: &Part) -> usize {
    2 * part.index_size as usize + 1024
}
