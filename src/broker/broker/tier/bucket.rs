//! Requests to the tiered storage bucket, with metrics, rate limits and verification of the data.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Error, Result};
use crate::metadata::tier::{Kind, ObjectId, Part};
use crate::net::bucket::{self, Entry, Location, Store};
use crate::record::batches;
use crate::storage::remote::{Corrupt, Folder, Index, List, Object, object_name};
use crate::types::probes::regressed;
use crate::types::{Offset, tasks, time};

/// An upload is read back in pieces of this size.
const READ_BACK_SIZE: usize = 8 << 20;
const CORRUPT_READS: usize = 3;
/// The most objects in one delete request, which is S3's limit.
const DELETIONS_MAX: usize = 1000;
pub(super) const OPERATIONS: [&str; 4] = ["put", "get", "list", "delete"];

pub struct Bucket {
    store: Arc<dyn Store>,
    pub(super) location: Location,
    /// The number of requests of each kind, in the order of [`OPERATIONS`].
    pub(super) requests: [AtomicU64; 4],
    pub(super) failures: [AtomicU64; 4],
    pub(super) uploaded_bytes: AtomicU64,
    pub(super) downloaded_bytes: AtomicU64,
    pub(super) deleted_objects: AtomicU64,
    pub(super) copy_pace: Pace,
    pub(super) fetch_pace: Pace,
}

/// A rate limiter for bucket transfers. It holds the time at which the next transfer may start.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    /// Waits until the rate limit allows a transfer of `size` bytes. A changed rate takes effect within one transfer.
    pub(super) async fn admit(&self, size: usize, bytes_per_second: impl Fn() -> u64) {
        loop {
            let (now, rate) = (time::now(), bytes_per_second());
            let wait = {
                let mut free_at = self.0.lock();
                let is_limited = rate < i64::MAX.cast_unsigned();
                match free_at.filter(|at| *at > now && is_limited) {
                    Some(at) => at - now,
                    None => {
                        let micros = size as u64 * 1_000_000 / rate.max(1);
                        *free_at = Some(now + Duration::from_micros(micros));
                        return;
                    }
                }
            };
            tasks::sleep(wait.min(Duration::from_secs(1))).await;
        }
    }
}

/// An object of a partition, as found in a listing of the bucket.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) id: ObjectId,
    /// The full name of the object in the bucket.
    pub(super) name: String,
    pub(super) size: u64,
    /// False if the object is the leftover of an unfinished write.
    pub(super) is_whole: bool,
}

pub(super) fn corrupt(name: &str) -> impl FnOnce(Corrupt) -> Error {
    move |reason| Error::Corrupt { name: name.to_owned(), reason: reason.to_string() }
}

/// The objects among the `entries` of a partition's `folder`, or of its subfolder `inner`, which ends with a slash.
pub(super) fn objects_among(entries: Vec<Entry>, folder: Folder, inner: &str) -> Vec<Listed> {
    let identify = |Entry { name, size, .. }| {
        let (id, is_whole) = folder.identify(&format!("{inner}{name}"))?;
        Some(Listed { id, name: format!("{folder}/{inner}{name}"), size, is_whole })
    };
    entries.into_iter().filter_map(identify).collect()
}

impl Bucket {
    pub fn open(location: &Location) -> std::result::Result<Self, String> {
        Ok(Self {
            store: location.open()?,
            location: location.clone(),
            requests: Default::default(),
            failures: Default::default(),
            uploaded_bytes: AtomicU64::new(0),
            downloaded_bytes: AtomicU64::new(0),
            deleted_objects: AtomicU64::new(0),
            copy_pace: Pace::default(),
            fetch_pace: Pace::default(),
        })
    }

    fn note(&self, operation: usize, name: &str, error: Option<&bucket::Error>) -> Result<()> {
        self.requests[operation].fetch_add(1, Ordering::Relaxed);
        let Some(error) = error else { return Ok(()) };
        self.failures[operation].fetch_add(1, Ordering::Relaxed);
        Err(match error {
            bucket::Error::Missing => Error::Missing(name.to_owned()),
            bucket::Error::Failed(reason) => Error::Failed(format!(
                "a {} request to {} failed: {reason}",
                OPERATIONS[operation].to_uppercase(),
                self.location
            )),
        })
    }

    /// Uploads an object and verifies it by reading it back, because local records are deleted once it is uploaded.
    pub(super) async fn put(&self, mark: Option<&str>, name: &str, bytes: Bytes) -> Result<()> {
        let stored = match mark.filter(|_| !regressed!(CommitUnmarkedObjects)) {
            Some(mark) => self.store.put_beside(mark, name, bytes.clone()),
            None => self.store.put(name, bytes.clone()),
        };
        self.note(0, name, stored.await.as_ref().err())?;
        self.uploaded_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let mut position = 0;
        for piece in bytes.chunks(READ_BACK_SIZE).filter(|_| !regressed!(TrustUploads)) {
            let end = position + piece.len() as u64;
            if self.get(name, Some(position..end)).await? != piece {
                let reason = "it differs from what was just uploaded".to_owned();
                return Err(Error::Corrupt { name: name.to_owned(), reason });
            }
            position = end;
        }
        Ok(())
    }

    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let answer = self.store.get(name, range).await;
        self.note(1, name, answer.as_ref().err())?;
        let bytes = answer.unwrap_or_default();
        self.downloaded_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes)
    }

    pub async fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        self.list_beside(None, folder).await
    }

    pub(super) async fn list_beside(&self, mark: Option<&str>, folder: &str) -> Result<Vec<Entry>> {
        let answer = mark
            .map_or_else(|| self.store.list(folder), |it| self.store.list_beside(it, folder))
            .await;
        self.note(2, folder, answer.as_ref().err()).map(|()| answer.unwrap_or_default())
    }

    pub async fn delete(&self, names: &[String]) -> Result<()> {
        for names in names.chunks(DELETIONS_MAX) {
            self.note(3, &names[0], self.store.delete(names).await.as_ref().err())?;
            self.deleted_objects.fetch_add(names.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Lists the objects in a partition's folder in the bucket, or only in its subfolder `only`. Names that are not
    /// valid object names are left out.
    pub(super) async fn list_objects(
        &self,
        folder: Folder,
        only: Option<&str>,
    ) -> Result<Vec<Listed>> {
        let inner = only.map(|it| format!("{it}/")).unwrap_or_default();
        let listed = self.list(format!("{folder}/{inner}").trim_end_matches('/')).await?;
        Ok(objects_among(listed, folder, &inner))
    }

    /// Downloads an object and decodes it with `open`. Reports it as corrupt only if repeated reads give the same
    /// invalid bytes, because a repair must not overwrite a sound object.
    pub(super) async fn read<T>(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        open: impl Fn(Bytes) -> std::result::Result<T, Corrupt>,
    ) -> Result<T> {
        let (mut first, mut reads) = (None, 0);
        loop {
            let bytes = self.get(name, range.clone()).await?;
            let reason = match open(bytes.clone()) {
                Ok(opened) => return Ok(opened),
                Err(reason) => reason,
            };
            reads += 1;
            if *first.get_or_insert_with(|| bytes.clone()) != bytes {
                return Err(Error::Failed(format!(
                    "{name} is damaged on its way from the bucket: {reason}"
                )));
            } else if reads == CORRUPT_READS {
                return Err(corrupt(name)(reason));
            }
        }
    }

    pub(super) async fn read_list(&self, part: &Part, partition: i32) -> Result<List> {
        let name = object_name(&part.id, partition);
        self.read(&name, None, |bytes| List::of(part, &bytes)).await
    }

    pub(super) async fn read_index(&self, part: &Part, partition: i32) -> Result<Index> {
        let name = object_name(&part.id, partition);
        self.read(&name, Some(Index::range(part)), |bytes| Index::of(part, &bytes)).await
    }

    pub async fn read_object(&self, part: &Part, partition: i32) -> Result<Object> {
        let name = object_name(&part.id, partition);
        self.read(&name, None, |bytes| Object::of(part, bytes)).await
    }

    /// Reads the batch that holds `offset`, or else the next batch, from tiered storage. `part` is a data object, or an
    /// object list that is searched for one.
    pub(super) async fn read_batch(
        &self,
        mut part: Part,
        partition: i32,
        offset: Offset,
    ) -> Result<Option<Vec<u8>>> {
        while part.id.kind != Kind::Data {
            match self.read_list(&part, partition).await?.find(offset) {
                Some(child) => part = *child,
                None => return Ok(None),
            }
        }
        let (index, name) =
            (self.read_index(&part, partition).await?, object_name(&part.id, partition));
        let Some(block) = index.blocks.get(index.position(offset)) else { return Ok(None) };
        let bytes =
            self.get(&name, Some(block.range().start as u64..block.range().end as u64)).await?;
        let bytes = block.open(&bytes).map_err(corrupt(&name))?;
        let found = batches(&bytes).flatten().find(|it| it.header.next_offset() > offset);
        Ok(found.map(|it| it.bytes.to_vec()))
    }

    /// Returns `root`, a partition's top-level object list, and everything that it refers to: its nested lists and all
    /// data objects.
    pub async fn read_closure(&self, root: &Part, partition: i32) -> Result<Vec<Part>> {
        let (mut parts, mut next) = (vec![*root], 0);
        while let Some(part) = parts.get(next).copied() {
            if part.id.kind != Kind::Data {
                parts.extend(self.read_list(&part, partition).await?.parts);
            }
            next += 1;
        }
        Ok(parts)
    }
}
