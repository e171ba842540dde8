//! Tests of a checkpoint that is written while the logs are being closed, and of a kill before the shutdown is
//! complete.

use std::sync::Arc;

use super::test_support::{Disk, append, batch, read_all, small_config, wait_until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::Compression;
use crate::storage::PartitionLog;
use crate::storage::manifest::{LogEntry, Offsets};

const BATCHES: usize = 30;

/// Returns a closed log of several segments, with the offsets that an unfinished checkpoint had read when the log had
/// only `synced` batches.
fn close_during_checkpoint(synced: usize) -> (Disk, Arc<PartitionLog>, Offsets) {
    let disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
    let add = |_| _ = append(&log, 0, batch(Compression::None, &[(1, 100)])).unwrap();
    (0..synced).for_each(add);
    log.flush_soon();
    wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
    log.set_high_watermark_checkpoint(log.end_offset());
    log.dir().write_recovery_points().unwrap();
    let offsets = log.offsets_to_write();
    (synced..BATCHES).for_each(add);
    log.close().unwrap();
    log.on_closed();
    (disk, log, offsets)
}

#[test]
fn an_entry_is_closed_only_with_the_offsets_of_the_closed_log() {
    let (_disk, log, earlier) = close_during_checkpoint(3);
    assert!(!log.manifest_entry(earlier).is_closed);
    assert!(log.manifest_entry(log.offsets_to_write()).is_closed);
}

/// Earlier releases could mark a manifest entry as closed with offsets from before the log's end.
#[test]
fn a_closed_entry_of_an_unfinished_shutdown_hides_no_records() {
    for synced in [0, 3, 15, BATCHES - 1] {
        let (mut disk, log, earlier) = close_during_checkpoint(synced);
        let (written, dir) = (read_all(&log, 0), log.dir());
        let entry = LogEntry { is_closed: true, ..log.manifest_entry(earlier) };
        let entries = [(log.name().clone(), entry)].into();
        // The copy is what a kill leaves; the lock keeps the housekeeper from writing a newer manifest meanwhile.
        let copy = tempfile::tempdir().unwrap();
        let mut manifest = dir.manifest.lock();
        manifest.as_mut().unwrap().write(&dir.path, entries).unwrap();
        let mut cp = std::process::Command::new("cp");
        assert!(
            cp.arg("-a").arg(disk.path().join(".")).arg(copy.path()).status().unwrap().success()
        );
        drop(manifest);
        disk.crash();

        let mut killed = Disk::new_in_unopened(copy, Durability::PageCache);
        let log = killed.open().remove(0);
        assert!(!log.is_damaged(), "{synced} synced");
        assert_eq!(log.end_offset(), 30, "{synced} synced");
        assert_eq!(read_all(&log, 0), written, "{synced} synced");
    }
}
