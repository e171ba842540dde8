//! An object store backed by a local directory. An unfinished write appears in listings as `NAME#RANDOM`.
//!
//! Invariant: the root directory may be a mount point, so it is never created. If it is absent, requests fail
//! instead of reporting objects as missing.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;

use super::store::{Answer, Store};
use super::{Entry, Error};
use crate::types::random;
use crate::types::settings::keys::TIER_URL;

/// Objects are written and synced in pieces of this size, so that a log on the same disk never
/// waits for a whole object to sync.
const SYNC_SIZE: usize = 1 << 20;
/// The maximum buffer size allocated for a range read before the size of the file is known.
const BUFFER_MAX: u64 = 8 << 20;
/// The maximum number of attempts for one write. A concurrent deletion on any broker may remove a folder that the
/// write has just created.
const ATTEMPTS_MAX: usize = 1000;

pub(super) struct Directory(Arc<PathBuf>);

type Work<T> = Box<dyn FnOnce(&Path) -> io::Result<T> + Send>;

impl Directory {
    pub(super) fn new(root: &Path) -> Self {
        Self(Arc::new(root.to_owned()))
    }

    fn write(&self, mark: Option<String>, name: String, bytes: Bytes) -> Answer<'static, ()> {
        self.run(Box::new(move |root| {
            let mut attempts = (0..ATTEMPTS_MAX).map(|_| put(root, mark.as_deref(), &name, &bytes));
            let ended = attempts.find(|it| !it.as_ref().is_err_and(is_missing));
            ended.unwrap_or_else(|| {
                Err(io::Error::other(format!("cannot create the folder of {name}")))
            })
        }))
    }

    fn run<T: Send + 'static>(&self, work: Work<T>) -> Answer<'static, T> {
        let root = self.0.clone();
        Box::pin(async move {
            let done = tokio::task::spawn_blocking(move || {
                let done = work(&root);
                let failed = |error: io::Error| {
                    Error::Failed(format!("{}: {error}; check {TIER_URL}", root.display()))
                };
                fs::read_dir(&*root).map_err(failed)?;
                done.map_err(|it| if is_missing(&it) { Error::Missing } else { failed(it) })
            });
            match done.await {
                // The runtime is shutting down, and is about to drop this task too.
                Err(error) if error.is_cancelled() => std::future::pending().await,
                done => done.unwrap_or_else(|error| Err(Error::Failed(error.to_string()))),
            }
        })
    }
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound
}

fn unmarked(mark: &str, error: &io::Error) -> io::Error {
    io::Error::other(format!("cannot open the mark {mark}, so it may not be mounted: {error}"))
}

/// Writes an object atomically and durably, provided that the marker file `mark`, if given, exists.
/// All paths are resolved from one directory descriptor, so an unmount cannot put the object on a
/// different file system than the marker.
fn put(root: &Path, mark: Option<&str>, name: &str, bytes: &[u8]) -> io::Result<()> {
    let root = File::open(root)?;
    let open = |path: &Path, flags| {
        openat(&root, path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o666)).map(File::from)
    };
    if let Some(mark) = mark {
        open(mark.as_ref(), OFlags::RDONLY).map_err(|error| unmarked(mark, &error.into()))?;
    }
    let mut folders = vec![PathBuf::from(".")];
    for part in Path::new(name).parent().into_iter().flatten() {
        let folder = folders[folders.len() - 1].join(part);
        mkdirat(&root, &folder, Mode::from_raw_mode(0o777))
            .or_else(|it| if it == Errno::EXIST { Ok(()) } else { Err(it) })?;
        folders.push(folder);
    }
    let unfinished = format!("{name}#{:x}", random::seed());
    let write = || -> io::Result<()> {
        let mut file = open(unfinished.as_ref(), OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
        for piece in bytes.chunks(SYNC_SIZE) {
            file.write_all(piece)?;
            file.sync_data()?;
        }
        Ok(renameat(&root, &unfinished, &root, name)?)
    };
    write().inspect_err(|_| _ = unlinkat(&root, &unfinished, AtFlags::empty()))?;
    folders.iter().rev().try_for_each(|folder| open(folder, OFlags::RDONLY)?.sync_all())
}

fn get(path: &Path, range: Option<Range<u64>>, mut bytes: Vec<u8>) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let range = range.unwrap_or(0..size);
    let size = range.end.min(size).saturating_sub(range.start);
    bytes.reserve_exact(usize::try_from(size).unwrap_or(0));
    file.seek(SeekFrom::Start(range.start))?;
    file.take(size).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Recursively adds the files under `folder` to `found`. Tolerates files and folders that are deleted concurrently.
fn list(folder: &Path, prefix: &str, found: &mut Vec<Entry>) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if is_missing(&error) => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match entry.metadata() {
            Ok(it) if it.is_dir() => list(&entry.path(), &format!("{name}/"), found)?,
            Ok(it) => found.push(Entry { name, size: it.len(), modified_ms: it.mtime() * 1000 }),
            Err(error) if is_missing(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn delete(root: &Path, name: &str) -> io::Result<()> {
    fs::remove_file(root.join(name))
        .or_else(|it| if is_missing(&it) { Ok(()) } else { Err(it) })?;
    let mut folders = Path::new(name).ancestors().skip(1).filter(|it| *it != Path::new(""));
    // It fails at the first folder that is not empty.
    let _ = folders.try_for_each(|folder| fs::remove_dir(root.join(folder)));
    Ok(())
}

impl Store for Directory {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.write(None, name.to_owned(), bytes)
    }

    fn put_beside<'a>(&'a self, mark: &'a str, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.write(Some(mark.to_owned()), name.to_owned(), bytes)
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        let name = name.to_owned();
        // Here, because each of the many blocking threads would keep its own freed buffers.
        let size = range.as_ref().map_or(0, |it| it.end.saturating_sub(it.start).min(BUFFER_MAX));
        let buffer = Vec::with_capacity(size.try_into().unwrap_or(0));
        self.run(Box::new(move |root| get(&root.join(name), range, buffer)))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        let folder = folder.to_owned();
        self.run(Box::new(move |root| {
            let mut found = Vec::new();
            list(&root.join(folder), "", &mut found).map(|()| found)
        }))
    }

    /// Lists `folder` while holding the marker file `mark` open, which keeps the mount busy. Reopening the marker
    /// afterwards detects a lazy unmount.
    fn list_beside<'a>(&'a self, mark: &'a str, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        let (mark, folder) = (mark.to_owned(), folder.to_owned());
        self.run(Box::new(move |root| {
            let open = || File::open(root.join(&mark)).map_err(|error| unmarked(&mark, &error));
            let (_held, mut found) = (open()?, Vec::new());
            list(&root.join(folder), "", &mut found)?;
            open().map(|_| found)
        }))
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()> {
        let names = names.to_vec();
        self.run(Box::new(move |root| names.iter().try_for_each(|name| delete(root, name))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_shutdown_is_not_reported_as_a_failure_of_the_bucket() {
        let root = tempfile::tempdir().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        runtime.shutdown_background();
        // As for a task that was running at that moment.
        let _running = handle.enter();
        let answer = Directory::new(root.path()).get("mark", None).now_or_never();
        assert!(answer.is_none(), "{answer:?}");
    }

    #[tokio::test]
    async fn a_bare_mount_point_is_not_listed_as_empty() {
        let root = tempfile::tempdir().unwrap();
        let store = Directory::new(root.path());
        assert!(matches!(store.list_beside("mark", "pins").await, Err(Error::Failed(_))));
        store.put("mark", Bytes::new()).await.unwrap();
        assert!(store.list_beside("mark", "pins").await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn deletions_that_empty_a_folder_fail_no_write_to_it() {
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let store = &Directory::new(root.path());
        let probing = (0..3).map(|broker| async move {
            let names = [format!("a/b/c/d/{broker}")];
            for _ in 0..300 {
                let deleting = vec![format!("a/b/c/d/other-{broker}"); 10];
                let (put, deleted) =
                    tokio::join!(store.put(&names[0], Bytes::new()), store.delete(&deleting));
                put.and(deleted).unwrap();
                store.list("a").await.unwrap();
                store.delete(&names).await.unwrap();
            }
        });
        futures_util::future::join_all(probing).await;
    }
}
