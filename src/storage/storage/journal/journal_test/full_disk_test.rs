//! Tests of the journal on a full copy-on-write file system, where even overwrites fail. The log directory must stay
//! online and lose nothing.

use super::*;
use crate::storage::syncer::checkpoint_by;
use crate::types::time::now;

const NO_ROOM: Fault =
    Fault { kind: Kind::Write, after: 0, errno: Errno::NOSPC, is_partial: false };

fn has_journal(node: &Node) -> bool {
    node.temp.path().join("a").join(JOURNAL).exists()
}

fn is_marked(root: &Path) -> bool {
    let lock = fs::File::open(root.join("a/.lock")).unwrap();
    !super::super::mark::read(&root.join("a"), Some(&lock)).unwrap().is_empty()
}

fn wait_until_journal_is_removed(node: &Node) {
    wait_until("the frame has failed", || !has_journal(node) || !node.dirs.offline().is_empty());
    assert_eq!(node.dirs.offline().len(), 0, "{:?}", node.dirs.offline());
}

#[test]
fn a_frame_without_room_is_replaced_by_syncs_until_a_new_journal_is_made() {
    for is_partial in [false, true] {
        let node = Node::new(AMPLE);
        let logs = [0, 1].map(|partition| node.create(partition));
        let all = || logs.each_ref().map(|log| read_all(log, 0));
        logs.iter().for_each(|log| write(log, 0, 100));
        // The segment is written first.
        node.tape.fail(Fault { after: 1, is_partial, ..NO_ROOM });
        append(&logs[0], 0, batch(Compression::None, &[(1_000, 2_000)])).unwrap();
        wait_until_journal_is_removed(&node);
        acknowledged(&logs[0]);
        node.assert_recovers(&all());

        logs[1].truncate_to(0).unwrap();
        wait_until("a new journal has records", || {
            logs.iter().for_each(|log| write(log, 1, 10));
            has_journal(&node) && logs.iter().all(|log| log.journal_backlog() > 0)
        });
        node.assert_recovers(&all());
        checkpoint_by(&logs[0].dir(), now());
        let figures = Arc::clone(&logs[0].dir().journal.figures);
        wait_until("a checkpoint ends", || figures.checkpoints.load(Ordering::Relaxed) > 0);
        node.assert_recovers(&all());
    }
}

#[test]
fn an_idle_directory_outlasts_a_full_disk() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 100);
    node.tape.fill(&[Kind::Write]);
    checkpoint_by(&log.dir(), now());
    wait_until_journal_is_removed(&node);
    assert!(append(&log, 0, batch(Compression::None, &[(1_000, 10)])).is_err());
    assert!(contents(node.after(Crash::PowerLost).path()) == [read_all(&log, 0)]);

    node.tape.fill(&[]);
    wait_until("the marks are cleared", || !is_marked(node.after(Crash::PowerLost).path()));
    write(&log, 0, 100);
    node.assert_recovers(&[read_all(&log, 0)]);
}

#[test]
fn truncated_records_stay_gone_although_their_void_entry_found_no_room() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..3).for_each(|_| write(&log, 0, 100));
    node.tape.fail(NO_ROOM);
    assert_eq!(log.truncate_to(1).unwrap(), 1);
    write(&log, 1, 10);
    node.assert_recovers(&[read_all(&log, 0)]);
}

#[test]
fn deletions_free_space_where_neither_a_write_nor_a_rename_has_room() {
    let node = Node::new(AMPLE);
    let [kept, deleted] = [0, 1].map(|partition| node.create(partition));
    [&kept, &deleted].into_iter().for_each(|log| write(log, 0, 100));
    node.tape.fill(&[Kind::Write, Kind::Rename]);
    node.dirs.delete(&deleted);
    wait_until_journal_is_removed(&node);
    assert!(!deleted.path().exists());
    node.tape.fill(&[]);
    write(&kept, 0, 100);
    let found = contents(node.after(Crash::PowerLost).path());
    assert!(found.first() == Some(&read_all(&kept, 0)), "records are lost");
    assert_eq!(found.len(), 1, "the deleted log is back");
}

#[test]
fn a_deletion_without_a_rename_is_durable_though_no_journal_is_removed() {
    let node = Node::new(0);
    let log = node.create(0);
    write(&log, 0, 100);
    node.tape.fill(&[Kind::Write, Kind::Rename]);
    node.dirs.delete(&log);
    assert!(!node.after(Crash::PowerLost).path().join("a/t-0").exists());
}

#[test]
fn a_start_removes_the_replayed_journal_to_make_room() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 100);
    let figures = Arc::clone(&log.dir().journal.figures);
    checkpoint_by(&log.dir(), now());
    wait_until("a checkpoint ends", || figures.checkpoints.load(Ordering::Relaxed) > 0);
    let crashed = node.after(Crash::PowerLost);
    let tape = Tape::record(crashed.path());
    // The first write replaces `meta.properties`; the second overwrites `.lock`.
    tape.fail(Fault { after: 1, ..NO_ROOM });
    assert!(contents(crashed.path()) == [read_all(&log, 0)]);
    assert!(!is_marked(crashed.path()));
}
