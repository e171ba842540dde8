//! Tests the metadata log's database across interrupted starts, I/O errors, power loss and compaction.

use std::collections::BTreeMap;
use std::fs;

use super::*;
use crate::store::directory::Error;
use crate::store::log_store::LogStore;
use crate::types::random::Seeded;

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

fn open(path: &Path) -> (Db, Tree) {
    let database = open_database(path.to_owned()).unwrap();
    let tree = database.open_tree("test").unwrap();
    (database, tree)
}

fn content(tree: &Tree) -> Content {
    let items = tree.range([0; 8]..[0xff; 8]).map(Result::unwrap);
    items.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

/// Writes one key to the database in `path`, closes it, and returns its content.
fn written(path: &Path) -> Content {
    let (database, tree) = open(path);
    tree.insert(&[1; 8], vec![2]).unwrap();
    database.write_out(|| Ok(())).unwrap();
    content(&tree)
}

#[test]
fn an_interrupted_start_does_not_prevent_the_next() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("conf"), "segment_size: 524288\nuse_comp").unwrap();
    let expected = written(path);
    for unfinished in [&b""[..], &[7; 100]] {
        fs::write(path.join("snap.00000000000FFFFF.generating"), unfinished).unwrap();
        written(&path.join("compacting"));
        assert_eq!(content(&open(path).1), expected);
        assert!(!path.join("compacting").exists());
    }
}

#[test]
fn an_interrupted_compaction_is_finished_from_its_complete_copy() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path(), directory.path().join("compacting"));
    drop(open(path));
    let expected = written(&copy);
    fs::rename(copy.join("db"), copy.join("complete")).unwrap();
    assert_eq!(content(&open(path).1), expected);
    assert!(!copy.exists());
}

#[test]
fn an_io_error_is_not_reported_as_damage() {
    for name in ["db", "conf"] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let expected = written(path);
        // Unlike missing permissions, a symlink loop stops root too.
        fs::rename(path.join(name), path.join("kept")).unwrap();
        std::os::unix::fs::symlink(name, path.join(name)).unwrap();
        let error = LogStore::open(path).unwrap_err();
        assert!(matches!(error, Error::Io { .. }), "{error}");
        assert!(error.to_string().contains("owner and permissions"), "{error}");
        fs::rename(path.join("kept"), path.join(name)).unwrap();
        assert_eq!(content(&open(path).1), expected);
    }
}

#[test]
fn reads_see_staged_and_stored_writes() {
    let directory = tempfile::tempdir().unwrap();
    let (database, tree) = open(directory.path());
    let (mut model, mut random) = (Content::new(), Seeded(1));
    for step in 0..500_u32 {
        let key = (random.number() % 8).to_be_bytes();
        match random.below(9) {
            0 => database.write_out(|| Ok(())).unwrap(),
            1..=4 => {
                tree.remove(&key).unwrap();
                model.remove(&key[..]);
            }
            _ => {
                tree.insert(&key, step.to_be_bytes().to_vec()).unwrap();
                model.insert(key.to_vec(), step.to_be_bytes().to_vec());
            }
        }
        assert_eq!(content(&tree), model);
        assert_eq!(tree.get(&key).unwrap().as_deref(), model.get(&key[..]).map(Vec::as_slice));
        assert_eq!(tree.first().unwrap().map(|it| it.0.to_vec()).as_ref(), model.keys().next());
        assert_eq!(tree.last().unwrap().map(|it| it.0.to_vec()).as_ref(), model.keys().last());
    }
    database.write_out(|| Ok(())).unwrap();
    drop((database, tree));
    assert_eq!(content(&open(directory.path()).1), model);
}

/// Simulates the file after a power loss: each page written since the last sync is randomly kept or lost.
fn torn(synced: &[u8], written: &[u8], random: &mut Seeded) -> Vec<u8> {
    const PAGE: usize = 4096;
    let (mut torn, odds) = (written.to_vec(), [2, 20, 200][random.below(3)]);
    for (number, page) in torn.chunks_mut(PAGE).enumerate() {
        if random.below(odds) == 0 {
            let old = synced.chunks(PAGE).nth(number).unwrap_or_default();
            let kept = old.len().min(page.len());
            page.fill(0);
            page[..kept].copy_from_slice(&old[..kept]);
        }
    }
    torn
}

/// Reads sled's data file until two reads agree. sled changes its length on other threads, and a concurrent read can
/// end inside a segment, which no crash would cause.
fn data_file(path: &Path) -> Vec<u8> {
    loop {
        let file = fs::read(path.join("db")).unwrap();
        if fs::read(path.join("db")).unwrap() == file {
            return file;
        }
    }
}

/// Returns true if `file` differs from `synced` by more than its length. sled cuts off each free segment on a thread
/// of its own. If two of those threads change places, the second extends the file again, with zeros.
fn was_written_since(synced: &[u8], file: &[u8]) -> bool {
    let end = file.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    !synced.starts_with(&file[..end])
}

fn recovered(file: &[u8]) -> Option<Content> {
    let crashed = tempfile::tempdir().unwrap();
    fs::write(crashed.path().join("db"), file).unwrap();
    Some(content(&open_database(crashed.path().to_owned()).ok()?.open_tree("test").ok()?))
}

/// Appends and purges make sled reuse its segments. Power fails during each sync.
#[test]
fn many_batches_between_two_syncs_survive_power_loss() {
    let directory = tempfile::tempdir().unwrap();
    let file = || data_file(directory.path());
    let (database, tree) = open(directory.path());
    database.write_out(|| Ok(())).unwrap();
    let (mut synced, mut random) = (file(), Seeded(1));
    for round in 0..12_u64 {
        let before = content(&tree);
        for index in round * 200..(round + 1) * 200 {
            tree.insert(&(index + 300).to_be_bytes(), vec![1; 4000]).unwrap();
            tree.remove(&index.to_be_bytes()).unwrap();
        }
        let states = [Some(before), Some(content(&tree))];
        assert!(!was_written_since(&synced, &file()), "sled wrote without a sync");
        let mut has_written = false;
        let sync = || {
            let written = file();
            has_written |= was_written_since(&synced, &written);
            assert!(states.contains(&recovered(&written)), "kill in round {round}");
            let found = recovered(&torn(&synced, &written, &mut random));
            assert!(states.contains(&found), "power loss in round {round}");
            synced = written;
            Ok(())
        };
        database.write_out(sync).unwrap();
        assert!(has_written, "round {round}");
    }
    assert!(recovered(&synced) == Some(content(&tree)));
}

#[test]
fn a_node_split_before_an_append_survives_power_loss() {
    let directory = tempfile::tempdir().unwrap();
    let file = || data_file(directory.path());
    let (database, tree) = open(directory.path());
    database.write_out(|| Ok(())).unwrap();
    let (mut synced, mut random, mut syncs) = (file(), Seeded(1), 0);
    for index in 0..60_u64 {
        let before = content(&tree);
        tree.insert(&index.to_be_bytes(), vec![1; 4000]).unwrap();
        let states = [Some(before), Some(content(&tree))];
        let sync = || {
            let written = file();
            assert!(states.contains(&recovered(&torn(&synced, &written, &mut random))), "{index}");
            (synced, syncs) = (written, syncs + 1);
            Ok(())
        };
        database.write_out(sync).unwrap();
    }
    assert!(syncs > 60, "no split had a sync of its own");
}

#[test]
fn a_file_of_mostly_dead_space_is_compacted_at_start() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let size = || fs::metadata(path.join("db")).unwrap().len();
    written(path);
    let (database, tree) = open(path);
    (0..3000_u64).for_each(|index| tree.insert(&index.to_be_bytes(), vec![1; 4000]).unwrap());
    database.write_out(|| Ok(())).unwrap();
    (0..2990_u64).for_each(|index| tree.remove(&index.to_be_bytes()).unwrap());
    database.write_out(|| Ok(())).unwrap();
    let expected = content(&tree);
    drop((database, tree));
    assert!(size() > 10 << 20, "{}", size());
    for _ in 0..2 {
        assert_eq!(content(&open(path).1), expected);
        assert!(size() <= 2 << 20, "{}", size());
    }
}
