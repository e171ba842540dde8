//! What a broker knows about replicas that have no files, so that it can tell an empty one from a lost one.
//!
//! `deleted` lists the replicas that the broker has deleted, and `empty` those that had no records at its last clean
//! stop. Each list is kept in every log directory, so it survives the loss of one. Releases that do not know the files
//! ignore them. `evicted` likewise accounts for the records that a log keeps only in tiered storage.

#[cfg(test)]
mod absent_test;
mod deleted;
mod empty;
mod evicted;

use std::path::Path;

use serde::de::DeserializeOwned;

pub(super) use self::deleted::DELETED;
pub(crate) use self::deleted::DeletedReplicas;
pub(super) use self::empty::EMPTY;
pub use self::empty::EmptyAtStop;
pub(super) use self::evicted::{EVICTED, Evicted};
use super::fs;
use crate::codec::Envelope;
use crate::types::log::warn;

/// Reads and decodes one of the replica lists. `None` if the file is missing or unreadable.
fn read<T: DeserializeOwned>(path: &Path, envelope: &Envelope) -> Option<T> {
    let content = fs::read_if_exists(path).map_err(|error| error.to_string()).transpose()?;
    let opened = content.and_then(|it| envelope.open(&it).map_err(|error| error.to_string()));
    opened.inspect_err(|error| warn!(path = %path.display(), error, "file ignored")).ok()
}
