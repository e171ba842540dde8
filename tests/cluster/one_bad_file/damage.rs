//! Applies one random kind of damage to one file or directory of a node.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use kontiki_protocol::types::random::Seeded;

use super::tamper::{self, Draw};

/// The data directory of a stopped node, and an earlier copy of it.
#[derive(Debug)]
pub(super) struct Disks {
    pub(super) node: PathBuf,
    pub(super) old: PathBuf,
}

/// A description of the damage done; `None` if the random choice would have changed nothing.
type Done = io::Result<Option<String>>;

impl Disks {
    /// Damages one random file or directory of the node, and returns a description of the damage.
    pub(super) fn damage(&self, mut random: Seeded) -> String {
        let draw = &mut |bound| random.below(bound);
        let now = tamper::list(&self.node).expect("listed");
        let old = tamper::list(&self.old).expect("listed");
        loop {
            let mut paths: Vec<PathBuf> = now.iter().chain(&old).cloned().collect();
            // Segments, checkpoints, metadata and whole directories matter most, so they are drawn more often.
            match draw(8) {
                0 | 1 => paths.retain(|path| tamper::kind_of(path) == ".log"),
                2 => paths.retain(|path| tamper::is_checkpoint(path)),
                3 => paths.retain(|path| path.starts_with("meta")),
                4 => paths = ["", "logs", "meta"].map(PathBuf::from).into(),
                _ => {}
            }
            let name = tamper::pick(paths, draw).expect("a node has files");
            let path = self.node.join(&name);
            let done = match draw(6) {
                0 | 1 => self.restore(&name),
                _ if !path.exists() => Ok(None),
                2 => tamper::remove(&path).map(|()| Some("missing".to_owned())),
                3 => self.misplace(&name, &now, draw),
                _ if tamper::is_checkpoint(&name) => tamper::falsify_checkpoint(&path, draw),
                _ if path.is_file() => falsify(&path, draw),
                _ => Ok(None),
            };
            if let Some(how) = done.expect("the files can be changed") {
                return format!("./{} {how}", name.display());
            }
        }
    }

    /// Restores a file from the earlier copy, which makes it stale, or extra if the node has
    /// deleted it since.
    fn restore(&self, name: &Path) -> Done {
        let (old, path) = (self.old.join(name), self.node.join(name));
        let is_same = old.is_file() && fs::read(&old).ok() == fs::read(&path).ok();
        if !old.exists() || is_same || !path.parent().is_some_and(Path::exists) {
            return Ok(None);
        }
        let how = if path.exists() { "stale" } else { "back from the old copy" };
        tamper::remove(&path)?;
        tamper::copy(&old, &path)?;
        Ok(Some(how.to_owned()))
    }

    /// Copies a file into another directory that has a file of the same kind, such as another
    /// partition, or else beside itself with a suffix.
    fn misplace(&self, name: &Path, all: &[PathBuf], draw: Draw<'_>) -> Done {
        let Some(file_name) = name.file_name() else { return Ok(None) };
        let is_namesake = |other: &&PathBuf| {
            other.parent() != name.parent() && tamper::kind_of(other) == tamper::kind_of(name)
        };
        let to = match tamper::pick(all.iter().filter(is_namesake).cloned(), draw) {
            Some(other) => other.with_file_name(file_name),
            None => format!("{}{}", name.display(), [".bak", ".tmp", "1"][draw(3)]).into(),
        };
        tamper::copy(&self.node.join(name), &self.node.join(&to))?;
        Ok(Some(format!("copied to {}", to.display())))
    }
}

/// Corrupts a file: truncates it, or changes one digit if it is text and one bit otherwise.
fn falsify(path: &Path, draw: Draw<'_>) -> Done {
    let mut bytes = fs::read(path)?;
    let is_text = bytes.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    let matters = |byte: u8| if is_text { byte.is_ascii_digit() } else { byte != 0 };
    let places: Vec<usize> = (0..bytes.len()).filter(|at| matters(bytes[*at])).collect();
    if places.is_empty() {
        return Ok(None);
    }
    let at = places[draw(places.len())];
    let how = if draw(2) == 0 {
        bytes.truncate([0, at][draw(2)]);
        format!("cut to {} bytes", bytes.len())
    } else {
        bytes[at] ^= 1;
        format!("changed at byte {at}")
    };
    fs::write(path, bytes)?;
    Ok(Some(how))
}
