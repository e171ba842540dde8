//! The Raft log, the vote and the committed index, in sled.
//!
//! An entry is stored as chunks under `(index, chunk)`, each in a checksummed envelope that names its place. A chunk is
//! small because sled moves a tree node that outgrows a quarter of its segment into a file of its own that it never
//! syncs, and a node holds up to 16 values (`docs/decisions/0003-sled-and-openraft-as-used.md`).
//!
//! Invariant: all writes go through in order, and are reported only after `LogSync` made them durable; except the
//! committed index, which is a hint that the log itself can always restore. A read that fails a check is an error, and
//! an error of this store stops the process.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::OptionalSend;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sled::IVec;

use super::database::{Batch, Db, Tree, open_database};
use super::directory;
use super::entry_cache::EntryCache;
use super::log_sync::{LogSync, Waiter};
use crate::codec::{self, Envelope};
use crate::metadata::MetadataBatch;
use crate::raft::{Entry, LogId, TypeConfig, Vote};
use crate::slow_disk::ElectionBackoff;
use crate::wire::{Freeze, Frozen};
use crate::types::probes::mutated;

const CHUNK: Envelope =
    Envelope { what: "chunk of the metadata log", magic: *b"KTrl", version: 1, size_max: 1 << 16 };
const STATE: Envelope =
    Envelope { what: "state of the metadata log", magic: *b"KTrs", version: 1, size_max: 1 << 10 };

/// Bytes of an entry in one chunk. 16 of them, and their envelopes, stay below sled's limit of 128 KiB for a node.
const CHUNK_SIZE: usize = 4 << 10;

/// Keys that are purged in one step.
const PURGE_STEP: usize = 1000;

/// Largest entry that is read back. Far above what one turn of the controller may produce.
const ENTRY_SIZE_MAX: u64 = 256 << 20;

/// Bytes of entries in one message of replication, unless a single entry is larger.
const READ_SIZE_MAX: usize = 1 << 20;

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";

/// One piece of an entry, and where it belongs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Chunk {
    index: u64,
    number: u32,
    count: u32,
    #[serde(with = "codec::byte_string")]
    bytes: Vec<u8>,
}

/// The store. Clones share it.
#[derive(Debug, Clone)]
pub struct LogStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    log: Tree,
    state: Tree,
    /// Bytes of entries found at the start and appended since.
    appended: AtomicU64,
    /// What `state` holds, so that reading it costs nothing.
    cached: Mutex<Cached>,
    decoded: Mutex<EntryCache>,
    sync: LogSync,
    backoff: ElectionBackoff,
}

#[derive(Debug, Clone, Default)]
struct Cached {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
}

impl LogStore {
    /// Opens the store, or makes an empty one.
    pub fn open(path: &Path) -> Result<Self, directory::Error> {
        let damaged = |reason: String| directory::Error::damaged(path, reason);
        let database = open_database(path.to_owned()).map_err(|error| open_error(path, &error))?;
        let open = || -> io::Result<Self> {
            let database: &Db = &database;
            let log = database.open_tree("log").map_err(failed)?;
            let state = database.open_tree("state").map_err(failed)?;
            let cached = Cached {
                vote: read_state(&state, VOTE)?,
                committed: read_state(&state, COMMITTED)?,
                purged: read_state(&state, PURGED)?,
            };
            let sync = LogSync::start(database.clone(), path)?;
            let chunks = log.range(key(0, 0)..key(u64::MAX, 0));
            let size: sled::Result<u64> = chunks.map(|item| Ok(item?.1.len() as u64)).sum();
            let backoff = ElectionBackoff::default();
            let (appended, cached) = (AtomicU64::new(size.map_err(failed)?), Mutex::new(cached));
            let decoded = Mutex::default();
            let shared = Shared { log, state, appended, cached, decoded, sync, backoff };
            Ok(Self { shared: Arc::new(shared) })
        };
        let store = open().map_err(|error| open_error(path, &error))?;
        store.shared.verify().map_err(damaged)?;
        Ok(store)
    }

    /// The last entry that a snapshot must hold, because the log does not any more.
    pub fn purged(&self) -> Option<LogId> {
        self.shared.cached.lock().purged
    }

    pub(crate) fn batch_at(&self, index: u64) -> io::Result<Option<Arc<MetadataBatch>>> {
        // A purge may remove the entry while it is read.
        let is_purged = || self.purged().is_some_and(|purged| index <= purged.index);
        let entry = match self.shared.read(index..=index, 1) {
            Err(_) if is_purged() => None,
            entries => entries?.pop(),
        };
        Ok(entry.and_then(|entry| match entry.payload {
            openraft::EntryPayload::Normal(proposal) => Some(proposal.0),
            _ => None,
        }))
    }

    /// The last durable vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.cached.lock().vote
    }

    /// Reads every entry. The index of the last one.
    pub(crate) fn check(&self) -> io::Result<Option<u64>> {
        self.visit(|_| {})
    }

    /// Shows every entry to `see`, in order. Returns the index of the last one.
    pub(crate) fn visit(&self, mut see: impl FnMut(&Entry)) -> io::Result<Option<u64>> {
        let mut last = None;
        loop {
            let next = last.map_or(0, |last| last + 1);
            let entries = self.shared.read(next.., READ_SIZE_MAX)?;
            entries.iter().for_each(&mut see);
            match entries.last() {
                Some(entry) => last = Some(entry.log_id.index),
                None => return Ok(last),
            }
        }
    }

    /// Adds an entry at the end, durably.
    pub(crate) async fn add(&self, entry: &Entry) -> io::Result<()> {
        let mut batch = Batch::default();
        chunks(entry).into_iter().for_each(|(key, value)| batch.insert(&key, value));
        self.shared.log.apply_batch(batch).map_err(failed)?;
        self.synced().await
    }

    /// Replaces the entry of the same index, atomically and durably. For offline tools.
    pub(crate) async fn overwrite(&self, entry: &Entry) -> io::Result<()> {
        // The term and index stay, so the cache could not tell the two apart.
        *self.shared.decoded.lock() = EntryCache::default();
        let (index, mut batch) = (entry.log_id.index, Batch::default());
        for item in self.shared.log.range(key(index, 0)..key(index + 1, 0)) {
            batch.remove(&item.map_err(failed)?.0);
        }
        chunks(entry).into_iter().for_each(|(key, value)| batch.insert(&key, value));
        self.shared.log.apply_batch(batch).map_err(failed)?;
        self.synced().await
    }

    pub(crate) fn stall(&self) -> std::time::Duration {
        self.shared.sync.stall()
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.shared.sync.is_disk_full()
    }

    pub(crate) fn stop_waiting(&self) {
        self.shared.sync.stop_waiting();
    }

    /// Everything written so far is durable when this returns.
    pub async fn synced(&self) -> io::Result<()> {
        self.shared.sync.synced().await
    }

    /// Bytes of entries found at the start and appended since. Purging does not lower it.
    pub(crate) fn appended_size(&self) -> u64 {
        self.shared.appended.load(Ordering::Relaxed)
    }

    /// Whether a vote for the same term and node is durable.
    pub(crate) fn has_voted_for(&self, vote: &Vote) -> bool {
        self.shared.cached.lock().vote.is_some_and(|saved| saved.leader_id == vote.leader_id)
    }

    pub(crate) fn election_backoff(&self) -> &ElectionBackoff {
        &self.shared.backoff
    }
}

/// Tells content that makes no sense from a system call that failed, after which the log is still intact.
fn open_error(path: &Path, error: &io::Error) -> directory::Error {
    use io::ErrorKind::{InvalidData, InvalidInput, NotFound, Other, UnexpectedEof};
    if matches!(error.kind(), InvalidData | InvalidInput | NotFound | Other | UnexpectedEof) {
        return directory::Error::damaged(path, error.to_string());
    }
    let advice = "check the owner and permissions of its files, the disk and the process limits";
    let text = format!("cannot open the metadata log: {error}; {advice}, then start again");
    directory::Error::Io { path: path.to_owned(), source: io::Error::new(error.kind(), text) }
}

impl Shared {
    /// What a store that lost a part looks like. Called once, when it is opened.
    fn verify(&self) -> Result<(), String> {
        let cached = self.cached.lock().clone();
        let next = cached.purged.map_or(0, |purged| purged.index + 1);
        // A crash while purging leaves entries behind that the mark says are gone.
        self.remove(..next, PURGE_STEP).map_err(|error| error.to_string())?;
        let first = self.first_index().map_err(|error| error.to_string())?;
        let last = self.last_entry().map_err(|error| error.to_string())?;
        let last_index = last.as_ref().map(|entry| entry.log_id.index);
        if first.is_some_and(|first| first != next) {
            return Err(format!("entry {next} is missing before {first:?}"));
        }
        // The first entry of a new cluster is written before the first vote; any other comes with one.
        if cached.vote.is_none() && last_index.is_some_and(|last| last > 0) {
            return Err("the vote is missing".to_owned());
        }
        Ok(())
    }

    fn first_index(&self) -> io::Result<Option<u64>> {
        Ok(match self.log.first().map_err(failed)? {
            Some((key, _)) => Some(parse_key(&key)?.0),
            None => None,
        })
    }

    fn last_entry(&self) -> io::Result<Option<Entry>> {
        let Some((key, _)) = self.log.last().map_err(failed)? else { return Ok(None) };
        let (index, _) = parse_key(&key)?;
        let mut entries = self.read(index..=index, usize::MAX)?;
        Ok(entries.pop())
    }

    /// Entries of the range, in order, until they are `size_max` bytes together; at least one if there is one.
    fn read(&self, range: impl RangeBounds<u64>, size_max: usize) -> io::Result<Vec<Entry>> {
        let Some((from, to)) = key_range(&range) else { return Ok(Vec::new()) };
        let mut entries = Vec::new();
        let (mut size, mut bytes, mut expected) = (0, Vec::new(), 0_u32);
        let (mut items, mut first_chunk) = (self.log.range(from..to), IVec::default());
        while size < size_max
            && let Some(item) = items.next()
        {
            let (found, value) = item.map_err(failed)?;
            let (index, number) = parse_key(&found)?;
            if expected == 0 {
                if let Some((entry, entry_size)) = self.decoded.lock().get(index, &value) {
                    size += entry_size;
                    entries.push(entry);
                    items = self.log.range(key(index + 1, 0)..to);
                    continue;
                }
                first_chunk = value.clone();
            }
            let chunk: Chunk = CHUNK.open(&value).map_err(corrupt)?;
            if (chunk.index, chunk.number) != (index, number) || number != expected {
                return Err(io::Error::other(format!(
                    "chunk {number} of entry {index} is misplaced"
                )));
            }
            bytes.extend_from_slice(&chunk.bytes);
            expected += 1;
            if expected < chunk.count {
                continue;
            }
            let Frozen::<Entry>(entry) =
                codec::decode("entry of the metadata log", &bytes, ENTRY_SIZE_MAX)
                    .map_err(corrupt)?;
            if entry.log_id.index != index {
                return Err(io::Error::other(format!("entry {index} is misplaced")));
            }
            if chunk.count > 1 {
                self.decoded.lock().insert(&first_chunk, entry.clone(), bytes.len());
            }
            size += bytes.len();
            entries.push(entry);
            bytes.clear();
            expected = 0;
        }
        if expected != 0 {
            return Err(io::Error::other("the last entry of the metadata log is incomplete"));
        }
        Ok(entries)
    }

    /// Removes entries of the range, from the front, in steps of so many keys: a crash may come between two.
    fn remove(&self, range: impl RangeBounds<u64>, keys_max: usize) -> io::Result<()> {
        let Some((from, to)) = key_range(&range) else { return Ok(()) };
        let keys = self.log.range(from..to).map(|item| Ok(item?.0));
        let keys = keys.collect::<Result<Vec<_>, _>>().map_err(failed)?;
        for keys in keys.chunks(keys_max) {
            let mut batch = Batch::default();
            keys.iter().for_each(|key| batch.remove(key));
            self.log.apply_batch(batch).map_err(failed)?;
        }
        Ok(())
    }

    fn write_state<T: Freeze>(&self, key: &[u8], value: &T) -> io::Result<()> {
        self.state.insert(key, STATE.seal(&value.freeze())).map_err(failed)?;
        Ok(())
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        self.shared.read(range, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.shared.read(start..end, READ_SIZE_MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.cached.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let last_purged_log_id = self.shared.cached.lock().purged;
        let last = self.shared.last_entry()?.map(|entry| entry.log_id());
        Ok(LogState { last_purged_log_id, last_log_id: last.or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.shared.write_state(VOTE, vote)?;
        if self.has_voted_for(vote) {
            // Only the mark that the candidate won is new. Raft's safety does not rest on it.
            self.shared.sync.wake(Waiter::Nobody);
        } else if !mutated!(SkipVoteSync) {
            self.shared.backoff.measure(self.shared.sync.synced()).await?;
        }
        self.shared.cached.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match &committed {
            Some(committed) => self.shared.write_state(COMMITTED, committed)?,
            None => self.shared.state.remove(COMMITTED).map_err(failed)?,
        }
        self.shared.cached.lock().committed = committed;
        self.shared.backoff.on_commit();
        // Not waited for: entries are durable on a quorum before they are committed, and that is what counts.
        self.shared.sync.wake(Waiter::Nobody);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.cached.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = Batch::default();
        let mut size = 0;
        self.shared.decoded.lock().trim();
        for entry in entries {
            let chunks = chunks(&entry);
            let entry_size: usize = chunks.iter().map(|(_, value)| value.len()).sum();
            if let [(_, first_chunk), _, ..] = &chunks[..] {
                self.shared.decoded.lock().insert(first_chunk, entry, entry_size);
            }
            size += entry_size as u64;
            chunks.into_iter().for_each(|(key, value)| batch.insert(&key, value));
        }
        self.shared.appended.fetch_add(size, Ordering::Relaxed);
        self.shared.log.apply_batch(batch).map_err(failed)?;
        self.shared.sync.wake(Waiter::Append(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let first = last_log_id.map_or(0, |last| last.index + 1);
        // In one step: half an entry at the end is damage.
        self.shared.remove(first.., usize::MAX)?;
        self.shared.sync.synced().await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        // The mark first: entries below it are removed again at the next start if a crash comes between.
        self.shared.write_state(PURGED, &log_id)?;
        self.shared.cached.lock().purged = Some(log_id);
        self.shared.remove(..=log_id.index, PURGE_STEP)?;
        self.shared.sync.wake(Waiter::Nobody);
        Ok(())
    }
}

type Key = [u8; 12];

fn key(index: u64, chunk: u32) -> Key {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&index.to_be_bytes());
    key[8..].copy_from_slice(&chunk.to_be_bytes());
    key
}

fn parse_key(key: &IVec) -> io::Result<(u64, u32)> {
    let key: Key = key
        .as_ref()
        .try_into()
        .map_err(|_| io::Error::other("a key of the metadata log is malformed"))?;
    let [a, b, c, d, e, f, g, h, i, j, k, l] = key;
    Ok((u64::from_be_bytes([a, b, c, d, e, f, g, h]), u32::from_be_bytes([i, j, k, l])))
}

/// First key of the range and first key after it; `None` when it is empty.
fn key_range(range: &impl RangeBounds<u64>) -> Option<(Key, Key)> {
    let from = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(index) => index.saturating_add(1),
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (from < to).then(|| (key(from, 0), key(to, 0)))
}

fn chunks(entry: &Entry) -> Vec<(Key, Vec<u8>)> {
    let bytes = codec::encode(&entry.freeze());
    let index = entry.log_id.index;
    let pieces = bytes.chunks(CHUNK_SIZE);
    let count = u32::try_from(pieces.len()).expect("an entry is far below 2^32 chunks");
    (0..count)
        .zip(pieces)
        .map(|(number, piece)| {
            let chunk = Chunk { index, number, count, bytes: piece.to_owned() };
            (key(index, number), CHUNK.seal(&chunk))
        })
        .collect()
}

fn read_state<T: Freeze>(state: &Tree, key: &[u8]) -> io::Result<Option<T>> {
    match state.get(key).map_err(failed)? {
        Some(bytes) => STATE.open(&bytes).map(|Frozen(value)| Some(value)).map_err(corrupt),
        None => Ok(None),
    }
}

fn failed(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}

fn corrupt(error: codec::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
