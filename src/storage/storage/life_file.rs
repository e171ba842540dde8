//! Stores the broker's record of its last run. Both functions are durable when they return.

use std::path::Path;

use super::fs::{self, Change, Durable};
use super::{LIFE_FILE, Result};

pub fn write(dir: &Path, content: &[u8]) -> Result<()> {
    fs::replace(&dir.join(LIFE_FILE), content, Durable::Now)
}

/// Needs no room, and a descriptor only for the sync.
pub fn remove(dir: &Path) -> Result<()> {
    Change::of(dir).remove([dir.join(LIFE_FILE)])
}
