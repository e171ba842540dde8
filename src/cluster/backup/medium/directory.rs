//! A backup in a local or mounted directory, whose files only their owner can read.
//!
//! Invariant: all paths start from one descriptor, so an unmount cannot send a part of a backup to the mount point.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

use super::{Access, Error, Medium, Result, in_use, read_error};
use crate::storage::remote::IDENTITY;
use crate::types::{FileLock, Uuid};

pub(super) const LOCK: &str = "lock";
/// The size at which a new data file is started. It is bounded because retention frees space in a backup
/// only by whole files.
const FILE_SIZE_MAX: u64 = 256 << 20;
const WRITE: OFlags = OFlags::WRONLY.union(OFlags::CREATE);

#[derive(Debug)]
pub(super) struct Directory {
    root: PathBuf,
    dir: File,
    lock: Option<FileLock>,
}

impl Directory {
    pub(super) fn open(root: &Path) -> Result<Self> {
        let dir = rustix::fs::open(root, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        let dir = dir.map_err(io::Error::from).map_err(Error::io("read", root))?;
        Ok(Self { root: root.to_owned(), dir: dir.into(), lock: None })
    }

    /// Opens the backup directory `root`, creating it if necessary. Fails unless its parent directory has the marker
    /// file `identity/MARK`, which identifies it as this cluster's tiered storage location.
    pub(super) fn beside(root: &Path, mark: Uuid) -> Result<Self> {
        let parent = Self::open(root.parent().unwrap_or(root))?;
        let mark = format!("{IDENTITY}/{mark}");
        parent
            .file(&mark, OFlags::RDONLY)
            .map_err(Error::io("find the mark", &parent.path(&mark)))?;
        let name = root.file_name().unwrap_or_default().to_string_lossy();
        parent.create_folder(&name)?;
        let dir = parent.file(&name, OFlags::DIRECTORY).map_err(Error::io("read", root))?;
        Ok(Self { root: root.to_owned(), dir, lock: None })
    }

    fn file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let name = if name.is_empty() { "." } else { name };
        Ok(openat(&self.dir, name, flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }

    fn sync_file(&self, name: &str) -> Result<()> {
        let synced = self.file(name, OFlags::RDONLY).and_then(|file| file.sync_all());
        synced.map_err(Error::io("sync", &self.path(name)))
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
            Access::Read => self.file(LOCK, OFlags::RDONLY).ok(),
            Access::Write => Some(self.file(LOCK, WRITE).map_err(Error::io("create", &path))?),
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
        let list = |dir: File| -> io::Result<BTreeSet<String>> {
            let names = Dir::new(dir)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned()));
            names.filter(|it| !matches!(it.as_deref(), Ok("." | ".."))).collect()
        };
        match self.file(folder, OFlags::DIRECTORY).and_then(list) {
            Err(error) if error.kind() == ErrorKind::NotFound && !folder.is_empty() => {
                Ok(BTreeSet::new())
            }
            names => names.map_err(Error::io("read", &path)),
        }
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = self.file(name, OFlags::RDONLY).and_then(|mut it| it.read_to_end(&mut bytes));
        read.map(|_| bytes).map_err(|error| read_error(&self.path(name), error))
    }

    fn replace(&self, name: &str, draft: &str, bytes: Vec<u8>) -> Result<()> {
        let file = self.file(draft, WRITE | OFlags::TRUNC);
        let written =
            file.and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()));
        written.map_err(Error::io("write", &self.path(draft)))?;
        let renamed = renameat(&self.dir, draft, &self.dir, name).map_err(io::Error::from);
        renamed.map_err(Error::io("replace", &self.path(name)))?;
        self.sync_file("")
    }

    fn remove(&self, folder: &str, names: &[String]) -> Result<()> {
        for path in names.iter().map(|name| Path::new(folder).join(name)) {
            match unlinkat(&self.dir, &path, AtFlags::empty()) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(error) => return Err(Error::io("remove", &self.root.join(path))(error.into())),
            }
        }
        if !folder.is_empty() {
            // Fails, as intended, unless it is empty.
            let _ = unlinkat(&self.dir, folder, AtFlags::REMOVEDIR);
        }
        Ok(())
    }

    fn size(&self, name: &str) -> Result<Option<u64>> {
        Ok(statat(&self.dir, name, AtFlags::empty()).ok().and_then(|it| it.st_size.try_into().ok()))
    }

    fn open(&self, name: &str) -> Result<(Box<dyn Read>, u64)> {
        let path = self.path(name);
        let file = self.file(name, OFlags::RDONLY).map_err(|error| read_error(&path, error))?;
        let size = file.metadata().map_err(|error| read_error(&path, error))?.len();
        Ok((Box::new(BufReader::with_capacity(256 << 10, file)), size))
    }

    fn first_number(&self) -> u32 {
        0
    }

    /// Opens the file anew for each append, because a descriptor per partition could exceed the open file limit.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.path(name);
        let written =
            self.file(name, WRITE | OFlags::APPEND).and_then(|mut it| it.write_all(bytes));
        written.map_err(Error::io("write", &path))
    }

    fn takes_more(&self, _: &str, size: u64) -> bool {
        size < FILE_SIZE_MAX
    }

    fn create_folder(&self, folder: &str) -> Result<()> {
        let mut path = PathBuf::new();
        for name in folder.split('/') {
            path.push(name);
            match mkdirat(&self.dir, &path, Mode::RWXU) {
                Ok(()) | Err(Errno::EXIST) => {}
                Err(error) => return Err(Error::io("create", &self.root.join(path))(error.into())),
            }
        }
        Ok(())
    }

    fn sync(&self, names: &[String]) -> Result<()> {
        names.iter().try_for_each(|name| self.sync_file(name))
    }

    fn sync_root(&self) {
        // The parent may not be readable; then the directory is not new either.
        let _ = self.sync_file("..");
    }
}

pub(super) fn create(dir: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(Error::io("create", dir))
}
