//! Whose a log directory is: `meta.properties`, as Kafka writes it (kafka-protocol.md 4.2).
//!
//! A directory without one is given one, with a fresh id. The ids are registered with the controller, which refuses a
//! broker that comes with a new directory where one that it had is missing: that may be a disk that is not mounted.

use std::path::Path;

use super::fs::{self, Durable, read_if_exists};
use super::{Error, Result};
use crate::types::{ClusterId, DirectoryId, NodeId, Uuid, random};

pub(super) const IDENTITY: &str = "meta.properties";
const VERSION: &str = "1";
/// While the directory has a journal. Releases that cannot replay one quote this version when they refuse it.
const JOURNAL_VERSION: &str = "2-unreplayed-journal";
const JOURNAL_ID: &str = "journal.id=";
/// Follows [`JOURNAL_VERSION`], so that Kafka's tools can read the directory id. Java takes a space for a separator and
/// the last value of a key; no release of Kontiki reads a line without `=` or `:`.
const VERSION_FOR_TOOLS: &str = "version 1";

/// Who may use a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
}

/// The id of the directory at `path`, which gets one if it has none.
///
/// # Errors
/// When it belongs to somebody else, or says so in a way that is not understood.
pub(super) fn claim(path: &Path, owner: Owner) -> Result<DirectoryId> {
    let file = path.join(IDENTITY);
    let Some(content) = read_if_exists(&file)? else {
        fs::sync_parents(path)?;
        let directory_id = random::uuid();
        fs::replace(&file, format(owner, directory_id).as_bytes(), Durable::Now)?;
        return Ok(directory_id);
    };
    parse(&content, owner).map_err(|reason| Error::malformed(&file, reason))
}

/// Whether the file in `path` names this owner and this directory.
pub(super) fn matches(path: &Path, owner: Owner, directory_id: DirectoryId) -> Result<bool> {
    let content = fs::read_lossy(&path.join(IDENTITY))?.unwrap_or_default();
    Ok(parse(&content, owner) == Ok(directory_id))
}

/// Writes the file again, from what the manifest says.
pub(super) fn restore(path: &Path, owner: Owner, directory_id: DirectoryId) -> Result<()> {
    fs::replace(&path.join(IDENTITY), format(owner, directory_id).as_bytes(), Durable::Now)
}

pub(super) fn format(owner: Owner, directory_id: DirectoryId) -> String {
    let Owner { cluster_id, node_id } = owner;
    format!(
        "#\ncluster.id={cluster_id}\ndirectory.id={directory_id}\nnode.id={node_id}\nversion={VERSION}\n"
    )
}

/// The id of the journal that the file in `path` names.
pub(super) fn read_journal_id(path: &Path) -> Result<Option<Uuid>> {
    let content = fs::read_lossy(&path.join(IDENTITY))?.unwrap_or_default();
    let text = String::from_utf8_lossy(&content);
    let id = text.lines().find_map(|line| line.trim().strip_prefix(JOURNAL_ID)?.parse().ok());
    // Without a readable id, there was a journal all the same.
    Ok(id.or(text.contains(JOURNAL_VERSION).then_some(Uuid([0; 16]))))
}

/// `text`, the content of the file, naming the journal with this id, or none.
pub(super) fn with_journal_id(text: &str, id: Option<Uuid>) -> String {
    let lines = text.lines().filter(|line| !line.trim().starts_with(JOURNAL_ID));
    let lines = lines.filter(|line| *line != VERSION_FOR_TOOLS);
    let plain: String = lines.map(|line| line.replace(JOURNAL_VERSION, VERSION) + "\n").collect();
    let Some(id) = id else { return plain };
    let version = format!("\nversion={VERSION}\n");
    let marked = format!("\nversion={JOURNAL_VERSION}\n{JOURNAL_ID}{id}\n{VERSION_FOR_TOOLS}\n");
    plain.replace(&version, &marked)
}

pub(super) fn clear_journal_id(path: &Path) -> Result<()> {
    if read_journal_id(path)?.is_none() {
        return Ok(());
    }
    let content = read_if_exists(&path.join(IDENTITY))?.unwrap_or_default();
    rewrite(path, &with_journal_id(&String::from_utf8_lossy(&content), None))
}

/// Replaces the file in `path`. On a full disk it is overwritten, so that a node can stop and start there.
pub(super) fn rewrite(path: &Path, text: &str) -> Result<()> {
    let path = path.join(IDENTITY);
    match fs::replace(&path, text.as_bytes(), Durable::Now) {
        Err(error) if error.is_full() => {
            fs::remove_if_exists(&path.with_added_extension("tmp"))?;
            let file = fs::open(&path)?;
            fs::write(&file, &path, text.as_bytes(), 0)?;
            fs::truncate(&file, &path, text.len() as u64)?;
            fs::sync(&file, &path)
        }
        replaced => replaced,
    }
}

/// Why it is not a directory of `owner`, if so.
pub(super) fn parse(content: &[u8], owner: Owner) -> Result<DirectoryId, String> {
    let text = std::str::from_utf8(content).map_err(|_| "not valid UTF-8")?;
    let lines = || text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    let find = |key: &str| {
        let mut pairs = lines().filter_map(|line| line.split_once(['=', ':']));
        let value = pairs.find(|(found, _)| found.trim() == key).map(|(_, value)| value.trim());
        value.ok_or_else(|| format!("no {key}; restore the file, or remove it to keep the logs"))
    };
    let version = find("version")?;
    if version != VERSION && version != JOURNAL_VERSION {
        return Err(format!("unsupported version {version}; expected {VERSION}"));
    }
    let checks = [
        ("cluster.id", "cluster", owner.cluster_id.to_string()),
        ("node.id", "node", owner.node_id.to_string()),
    ];
    for (key, what, ours) in checks {
        let found = find(key)?;
        if found != ours {
            return Err(format!(
                "the directory belongs to {what} {found}, and this is {what} {ours}; give this node its own directory"
            ));
        }
    }
    let id = find("directory.id")?.parse::<DirectoryId>().map_err(|error| error.to_string())?;
    if id.is_zero() { Err("the directory id is reserved".to_owned()) } else { Ok(id) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    const OWNER: Owner = Owner { cluster_id: Uuid([3; 16]), node_id: NodeId(1) };

    #[test]
    fn a_directory_keeps_its_id_and_its_owner() {
        let temp = tempfile::tempdir().unwrap();
        let id = claim(temp.path(), OWNER).unwrap();
        assert_eq!(claim(temp.path(), OWNER).unwrap(), id);
        for stranger in
            [Owner { node_id: NodeId(2), ..OWNER }, Owner { cluster_id: Uuid([4; 16]), ..OWNER }]
        {
            let refused = claim(temp.path(), stranger).unwrap_err().to_string();
            assert!(refused.contains("belongs to"), "{refused}");
        }
    }

    #[test]
    fn java_reads_version_1_while_there_is_a_journal() {
        let plain = format(OWNER, Uuid([5; 16]));
        let marked = with_journal_id(&plain, Some(Uuid([6; 16])));
        assert_eq!(java_properties::read(marked.as_bytes()).unwrap()["version"], VERSION);
        assert!(marked.contains("\nversion=2-unreplayed-journal\n"), "{marked}");
        assert_eq!(parse(marked.as_bytes(), OWNER), Ok(Uuid([5; 16])));
        assert_eq!(with_journal_id(&marked, None), plain);
    }

    #[test]
    fn the_file_is_kafkas() {
        let id: DirectoryId = "0123456789abcdefghijkA".parse().unwrap();
        let cluster = OWNER.cluster_id;
        let theirs = format!(
            "#\n#Tue Dec 01 02:55:49 UTC 2026\ncluster.id={cluster}\nversion=1\ndirectory.id={id}\nnode.id=1\n"
        );
        assert_eq!(parse(theirs.as_bytes(), OWNER), Ok(id));
        assert_eq!(parse(format(OWNER, id).as_bytes(), OWNER), Ok(id));
        for (from, to) in [
            ("version=1", "version=0"),
            ("directory.id", "directory"),
            (&id.to_string(), "AAAAAAAAAAAAAAAAAAAAAA"),
            (&id.to_string(), "?"),
        ] {
            assert!(parse(theirs.replace(from, to).as_bytes(), OWNER).is_err(), "{to}");
        }
    }
}
