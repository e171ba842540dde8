//! Online, incremental backups to a directory or a bucket, and restoring them into a cluster (`docs/backup.md`).
//!
//! ```text
//! create --> job --> copy (one partition), cut (which transactions count), offsets (groups), settings --> store, manifest --> prune
//! plan   --> rename, check --> verify, salvage;  import (one partition), settings, defaults (inherited configs), groups, limits --> restore
//! scheduled --> create --> gaps, rollback;  plan, restore --> borrow --> objects (of tiered storage) <-- verify, import, purge
//! ```
//! Backup and restore are ordinary clients of the cluster. They use blocking I/O, so run them in a separate process or
//! on a dedicated thread.
//!
//! Invariants: a generation is immutable once its manifest exists, and a restore writes nothing before all its checks pass.

mod borrow;
mod brokers;
mod buffers;
mod check;
mod copy;
mod create;
mod cut;
mod defaults;
mod gaps;
mod groups;
mod import;
mod job;
mod limits;
mod manifest;
mod medium;
mod objects;
mod offsets;
mod plan;
mod protections;
mod prune;
pub mod purge;
mod rename;
mod restore;
mod roles;
mod rollback;
mod salvage;
mod scheduled;
mod schemas;
mod selection;
mod settings;
mod store;
mod topic_limits;
pub mod verify;

use std::io;
use std::path::Path;

use futures_util::{StreamExt, TryStreamExt, stream};

pub use self::create::BackupRequest;
pub use self::manifest::Summary;
pub use self::medium::Location;
pub use self::objects::read_object;
pub use self::plan::{RestoreReport, RestoreRequest};
pub use self::prune::remove;
pub use self::purge::purge;
pub use self::scheduled::{Attempt, Outcome};
pub use self::selection::{Part, Selection};
pub use self::store::repair;
pub use self::verify::{list, verify};
use crate::{client, record};

/// How many partitions, topics or groups are processed concurrently.
const CONCURRENCY: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Cluster(#[from] client::Error),
    #[error("{0}")]
    Refused(String),
    /// A file of the backup is missing or does not have the content that was written.
    #[error("the backup is damaged or incomplete: {0}")]
    Damaged(String),
    /// A partition or a transaction is in a state in which the backup cannot copy it.
    #[error("{0}")]
    Unreadable(String),
}

type Result<T, E = Error> = std::result::Result<T, E>;

impl From<record::Refusal> for Error {
    fn from(error: record::Refusal) -> Self {
        Self::Cluster(error.into())
    }
}

impl Error {
    /// Returns true if the error may affect only some partitions, unlike errors about the backup's files or
    /// the user's permissions.
    fn is_partial(&self) -> bool {
        match self {
            Self::Cluster(error) => !error.is_access_denied(),
            Self::Unreadable(_) => true,
            Self::Refused(_) | Self::Damaged(_) => false,
        }
    }

    fn io<'a>(verb: &'a str, path: &'a Path) -> impl FnOnce(io::Error) -> Self + 'a {
        move |error| Self::Refused(format!("cannot {verb} {}: {error}", path.display()))
    }

    fn damaged(path: &Path, problem: impl std::fmt::Display) -> Self {
        Self::Damaged(format!("{}: {problem}", path.display()))
    }
}

/// Receives progress reports from a backup, restore or verification.
pub trait Observer {
    /// Reports the start of a step. `size` is the number of bytes that the step will process, if known.
    fn begin(&self, step: &'static str, size: Option<u64>);
    fn advance(&self, bytes: u64);
}

/// Runs a few tasks at a time and stops at the first error. Results are in the order of completion.
async fn concurrently<T>(
    tasks: impl IntoIterator<Item = impl Future<Output = Result<T>>>,
) -> Result<Vec<T>> {
    stream::iter(tasks).buffer_unordered(CONCURRENCY).try_collect().await
}

/// The first few names, for a message.
fn some_of<T: AsRef<str>>(names: &[T]) -> String {
    const SHOWN: usize = 5;
    let shown: Vec<&str> = names.iter().take(SHOWN).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
