//! Tests that this build opens and finalizes the data directories of earlier releases, and that every
//! serialized type has golden bytes.

#![allow(dead_code, unused_imports, reason = "the shared modules have more than these tests need")]

#[path = "../support/harness/mod.rs"]
mod harness;
#[path = "../upgrade/release.rs"]
mod release;
#[path = "../upgrade/seed.rs"]
mod seed;

mod coverage;
mod data_directory;
mod features;
mod health;
mod level_5;
mod level_6;
mod level_7;
mod level_8;
mod node;

use std::fs;
use std::path::{Path, PathBuf};

use harness::kafka;

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn files_under(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).expect("a directory");
    entries.flat_map(|entry| files_under(&entry.expect("an entry").path())).collect()
}
