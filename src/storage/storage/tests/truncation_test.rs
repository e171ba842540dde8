//! Truncations below the high watermark, as after an unclean election, and what a kill leaves of them.

use std::path::Path;
use std::sync::Arc;

use super::test_support::{TOPIC_ID, append, batch, name, small_config, wait_until};
use crate::metadata::config::Durability;
use crate::record::Compression;
use crate::storage::fs::tape::{Crash, Tape};
use crate::storage::start::Opener;
use crate::storage::{LogDirs, OnDurable, PartitionLog, RecoveredLogs, StorageConfig};

fn open(root: &Path) -> (LogDirs, RecoveredLogs) {
    let on_durable: OnDurable = Arc::new(|_| {});
    let config = StorageConfig::test_min(root, Durability::PageCache);
    LogDirs::open(
        StorageConfig { opener: Opener::Broker { kept_page_cache: true }, ..config },
        on_durable,
    )
    .unwrap()
}

fn write(log: &PartitionLog, epoch: i32, records: usize) {
    append(log, epoch, batch(Compression::None, &vec![(1, 10); records])).unwrap();
}

#[test]
fn no_kill_brings_back_the_high_watermark_of_truncated_records() {
    for (offset, is_lowered_first) in [(0, false), (3, false), (3, true)] {
        let root = tempfile::tempdir().unwrap();
        let tape = Tape::record(root.path());
        let (dirs, _) = open(root.path());
        let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(small_config())).unwrap();
        (0..3).for_each(|_| write(&log, 0, 3));
        log.set_high_watermark_checkpoint(9);
        wait_until("the checkpoint", || {
            let file = std::fs::read_to_string(root.path().join("replication-offset-checkpoint"));
            file.is_ok_and(|it| it.contains("t 0 9"))
        });

        let from = tape.len();
        if is_lowered_first {
            log.set_high_watermark_checkpoint(offset);
        }
        log.truncate_to(offset).unwrap();
        write(&log, 1, 10);
        for len in from..=tape.len() {
            let after = tempfile::tempdir().unwrap();
            tape.restore(len, Crash::Killed, after.path());
            let (_dirs, logs) = open(after.path());
            let log = &logs[0];
            assert!(!log.is_damaged(), "to {offset}, killed at {len}");
            if log.end_offset() == offset + 10 {
                assert_eq!(log.high_watermark_checkpoint(), offset, "killed at {len}");
            }
        }
    }
}
