//! Makes a change to a directory durable, with the syncs in the order that crash safety needs.
//!
//! Invariant: outside `fs`, a directory is synced only by [`Change::commit`] and by a flush.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::storage::{Result, fs};

#[must_use]
pub(in crate::storage) struct Change<'a> {
    dir: PathBuf,
    open: Option<(&'a File, &'a Path)>,
    files: Vec<PathBuf>,
    dirs: Vec<PathBuf>,
    obsolete: Vec<PathBuf>,
}

impl<'a> Change<'a> {
    pub(in crate::storage) fn of(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            open: None,
            files: Vec::new(),
            dirs: Vec::new(),
            obsolete: Vec::new(),
        }
    }

    /// Makes the change depend on the content of this open file, which is synced first. Only the descriptor that wrote
    /// a file is sure to report a failed write.
    pub(in crate::storage) fn needs_open(self, file: &'a File, path: &'a Path) -> Self {
        Self { open: Some((file, path)), ..self }
    }

    /// Requires the content of `files` to be durable before this directory change is made. Those that exist are synced
    /// first.
    pub(in crate::storage) fn needs(mut self, files: impl IntoIterator<Item = PathBuf>) -> Self {
        self.files.extend(files);
        self
    }

    /// Makes the change depend on the entries of another directory, which is synced first.
    pub(in crate::storage) fn needs_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dirs.push(dir.into());
        self
    }

    /// Adds a file of this directory that is removed once the change is durable.
    pub(in crate::storage) fn obsoletes(mut self, file: PathBuf) -> Self {
        self.obsolete.push(file);
        self
    }

    /// Syncs the files and directories that the change depends on, runs `edit`, syncs the directory, and only then
    /// removes the obsolete files. All of it is durable on success.
    pub(in crate::storage) fn commit<T>(self, edit: impl FnOnce() -> Result<T>) -> Result<T> {
        self.open.map_or(Ok(()), |(file, path)| fs::sync(file, path))?;
        self.files.iter().try_for_each(|path| fs::sync_if_exists(path))?;
        self.dirs.iter().try_for_each(|dir| fs::sync_dir(dir))?;
        let edited = edit()?;
        fs::sync_dir(&self.dir)?;
        if !self.obsolete.is_empty() {
            self.obsolete.iter().try_for_each(|path| fs::remove_if_exists(path))?;
            fs::sync_dir(&self.dir)?;
        }
        Ok(edited)
    }

    /// Makes the directory's current entries durable, after syncing what the change depends on.
    pub(in crate::storage) fn sync(self) -> Result<()> {
        self.commit(|| Ok(()))
    }

    /// Removes `files` in the given order, and makes the removal durable.
    pub(in crate::storage) fn remove(self, files: impl IntoIterator<Item = PathBuf>) -> Result<()> {
        self.commit(|| files.into_iter().try_for_each(|path| fs::remove_if_exists(&path)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::fs::tape::{Crash, Tape};

    #[test]
    fn every_crash_leaves_the_old_file_or_the_whole_new_one() {
        let root = tempfile::tempdir().unwrap();
        let [old, draft, new] = ["old", "draft", "new"].map(|name| root.path().join(name));
        std::fs::write(&old, "old").unwrap();
        let tape = Tape::record(root.path());
        let (from, inner) = (tape.len(), draft.join("file"));
        fs::create_dir(&draft).unwrap();
        fs::write(&fs::create(&inner).unwrap(), &inner, b"new", 0).unwrap();
        let change = Change::of(root.path()).needs([inner]).needs_dir(&draft).obsoletes(old);
        change.commit(|| fs::rename(&draft, &new)).unwrap();
        for (len, seed) in (from..=tape.len()).flat_map(|len| (0..16).map(move |it| (len, it))) {
            let after = tempfile::tempdir().unwrap();
            tape.restore(len, Crash::Reordered(seed), after.path());
            let [has_old, has_new] = ["old", "new"].map(|name| after.path().join(name).exists());
            let content = std::fs::read_to_string(after.path().join("new/file")).ok();
            assert_eq!(content.as_deref(), has_new.then_some("new"), "at {len}");
            assert!(has_old || has_new, "at {len}");
            assert!(!has_old || len < tape.len());
        }
    }
}
