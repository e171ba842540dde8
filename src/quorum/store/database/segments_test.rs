//! Tests a power loss in sled, the database that stores the Raft log: the header of one segment of sled's file
//! survives, but the header of an earlier segment, which recovery needs with it, is lost.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::segments::{Header, SEGMENT_SIZE, read_headers};
use super::{Db, open_database, open_sled};
use crate::types::random::Seeded;

fn temp() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn data_file(path: &Path) -> File {
    File::options().read(true).write(true).open(path.join("db")).unwrap()
}

/// Finds two sled segment headers that are written but not synced, where recovery of the second needs the first.
fn unsynced_pair(synced: &[Header], written: &[Header]) -> Option<(Header, Header)> {
    let new = || written.iter().filter(|header| !synced.contains(header));
    new().find_map(|later| {
        let earlier = new().find(|it| it.number == later.relies_on && *it != later)?;
        Some((*earlier, *later))
    })
}

/// Provokes unsynced sled segment headers that depend on each other. With small segments and no cache, sled's tree node
/// splits often cross into a new segment and re-read an evicted page, and rounds of writes often end exactly with their
/// segment. Each transaction is larger than a segment.
#[test]
fn no_header_relies_on_another_that_is_not_synced() {
    const SIZE: usize = 16 << 10;
    let directory = temp();
    let config = sled::Config::new().path(directory.path()).segment_size(SIZE);
    let sled = config.cache_capacity(256).flush_every_ms(None).open().unwrap();
    let database = Db::new(sled, directory.path()).unwrap();
    // sled evicts a page only for another of its shard, which the roots of trees 128 apart share.
    let trees: Vec<_> = (0..134).map(|it| database.open_tree(&it.to_string()).unwrap()).collect();
    let (logs, large) = (&trees[..6], &trees[128..]);
    database.write_out(|| Ok(())).unwrap();
    let file = data_file(directory.path());
    let headers = || read_headers(&file, SIZE as u64).unwrap();
    let (mut synced, mut random, mut pairs) = (headers(), Seeded(1), Vec::new());
    for round in 0..4000_u64 {
        // The logs take turns to split.
        for log in logs.iter().take(usize::try_from(round).unwrap()) {
            log.insert(&(round + 40).to_be_bytes(), vec![1; 180]).unwrap();
            log.remove(&round.to_be_bytes()).unwrap();
        }
        for tree in large {
            let mut value = round.to_be_bytes().to_vec();
            value.resize(2800 + random.below(700), 2);
            tree.insert(b"key", value).unwrap();
        }
        let sync = || {
            let written = headers();
            pairs.extend(unsynced_pair(&synced, &written));
            synced = written;
            Ok(())
        };
        database.write_out(sync).unwrap();
    }
    assert!(synced.iter().any(|header| header.number > 4000), "{synced:?}");
    assert_eq!(pairs, [], "a power loss can keep the second header of a pair without the first");
}

/// Writes one durable key to sled, and then two unsynced segment headers where recovery of one needs the other, as
/// earlier releases could.
fn write_pair(path: &Path) -> (Header, Header) {
    let database = open_sled(path).unwrap();
    let (tree, file) = (database.open_tree("test").unwrap(), data_file(path));
    let batch = |keys: std::ops::Range<u64>| {
        let mut batch = sled::Batch::default();
        keys.for_each(|key| batch.insert(&key.to_be_bytes(), vec![1; 4000]));
        tree.apply_batch(batch).unwrap();
        database.flush().unwrap();
        read_headers(&file, SEGMENT_SIZE).unwrap()
    };
    let synced = batch(0..1);
    let crossed = (1..).find(|key| batch(*key..key + 1).len() > synced.len()).unwrap();
    unsynced_pair(&synced, &batch(crossed + 1..crossed + 200)).unwrap()
}

#[test]
fn a_torn_pair_of_headers_loses_only_what_follows_it() {
    let original = temp();
    let (lost, kept) = write_pair(original.path());
    let crashed = temp();
    fs::copy(original.path().join("db"), crashed.path().join("db")).unwrap();
    let file = data_file(crashed.path());
    file.write_all_at(&[0; 4096], lost.position).unwrap();
    assert!(read_headers(&file, SEGMENT_SIZE).unwrap().contains(&kept));
    for _ in 0..2 {
        let tree = open_database(crashed.path().to_owned()).unwrap().open_tree("test").unwrap();
        let value = tree.get(&0_u64.to_be_bytes()).unwrap();
        assert_eq!(value.map(|it| it.len()), Some(4000));
    }
}

#[test]
fn a_file_that_sled_would_erase_is_refused_and_left_as_it_is() {
    let original = temp();
    let (lost, _) = write_pair(original.path());
    let damaged = temp();
    let path = damaged.path().join("db");
    fs::copy(original.path().join("db"), &path).unwrap();
    for position in [0, lost.position] {
        data_file(damaged.path()).write_all_at(&[0; 20], position).unwrap();
    }
    let before = fs::read(&path).unwrap();
    let error = open_database(damaged.path().to_owned()).unwrap_err();
    assert!(error.to_string().contains("are missing"), "{error}");
    assert!(fs::read(&path).unwrap() == before);
}
