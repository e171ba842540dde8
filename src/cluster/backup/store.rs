//! The files of a backup, in a directory or a bucket: their names, and the order of writes.
//!
//! ```text
//! kontiki-backup    the index; replaced last, atomically
//! manifest-N        generation N
//! manifest-N.new    in a bucket: the manifest may still arrive, so no other backup takes its number
//! data/N/M.log      batches that generation N copied; later generations refer to them
//! pins/             scheduled backups only: protects the tiered objects that they refer to from deletion
//! lock, locks/      exclusive for a backup, shared for readers
//! ```
//! Every path is built from numbers, never from a name. Only files with these names are ever removed.
//!
//! A manifest appears atomically, after its data is durable. So one that is newer than the index is a complete generation,
//! whether a backup died before it replaced the index or an old index was put back.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use super::buffers::Buffers;
use super::manifest::{self, DataFile, Index, Manifest};
use super::medium::{Access, DATA, LOCK_NAMES, Location, Medium};
use super::objects::Objects;
use super::{Error, Result, scheduled};
use crate::storage::remote::{PINS, PinName};
use crate::types::time;

pub(super) const INDEX: &str = "kontiki-backup";
/// How long to wait for the lock while a scheduled backup holds it.
pub(super) const PATIENCE: Duration = Duration::from_mins(1);
const LOCK_POLL: Duration = Duration::from_millis(100);
const NEW_INDEX: &str = "kontiki-backup.new";
const NEW_MANIFEST: &str = "manifest.new";
const MANIFEST_PREFIX: &str = "manifest-";
const CLAIM_SUFFIX: &str = ".new";
const REPAIR_ADVICE: &str = "`kontiki backup repair` rebuilds this index";

#[derive(Debug, Serialize)]
pub struct Repair {
    /// The backup generations that the rebuilt index file lists.
    pub generations: Vec<u32>,
    /// True if the backup's index file needed repair: it was missing, damaged or different from the rebuilt one.
    pub needed: bool,
    /// True if the backup's index file was rewritten; false in a dry run, or if no repair was needed.
    pub repaired: bool,
    pub warnings: Vec<String>,
}

/// An open, locked backup location, through which its index, manifests and data files are read and written.
#[derive(Debug)]
pub(super) struct Store {
    location: Location,
    medium: Box<dyn Medium>,
    objects: OnceCell<Objects>,
    index: Index,
    /// The number of the next generation. It is above every number in the index or in a manifest's file name, so that no
    /// manifest is overwritten.
    next_generation: u32,
    /// The backup generations whose manifest files existed when the store was opened.
    present: BTreeSet<u32>,
    /// The number of the next data file. `None` until the backup being written has its first file.
    next_number: Cell<Option<u32>>,
}

impl Store {
    /// Opens a backup for reading. Works on read-only media.
    pub(super) fn open(location: &Location) -> Result<Self> {
        Self::open_for(location, None, PATIENCE)
    }

    /// Opens a backup for reading. If `location` is a tiered storage bucket, it opens the scheduled backups in it,
    /// preferring those of a cluster other than `target`. Waits up to `patience` while a scheduled backup is being written.
    pub(super) fn open_for(
        location: &Location,
        target: Option<&str>,
        patience: Duration,
    ) -> Result<Self> {
        let mut store = Self::new(location)?;
        let (names, root) = (store.medium.names("")?, store.medium.root());
        if !names.contains(INDEX) {
            if names.iter().any(|name| manifest_number(name).is_some()) {
                return Err(missing_index(root));
            }
            return match scheduled::find(location, &*store.medium, &names, target)? {
                Some(found) => Self::open_for(&found, None, patience),
                None => Err(Error::Refused(format!("{} is not a Kontiki backup", root.display()))),
            };
        }
        store.lock(Access::Read, if names.contains(PINS) { patience } else { Duration::ZERO })?;
        Ok(store)
    }

    pub(super) fn set_buffers(&mut self, buffers: Buffers) {
        self.medium.set_buffers(buffers);
    }

    /// Releases the backup's shared (read) lock and reopens the store with the exclusive (write) lock.
    pub(super) fn into_writer(self) -> Result<Self> {
        let mut store = Self::new(&self.location)?;
        drop(self);
        store.lock(Access::Write, if store.is_scheduled()? { PATIENCE } else { Duration::ZERO })?;
        Ok(store)
    }

    /// Waits up to `patience` for the backup location's lock, then reads its index (the list of backup generations).
    fn lock(&mut self, access: Access, patience: Duration) -> Result<()> {
        let deadline = time::now() + patience;
        while let Err(error) = self.medium.lock(access) {
            // The listing fails after a signal.
            if time::now() >= deadline || self.medium.names("").is_err() {
                return Err(error);
            }
            std::thread::sleep(LOCK_POLL);
        }
        self.index = self.read_index()?;
        self.catch_up().map(drop)
    }

    fn new(location: &Location) -> Result<Self> {
        let (medium, next_number) = (location.open()?, Cell::new(None));
        Ok(Self {
            location: location.clone(),
            medium,
            objects: OnceCell::new(),
            index: Index::default(),
            next_generation: 1,
            present: BTreeSet::new(),
            next_number,
        })
    }

    /// Adds to the in-memory index (the list of backup generations) the newer generations that have a manifest but are
    /// not listed yet. Returns true if there were any.
    fn catch_up(&mut self) -> Result<bool> {
        let names = self.medium.names("")?;
        let present: BTreeSet<_> = names.iter().filter_map(|name| manifest_number(name)).collect();
        self.present.clone_from(&present);
        let indexed = self.generations().last().copied().unwrap_or(0);
        self.next_generation =
            present.iter().copied().chain(claims(&names)).fold(indexed, u32::max).saturating_add(1);
        let mut newer = Vec::new();
        for generation in present.iter().copied().filter(|it| *it > indexed) {
            newer.extend(self.find_manifest(generation)?.map(|_| generation));
        }
        if newer.is_empty() {
            return Ok(false);
        }
        // The runs that the index has missed may have pruned.
        self.index.generations.retain(|it| present.contains(it));
        self.index.generations.extend(newer);
        Ok(true)
    }

    /// Opens a backup to write a new generation of cluster `cluster_id`. Removes the files that an interrupted backup left.
    pub(super) fn open_to_write(location: &Location, cluster_id: &str) -> Result<Self> {
        let mut store = Self::new(location)?;
        let (names, dir) = (store.medium.names("")?, store.medium.root().to_owned());
        let own = || LOCK_NAMES.into_iter().chain([NEW_INDEX, "lost+found"]);
        if names.contains(INDEX) {
            store.read_index()?;
        } else if names.iter().any(|name| manifest_number(name).is_some()) {
            return Err(missing_index(&dir));
        } else if let Some(name) = names.iter().find(|name| own().all(|it| it != *name)) {
            return Err(Error::Refused(format!(
                "{} has no backup index and is not empty (it contains {name:?}); use an empty directory or prefix",
                dir.display()
            )));
        }
        store.medium.lock(Access::Write)?;
        if store.medium.names("")?.contains(INDEX) {
            store.index = store.read_index()?;
        }
        let is_stale = store.catch_up()?;
        if store.index.generations.is_empty() {
            store.write_index(Index {
                cluster_id: cluster_id.to_owned(),
                generations: Vec::new(),
            })?;
            store.medium.sync_root();
        } else if store.index.cluster_id != cluster_id {
            return Err(Error::Refused(format!(
                "{} holds backups of cluster {}, and this is cluster {cluster_id}; use another directory",
                dir.display(),
                store.index.cluster_id
            )));
        }
        if is_stale {
            store.write_index(store.index.clone())?;
        }
        store.discard_unfinished()?;
        Ok(store)
    }

    /// Fails if generations were removed since the store was opened. Call it before reporting damage: a reader of a bucket
    /// may hold no lock, so a concurrent backup can prune the files that it reads.
    pub(super) fn check_not_pruned(&self) -> Result<()> {
        if self.present.is_subset(&self.manifests()?) {
            return Ok(());
        }
        let root = self.medium.root().display();
        Err(Error::Refused(format!(
            "generations were removed from {root} while they were read; try again"
        )))
    }

    /// Replaces a `Damaged` error by advice to retry if another process removed backup generations during the read.
    /// Other errors are unchanged.
    pub(super) fn explain(&self, error: Error) -> Error {
        match error {
            Error::Damaged(_) => self.check_not_pruned().err().unwrap_or(error),
            other => other,
        }
    }

    /// The objects of the tiered storage bucket that contains this scheduled backup.
    pub(super) fn objects(&self) -> Result<&Objects> {
        if let Some(objects) = self.objects.get() {
            return Ok(objects);
        }
        let Some((bucket, _)) = self.location.parent().and_then(|(cluster, _)| cluster.parent())
        else {
            return Err(Error::damaged(
                self.medium.root(),
                "it refers to objects of tiered storage, and is not in their bucket",
            ));
        };
        let objects = Objects::open(&bucket)?;
        Ok(self.objects.get_or_init(|| objects))
    }

    pub(super) fn root(&self) -> &Path {
        self.medium.root()
    }

    pub(super) fn is_scheduled(&self) -> Result<bool> {
        Ok(self.medium.names("")?.contains(PINS))
    }

    /// Durably writes one of the two files of a pin, which protects a generation's tiered objects from deletion. The
    /// first file says that pinning has begun, and the second says what is pinned.
    pub(super) fn write_pin(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        self.medium.create_folder(PINS)?;
        self.medium.replace(&format!("{PINS}/{name}"), NEW_MANIFEST, bytes)?;
        self.medium.sync(&[PINS.to_owned()])
    }

    /// Removes the pin files, which protect tiered objects from deletion, of backup generations that were pruned or
    /// will never be committed.
    pub(super) fn release_pins(&self) -> Result<()> {
        let mut kept = BTreeSet::from_iter(claims(&self.medium.names("")?));
        kept.extend(self.manifests()?);
        // In order of name, so that a pin never looks as if it were still being written.
        let mut names = Vec::from_iter(self.medium.names(PINS)?);
        names.retain(|name| PinName::of(name).is_some_and(|it| !kept.contains(&it.generation)));
        self.medium.remove(PINS, &names)
    }

    pub(super) fn generations(&self) -> &[u32] {
        &self.index.generations
    }

    pub(super) fn next_generation(&self) -> u32 {
        self.next_generation
    }

    /// Returns the requested generation, or the newest if `generation` is `None`. Fails if it does not exist.
    pub(super) fn choose(&self, generation: Option<u32>) -> Result<u32> {
        let dir = self.medium.root().display();
        match (generation, self.generations().last()) {
            (_, None) => Err(Error::Damaged(format!("no backup into {dir} has finished"))),
            (None, Some(newest)) => Ok(*newest),
            (Some(wanted), _) if self.generations().contains(&wanted) => Ok(wanted),
            (Some(wanted), _) => Err(Error::Refused(format!(
                "{dir} has no generation {wanted}; see `kontiki backup list`"
            ))),
        }
    }

    pub(super) fn manifest(&self, generation: u32) -> Result<Manifest> {
        let mut manifest = self.read_manifest(generation)?;
        manifest.forgotten.retain(|it| self.generations().contains(&it.generation));
        if manifest.cluster_id != self.index.cluster_id {
            let path = self.manifest_path(generation);
            return Err(Error::damaged(&path, "it belongs to another cluster"));
        }
        Ok(manifest)
    }

    /// The manifest of the backup with number `generation`, or `None` if it is missing or damaged.
    pub(super) fn find_manifest(&self, generation: u32) -> Result<Option<Manifest>> {
        undamaged(self.manifest(generation))
    }

    fn read_manifest(&self, generation: u32) -> Result<Manifest> {
        let manifest: Manifest = self.read(&manifest_name(generation))?;
        if manifest.generation != generation {
            let path = self.manifest_path(generation);
            return Err(Error::damaged(&path, "it belongs to another generation"));
        }
        Ok(manifest)
    }

    fn read<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<T> {
        manifest::decode(&self.medium.root().join(name), &self.medium.read(name)?)
    }

    fn read_index(&self) -> Result<Index> {
        self.read(INDEX).map_err(|error| match error {
            Error::Damaged(problem) => Error::Damaged(format!("{problem}; {REPAIR_ADVICE}")),
            other => other,
        })
    }

    /// The numbers of the backup generations that have a manifest file.
    fn manifests(&self) -> Result<BTreeSet<u32>> {
        Ok(self.medium.names("")?.iter().filter_map(|name| manifest_number(name)).collect())
    }

    fn manifest_path(&self, generation: u32) -> PathBuf {
        self.medium.root().join(manifest_name(generation))
    }

    pub(super) fn path(&self, file: &DataFile) -> PathBuf {
        self.medium.root().join(data_name(file))
    }

    /// The first of `files` that is missing or has the wrong size. File contents are not read.
    pub(super) fn find_lost<'a>(
        &self,
        files: impl IntoIterator<Item = &'a DataFile>,
    ) -> Result<Option<&'a DataFile>> {
        for file in files {
            if self.medium.size(&data_name(file))? != Some(file.size) {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    /// Opens a data file, and returns a reader and the file's actual size.
    pub(super) fn open_file(&self, file: &DataFile) -> Result<(Box<dyn Read>, u64)> {
        self.medium.open(&data_name(file))
    }

    /// Allocates an empty data file for the backup generation being written. The first append creates it.
    pub(super) fn new_file(&self) -> Result<DataFile> {
        let generation = self.next_generation();
        if self.next_number.get().is_none() {
            self.medium.create_folder(&data_folder(generation))?;
        }
        let number = self.next_number.get().unwrap_or_else(|| self.medium.first_number());
        self.next_number.set(Some(number + 1));
        Ok(DataFile { generation, number, ..DataFile::default() })
    }

    pub(super) fn append(&self, file: &DataFile, bytes: &[u8]) -> Result<()> {
        self.medium.append(&data_name(file), bytes)
    }

    /// Returns true if the backup's directory or bucket accepts more appends to the data file `file`. The running
    /// backup must already have appended to it.
    pub(super) fn takes_more(&self, file: &DataFile) -> bool {
        self.medium.takes_more(&data_name(file), file.size)
    }

    /// Commits a new backup generation: makes its data files durable, then publishes its manifest and the index that
    /// lists it.
    pub(super) fn commit(&mut self, manifest: &Manifest) -> Result<()> {
        let generation = manifest.generation;
        let own = manifest.files().filter(|it| it.generation == generation);
        let mut own: Vec<_> = own.map(data_name).collect();
        self.medium.end_appends(&own)?;
        self.remove_data(generation, &file_ids(manifest).collect())?;
        if let Some(file) = self.find_lost(manifest.files())? {
            return Err(Error::damaged(&self.path(file), "it changed while the backup ran"));
        }
        if !own.is_empty() {
            own.extend([data_folder(generation), DATA.to_owned()]);
        }
        self.medium.sync(&own)?;
        if self.medium.has_late_writes() {
            self.medium.replace(&claim_name(generation), NEW_MANIFEST, Vec::new())?;
            // From here on, a failure must leave the generation's files alone.
            self.next_generation = generation.saturating_add(1);
        }
        self.medium.replace(&manifest_name(generation), NEW_MANIFEST, manifest.encode())?;
        let mut index = self.index.clone();
        index.generations.push(generation);
        self.write_index(index)?;
        // The generation is complete, and the next backup tries this again.
        let _ = self.remove_claims();
        Ok(())
    }

    /// Removes the `manifest-N.new` files that reserve generation numbers, and the data of reserved generations whose
    /// manifest never arrived. Call it once the index has a higher generation.
    fn remove_claims(&mut self) -> Result<()> {
        let claimed: Vec<_> = claims(&self.medium.names("")?).collect();
        if claimed.iter().any(|it| !self.generations().contains(it)) {
            self.prune(&[])?;
        }
        self.medium.remove("", &Vec::from_iter(claimed.into_iter().map(claim_name)))
    }

    fn write_index(&mut self, index: Index) -> Result<()> {
        self.medium.replace(INDEX, NEW_INDEX, index.encode())?;
        let after = index.generations.last().map_or(1, |last| last.saturating_add(1));
        self.next_generation = self.next_generation.max(after);
        self.index = index;
        Ok(())
    }

    /// Removes the files of the backup generation that is being written and has not been committed.
    pub(super) fn discard_unfinished(&self) -> Result<()> {
        let generation = self.next_generation();
        self.medium.end_appends(&[])?;
        let unfinished = [NEW_INDEX, NEW_MANIFEST, &manifest_name(generation)];
        let mut names = self.medium.names("")?;
        names.retain(|name| unfinished.contains(&name.as_str()));
        self.medium.remove("", &Vec::from_iter(names))?;
        self.remove_data(generation, &BTreeSet::new())
    }

    /// Removes the backup generations `removed`, and the data files that no remaining generation needs.
    pub(super) fn prune(&mut self, removed: &[u32]) -> Result<()> {
        let mut kept = self.generations().to_vec();
        kept.retain(|it| !removed.contains(it));
        let mut needed = BTreeSet::new();
        for generation in &kept {
            needed.extend(file_ids(&self.manifest(*generation)?));
        }
        self.write_index(Index { generations: kept.clone(), ..self.index.clone() })?;
        // By listing, so that it also finishes a prune that was interrupted.
        let unwanted = self.manifests()?.into_iter().filter(|it| !kept.contains(it));
        self.medium.remove("", &Vec::from_iter(unwanted.map(manifest_name)))?;
        let names = self.medium.names(DATA)?;
        for generation in names.iter().filter_map(|name| number(name)) {
            self.remove_data(generation, &needed)?;
        }
        Ok(())
    }

    fn remove_data(&self, generation: u32, needed: &BTreeSet<(u32, u32)>) -> Result<()> {
        let folder = data_folder(generation);
        let mut names = Vec::from_iter(self.medium.names(&folder)?);
        names.retain(|name| {
            let found = name.strip_suffix(".log").and_then(number);
            found.is_some_and(|number| !needed.contains(&(generation, number)))
        });
        self.medium.remove(&folder, &names)
    }
}

/// Rebuilds the backup's index file (its list of generations) from the readable manifests, whatever the state of the
/// old index.
pub fn repair(location: &Location, dry_run: bool) -> Result<Repair> {
    let mut store = Store::new(location)?;
    let dir = store.medium.root().to_owned();
    if store.manifests()?.is_empty() {
        return Err(Error::Refused(format!("{} has no backup manifest", dir.display())));
    }
    if !dry_run {
        store.medium.lock(Access::Write)?;
    }
    let old = undamaged(store.read::<Index>(INDEX))?;
    let (mut index, mut clusters, mut warnings) = (Index::default(), BTreeSet::new(), Vec::new());
    let mut candidates = store.manifests()?;
    candidates.extend(old.iter().flat_map(|it| &it.generations));
    for generation in candidates {
        match store.read_manifest(generation) {
            Ok(manifest) => {
                clusters.insert(manifest.cluster_id);
                index.generations.push(generation);
            }
            Err(Error::Damaged(problem)) => {
                warnings.push(format!("generation {generation} is left out: {problem}"));
            }
            Err(error) => return Err(error),
        }
    }
    let clusters = Vec::from_iter(clusters);
    index.cluster_id = match &clusters[..] {
        [only] => only.clone(),
        [] => return Err(Error::Damaged(format!("{} has no readable manifest", dir.display()))),
        several => {
            return Err(Error::Refused(format!(
                "{} has manifests of several clusters ({}); move the foreign ones away",
                dir.display(),
                several.join(", ")
            )));
        }
    };
    let (generations, needed) = (index.generations.clone(), old.as_ref() != Some(&index));
    if needed && !dry_run {
        store.write_index(index)?;
    }
    Ok(Repair { generations, needed, repaired: needed && !dry_run, warnings })
}

fn missing_index(dir: &Path) -> Error {
    Error::damaged(&dir.join(INDEX), format_args!("it is missing; {REPAIR_ADVICE}"))
}

/// Maps a `Damaged` error to `Ok(None)`. Other errors are returned unchanged.
pub(super) fn undamaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}

fn manifest_name(generation: u32) -> String {
    format!("{MANIFEST_PREFIX}{generation}")
}

fn claim_name(generation: u32) -> String {
    manifest_name(generation) + CLAIM_SUFFIX
}

fn claims(names: &BTreeSet<String>) -> impl Iterator<Item = u32> {
    names.iter().filter_map(|name| manifest_number(name.strip_suffix(CLAIM_SUFFIX)?))
}

fn data_folder(generation: u32) -> String {
    format!("{DATA}/{generation}")
}

fn data_name(file: &DataFile) -> String {
    format!("{}/{}.log", data_folder(file.generation), file.number)
}

fn file_ids(manifest: &Manifest) -> impl Iterator<Item = (u32, u32)> {
    manifest.files().map(|file| (file.generation, file.number))
}

/// Parses a number in a file name. Accepts only the form that this module writes, without a sign or leading zeros.
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number: &u32| number.to_string() == text)
}

fn manifest_number(name: &str) -> Option<u32> {
    name.strip_prefix(MANIFEST_PREFIX).and_then(number)
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;
