//! Writes and removes the file in which the broker records its last run. Both operations are durable when they return.

use std::path::Path;

use super::fs::{self, Change, Durable};
use super::{LIFE_FILE, Result};

pub fn write(dir: &Path, content: &[u8]) -> Result<()> {
    fs::replace(&dir.join(LIFE_FILE), content, Durable::Now)
}

/// Durably removes the record of the broker's last run. Needs no free disk space, and a file descriptor only to sync
/// the directory.
pub fn remove(dir: &Path) -> Result<()> {
    Change::of(dir).remove([dir.join(LIFE_FILE)])
}
