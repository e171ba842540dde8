//! Tests of the file system recorder (`Tape`) against crashes, kills and injected faults with known results.

use super::super::{Durable, remove_if_exists};
use super::super::{create, create_dir, rename, replace, sync, sync_dir, truncate, write};
use super::*;

fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap()) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            all.extend(files(&entry.path()).into_iter().map(|(n, c)| (format!("{name}/{n}"), c)));
        } else {
            all.push((name, std::fs::read(entry.path()).unwrap()));
        }
    }
    all.sort();
    all
}

fn restored(tape: &Tape, len: usize, crash: Crash) -> Vec<(String, Vec<u8>)> {
    let target = tempfile::tempdir().unwrap();
    tape.restore(len, crash, target.path());
    files(target.path())
}

#[test]
fn a_crash_keeps_what_was_synced_and_a_kill_keeps_all() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    let tape = Tape::record(root);
    create_dir(&root.join("d")).unwrap();
    let path = root.join("d/f");
    let file = create(&path).unwrap();
    write(&file, &path, b"abcd", 0).unwrap();
    let written = tape.len();
    assert_eq!(restored(&tape, written, Crash::PowerLost), []);
    sync(&file, &path).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::PowerLost), [], "its name is not synced");
    sync_dir(&root.join("d")).unwrap();
    sync_dir(root).unwrap();
    let synced = tape.len();
    let is = |name: &str, content: &[u8]| vec![(name.to_owned(), content.to_vec())];
    assert_eq!(restored(&tape, synced, Crash::PowerLost), is("d/f", b"abcd"));
    write(&file, &path, b"XY", 4).unwrap();
    truncate(&file, &path, 5).unwrap();
    rename(&path, &root.join("d/g")).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::Killed), is("d/g", b"abcdX"));
    assert_eq!(restored(&tape, tape.len(), Crash::PowerLost), is("d/f", b"abcd"));
    assert_eq!(restored(&tape, synced + 1, Crash::Torn(500)), is("d/f", b"abcdX"));
    assert_eq!(restored(&tape, synced + 1, Crash::Killed), is("d/f", b"abcdXY"));
    assert_eq!(restored(&tape, written + 1, Crash::Torn(500)), is("d/f", b"abcd"));
    assert_eq!(restored(&tape, written, Crash::Killed), is("d/f", b"abcd"));
    replace(&root.join("d/g"), b"new", Durable::Now).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::PowerLost), is("d/g", b"new"));
    remove_if_exists(&root.join("d/g")).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::Killed), []);
    assert_eq!(restored(&tape, tape.len(), Crash::PowerLost), is("d/g", b"new"));
    for len in 0..=tape.len() {
        assert!(restored(&tape, len, Crash::Reordered(len as u64)).len() <= 2);
    }
}

#[test]
fn what_a_killed_process_did_not_sync_is_lost_in_a_later_power_loss() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let tape = Tape::record(first.path());
    replace(&first.path().join("f"), b"old", Durable::Now).unwrap();
    replace(&first.path().join("f"), b"new", Durable::Now).unwrap();
    let tape = tape.resume(tape.len() - 1, second.path());
    let path = second.path().join("f");
    write(&super::super::open(&path).unwrap(), &path, b"er", 3).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::Killed), [("f".into(), b"newer".into())]);
    assert_eq!(restored(&tape, tape.len(), Crash::PowerLost), [("f".into(), b"old".into())]);
}

#[test]
fn the_chosen_operation_fails_and_no_other() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let path = temp.path().join("f");
    let file = create(&path).unwrap();
    tape.fail(Fault { kind: Kind::Write, after: 1, errno: Errno::NOSPC, is_partial: true });
    write(&file, &path, b"ab", 0).unwrap();
    let failed = write(&file, &path, b"cd", 2).unwrap_err();
    assert!(failed.to_string().contains("No space"), "{failed}");
    assert_eq!(std::fs::read(&path).unwrap(), b"abc");
    write(&file, &path, b"d", 3).unwrap();
    assert_eq!(restored(&tape, tape.len(), Crash::Killed), files(temp.path()));
}

#[test]
fn a_tape_can_begin_while_another_thread_replaces_files() {
    let temp = tempfile::tempdir().unwrap();
    let (from, to) = (temp.path().join("file.tmp"), temp.path().join("file"));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..2000 {
                door(&from, Op::Create, || File::create(&from)).unwrap();
                door(&from, Op::Rename { to: &to }, || std::fs::rename(&from, &to)).unwrap();
            }
        });
        while !writer.is_finished() {
            let tape = Tape::record(temp.path());
            // An operation that a dropped tape still holds must not meet the next one.
            let shared = Arc::downgrade(&tape.shared);
            drop(tape);
            while shared.strong_count() > 0 {
                std::thread::yield_now();
            }
        }
    });
    assert!(to.exists() && !from.exists());
}
