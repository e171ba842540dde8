//! The one door through which storage changes a disk: create, write, truncate, sync, rename, remove.
//!
//! In production each function is the system call and an error that says what was tried. In tests `tape` stands between:
//! it records what is done below a directory, rebuilds that directory as a crash at any moment would leave it, and makes
//! chosen operations fail. Of reads, those have a door whose failure a log survives; there `spoil` stands.
//!
//! Invariant: nothing else in storage changes a file.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use super::{Error, Result};
use crate::types::metrics::LOG_SYNCS;
use crate::types::sync_delay;

#[cfg(any(test, feature = "testing", feature = "simulation"))]
#[expect(clippy::unwrap_used, clippy::len_without_is_empty, reason = "it serves tests only")]
pub mod tape;

#[cfg(test)]
pub(super) mod spoil;

mod change;
mod lease;
mod unsynced;
mod whole;
mod write_back;

pub(super) use change::Change;
pub(super) use lease::take_lease;
pub(super) use unsynced::{SINGLE_SYNCS_MAX, Unsynced};
pub(super) use whole::{is_little_unwritten, open_file_system};
pub(super) use write_back::{set_direct, skip_access_times, start_write_back, write_back};

/// What is about to be done.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    not(any(test, feature = "testing", feature = "simulation")),
    expect(dead_code, reason = "only tests look at them")
)]
enum Op<'a> {
    CreateDir,
    /// A new file, or none of an old one's content any more.
    Create,
    /// A new file, or the old one as it is.
    OpenOrCreate,
    Write {
        file: &'a File,
        bytes: &'a [u8],
        position: u64,
    },
    Truncate {
        file: &'a File,
        size: u64,
    },
    Sync(&'a File),
    SyncDir,
    SyncFileSystem,
    Rename {
        to: &'a Path,
    },
    Exchange {
        with: &'a Path,
    },
    Remove,
    RemoveTree,
}

/// Does `op` on `path`.
#[cfg(not(any(test, feature = "testing", feature = "simulation")))]
fn door<T>(_path: &Path, _op: Op<'_>, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    act()
}

#[cfg(any(test, feature = "testing", feature = "simulation"))]
use tape::door;

/// Reads `file`.
#[cfg(not(test))]
fn reading<T>(_file: &File, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    act()
}

#[cfg(test)]
use spoil::reading;

pub(super) fn create_dir(path: &Path) -> Result<()> {
    door(path, Op::CreateDir, || std::fs::create_dir(path)).map_err(Error::io("create", path))
}

pub(super) fn create_dir_all(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path).map_err(Error::io("create", path))
}

/// Makes the name of a new log directory durable, and those of its parents, which may be new too.
pub(super) fn sync_parents(path: &Path) -> Result<()> {
    let path = path.canonicalize().map_err(Error::io("stat", path))?;
    for parent in path.ancestors().skip(1).take_while(|it| device(it) == device(&path)) {
        match sync_dir(parent) {
            // This process created no directory that it may not read.
            Err(error) if error.is_denied() => break,
            synced => synced?,
        }
    }
    Ok(())
}

/// The file system that holds `path`, following links.
pub(super) fn device(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|metadata| metadata.dev())
}

/// Whether two paths lead to one existing file or directory.
pub(super) fn is_same(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    id(one).is_some_and(|one| Some(one) == id(other))
}

/// A new, empty file, for reading and writing. An old one loses its content.
pub(super) fn create(path: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(true);
    door(path, Op::Create, || options.open(path)).map_err(Error::io("create", path))
}

/// A file for reading and writing, made if there is none.
pub(super) fn open_or_create(path: &Path) -> Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    door(path, Op::OpenOrCreate, || options.open(path)).map_err(Error::io("open", path))
}

/// An existing file, for reading and writing.
pub(super) fn open(path: &Path) -> Result<File> {
    OpenOptions::new().read(true).write(true).open(path).map_err(Error::io("open", path))
}

/// Fills `bytes` with what the file has from `position` on.
pub(super) fn read(file: &File, bytes: &mut [u8], position: u64) -> io::Result<()> {
    reading(file, || file.read_exact_at(bytes, position))
}

/// Writes all of `bytes` at `position` of the file at `path`.
pub(super) fn write(file: &File, path: &Path, bytes: &[u8], position: u64) -> Result<()> {
    door(path, Op::Write { file, bytes, position }, || file.write_all_at(bytes, position))
        .map_err(Error::io("write", path))
}

/// Sets the size of the file at `path`.
pub(super) fn truncate(file: &File, path: &Path, size: u64) -> Result<()> {
    door(path, Op::Truncate { file, size }, || file.set_len(size))
        .map_err(Error::io("truncate", path))
}

/// Has the file at `path` count as written long ago: times of writes in the same moment are the same.
pub(super) fn age(file: &File, path: &Path) -> Result<()> {
    file.set_modified(std::time::UNIX_EPOCH).map_err(Error::io("set the time of", path))
}

/// Has the file at `path` count as written when `original` was.
pub(super) fn copy_time(original: &File, path: &Path) -> Result<()> {
    let copy = || File::open(path)?.set_modified(original.metadata()?.modified()?);
    copy().map_err(Error::io("set the time of", path))
}

/// Makes the content of the file at `path` durable; its name is [`sync_dir`]'s.
pub(super) fn sync(file: &File, path: &Path) -> Result<()> {
    LOG_SYNCS
        .time(|| door(path, Op::Sync(file), || sync_delay::before(|| file.sync_data())))
        .map_err(Error::io("sync", path))
}

/// As [`sync`]; the file may be gone, when the log was cut off or deleted meanwhile.
pub(super) fn sync_if_exists(path: &Path) -> Result<()> {
    match File::open(path) {
        Ok(file) => sync(&file, path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Error::io("open", path)(error)),
    }
}

/// Makes the names in a directory durable.
fn sync_dir(path: &Path) -> Result<()> {
    door(path, Op::SyncDir, || File::open(path).and_then(|dir| sync_delay::before(|| dir.sync_all())))
        .map_err(Error::io("sync directory", path))
}

/// Makes everything durable on the file system of the directory at `path`. It fails for whatever could not be written
/// there since `dir` was opened, or was synced last. False where the operating system cannot tell whether it worked.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn sync_file_system(dir: &File, path: &Path) -> Result<bool> {
    if !cfg!(feature = "simulation") && !whole::trusts_syncfs(dir) {
        return Ok(false);
    }
    // Without a journal, ext4 may write inodes after the call's flush of the disk's cache, so a second flush must follow.
    let act = || rustix::fs::syncfs(dir).map_err(io::Error::from).and_then(|()| dir.sync_all());
    LOG_SYNCS
        .time(|| door(path, Op::SyncFileSystem, || sync_delay::before(act)))
        .map_err(Error::io("sync the file system of", path))?;
    Ok(true)
}

/// Before Linux 5.17, `syncfs` succeeds although the file system's own log was not committed; before 5.8, after any failed write.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(super) fn syncfs_reports_errors(kernel_release: &str) -> bool {
    let mut numbers = kernel_release.split(['.', '-']).map(|it| it.parse().unwrap_or(0_u32));
    (numbers.next(), numbers.next()) >= (Some(5), Some(17))
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn sync_file_system(_dir: &File, _path: &Path) -> Result<bool> {
    Ok(false)
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    door(from, Op::Rename { to }, || std::fs::rename(from, to)).map_err(Error::io("rename", from))
}

/// Atomically swaps two files of one directory. Where `to` is missing or the system cannot swap, renames `from` to it.
pub(super) fn exchange(from: &Path, to: &Path) -> Result<()> {
    use io::ErrorKind::{InvalidInput, NotFound, Unsupported};
    match door(from, Op::Exchange { with: to }, || swap_names(from, to)) {
        Err(error) if matches!(error.kind(), NotFound | InvalidInput | Unsupported) => rename(from, to),
        swapped => swapped.map_err(Error::io("rename", from)),
    }
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn swap_names(one: &Path, other: &Path) -> io::Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn swap_names(_one: &Path, _other: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Succeeds when it is not there already.
pub(super) fn remove_if_exists(path: &Path) -> Result<()> {
    match door(path, Op::Remove, || std::fs::remove_file(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// Removes an empty directory. Succeeds when it is not there already.
pub(super) fn remove_empty_dir(path: &Path) -> Result<()> {
    match door(path, Op::RemoveTree, || std::fs::remove_dir(path)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}

/// Whether a small file must survive a power loss before the call returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Durable {
    Now,
    /// Somebody else syncs it, or it can be rebuilt.
    Later,
}

/// Writes a small file whole to a temporary name and renames it, so that a reader sees the old or the new one.
pub(super) fn replace(path: &Path, content: &[u8], durable: Durable) -> Result<()> {
    let temporary = path.with_added_extension("tmp");
    let file = create(&temporary)?;
    write(&file, &temporary, content, 0)?;
    let commit = || rename(&temporary, path);
    match path.parent().filter(|_| durable == Durable::Now) {
        Some(parent) => Change::of(parent).needs_open(&file, &temporary).commit(commit),
        None => commit(),
    }
}

/// `None` when there is no such file.
pub(super) fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>> {
    let read = || -> io::Result<Vec<u8>> {
        let (file, mut content) = (File::open(path)?, Vec::new());
        reading(&file, || (&file).read_to_end(&mut content))?;
        Ok(content)
    };
    match read() {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io("read", path)(error)),
    }
}

/// As [`read_if_exists`], for what a log can do without: what the disk does not give is as good as empty.
pub(super) fn read_lossy(path: &Path) -> Result<Option<Vec<u8>>> {
    match read_if_exists(path) {
        Err(error) if error.is_unreadable() => Ok(Some(Vec::new())),
        read => read,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("leader-epoch-checkpoint");
        assert_eq!(read_if_exists(&path).unwrap(), None);
        replace(&path, b"one", Durable::Now).unwrap();
        replace(&path, b"two", Durable::Later).unwrap();
        assert_eq!(read_if_exists(&path).unwrap().as_deref(), Some(&b"two"[..]));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        remove_if_exists(&path).unwrap();
        remove_if_exists(&path).unwrap();
    }
}
