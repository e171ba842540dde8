//! The backup directory: its lock, its file names, and the order of writes.
//!
//! ```text
//! kontiki-backup    the index; replaced last, atomically
//! manifest-N        generation N
//! data/N/M.log      batches that generation N copied; later generations refer to them
//! lock              exclusive for a backup, shared for readers
//! ```
//! Every path is built from numbers, never from a name. Only files with these names are ever removed.
//!
//! A manifest appears atomically, after its data is durable. So one that is newer than the index is a complete generation,
//! whether a backup died before it replaced the index or an old index was put back.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::manifest::{self, DataFile, Index, Manifest};
use super::{Error, Result};
use crate::types::FileLock;

const INDEX: &str = "kontiki-backup";
const NEW_INDEX: &str = "kontiki-backup.new";
const NEW_MANIFEST: &str = "manifest.new";
const LOCK: &str = "lock";
const DATA: &str = "data";
const MANIFEST_PREFIX: &str = "manifest-";
const REPAIR_ADVICE: &str = "`kontiki backup repair` rebuilds this index";

#[derive(Debug, Serialize)]
pub(crate) struct Repair {
    /// Those that the rebuilt index names.
    pub(crate) generations: Vec<u32>,
    /// The old index was missing, damaged or different.
    pub(crate) needed: bool,
    /// False in a dry run.
    pub(crate) repaired: bool,
    pub(crate) warnings: Vec<String>,
}

/// A locked backup directory.
#[derive(Debug)]
pub(super) struct Store {
    dir: PathBuf,
    index: Index,
    /// Above every generation that the index or a manifest's name has, so that no manifest is overwritten.
    next_generation: u32,
    /// Data files that the generation being written has started.
    file_count: Cell<u32>,
    _lock: Option<FileLock>,
}

impl Store {
    /// For reading. Works on read-only media.
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let names = names_in(dir).map_err(Error::io("read", dir))?;
        if !names.contains(INDEX) {
            return Err(match names.iter().any(|name| manifest_number(name).is_some()) {
                true => missing_index(dir),
                false => Error::Refused(format!("{} is not a Kontiki backup", dir.display())),
            });
        }
        let lock = File::open(dir.join(LOCK)).ok();
        if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
            return Err(Error::Refused(format!(
                "a backup is writing to {}; wait for it or stop it",
                dir.display()
            )));
        }
        let mut store = Self::new(dir, read_index(dir)?, lock);
        store.catch_up()?;
        Ok(store)
    }

    fn new(dir: &Path, index: Index, lock: Option<File>) -> Self {
        let file_count = Cell::new(0);
        Self {
            dir: dir.to_owned(),
            index,
            next_generation: 1,
            file_count,
            _lock: lock.map(FileLock),
        }
    }

    /// Adds the generations that are newer than the index, in memory. Returns whether there were any.
    fn catch_up(&mut self) -> Result<bool> {
        let present = manifests_in(&self.dir)?;
        let indexed = self.generations().last().copied().unwrap_or(0);
        self.next_generation = present.last().map_or(0, |it| *it).max(indexed).saturating_add(1);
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

    /// For a new generation of this cluster. Creates the directory, and removes what an interrupted backup left.
    pub(super) fn open_to_write(dir: &Path, cluster_id: &str) -> Result<Self> {
        create_dirs(dir)?;
        let names = names_in(dir).map_err(Error::io("read", dir))?;
        let is_foreign = |name: &&String| ![LOCK, NEW_INDEX, "lost+found"].contains(&name.as_str());
        if names.contains(INDEX) {
            read_index(dir)?;
        } else if names.iter().any(|name| manifest_number(name).is_some()) {
            return Err(missing_index(dir));
        } else if let Some(name) = names.iter().find(is_foreign) {
            return Err(Error::Refused(format!(
                "{} has no backup index and is not empty (it contains {name:?}); use an empty directory",
                dir.display()
            )));
        }
        let lock = lock_exclusively(dir)?;
        let index = if dir.join(INDEX).exists() { read_index(dir)? } else { Index::default() };
        let mut store = Self::new(dir, index, Some(lock));
        let is_stale = store.catch_up()?;
        if store.index.generations.is_empty() {
            store.write_index(Index {
                cluster_id: cluster_id.to_owned(),
                generations: Vec::new(),
            })?;
            if let Some(parent) = dir.canonicalize().ok().as_deref().and_then(Path::parent) {
                // The parent may not be readable; then the directory is not new either.
                let _ = sync(parent);
            }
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

    pub(super) fn generations(&self) -> &[u32] {
        &self.index.generations
    }

    pub(super) fn next_generation(&self) -> u32 {
        self.next_generation
    }

    /// The given generation if it exists, else an error; the newest by default.
    pub(super) fn choose(&self, generation: Option<u32>) -> Result<u32> {
        let dir = self.dir.display();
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
        let manifest = self.read_manifest(generation)?;
        if manifest.cluster_id != self.index.cluster_id {
            let path = self.manifest_path(generation);
            return Err(Error::damaged(&path, "it belongs to another cluster"));
        }
        Ok(manifest)
    }

    /// `None` if it is missing or damaged.
    pub(super) fn find_manifest(&self, generation: u32) -> Result<Option<Manifest>> {
        undamaged(self.manifest(generation))
    }

    fn read_manifest(&self, generation: u32) -> Result<Manifest> {
        let path = self.manifest_path(generation);
        let manifest: Manifest = read(&path)?;
        if manifest.generation != generation {
            return Err(Error::damaged(&path, "it belongs to another generation"));
        }
        Ok(manifest)
    }

    fn manifest_path(&self, generation: u32) -> PathBuf {
        self.dir.join(format!("{MANIFEST_PREFIX}{generation}"))
    }

    fn data_dir(&self, generation: u32) -> PathBuf {
        self.dir.join(DATA).join(generation.to_string())
    }

    pub(super) fn path(&self, file: &DataFile) -> PathBuf {
        self.data_dir(file.generation).join(format!("{}.log", file.number))
    }

    /// Whether the file exists with its size. Does not read it.
    pub(super) fn has(&self, file: &DataFile) -> bool {
        fs::metadata(self.path(file)).is_ok_and(|found| found.len() == file.size)
    }

    /// An empty file of the next generation. The first append creates it.
    pub(super) fn new_file(&self) -> Result<DataFile> {
        let generation = self.next_generation();
        let number = self.file_count.replace(self.file_count.get() + 1);
        if number == 0 {
            create_dirs(&self.data_dir(generation))?;
        }
        Ok(DataFile { generation, number, ..DataFile::default() })
    }

    /// Holds no descriptor between appends, because there is a file for each partition.
    pub(super) fn append(&self, file: &DataFile, bytes: &[u8]) -> Result<()> {
        let path = self.path(file);
        let written =
            private_file().append(true).open(&path).and_then(|mut it| it.write_all(bytes));
        written.map_err(Error::io("write", &path))
    }

    /// Makes the next generation durable, then visible.
    pub(super) fn commit(&mut self, manifest: &Manifest) -> Result<()> {
        let generation = manifest.generation;
        self.remove_data(generation, &file_ids(manifest).collect())?;
        if let Some(file) = manifest.files().find(|file| !self.has(file)) {
            return Err(Error::damaged(&self.path(file), "it changed while the backup ran"));
        }
        let own: Vec<_> = manifest.files().filter(|it| it.generation == generation).collect();
        own.iter().try_for_each(|file| sync(&self.path(file)))?;
        if !own.is_empty() {
            sync(&self.data_dir(generation))?;
            sync(&self.dir.join(DATA))?;
        }
        let (new, path) = (self.dir.join(NEW_MANIFEST), self.manifest_path(generation));
        write(&new, &manifest::encode(manifest))?;
        fs::rename(&new, &path).map_err(Error::io("create", &path))?;
        sync(&self.dir)?;
        let mut index = self.index.clone();
        index.generations.push(generation);
        self.write_index(index)
    }

    fn write_index(&mut self, index: Index) -> Result<()> {
        let (new, path) = (self.dir.join(NEW_INDEX), self.dir.join(INDEX));
        write(&new, &manifest::encode(&index))?;
        fs::rename(&new, &path).map_err(Error::io("replace", &path))?;
        let after = index.generations.last().map_or(1, |last| last.saturating_add(1));
        self.next_generation = self.next_generation.max(after);
        self.index = index;
        sync(&self.dir)
    }

    /// Removes the files of the next generation.
    pub(super) fn discard_unfinished(&self) -> Result<()> {
        let generation = self.next_generation();
        remove(&self.dir.join(NEW_INDEX))?;
        remove(&self.dir.join(NEW_MANIFEST))?;
        remove(&self.manifest_path(generation))?;
        self.remove_data(generation, &BTreeSet::new())
    }

    /// Removes these generations, and the files that no other one needs.
    pub(super) fn prune(&mut self, removed: &[u32]) -> Result<()> {
        let mut kept = self.generations().to_vec();
        kept.retain(|it| !removed.contains(it));
        let mut needed = BTreeSet::new();
        for generation in &kept {
            needed.extend(file_ids(&self.manifest(*generation)?));
        }
        self.write_index(Index { generations: kept.clone(), ..self.index.clone() })?;
        // By listing, so that it also finishes a prune that was interrupted.
        for generation in manifests_in(&self.dir)? {
            if !kept.contains(&generation) {
                remove(&self.manifest_path(generation))?;
            }
        }
        let names = names_if_exists(&self.dir.join(DATA))?;
        for generation in names.iter().filter_map(|name| number(name)) {
            self.remove_data(generation, &needed)?;
        }
        Ok(())
    }

    fn remove_data(&self, generation: u32, needed: &BTreeSet<(u32, u32)>) -> Result<()> {
        let dir = self.data_dir(generation);
        for name in names_if_exists(&dir)? {
            let found = name.strip_suffix(".log").and_then(number);
            if found.is_some_and(|number| !needed.contains(&(generation, number))) {
                remove(&dir.join(name))?;
            }
        }
        // Fails, as intended, unless it is empty.
        let _ = fs::remove_dir(dir);
        Ok(())
    }
}

/// Writes a new index from the readable manifests, whatever the state of the old one.
pub(crate) fn repair(dir: &Path, dry_run: bool) -> Result<Repair> {
    if manifests_in(dir)?.is_empty() {
        return Err(Error::Refused(format!("{} has no backup manifest", dir.display())));
    }
    let lock = if dry_run { None } else { Some(lock_exclusively(dir)?) };
    let old = undamaged(read::<Index>(&dir.join(INDEX)))?;
    let mut store = Store::new(dir, Index::default(), lock);
    let (mut index, mut clusters, mut warnings) = (Index::default(), BTreeSet::new(), Vec::new());
    let mut candidates = manifests_in(dir)?;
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

fn lock_exclusively(dir: &Path) -> Result<File> {
    let path = dir.join(LOCK);
    let lock = private_file().write(true).open(&path).map_err(Error::io("create", &path))?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => Error::Refused(format!(
            "{} is in use by another backup, restore or verification",
            dir.display()
        )),
        TryLockError::Error(error) => Error::io("lock", &path)(error),
    })?;
    Ok(lock)
}

fn read_index(dir: &Path) -> Result<Index> {
    read(&dir.join(INDEX)).map_err(|error| match error {
        Error::Damaged(problem) => Error::Damaged(format!("{problem}; {REPAIR_ADVICE}")),
        other => other,
    })
}

fn missing_index(dir: &Path) -> Error {
    Error::damaged(&dir.join(INDEX), format_args!("it is missing; {REPAIR_ADVICE}"))
}

/// `None` for damage. Other errors pass.
fn undamaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}

fn manifests_in(dir: &Path) -> Result<BTreeSet<u32>> {
    let names = names_in(dir).map_err(Error::io("read", dir))?;
    Ok(names.iter().filter_map(|name| manifest_number(name)).collect())
}

fn file_ids(manifest: &Manifest) -> impl Iterator<Item = (u32, u32)> {
    manifest.files().map(|file| (file.generation, file.number))
}

/// Only the spelling that this module writes.
fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|number: &u32| number.to_string() == text)
}

fn manifest_number(name: &str) -> Option<u32> {
    name.strip_prefix(MANIFEST_PREFIX).and_then(number)
}

fn names_in(dir: &Path) -> io::Result<BTreeSet<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn names_if_exists(dir: &Path) -> Result<BTreeSet<String>> {
    match names_in(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        names => names.map_err(Error::io("read", dir)),
    }
}

/// A missing file is damage; a file that may not be read is not.
pub(super) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::damaged(path, "it is missing"),
        ErrorKind::PermissionDenied => Error::io("read", path)(error),
        _ => Error::damaged(path, error),
    }
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T> {
    manifest::decode(path, &fs::read(path).map_err(|error| read_error(path, error))?)
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).mode(0o600);
    options
}

fn create_dirs(dir: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(Error::io("create", dir))
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let file = private_file().write(true).truncate(true).open(path);
    let written = file.and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()));
    written.map_err(Error::io("write", path))
}

fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).map_err(Error::io("sync", path))
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(Error::io("remove", path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a generation with one data file that holds `content`.
    fn back_up(dir: &Path, cluster_id: &str, content: &str) -> Result<u32> {
        let mut store = Store::open_to_write(dir, cluster_id)?;
        let file = DataFile { size: content.len() as u64, ..store.new_file()? };
        store.append(&file, content.as_bytes())?;
        let partitions = vec![manifest::Partition { files: vec![file], ..Default::default() }];
        let manifest = Manifest {
            generation: store.next_generation(),
            cluster_id: cluster_id.to_owned(),
            topics: vec![manifest::Topic { partitions, ..Default::default() }],
            ..Manifest::default()
        };
        store.commit(&manifest).map(|()| manifest.generation)
    }

    fn contents(dir: &Path) -> Vec<String> {
        let store = Store::open(dir).unwrap();
        let content = |generation: &u32| {
            let manifest = store.manifest(*generation).unwrap();
            fs::read_to_string(store.path(manifest.files().next().unwrap())).unwrap()
        };
        store.generations().iter().map(content).collect()
    }

    #[test]
    fn generations_newer_than_the_index_are_kept() {
        for indexed in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            let dir = dir.path();
            for content in ["a", "b", "c"] {
                back_up(dir, "x", content).unwrap();
            }
            Store::open_to_write(dir, "x").unwrap().prune(&[1]).unwrap();
            let stale = Index { cluster_id: "x".to_owned(), generations: (1..=indexed).collect() };
            fs::write(dir.join(INDEX), manifest::encode(&stale)).unwrap();
            assert_eq!(contents(dir), ["b", "c"]);
            assert!(back_up(dir, "y", "foreign").is_err());
            assert_eq!(back_up(dir, "x", "d").unwrap(), 4);
            assert_eq!(contents(dir), ["b", "c", "d"]);
        }
    }

    #[test]
    fn an_unreadable_manifest_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        back_up(dir, "x", "a").unwrap();
        fs::write(dir.join("manifest-2"), "torn").unwrap();
        assert_eq!(back_up(dir, "x", "c").unwrap(), 3);
        assert_eq!(fs::read_to_string(dir.join("manifest-2")).unwrap(), "torn");
        assert_eq!(contents(dir), ["a", "c"]);
    }

    #[test]
    fn a_lost_or_damaged_index_is_rebuilt() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, index) = (dir.path(), dir.path().join(INDEX));
        assert!(repair(dir, false).unwrap_err().to_string().contains("no backup manifest"));
        for content in ["a", "b", "c"] {
            back_up(dir, "x", content).unwrap();
        }
        let intact = fs::read(&index).unwrap();
        assert!(!repair(dir, false).unwrap().needed);
        for damage in [None, Some(""), Some("kontiki-backup 1 0\n{}")] {
            damage.map_or_else(|| fs::remove_file(&index), |it| fs::write(&index, it)).unwrap();
            let plan = repair(dir, true).unwrap();
            assert_eq!(
                (plan.needed, plan.repaired, plan.generations),
                (true, false, vec![1, 2, 3])
            );
            for error in [Store::open(dir).unwrap_err(), back_up(dir, "x", "d").unwrap_err()] {
                assert!(error.to_string().contains("kontiki backup repair"), "{error}");
            }
            assert!(repair(dir, false).unwrap().repaired);
            assert_eq!(fs::read(&index).unwrap(), intact);
        }

        fs::write(dir.join("manifest-2"), "torn").unwrap();
        assert!(repair(dir, false).unwrap().warnings[0].starts_with("generation 2 is left out"));
        assert_eq!(contents(dir), ["a", "c"]);
        let foreign = Manifest { generation: 2, cluster_id: "y".to_owned(), ..Manifest::default() };
        fs::write(dir.join("manifest-2"), manifest::encode(&foreign)).unwrap();
        assert!(repair(dir, false).unwrap_err().to_string().contains("several clusters (x, y)"));
        fs::write(&index, "kontiki-backup 2 0\n{}").unwrap();
        assert!(repair(dir, false).unwrap_err().to_string().contains("backup format 2"));
    }
}
