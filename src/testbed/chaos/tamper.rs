//! Copies, picks and falsifies the files of a node. It uses only `std`, because the cluster tests include it too.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// A random source that returns a number below its argument.
pub(super) type Draw<'a> = &'a mut dyn FnMut(usize) -> usize;

/// Copies a file, or a directory with its content. Skips what does not exist.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return if from.exists() { fs::copy(from, to).map(drop) } else { Ok(()) };
    }
    fs::create_dir_all(to)?;
    fs::read_dir(from)?.try_for_each(|entry| {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))
    })
}

/// Removes a file or a directory, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// All files and directories below `root`, relative to it and sorted.
pub(super) fn list(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            found.extend(list(&entry.path())?.into_iter().map(|below| name.join(below)));
        }
        found.push(name);
    }
    found.sort();
    Ok(found)
}

/// The file name without its numbers: `.log` for every segment.
pub(super) fn kind_of(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.chars().filter(|it| !it.is_ascii_digit() && !it.is_ascii_uppercase()).collect()
}

/// Picks a random path: first a kind of file, then a path of that kind, so that the many segments do not crowd
/// out unique files.
pub(super) fn pick(paths: impl IntoIterator<Item = PathBuf>, draw: Draw<'_>) -> Option<PathBuf> {
    let mut kinds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for path in paths {
        kinds.entry(kind_of(&path)).or_default().push(path);
    }
    let kind = draw(kinds.len().max(1));
    let mut paths = kinds.into_values().nth(kind)?;
    Some(paths.swap_remove(draw(paths.len())))
}

pub(super) fn is_checkpoint(path: &Path) -> bool {
    let kind = kind_of(path);
    kind.ends_with("-offset-checkpoint") || kind == "leader-epoch-checkpoint"
}

/// Writes wrong values into a checkpoint file and keeps it well-formed. Returns a description, or `None` if
/// nothing changed.
pub(super) fn falsify_checkpoint(path: &Path, draw: Draw<'_>) -> io::Result<Option<String>> {
    type Change = fn(u64) -> u64;
    const CHANGES: [(&str, Change); 6] = [
        ("set to 0", |_| 0),
        ("halved", |value| value / 2),
        ("lowered by 1", |value| value.saturating_sub(1)),
        ("raised by 1", |value| value + 1),
        ("raised by 5", |value| value + 5),
        ("doubled", |value| value * 2),
    ];
    let before = fs::read_to_string(path)?;
    let (mut values, mut text, mut column) = ("offsets", before.clone(), 2);
    if path.ends_with("leader-epoch-checkpoint") {
        (values, column) = [("epochs", 0), ("offsets", 1)][draw(2)];
    } else if draw(2) == 0
        && let Ok(other) = fs::read_to_string(path.with_file_name("replication-offset-checkpoint"))
    {
        // Offsets inside the logs, also for partitions that this checkpoint does not list.
        (values, text) = ("high watermarks", other);
    }
    let (how, change) = CHANGES[draw(CHANGES.len())];
    let mut after = String::new();
    for (number, line) in text.lines().enumerate() {
        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        // The first two lines are the version and the count.
        if number >= 2
            && let Some(word) = words.get_mut(column)
            && let Ok(value) = word.parse()
        {
            *word = change(value).to_string();
        }
        after += &(words.join(" ") + "\n");
    }
    fs::write(path, &after)?;
    Ok((after != before).then(|| format!("{values} {how}")))
}
