//! Tests that a deleted topic is invisible to clients, returns whole, and goes for good only when it should.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod commands;
mod contents;
mod epochs;
mod inert;
mod producers;
mod purges;

use std::path::Path;

/// The names of the directories below `root`, at any depth, that hold a partition's log.
fn log_directories(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(root).into_iter().flatten().flatten().map(|it| it.path()) {
        if path.join("partition.metadata").exists() {
            found.push(path.file_name().unwrap().to_string_lossy().into_owned());
        } else {
            found.extend(log_directories(&path));
        }
    }
    found.retain(|name| !name.starts_with("__"));
    found.sort();
    found
}
