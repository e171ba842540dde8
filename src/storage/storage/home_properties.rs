//! A `meta.properties` for a directory that holds a controller's metadata but no partitions.
//!
//! `kafka-metadata-quorum add-controller` reads the directory id from that file. Kontiki does not read it.
//!
//! Invariant: the file names no cluster or node, so the directory cannot be mistaken for a log directory. This module
//! never replaces or removes the `meta.properties` of a log directory.

use std::path::Path;

use super::Result;
use super::fs::{self, Durable};
use super::identity::IDENTITY;
use crate::types::DirectoryId;

const HEADING: &str = "# Written by Kontiki for kafka-metadata-quorum add-controller\n";

pub(super) fn exists(dir: &Path) -> bool {
    let file = dir.join(IDENTITY);
    file.is_file() && std::fs::read(file).is_ok_and(|it| it.starts_with(HEADING.as_bytes()))
}

pub fn write(home: &Path, directory_id: DirectoryId) -> Result<()> {
    let file = home.join(IDENTITY);
    let text = format!("{HEADING}directory.id={directory_id}\n");
    match fs::read_if_exists(&file)? {
        Some(found) if found == text.as_bytes() || !found.starts_with(HEADING.as_bytes()) => Ok(()),
        _ => fs::replace(&file, text.as_bytes(), Durable::Now),
    }
}

/// Removes the `meta.properties` that this module wrote in `dir`, if any. Call it before `dir` is opened as a log
/// directory.
pub fn remove(dir: &Path) -> Result<()> {
    if exists(dir) { fs::remove_if_exists(&dir.join(IDENTITY)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::origin::{default_log_dir, find_owner, refuse_kafka};
    use crate::storage::{Owner, identity};
    use crate::types::{NodeId, Uuid};

    #[test]
    fn the_file_gives_way_to_that_of_a_log_directory() {
        let temp = tempfile::tempdir().unwrap();
        let (home, owner) = (temp.path(), Owner { cluster_id: Uuid([3; 16]), node_id: NodeId(1) });
        for id in [Uuid([1; 16]), Uuid([2; 16])] {
            write(home, id).unwrap();
            let text = std::fs::read_to_string(home.join(IDENTITY)).unwrap();
            assert!(text.ends_with(&format!("\ndirectory.id={id}\n")), "{text}");
        }
        assert_eq!((find_owner(home), refuse_kafka(home, None)), (None, Ok(())));
        assert_eq!(default_log_dir(home), home.join("logs"));

        remove(home).unwrap();
        let id = identity::claim(home, owner).unwrap();
        write(home, Uuid([2; 16])).unwrap();
        remove(home).unwrap();
        assert!(identity::matches(home, owner, id).unwrap());
    }
}
