//! Which files and directories storage wrote, and how it moves and removes them without touching anything else.
//!
//! Invariant: no directory is removed recursively, and no symbolic link is followed to delete.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::checkpoint::parse_topic_id;
use super::identity::IDENTITY;
use super::log::{DAMAGE_MARK, EPOCHS, MOVE_MARK, PARTITION_METADATA, REPAIR_MARK, SKIPPED};
use super::{Error, Result, fs};
use crate::types::log::warn;
use crate::types::{TopicId, TopicPartition};

/// Returns true if `path` has one of the names that storage gives to the files in a partition directory.
pub(super) fn is_log_file(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let fixed = [EPOCHS, PARTITION_METADATA, DAMAGE_MARK, REPAIR_MARK, SKIPPED];
    if name == MOVE_MARK || fixed.contains(&name.strip_suffix(".tmp").unwrap_or(name)) {
        return true;
    }
    let mut parts = name.split('.');
    let (Some(offset), Some(kind)) = (parts.next(), parts.next()) else { return false };
    let states: &[&str] = match kind {
        "log" | "index" | "timeindex" | "txnindex" => &["deleted", "cleaned", "swap", "damaged"],
        "snapshot" => &["deleted", "tmp", "damaged"],
        _ => return false,
    };
    offset.len() == 20
        && offset.bytes().all(|byte| byte.is_ascii_digit())
        && parts.all(|state| states.contains(&state))
}

/// The partition of a directory named `<topic>-<partition>.<32 hex digits>-<suffix>`.
pub(super) fn parse_put_away(file_name: &str, suffix: &str) -> Option<TopicPartition> {
    let (name, unique) = file_name.strip_suffix(suffix)?.strip_suffix('-')?.rsplit_once('.')?;
    let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
    TopicPartition::parse(name).filter(|_| is_unique)
}

/// How many leading hex digits of the unique part of a `-delete` or `-stray` directory name hold the version
/// (generation) of `kontiki-deleted`, the list of deleted replicas. Random digits of this length do not fit into 64
/// bits, so they are not mistaken for a version.
pub(super) const GENERATION_DIGITS: usize = 24;

/// Extracts, from a `-delete` or `-stray` directory name that [`parse_put_away`] accepts, the version (generation) of
/// the file `kontiki-deleted` that lists the replica as deleted. `None` for a name that another program chose.
pub(super) fn parse_generation(file_name: &str) -> Option<u64> {
    let digits = file_name.rsplit_once('.')?.1.get(..GENERATION_DIGITS)?;
    u64::from_str_radix(digits, 16).ok()
}

/// The entries of a partition directory, each list sorted.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) own: Vec<PathBuf>,
    pub(super) foreign: Vec<PathBuf>,
}

impl Contents {
    pub(super) fn list(dir: &Path) -> Result<Self> {
        let mut contents = Self::default();
        for entry in std::fs::read_dir(dir).map_err(Error::io("list", dir))? {
            let entry = entry.map_err(Error::io("list", dir))?;
            let path = entry.path();
            if is_log_file(&path) && !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                contents.own.push(path);
            } else {
                contents.foreign.push(path);
            }
        }
        contents.own.sort_unstable();
        contents.foreign.sort_unstable();
        Ok(contents)
    }

    /// Returns true if the directory has a non-empty segment file, including one that a repair or the cleaner has
    /// renamed.
    pub(super) fn has_records(&self) -> bool {
        self.own.iter().any(|path| {
            path.file_name().is_some_and(|name| name.to_string_lossy().contains(".log"))
                && !path.metadata().is_ok_and(|metadata| metadata.len() == 0)
        })
    }
}

/// The topic id in the `partition.metadata` of `dir`, if it can be read.
pub(super) fn find_topic_id(dir: &Path) -> Option<TopicId> {
    parse_topic_id(&fs::read_if_exists(&dir.join(PARTITION_METADATA)).ok()??)
}

/// Fails if a new log of `topic_id` cannot use `path` as its directory. Unrelated files in the directory are no
/// obstacle.
pub(super) fn check_usable(path: &Path, topic_id: TopicId) -> Result<()> {
    let obstacle = if path.symlink_metadata().is_err() {
        return Ok(());
    } else if !path.is_dir() {
        "is a file, or a link to a missing directory"
    } else if path.join(IDENTITY).exists() {
        "is a log directory"
    } else if rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_err() {
        "is not writable"
    } else if find_topic_id(path).is_some_and(|found| found != topic_id) {
        if let Some(other) = same_but_for_case(path) {
            let reason = format!(
                "is the directory of {other}, because this file system ignores case; delete the new topic and choose another name"
            );
            return Err(Error::malformed(path, reason));
        }
        "belongs to another topic"
    } else if Contents::list(path)?.has_records() {
        "holds segments that this node did not write"
    } else {
        return Ok(());
    };
    Err(Error::malformed(path, format!("{obstacle}; move it away and restart the node")))
}

/// The name of an entry beside `path` that differs from its name only in case, and is the same directory.
fn same_but_for_case(path: &Path) -> Option<String> {
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let name = path.file_name()?;
    let other = path.parent()?.read_dir().ok()?.flatten().find(|entry| {
        let other = entry.file_name();
        other != name
            && other.eq_ignore_ascii_case(name)
            && identity(&entry.path()) == identity(path)
    });
    other?.file_name().into_string().ok()
}

/// Moves the log in `from` to the new directory `to`. Foreign files keep their path.
pub(super) fn move_log(from: &Path, to: &Path) -> Result<()> {
    let contents = match Contents::list(from) {
        // The name must be freed now; removal spares foreign files all the same.
        Err(error) if error.is_resource_limit() => Contents::default(),
        listed => listed?,
    };
    if contents.foreign.is_empty() || from.is_symlink() {
        match fs::rename(from, to) {
            // Windows drives under WSL2 refuse to rename a directory that holds an open file, but rename the file.
            Err(error) if error.is_denied() && !contents.own.is_empty() && !from.is_symlink() => {}
            renamed => return renamed,
        }
    }
    fs::create_dir(to)?;
    // `partition.metadata` sorts last and goes first: a crash must not leave part of a log that opens.
    for path in contents.own.iter().rev() {
        match fs::rename(path, &to.join(path.file_name().unwrap_or_default())) {
            Err(error) if error.is_not_found() => {}
            renamed => renamed?,
        }
    }
    fs::Change::of(from).needs_dir(to).needs_dir(to.parent().unwrap_or(to)).sync()?;
    if contents.foreign.is_empty() {
        return fs::remove_empty_dir(from);
    }
    warn!(path = %from.display(), "foreign files kept in a former partition directory");
    Ok(())
}

/// Removes `path` if it is a file or a link. If it is a directory, removes only the log's own files in it, and then the
/// directory if that leaves it empty.
pub(super) fn remove(path: &Path) -> Result<()> {
    if let Ok(target) = path.read_link() {
        warn!(path = %path.display(), target = %target.display(), "link removed; its target is kept");
        return fs::remove_if_exists(path);
    }
    if !path.is_dir() {
        return fs::remove_if_exists(path);
    }
    let Contents { mut own, foreign } = Contents::list(path)?;
    // Without its mark, the rest of an abandoned copy would count as the log.
    own.sort_by_key(|path| path.ends_with(MOVE_MARK));
    own.iter().try_for_each(|path| fs::remove_if_exists(path))?;
    if let Some(first) = foreign.first() {
        warn!(first = %first.display(), "foreign files kept in a deleted partition directory");
        return Ok(());
    }
    fs::remove_empty_dir(path)
}

/// Renames a file to a unique `.stray` name, which storage never deletes or overwrites. Returns the new path.
pub(super) fn keep_as_stray(path: &Path) -> Result<PathBuf> {
    let mut target = path.with_added_extension("stray");
    let mut number = 1;
    while target.symlink_metadata().is_ok() {
        number += 1;
        target = path.with_added_extension(format!("{number}.stray"));
    }
    fs::rename(path, &target)?;
    Ok(target)
}
