//! The backup directory: its lock, its file names, and the order of writes.
//!
//! ```text
//! kontiki-backup    the index; replaced last, atomically
//! manifest-N        generation N
//! data/N/M.log      batches that generation N copied; later generations refer to them
//! lock              exclusive for a backup, shared for readers
//! ```
//! Every path is built from numbers, never from a name. Only files with these names are ever removed.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::manifest::{self, DataFile, Index, Manifest};
use super::{Error, Result};

const INDEX: &str = "kontiki-backup";
const NEW_INDEX: &str = "kontiki-backup.new";
const LOCK: &str = "lock";
const DATA: &str = "data";
const MANIFEST_PREFIX: &str = "manifest-";

/// A locked backup directory.
#[derive(Debug)]
pub(super) struct Store {
    dir: PathBuf,
    index: Index,
    /// Data files that the generation being written has started.
    file_count: Cell<u32>,
    _lock: Option<File>,
}

impl Store {
    /// For reading. Works on read-only media.
    pub(super) fn open(dir: &Path) -> Result<Self> {
        let names = names_in(dir).map_err(Error::io("read", dir))?;
        if !names.contains(INDEX) {
            return Err(match names.iter().any(|name| manifest_number(name).is_some()) {
                true => Error::damaged(&dir.join(INDEX), "it is missing"),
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
        let index = read(&dir.join(INDEX))?;
        Ok(Self { dir: dir.to_owned(), index, file_count: Cell::new(0), _lock: lock })
    }

    /// For a new generation of this cluster. Creates the directory, and removes what an interrupted backup left.
    pub(super) fn open_to_write(dir: &Path, cluster_id: &str) -> Result<Self> {
        create_dirs(dir)?;
        let names = names_in(dir).map_err(Error::io("read", dir))?;
        let is_foreign = |name: &&String| ![LOCK, NEW_INDEX, "lost+found"].contains(&name.as_str());
        if names.contains(INDEX) {
            read::<Index>(&dir.join(INDEX))?;
        } else if let Some(name) = names.iter().find(is_foreign) {
            return Err(Error::Refused(format!(
                "{} has no backup index and is not empty (it contains {name:?}); use an empty directory",
                dir.display()
            )));
        }
        let path = dir.join(LOCK);
        let lock = private_file().write(true).open(&path).map_err(Error::io("create", &path))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::Refused(format!(
                "{} is in use by another backup, restore or verification",
                dir.display()
            )),
            TryLockError::Error(error) => Error::io("lock", &path)(error),
        })?;
        let index =
            if dir.join(INDEX).exists() { read(&dir.join(INDEX))? } else { Index::default() };
        let mut store =
            Self { dir: dir.to_owned(), index, file_count: Cell::new(0), _lock: Some(lock) };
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
        store.discard_unfinished()?;
        Ok(store)
    }

    pub(super) fn generations(&self) -> &[u32] {
        &self.index.generations
    }

    pub(super) fn next_generation(&self) -> u32 {
        self.generations().last().map_or(1, |last| last.saturating_add(1))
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
        let path = self.manifest_path(generation);
        let manifest: Manifest = read(&path)?;
        if (manifest.generation, &manifest.cluster_id) != (generation, &self.index.cluster_id) {
            return Err(Error::damaged(&path, "it belongs to another generation or cluster"));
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
        write(&self.manifest_path(generation), &manifest::encode(manifest))?;
        sync(&self.dir)?;
        let mut index = self.index.clone();
        index.generations.push(generation);
        self.write_index(index)
    }

    fn write_index(&mut self, index: Index) -> Result<()> {
        let (new, path) = (self.dir.join(NEW_INDEX), self.dir.join(INDEX));
        write(&new, &manifest::encode(&index))?;
        fs::rename(&new, &path).map_err(Error::io("replace", &path))?;
        self.index = index;
        sync(&self.dir)
    }

    /// Removes the files of the next generation.
    pub(super) fn discard_unfinished(&self) -> Result<()> {
        let generation = self.next_generation();
        remove(&self.dir.join(NEW_INDEX))?;
        remove(&self.manifest_path(generation))?;
        self.remove_data(generation, &BTreeSet::new())
    }

    /// Keeps the newest generations and the files that they need. Returns the generations that were removed.
    pub(super) fn prune(&mut self, keep: usize) -> Result<Vec<u32>> {
        let all = self.generations().to_vec();
        let (removed, kept) = all.split_at(all.len().saturating_sub(keep.max(1)));
        let mut needed = BTreeSet::new();
        for generation in kept {
            needed.extend(file_ids(&self.manifest(*generation)?));
        }
        self.write_index(Index { generations: kept.to_vec(), ..self.index.clone() })?;
        // By listing, so that it also finishes a prune that was interrupted.
        let names = names_in(&self.dir).map_err(Error::io("read", &self.dir))?;
        for generation in names.iter().filter_map(|name| manifest_number(name)) {
            if !kept.contains(&generation) {
                remove(&self.manifest_path(generation))?;
            }
        }
        let names = names_if_exists(&self.dir.join(DATA))?;
        for generation in names.iter().filter_map(|name| number(name)) {
            self.remove_data(generation, &needed)?;
        }
        Ok(removed.to_vec())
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
