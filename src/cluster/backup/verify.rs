//! Reads a backup without a cluster: lists its generations, and checks every byte of them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::io::Read;
use std::path::PathBuf;

use serde::Serialize;

use super::check::check_object;
use super::manifest::{DataFile, Summary, format_checksum};
use super::medium::{Location, read_error};
use super::store::Store;
use super::{Error, Observer, Result};
use crate::record::{Batch, BatchHeader, HEADER_SIZE, STORED_SIZE_MAX};
use crate::types::xxh3::Xxh3;

/// Reads the batches of one data file and checks them.
pub(super) struct FileReader {
    path: PathBuf,
    input: Box<dyn Read>,
    left: u64,
    hasher: Box<Xxh3>,
    checksum: String,
}

impl FileReader {
    pub(super) fn open(store: &Store, file: &DataFile) -> Result<Self> {
        let path = store.path(file);
        let (input, size) = store.open_file(file)?;
        if size != file.size && !file.is_prefix {
            return Err(Error::damaged(&path, format!("it has {size} bytes, not {}", file.size)));
        }
        let checksum = file.checksum.clone();
        Ok(Self { path, input, left: file.size, hasher: Box::default(), checksum })
    }

    /// The checksum of the batches that have been read so far.
    pub(super) fn checksum(&self) -> String {
        format_checksum(self.hasher.finish())
    }

    /// Reads and verifies the next batch. Returns `None` at the end of the file, once the file's
    /// checksum has matched.
    pub(super) fn next_batch(&mut self) -> Result<Option<(BatchHeader, Vec<u8>)>> {
        let path = &self.path;
        if self.left == 0 {
            return match self.checksum() == self.checksum {
                true => Ok(None),
                false => Err(Error::damaged(path, "its checksum does not match")),
            };
        }
        let mut start = [0; HEADER_SIZE];
        self.input.read_exact(&mut start).map_err(|error| read_error(path, error))?;
        let header = BatchHeader::parse(&start).map_err(|error| Error::damaged(path, error))?;
        if header.size > STORED_SIZE_MAX || header.size as u64 > self.left {
            return Err(Error::damaged(path, "a batch has an impossible length"));
        }
        // Without optimisation, `resize` would write one byte at a time.
        let mut bytes = vec![0; header.size];
        bytes[..HEADER_SIZE].copy_from_slice(&start);
        self.input.read_exact(&mut bytes[HEADER_SIZE..]).map_err(|it| read_error(path, it))?;
        Batch { header, bytes: &bytes }.check_crc().map_err(|error| Error::damaged(path, error))?;
        self.hasher.write(&bytes);
        self.left -= header.size as u64;
        Ok(Some((header, bytes)))
    }
}

/// Reads and verifies a whole data file. Returns the size of its largest batch.
pub(super) fn check_file(store: &Store, file: &DataFile, observer: &dyn Observer) -> Result<usize> {
    let (mut reader, mut largest) = (FileReader::open(store, file)?, 0);
    while let Some((header, _)) = reader.next_batch()? {
        observer.advance(header.size as u64);
        largest = largest.max(header.size);
    }
    Ok(largest)
}

#[derive(Debug, Default, Serialize)]
pub struct Listing {
    /// The backups (generations) whose manifest is readable, oldest first.
    pub generations: Vec<Summary>,
    pub problems: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct Verification {
    pub intact: Vec<u32>,
    pub damaged: Vec<u32>,
    /// The generation numbers of the backups that are not damaged, but lack data that could not be read when they were
    /// taken.
    pub incomplete: Vec<u32>,
    pub files: usize,
    pub size: u64,
    pub problems: Vec<String>,
}

/// Appends a `Damaged` error to `problems` and returns `Ok(None)`. Other errors
/// are returned unchanged.
fn note<T>(result: Result<T>, problems: &mut Vec<String>) -> Result<Option<T>> {
    match result {
        Err(Error::Damaged(problem)) => {
            problems.push(problem);
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Lists the generations of a backup. Reads only the manifests, and does not verify the data.
pub fn list(location: &Location) -> Result<Listing> {
    let mut listing = Listing::default();
    let Some(store) = note(Store::open(location), &mut listing.problems)? else {
        return Ok(listing);
    };
    for generation in store.generations() {
        let manifest = note(store.manifest(*generation), &mut listing.problems)?;
        listing.generations.extend(manifest.map(|manifest| manifest.summary()));
    }
    if !listing.problems.is_empty() {
        store.check_not_pruned()?;
    }
    Ok(listing)
}

/// Verifies all data of one generation, or of all if `generation` is `None`. A file that several
/// generations share is read once.
pub fn verify(
    location: &Location,
    generation: Option<u32>,
    observer: &dyn Observer,
) -> Result<Verification> {
    let mut found = Verification::default();
    let Some(store) = note(Store::open(location), &mut found.problems)? else { return Ok(found) };
    let Some(chosen) = note(store.choose(generation), &mut found.problems)? else {
        return Ok(found);
    };
    let wanted = store.generations().iter().filter(|it| generation.is_none() || **it == chosen);
    let (mut seen, mut bad) = (BTreeSet::new(), BTreeSet::new());
    // Whether each is intact.
    let mut objects = BTreeMap::new();
    observer.begin("verified", None);
    for &generation in wanted {
        let manifest = note(store.manifest(generation), &mut found.problems)?;
        let mut is_intact = manifest.is_some();
        for file in manifest.iter().flat_map(|manifest| manifest.files()) {
            let id = (file.generation, file.number, file.checksum.clone());
            if seen.insert(id.clone()) {
                found.size += file.size;
                if note(check_file(&store, file, observer), &mut found.problems)?.is_none() {
                    bad.insert(id.clone());
                }
            }
            is_intact &= !bad.contains(&id);
        }
        let roots = Vec::from_iter(manifest.iter().flat_map(|manifest| manifest.roots()));
        if !roots.is_empty() {
            for ((number, _), parts) in roots.iter().zip(store.objects()?.find(roots.clone())?) {
                let parts = note(parts, &mut found.problems)?;
                is_intact &= parts.is_some();
                for part in parts.into_iter().flatten() {
                    if let Entry::Vacant(entry) = objects.entry(part.id) {
                        found.size += part.size;
                        entry.insert(
                            note(
                                check_object(&store, part, *number, observer),
                                &mut found.problems,
                            )?
                            .is_some(),
                        );
                    }
                    is_intact &= objects[&part.id];
                }
            }
        }
        let omission = manifest.and_then(|it| it.omission());
        match (is_intact, &omission) {
            (true, None) => found.intact.push(generation),
            (true, Some(_)) => found.incomplete.push(generation),
            (false, _) => found.damaged.push(generation),
        }
        found.problems.extend(omission);
    }
    let mut told = BTreeSet::new();
    found.problems.retain(|it| told.insert(it.clone()));
    found.files = seen.len() + objects.len();
    if !found.problems.is_empty() {
        store.check_not_pruned()?;
    }
    Ok(found)
}
