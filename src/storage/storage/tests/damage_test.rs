//! What a node does with a log that is known to be damaged, until it is repaired.

use std::fs;
use std::sync::Arc;

use rustix::io::Errno;

use super::test_support::{Disk, append, batch, read_all, small_config, wait_until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{Compression, batches};
use crate::storage::fs::spoil::Spoiled;
use crate::storage::fs::tape::{Fault, Kind, Tape};
use crate::storage::{Error, PartitionLog, ReadError, TimestampedOffset};
use crate::types::Offset;

/// The files of segments, in order.
fn logs(disk: &Disk) -> Vec<(String, Vec<u8>)> {
    let names = disk.files("t").into_iter().filter(|name| name.ends_with(".log"));
    names
        .map(|name| (name.clone(), fs::read(disk.partition_path("t").join(name)).unwrap()))
        .collect()
}

/// The end of a damaged log must not be taken for a torn one, nor the indexes that recovery made for those of a good one.
#[test]
fn damage_is_not_forgotten_by_the_next_starts() {
    const MAGIC: usize = 16;
    // Which segment; and whether the last stop was clean.
    for (nth, is_clean) in [(1, false), (1, true), (3, true)] {
        let mut disk = Disk::new(Durability::Fsync);
        let log = disk.create("t", &small_config());
        while log.segment_bases().len() < 4 || log.end_offset() < log.segment_bases()[3] + 3 {
            append(&log, 0, batch(Compression::None, &[(1, 300)])).unwrap();
        }
        let bases = log.segment_bases();
        log.set_high_watermark_checkpoint(log.end_offset());
        drop(log);
        disk.shut_down();
        let (name, mut content) = logs(&disk).swap_remove(nth);
        let second = batches(&content).next().unwrap().unwrap().bytes.len();
        content[second + MAGIC] ^= 0x40;
        fs::write(disk.partition_path("t").join(&name), content).unwrap();
        if is_clean {
            // Otherwise nobody looks into it.
            fs::remove_file(disk.partition_path("t").join(name.replace("log", "index"))).unwrap();
        } else {
            fs::remove_file(disk.path().join(".kafka_cleanshutdown")).unwrap();
            let checkpoint = format!("0\n1\nt 0 {}\n", bases[nth] + 2);
            fs::write(disk.path().join("recovery-point-offset-checkpoint"), checkpoint).unwrap();
        }
        let damaged = logs(&disk);
        for stop in [Disk::crash, Disk::crash, Disk::shut_down, Disk::shut_down, Disk::crash] {
            let log = disk.open().remove(0);
            assert!(log.is_damaged(), "{nth}, {is_clean}");
            log.dir().write_recovery_points().unwrap();
            drop(log);
            stop(&mut disk);
            assert!(logs(&disk) == damaged, "{nth}, {is_clean}");
        }
    }
}

/// No start looks into a segment that has its index.
#[test]
fn damage_that_a_read_found_is_not_forgotten_until_it_is_repaired() {
    let mut disk = Disk::new(Durability::Fsync);
    let log = disk.create("t", &small_config());
    while log.segment_bases().len() < 3 {
        append(&log, 0, batch(Compression::None, &[(1, 300)])).unwrap();
    }
    drop(log);
    disk.shut_down();
    let (name, mut content) = logs(&disk).swap_remove(0);
    content[100] ^= 1;
    fs::write(disk.partition_path("t").join(name), content).unwrap();
    let log = disk.open().remove(0);
    assert!(!log.is_damaged());
    log.read(0, Offset::MAX, 1, true).unwrap_err();
    drop(log);
    for stop in [Disk::crash, Disk::shut_down, Disk::crash] {
        stop(&mut disk);
        assert!(disk.open().remove(0).is_damaged());
    }
    disk.crash();
    let log = disk.open().remove(0);
    log.begin_repair().unwrap();
    drop(log);
    disk.crash();
    let log = disk.open().remove(0);
    assert!(log.is_damaged() && log.takes_batches(), "being repaired");
    log.end_repair().unwrap();
    drop(log);
    disk.crash();
    assert!(!disk.open().remove(0).is_damaged());
}

/// Nobody can repair the last replica that was in sync, but its disk may be mended.
#[test]
fn a_log_is_good_again_when_its_segment_is() {
    for stop in [Disk::crash, Disk::shut_down] {
        let mut disk = Disk::new(Durability::Fsync);
        let log = disk.create("t", &small_config());
        while log.segment_bases().len() < 4 {
            let epoch = log.segment_bases().len().try_into().unwrap();
            append(&log, epoch, batch(Compression::None, &[(1, 300)])).unwrap();
        }
        let (end, epoch) = (log.end_offset(), log.latest_epoch());
        wait_until("the first segment counts as stored", || log.recovery_point() > 0);
        log.dir().write_recovery_points().unwrap();
        drop(log);
        disk.crash();
        let (name, whole) = logs(&disk).swap_remove(0);
        let path = disk.partition_path("t").join(name);
        let mut damaged = whole.clone();
        damaged[100] ^= 1;
        fs::write(&path, damaged).unwrap();
        let log = disk.open().remove(0);
        log.read(0, Offset::MAX, 1, true).unwrap_err();
        drop(log);
        for _ in 0..2 {
            stop(&mut disk);
            assert!(disk.open().remove(0).is_damaged());
        }
        stop(&mut disk);
        fs::write(&path, whole).unwrap();
        let log = disk.open().remove(0);
        assert!(!log.is_damaged());
        assert_eq!((log.end_offset(), log.latest_epoch()), (end, epoch));
        let mut next = 0;
        while next < end {
            next = log.read(next, Offset::MAX, 1 << 20, true).unwrap().next_offset;
        }
    }
}

/// It may be found damaged between the moment when its start is raised and the one when its files go.
#[test]
fn a_damaged_log_whose_start_was_raised_leaves_its_directory_online() {
    let mut disk = Disk::new(Durability::Fsync);
    let (bad, good) = (disk.create("t", &small_config()), disk.create("good", &small_config()));
    for log in [&bad, &good] {
        while log.segment_bases().len() < 3 {
            append(log, 0, batch(Compression::None, &[(1, 300)])).unwrap();
        }
    }
    drop((bad, good));
    disk.shut_down();
    let (name, mut content) = logs(&disk).swap_remove(0);
    content[100] ^= 1;
    fs::write(disk.partition_path("t").join(name), content).unwrap();
    let [good, bad] = disk.open().try_into().unwrap();
    let read = bad.read(0, Offset::MAX, 1, true);
    assert!(matches!(read, Err(ReadError::Storage(Error::Damaged { .. }))));

    bad.dir().chores.add(|chores| {
        chores.log_starts = true;
        chores.moved_starts.push(bad.clone());
    });
    for _ in 0..2 {
        let next = good.segment_bases()[1];
        good.raise_start_offset(next).unwrap();
        wait_until("the files of the other are dropped", || good.segment_bases()[0] == next);
    }
    assert!(disk.dirs().offline().is_empty());
}

/// A log of six segments or more.
fn filled(disk: &Disk) -> Arc<PartitionLog> {
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
    while log.segment_bases().len() < 6 {
        append(&log, 0, batch(Compression::None, &[(1, 300)])).unwrap();
    }
    log.set_high_watermark_checkpoint(log.end_offset());
    log
}

/// The disk would take the whole directory with it, and a node that has no other.
#[test]
fn a_segment_that_cannot_be_read_is_the_damage_of_its_log_only() {
    // An old one; and the last one, whose end would be cut off if a crash had torn it.
    for (nth, is_synced) in [(1, true), (5, false)] {
        let mut disk = Disk::new(Durability::Fsync);
        let base = filled(&disk).segment_bases()[nth];
        disk.shut_down();
        let whole = logs(&disk);
        let spoiled = Spoiled::new(&disk.partition_path("t").join(&whole[nth].0));
        if is_synced {
            let log = disk.open().remove(0);
            assert!(!log.is_damaged(), "nobody has looked");
            log.read(base, Offset::MAX, 1, true).unwrap_err();
            drop(log);
            disk.crash();
        } else {
            for mark in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
                fs::remove_file(disk.path().join(mark)).unwrap();
            }
        }
        for stop in [Disk::crash, Disk::crash, Disk::shut_down, Disk::crash] {
            assert!(disk.open().remove(0).is_damaged(), "{nth}");
            assert!(disk.dirs().offline().is_empty(), "{nth}");
            stop(&mut disk);
        }
        drop(spoiled);
        assert!(logs(&disk) == whole, "{nth}");
    }
}

/// What this process wrote, or has read before, is not verified when it is read.
#[test]
fn a_segment_that_cannot_be_read_any_more_is_damage_once_a_reader_has_met_it() {
    // An old one; and the last one, of which batches are found without a look at the file.
    for nth in [1, 5] {
        let disk = Disk::new(Durability::Fsync);
        let log = filled(&disk);
        let base = log.segment_bases()[nth];
        let found = log.read(base, Offset::MAX, 1, true).unwrap();
        let _spoiled = Spoiled::new(&disk.partition_path("t").join(&logs(&disk)[nth].0));
        found.read_into(&mut Vec::new()).unwrap_err();
        log.read(base, Offset::MAX, 1, true).unwrap_err();
        assert!(log.is_damaged(), "{nth}");
    }
}

#[test]
fn what_is_made_from_records_need_not_be_readable() {
    let mut disk = Disk::new(Durability::Fsync);
    let whole = read_all(&filled(&disk), 0);
    disk.shut_down();
    for kind in [".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"] {
        let names = disk.files("t").into_iter().filter(|name| name.ends_with(kind));
        let spoiled: Vec<_> =
            names.map(|name| Spoiled::new(&disk.partition_path("t").join(name))).collect();
        assert!(!spoiled.is_empty(), "{kind}");
        let log = disk.open().remove(0);
        assert!(!log.is_damaged() && read_all(&log, 0) == whole, "{kind}");
        drop(log);
        disk.shut_down();
    }
}

/// What a repair keeps of a log is read for the state of its producers, unless there is a snapshot of that.
#[test]
fn a_log_with_two_damaged_segments_is_repaired_from_the_first_of_them() {
    const MAGIC: usize = 16;
    for (is_readable, starts) in [(true, 0), (false, 0), (true, 2), (false, 2)] {
        let mut disk = Disk::new(Durability::Fsync);
        let log = filled(&disk);
        let (bases, whole) = (log.segment_bases(), read_all(&log, 0));
        drop(log);
        disk.shut_down();
        let mut snapshots = disk.files("t");
        snapshots.retain(|name| name.ends_with(".snapshot"));
        snapshots.pop();
        for name in snapshots {
            fs::remove_file(disk.partition_path("t").join(name)).unwrap();
        }
        for (nth, (name, mut content)) in logs(&disk).into_iter().enumerate() {
            if nth == 3 || (nth == 1 && is_readable) {
                content[MAGIC] ^= 0x40;
                fs::write(disk.partition_path("t").join(name), content).unwrap();
            }
        }
        let first = disk.partition_path("t").join(&logs(&disk)[1].0);
        let _spoiled = (!is_readable).then(|| Spoiled::new(&first));
        let mut log = disk.open().remove(0);
        log.read(bases[3], Offset::MAX, 1, true).unwrap_err();
        for _ in 0..starts {
            drop(log);
            disk.crash();
            log = disk.open().remove(0);
            assert!(log.is_damaged());
        }
        log.begin_repair().unwrap();
        assert_eq!(log.end_offset(), bases[1], "{is_readable}, {starts}");
        for batch in batches(&whole).map(|batch| batch.unwrap()) {
            if batch.header.base_offset >= bases[1] {
                log.append_copied(batch.bytes, None).unwrap();
            }
        }
        log.end_repair().unwrap();
        assert!(read_all(&log, 0) == whole, "{is_readable}, {starts}");
        assert!(disk.dirs().offline().is_empty());
    }
}

/// The log began anew at 5, and had no record yet.
#[test]
fn a_power_loss_that_takes_a_new_segment_is_no_damage_where_nothing_is_synced() {
    let mut disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &small_config());
    log.truncate_fully(5).unwrap();
    disk.crash();
    drop(log);
    for (name, _) in logs(&disk) {
        fs::remove_file(disk.partition_path("t").join(name)).unwrap();
    }
    let recovery_points = disk.path().join("recovery-point-offset-checkpoint");
    fs::write(recovery_points, "0\n1\nt 0 5\n").unwrap();
    assert!(!disk.open().remove(0).is_damaged());
}

/// Nothing is left in which damage could be found.
#[test]
fn a_log_without_its_segments_is_damaged_until_they_are_back_or_a_leader_has_repaired_it() {
    for stop in [Disk::crash, Disk::shut_down] {
        for is_repaired in [false, true] {
            let mut disk = Disk::new(Durability::Fsync);
            let log = filled(&disk);
            // Within the first segment: only the checkpoint tells.
            log.raise_start_offset(3).unwrap();
            let whole = read_all(&log, 3);
            drop(log);
            disk.shut_down();
            let segments = logs(&disk);
            let path = |name: &String| disk.partition_path("t").join(name);
            segments.iter().for_each(|(name, _)| fs::remove_file(path(name)).unwrap());
            for _ in 0..3 {
                let log = disk.open().remove(0);
                assert!(log.is_damaged());
                log.dir().write_recovery_points().unwrap();
                drop(log);
                stop(&mut disk);
            }
            let path = |name: &String| disk.partition_path("t").join(name);
            if !is_repaired {
                segments.iter().for_each(|(name, bytes)| fs::write(path(name), bytes).unwrap());
            }
            let log = disk.open().remove(0);
            assert_eq!(log.is_damaged(), is_repaired);
            if is_repaired {
                log.begin_repair().unwrap();
                log.append_copied(&whole, None).unwrap();
                log.end_repair().unwrap();
            }
            assert_eq!(log.start_offset(), 3);
            assert!(read_all(&log, 3) == whole);
        }
    }
}

/// The partition may be given back to this node.
#[test]
fn a_damaged_log_that_is_deleted_is_not_offline_any_more() {
    let mut disk = Disk::new(Durability::Fsync);
    drop(filled(&disk));
    disk.shut_down();
    let (name, mut content) = logs(&disk).swap_remove(0);
    content[100] ^= 1;
    fs::write(disk.partition_path("t").join(name), content).unwrap();
    let log = disk.open().remove(0);
    log.read(0, Offset::MAX, 1, true).unwrap_err();
    assert_eq!(disk.dirs().offline_logs().len(), 1);
    disk.dirs().delete(&log);
    assert_eq!(disk.dirs().offline_logs(), []);
}

#[test]
fn a_repair_that_finds_no_room_at_its_last_step_can_begin_again() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let mut disk = Disk::new_in(temp, Durability::Fsync);
    let log = disk.create("t", &small_config());
    while log.segment_bases().len() < 3 {
        append(&log, 0, batch(Compression::None, &[(1, 300)])).unwrap();
    }
    let bases = log.segment_bases();
    drop(log);
    disk.shut_down();
    let (name, mut content) = logs(&disk).swap_remove(1);
    content[100] ^= 1;
    fs::write(disk.partition_path("t").join(name), content).unwrap();
    let log = disk.open().remove(0);
    log.read(bases[1], Offset::MAX, 1, true).unwrap_err();
    // After the new segment comes the checkpoint of epochs.
    let fault = Fault { kind: Kind::Create, after: 1, errno: Errno::NOSPC, is_partial: false };
    tape.fail_once_renamed(".damaged", fault);
    log.begin_repair().unwrap_err();
    assert!(log.waits_for_repair());
    log.begin_repair().unwrap();
    assert!(!log.waits_for_repair() && log.takes_batches());
    assert_eq!(log.end_offset(), bases[1]);
}

#[test]
fn damage_that_a_lookup_by_time_finds_is_that_of_its_segment() {
    type Lookup = fn(&PartitionLog, Offset) -> Result<Option<TimestampedOffset>, ReadError>;
    let lookups: [Lookup; 2] = [
        |log, last| log.find_by_timestamp(last, Offset::MAX),
        |log, last| log.max_timestamp(last + 1),
    ];
    for lookup in lookups {
        let mut disk = Disk::new(Durability::Fsync);
        let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
        while log.segment_bases().len() < 6 {
            append(&log, 0, batch(Compression::None, &[(log.end_offset(), 300)])).unwrap();
        }
        let bases = log.segment_bases();
        drop(log);
        disk.shut_down();
        let (name, mut content) = logs(&disk).swap_remove(3);
        *content.last_mut().unwrap() ^= 1;
        fs::write(disk.partition_path("t").join(name), content).unwrap();
        let log = disk.open().remove(0);
        lookup(&log, bases[4] - 1).unwrap_err();
        log.begin_repair().unwrap();
        assert_eq!(log.end_offset(), bases[3]);
    }
}
