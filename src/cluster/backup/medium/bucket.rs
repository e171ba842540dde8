//! A backup in a bucket. Objects cannot grow, so data files are collected in memory and uploaded in the background.
//!
//! Invariant: uploads need no lock, because each run numbers its data files from a random start. Every other change to the
//! bucket runs under [`Lease::guard`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::lease::Lease;
use super::{Access, DATA, Error, Medium, Result, read_error};
use crate::backup::buffers::Buffers;
use crate::net::bucket::{self, Bucket, BucketSettings, Interrupt, Pending};
use crate::types::random;

/// The most uploads in flight. At this limit, appends wait.
const UPLOADS_MAX: usize = 16;
/// The bytes that one GET request fetches. A reader holds two such ranges in memory.
const READ_SIZE: u64 = 8 << 20;
/// The most objects that are deleted after one check that the lock is still held.
const DELETED_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct InBucket {
    url: PathBuf,
    bucket: Arc<Bucket>,
    lease: Option<Lease>,
    buffers: Buffers,
    writing: RefCell<Writing>,
    /// The cached sizes of the data files, from one listing of the bucket.
    sizes: RefCell<Option<BTreeMap<String, u64>>>,
}

#[derive(Debug, Default)]
struct Writing {
    collected: BTreeMap<String, Vec<u8>>,
    collected_size: usize,
    /// The uploads in flight, oldest first, each with its object name and size.
    uploads: VecDeque<(Pending<()>, String, usize)>,
}

fn to_io(error: bucket::Error) -> io::Error {
    match error {
        bucket::Error::Missing => ErrorKind::NotFound.into(),
        bucket::Error::Failed(text) => io::Error::new(ErrorKind::NotConnected, text),
    }
}

impl InBucket {
    pub(super) fn open(settings: &BucketSettings, interrupt: &Interrupt) -> Result<Self> {
        Ok(Self {
            url: settings.url.to_string().into(),
            bucket: Arc::new(Bucket::open(settings, interrupt.clone()).map_err(Error::Refused)?),
            lease: None,
            buffers: Buffers::FULL,
            writing: RefCell::default(),
            sizes: RefCell::default(),
        })
    }

    fn failed(&self, verb: &str, name: &str, error: bucket::Error) -> Error {
        let path = if name.is_empty() { self.url.clone() } else { self.url.join(name) };
        Error::io(verb, &path)(to_io(error))
    }

    fn lease(&self) -> Result<&Lease> {
        self.lease
            .as_ref()
            .ok_or_else(|| Error::Refused(format!("{} is not locked", self.url.display())))
    }

    fn upload(&self, writing: &mut Writing, name: &str) -> Result<()> {
        let Some((name, bytes)) = writing.collected.remove_entry(name) else { return Ok(()) };
        let (size, object) = (bytes.len(), name.clone());
        writing.collected_size -= size;
        while writing.uploads.len() >= UPLOADS_MAX
            || writing.uploads.iter().map(|it| it.2).sum::<usize>() >= self.buffers.stage_size
        {
            self.await_upload(writing)?;
        }
        let upload = self.bucket.start(async move |it| it.put(&object, bytes.into()).await);
        writing.uploads.push_back((upload, name, size));
        Ok(())
    }

    fn await_upload(&self, writing: &mut Writing) -> Result<()> {
        let Some((upload, name, _)) = writing.uploads.pop_front() else { return Ok(()) };
        upload.wait().map_err(|error| self.failed("write", &name, error))
    }
}

impl Medium for InBucket {
    fn root(&self) -> &Path {
        &self.url
    }

    fn lock(&mut self, access: Access) -> Result<()> {
        self.lease = Lease::take(&self.bucket, &self.url, access).map_err(Error::Refused)?;
        Ok(())
    }

    fn names(&self, folder: &str) -> Result<BTreeSet<String>> {
        let listed = folder.to_owned();
        let names = self.bucket.start(async move |it| it.children(&listed).await).wait();
        names.map(BTreeSet::from_iter).map_err(|error| self.failed("list", folder, error))
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        let object = name.to_owned();
        let bytes = self.bucket.start(async move |it| it.get(&object, None).await).wait();
        bytes.map(Into::into).map_err(|error| read_error(&self.url.join(name), to_io(error)))
    }

    fn replace(&self, name: &str, _: &str, bytes: Vec<u8>) -> Result<()> {
        let object = name.to_owned();
        let written = self.lease()?.guard(async move |it| it.put(&object, bytes.into()).await);
        written.map_err(|error| self.failed("write", name, error))
    }

    fn remove(&self, folder: &str, names: &[String]) -> Result<()> {
        for names in names.chunks(DELETED_MAX) {
            let objects: Vec<_> = names.iter().map(|name| format!("{folder}/{name}")).collect();
            let deleted = self.lease()?.guard(async move |it| it.delete(&objects).await);
            deleted.map_err(|error| self.failed("remove objects in", folder, error))?;
            self.sizes.take();
        }
        Ok(())
    }

    fn size(&self, name: &str) -> Result<Option<u64>> {
        let mut sizes = self.sizes.borrow_mut();
        if sizes.is_none() {
            let found = self.bucket.start(async |it| it.list(DATA).await).wait();
            let found = found.map_err(|error| self.failed("list", DATA, error))?.into_iter();
            *sizes = Some(found.map(|it| (format!("{DATA}/{}", it.name), it.size)).collect());
        }
        Ok(sizes.as_ref().and_then(|sizes| sizes.get(name).copied()))
    }

    fn open(&self, name: &str) -> Result<(Box<dyn Read>, u64)> {
        let missing = || read_error(&self.url.join(name), ErrorKind::NotFound.into());
        let size = self.size(name)?.ok_or_else(missing)?;
        let (bucket, name) = (self.bucket.clone(), name.to_owned());
        let mut reader =
            Reader { bucket, name, size, requested: 0, part: Bytes::new(), next: None };
        reader.request_next();
        Ok((Box::new(reader), size))
    }

    fn first_number(&self) -> u32 {
        u32::try_from(random::seed() >> 33).unwrap_or(0)
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let writing = &mut *self.writing.borrow_mut();
        let file = writing.collected.entry(name.to_owned()).or_default();
        // Spare capacity would double the memory, and count against a limit on data.
        file.reserve_exact(bytes.len());
        file.extend_from_slice(bytes);
        writing.collected_size += bytes.len();
        if file.len() >= self.buffers.object_size() {
            self.upload(writing, name)?;
        }
        let collected_max = self.buffers.stage_size;
        if writing.collected_size > collected_max {
            let sizes = writing.collected.iter().map(|(name, it)| (it.len(), name.clone()));
            let mut by_size: BTreeSet<_> = sizes.collect();
            while writing.collected_size > collected_max / 2
                && let Some((_, largest)) = by_size.pop_last()
            {
                self.upload(writing, &largest)?;
            }
        }
        Ok(())
    }

    fn takes_more(&self, name: &str, _: u64) -> bool {
        self.writing.borrow().collected.contains_key(name)
    }

    fn set_buffers(&mut self, buffers: Buffers) {
        self.buffers = buffers;
    }

    fn has_late_writes(&self) -> bool {
        true
    }

    fn end_appends(&self, needed: &[String]) -> Result<()> {
        let mut writing = self.writing.take();
        self.sizes.take();
        needed.iter().try_for_each(|name| self.upload(&mut writing, name))?;
        // Without a generation to complete, the uploads are abandoned.
        while !writing.uploads.is_empty() && !needed.is_empty() {
            self.await_upload(&mut writing)?;
        }
        Ok(())
    }
}

/// Reads an object in ranges, and prefetches the next range.
struct Reader {
    bucket: Arc<Bucket>,
    name: String,
    size: u64,
    requested: u64,
    part: Bytes,
    next: Option<Pending<Bytes>>,
}

impl Reader {
    fn request_next(&mut self) {
        let (name, range) =
            (self.name.clone(), self.requested..self.size.min(self.requested + READ_SIZE));
        self.requested = range.end;
        self.next = (!range.is_empty())
            .then(|| self.bucket.start(async move |it| it.get(&name, Some(range)).await));
    }
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Some(next) = self.next.take_if(|_| self.part.is_empty()) {
            self.part = next.wait().map_err(to_io)?;
            self.request_next();
        }
        let size = into.len().min(self.part.len());
        self.part.copy_to_slice(&mut into[..size]);
        Ok(size)
    }
}
