//! Removes and replaces small files while appends wait, and leaves the slow part to the housekeeper.
//!
//! Freeing a file's blocks can wait behind all other writes of the disk, for example with the mount option `discard`.
//! That happens when its last descriptor is closed, so the file is kept open for the housekeeper to close.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use super::log_dir::LogDir;
use super::open_files::KeptFile;
use super::{Result, fs};

/// The most removed files that wait to be closed. A further one is freed by its caller.
const OPEN_MAX: usize = 64;

/// Removes the file at `path`, if there is one.
pub(super) fn remove(dir: &LogDir, path: &Path) -> Result<()> {
    // A full disk needs the blocks and the inode at once.
    let file = File::open(path).ok().filter(|_| !dir.room.is_full());
    let mut file = file.and_then(|it| KeptFile::if_room(&Arc::new(it)));
    fs::remove_if_exists(path)?;
    if file.is_some() {
        dir.chores.add(|chores| {
            let has_room = chores.unlinked.len() < OPEN_MAX;
            chores.unlinked.extend(file.take_if(|_| has_room));
        });
    }
    Ok(())
}

/// Replaces the file at `path` atomically, without a sync. It swaps two names, because ext4 writes a file to the disk
/// before it renames it over another.
pub(super) fn replace(dir: &LogDir, path: &Path, content: &[u8]) -> Result<()> {
    let temporary = path.with_added_extension("tmp");
    fs::write(&fs::create(&temporary)?, &temporary, content, 0)?;
    fs::exchange(&temporary, path)?;
    remove(dir, &temporary)
}

/// Closes the removed files, which frees their blocks.
pub(super) fn close_all(dir: &LogDir) {
    let files = std::mem::take(&mut dir.chores.work.lock().unlinked);
    drop(files);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::Durability;
    use crate::storage::StorageConfig;
    use crate::storage::compaction::Compaction;

    #[test]
    fn the_name_goes_at_once_and_a_bounded_number_of_files_stays_open() {
        let temp = tempfile::tempdir().unwrap();
        let config = StorageConfig::test_min(temp.path(), Durability::Fsync);
        let compaction = Arc::new(Compaction::new(config.compaction.clone()));
        let dir = LogDir::new(temp.path().to_owned(), &config, &compaction);
        let (path, open) = (temp.path().join("file"), || dir.chores.work.lock().unlinked.len());
        for round in 0..2 * OPEN_MAX {
            replace(&dir, &path, round.to_string().as_bytes()).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), round.to_string());
            assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 1);
        }
        close_all(&dir);
        remove(&dir, &path).unwrap();
        assert_eq!((path.exists(), open()), (false, 1));
        for _ in 0..2 * OPEN_MAX {
            std::fs::write(&path, "x").unwrap();
            remove(&dir, &path).unwrap();
        }
        assert_eq!(open(), OPEN_MAX);
    }
}
