//! The files of a partition directory, as a disk may give them back.

#![no_main]

use std::fs;
use std::sync::OnceLock;

use kontiki_storage::storage::inspect::{read, verify};
use tempfile::TempDir;

const NAMES: [&str; 7] = [
    "00000000000000000000.log",
    "00000000000000000000.index",
    "00000000000000000000.timeindex",
    "00000000000000000000.txnindex",
    "00000000000000000007.snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
];

static DIRECTORY: OnceLock<TempDir> = OnceLock::new();

kontiki_fuzz::target!(256 << 20, |input| {
    let Some((kind, content)) = input.split_first() else { return };
    let directory = DIRECTORY.get_or_init(|| tempfile::tempdir().expect("a temporary directory"));
    let partition = directory.path().join("fuzz-0");
    let _ = fs::create_dir(&partition);
    let name = NAMES[usize::from(*kind) % NAMES.len()];
    let path = partition.join(name);
    fs::write(&path, content).expect("room for a small file");
    let _ = read(&path);
    let _ = verify(&partition);
    fs::remove_file(&path).expect("it was written");
});
