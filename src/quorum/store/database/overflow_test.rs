//! Tests the overflow file across crashes, and the copying of its writes back into sled.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::open_database;
use super::overflow::{FILE, Frame, Overflow, SIZE, StoredWrite};
use crate::codec::testing::Golden;
use crate::store::directory::{LOG_DIRECTORY, MetaDirectory, require_format_level};
use crate::types::NodeId;

/// Creates a metadata directory with the on-disk format version `level`. Returns it and the path of its Raft log.
fn directory(level: i16) -> (TempDir, PathBuf) {
    let temp = tempfile::tempdir().unwrap();
    drop(MetaDirectory::open_or_format(temp.path(), NodeId(1)).unwrap());
    require_format_level(temp.path(), level).unwrap();
    let log = temp.path().join(LOG_DIRECTORY);
    fs::create_dir(&log).unwrap();
    (temp, log)
}

fn open(log: &Path) -> Overflow {
    let mut overflow = Overflow::open(log).unwrap().0;
    overflow.allocate();
    overflow
}

fn write(key: u8, value: Option<Vec<u8>>) -> Vec<StoredWrite> {
    vec![StoredWrite { tree: b"test".to_vec(), changes: vec![(vec![key], value)] }]
}

fn stored_keys(log: &Path) -> Vec<u8> {
    Overflow::open(log).unwrap().1.iter().map(|write| write.changes[0].0[0]).collect()
}

#[test]
fn frames_match_their_golden_bytes() {
    Golden::new("metadata-overflow").with::<Frame>("Frame").check();
}

#[test]
fn a_start_reads_the_frames_on_top_of_sled_and_then_copies_them() {
    let (_temp, log) = directory(8);
    let content = |writes_out: bool| {
        let database = open_database(log.clone()).unwrap();
        let tree = database.open_tree("test").unwrap();
        let values = [1, 2, 3].map(|key| tree.get(&[key]).unwrap().map(|value| value[0]));
        if writes_out {
            database.write_out(|| Ok(())).unwrap();
        }
        values
    };
    {
        let database = open_database(log.clone()).unwrap();
        let tree = database.open_tree("test").unwrap();
        [1, 2].into_iter().for_each(|key| tree.insert(&[key], vec![10]).unwrap());
        database.write_out(|| Ok(())).unwrap();
    }
    let mut overflow = open(&log);
    for (key, value) in [(1, None), (3, Some(vec![11])), (3, Some(vec![12]))] {
        assert!(overflow.append(write(key, value)).unwrap());
    }
    let (frames, expected) = (fs::read(log.join(FILE)).unwrap(), [None, Some(10), Some(12)]);
    assert_eq!([content(true), content(false)], [expected; 2]);
    assert!(stored_keys(&log).is_empty());
    // A crash came before the file was cleared.
    fs::write(log.join(FILE), frames).unwrap();
    assert_eq!([content(true), content(false)], [expected; 2]);
}

#[test]
fn neither_a_torn_frame_nor_one_from_before_a_clear_is_read() {
    let (_temp, log) = directory(8);
    let mut overflow = open(&log);
    (1..=3).for_each(|key| assert!(overflow.append(write(key, Some(vec![key; 9]))).unwrap()));
    assert!(overflow.clear().unwrap());
    assert!(overflow.append(write(4, Some(vec![4; 9]))).unwrap());
    assert_eq!(stored_keys(&log), [4]);

    assert!(open(&log).append(write(5, Some(vec![5; 9]))).unwrap());
    assert_eq!(stored_keys(&log), [4, 5]);
    let mut bytes = fs::read(log.join(FILE)).unwrap();
    let value = bytes.windows(9).position(|it| it == [5; 9]).unwrap();
    bytes[value] = 0;
    fs::write(log.join(FILE), bytes).unwrap();
    assert!(open(&log).append(write(6, None)).unwrap());
    assert_eq!(stored_keys(&log), [4, 6]);
}

#[test]
fn it_takes_no_frame_below_its_format_level_or_beyond_its_size() {
    let (temp, log) = directory(7);
    let mut overflow = open(&log);
    assert!(!overflow.append(write(1, None)).unwrap());
    require_format_level(temp.path(), 8).unwrap();
    let half = || Some(vec![1; usize::try_from(SIZE / 2).unwrap()]);
    assert!(overflow.append(write(2, half())).unwrap());
    assert!(!overflow.append(write(3, half())).unwrap());
    assert_eq!((stored_keys(&log), log.join(FILE).metadata().unwrap().len()), (vec![2], SIZE));
}
