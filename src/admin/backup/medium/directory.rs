//! A backup in a local or mounted directory, whose files only their owner can read.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::{Access, Error, Medium, Result, in_use, read_error};
use crate::types::FileLock;

pub(super) const LOCK: &str = "lock";
/// Retention frees space in a backup by whole files.
const FILE_SIZE_MAX: u64 = 256 << 20;

#[derive(Debug)]
pub(super) struct Directory {
    root: PathBuf,
    lock: Option<FileLock>,
}

impl Directory {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), lock: None }
    }

    fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.root.clone() } else { self.root.join(name) }
    }
}

impl Medium for Directory {
    fn root(&self) -> &Path {
        &self.root
    }

    fn lock(&mut self, access: Access) -> Result<()> {
        let path = self.path(LOCK);
        let file = match access {
            Access::Read => File::open(&path).ok(),
            Access::Write => {
                Some(private_file().write(true).open(&path).map_err(Error::io("create", &path))?)
            }
        };
        let Some(file) = file else { return Ok(()) };
        match if access == Access::Read { file.try_lock_shared() } else { file.try_lock() } {
            Err(TryLockError::WouldBlock) => {
                return Err(Error::Refused(in_use(&self.root, access)));
            }
            Err(TryLockError::Error(error)) if access == Access::Write => {
                return Err(Error::io("lock", &path)(error));
            }
            _ => self.lock.replace(FileLock(file)),
        };
        Ok(())
    }

    fn names(&self, folder: &str) -> Result<BTreeSet<String>> {
        let path = self.path(folder);
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        match fs::read_dir(&path).and_then(|entries| entries.map(name).collect()) {
            Err(error) if error.kind() == ErrorKind::NotFound && !folder.is_empty() => {
                Ok(BTreeSet::new())
            }
            names => names.map_err(Error::io("read", &path)),
        }
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        let path = self.path(name);
        fs::read(&path).map_err(|error| read_error(&path, error))
    }

    fn replace(&self, name: &str, draft: &str, bytes: Vec<u8>) -> Result<()> {
        let (draft, path) = (self.path(draft), self.path(name));
        let file = private_file().write(true).truncate(true).open(&draft);
        let written =
            file.and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()));
        written.map_err(Error::io("write", &draft))?;
        fs::rename(&draft, &path).map_err(Error::io("replace", &path))?;
        sync(&self.root)
    }

    fn remove(&self, folder: &str, names: &[String]) -> Result<()> {
        let dir = self.path(folder);
        for path in names.iter().map(|name| dir.join(name)) {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.map_err(Error::io("remove", &path))?,
            }
        }
        if !folder.is_empty() {
            // Fails, as intended, unless it is empty.
            let _ = fs::remove_dir(dir);
        }
        Ok(())
    }

    fn size(&self, name: &str) -> Result<Option<u64>> {
        Ok(fs::metadata(self.path(name)).ok().map(|found| found.len()))
    }

    fn open(&self, name: &str) -> Result<(Box<dyn Read>, u64)> {
        let path = self.path(name);
        let file = File::open(&path).map_err(|error| read_error(&path, error))?;
        let size = file.metadata().map_err(|error| read_error(&path, error))?.len();
        Ok((Box::new(BufReader::with_capacity(256 << 10, file)), size))
    }

    fn first_number(&self) -> u32 {
        0
    }

    /// Holds no descriptor between appends, because there is a file for each partition.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.path(name);
        let written =
            private_file().append(true).open(&path).and_then(|mut it| it.write_all(bytes));
        written.map_err(Error::io("write", &path))
    }

    fn takes_more(&self, _: &str, size: u64) -> bool {
        size < FILE_SIZE_MAX
    }

    /// Never the backup's directory itself, which may be on a mount that is gone.
    fn create_folder(&self, folder: &str) -> Result<()> {
        let mut dir = self.root.clone();
        for name in folder.split('/') {
            dir.push(name);
            create(&dir, false)?;
        }
        Ok(())
    }

    fn sync(&self, names: &[String]) -> Result<()> {
        names.iter().try_for_each(|name| sync(&self.path(name)))
    }

    fn sync_root(&self) {
        if let Some(parent) = self.root.canonicalize().ok().as_deref().and_then(Path::parent) {
            // The parent may not be readable; then the directory is not new either.
            let _ = sync(parent);
        }
    }
}

pub(super) fn create(dir: &Path, with_parents: bool) -> Result<()> {
    match DirBuilder::new().recursive(with_parents).mode(0o700).create(dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && dir.is_dir() => Ok(()),
        created => created.map_err(Error::io("create", dir)),
    }
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).mode(0o600);
    options
}

fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).map_err(Error::io("sync", path))
}
