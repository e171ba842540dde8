//! Syncs many files: sequentially, in parallel, or with one `syncfs` of their file system where that is reliable.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use crate::storage::log_dir::LogDir;
use crate::storage::{Result, fs};

/// Up to this many files and directories are synced one by one. For more, one sync of the file system is cheaper.
pub(in crate::storage) const SINGLE_SYNCS_MAX: usize = 8;
/// The maximum number of threads that sync one set of files in parallel.
const THREADS_MAX: usize = 12;
const STACK_SIZE: usize = 256 << 10;

/// The files and directories that one round of syncs has to make durable.
#[derive(Default)]
pub(in crate::storage) struct Unsynced {
    pub(in crate::storage) files: Vec<Arc<File>>,
    /// The files to sync that are not open.
    pub(in crate::storage) paths: Vec<PathBuf>,
    pub(in crate::storage) dirs: Vec<PathBuf>,
}

impl Unsynced {
    /// Syncs the files one by one or with one `syncfs`, whichever is cheaper. `syncfs` also waits for other programs'
    /// writes.
    pub(in crate::storage) fn sync(&self, dir: &LogDir) -> Result<()> {
        self.sync_through(dir, dir.opened.get())
    }

    /// Like [`Unsynced::sync`], but uses `opened` as the log directory's descriptor for `syncfs`.
    pub(in crate::storage) fn sync_through(
        &self,
        dir: &LogDir,
        opened: Option<&File>,
    ) -> Result<()> {
        self.sync_in(&dir.path, opened.filter(|_| !dir.spans_devices.load(Ordering::Acquire)))
    }

    /// Like [`Unsynced::sync`], for the log directory at `dir`. `opened` is its descriptor for `syncfs`; pass `None`
    /// unless its file system holds all the files.
    pub(in crate::storage) fn sync_in(&self, dir: &Path, opened: Option<&File>) -> Result<()> {
        if self.sync_together(dir, opened)? {
            return Ok(());
        }
        (0..self.count()).try_for_each(|index| self.sync_one(index, dir))
    }

    /// Like [`Unsynced::sync`], but syncs the files in parallel threads if `syncfs` is not used.
    pub(in crate::storage) fn sync_many(&self, dir: &LogDir) -> Result<()> {
        let opened = dir.opened.get().filter(|_| !dir.spans_devices.load(Ordering::Acquire));
        if self.sync_together(&dir.path, opened)? { Ok(()) } else { self.sync_each(dir) }
    }

    /// Syncs the whole file system if that is possible and cheaper than syncing each file. Returns true if it did.
    fn sync_together(&self, dir: &Path, opened: Option<&File>) -> Result<bool> {
        let opened = opened.filter(|_| self.count() > SINGLE_SYNCS_MAX);
        opened.map_or(Ok(false), |opened| fs::sync_file_system(opened, dir))
    }

    /// Syncs exactly these files, in parallel and without `syncfs`. Parallel syncs share the flushes of the disk's
    /// cache.
    pub(in crate::storage) fn sync_each(&self, dir: &LogDir) -> Result<()> {
        if cfg!(feature = "simulation") {
            return self.sync_in(&dir.path, None);
        }
        self.files.iter().skip(1).for_each(|file| fs::start_write_back(file, 0..0));
        let next = AtomicUsize::new(0);
        let work = || -> Result<()> {
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                if index >= self.count() {
                    return Ok(());
                }
                let _under_way = dir.syncs.begin();
                // Of several errors only one is returned, so each must count at once.
                self.sync_one(index, &dir.path).map_err(|error| dir.fail(error))?;
            }
        };
        thread::scope(|scope| {
            let spawn = |_| {
                let builder = thread::Builder::new().name("log-sync".to_owned());
                builder.stack_size(STACK_SIZE).spawn_scoped(scope, work).ok()
            };
            let helpers: Vec<_> = (1..self.count().min(THREADS_MAX)).map_while(spawn).collect();
            let own = work();
            helpers
                .into_iter()
                .fold(own, |all, helper| all.and(helper.join().expect("a sync does not panic")))
        })
    }

    fn count(&self) -> usize {
        self.files.len() + self.paths.len() + self.dirs.len()
    }

    /// Syncs one item. `index` counts through `files`, then `paths`, then `dirs`.
    fn sync_one(&self, index: usize, dir: &Path) -> Result<()> {
        let Some(index) = index.checked_sub(self.files.len()) else {
            return fs::sync(&self.files[index], dir);
        };
        let Some(index) = index.checked_sub(self.paths.len()) else {
            return fs::sync_if_exists(&self.paths[index]);
        };
        match fs::sync_dir(&self.dirs[index]) {
            // The partition was deleted meanwhile.
            Err(error) if error.is_not_found() => Ok(()),
            other => other,
        }
    }
}
