//! Tests in which any single file of a log directory is missing, stale, truncated, foreign, extra or wrong. The log
//! must then open exactly as it would have, or be reported as damaged at once. `SEED=n` runs one history;
//! `CRASH_CASES=n` runs more.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use super::test_support::{TOPIC_ID, cases, name, read_all, wait_until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{Compression, assign_offset, batches};
use crate::storage::Opener;
use crate::storage::compaction::testing::{
    Producer, append_raw, batch_of, compact, compacted, marker, settle, without_thread,
};
use crate::storage::expectation::Checkpoint;
use crate::storage::inspect::{Fault, verify};
use crate::storage::segment::{base_offset, file_name};
use crate::storage::survey::Survey;
use crate::storage::{Aborted, LogDirs, PartitionLog, RecoveredLogs, StorageConfig};
use crate::types::random::Seeded;
use crate::types::{BrokerEpoch, FileLock, LeaderEpoch, Offset, Uuid};

/// The files of a log directory, by relative path.
pub(in crate::storage) type Files = BTreeMap<PathBuf, Vec<u8>>;

pub(in crate::storage) fn read_files(root: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(root).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files.extend(read_files(&entry.path()).into_iter().map(|it| (name.join(it.0), it.1)));
        } else {
            files.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    files
}

pub(in crate::storage) fn write_files(root: &Path, files: &Files) {
    for (path, content) in files {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), content).unwrap();
    }
}

fn dir_with(files: &Files) -> TempDir {
    let temp = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    write_files(temp.path(), files);
    temp
}

/// Opens log directories as a broker does after a clean stop or `kill -9`, that is, with the page cache intact.
pub(in crate::storage) fn try_open(
    dirs: &[&Path],
) -> crate::storage::Result<(LogDirs, RecoveredLogs)> {
    let config = StorageConfig {
        dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect(),
        compaction: without_thread(),
        ..StorageConfig::test_min(dirs[0], Durability::Fsync)
    };
    let on_durable: crate::storage::OnDurable = Arc::new(|_| {});
    LogDirs::open(
        StorageConfig { opener: Opener::Broker { kept_page_cache: true }, ..config },
        on_durable,
    )
}

fn open(temp: &TempDir) -> (LogDirs, Arc<PartitionLog>) {
    let (dirs, logs) = try_open(&[temp.path()]).unwrap();
    (dirs, logs.into_iter().find(|log| *log.name() == name("t", 0)).unwrap())
}

fn stop(dirs: LogDirs, is_clean: bool) {
    if is_clean {
        dirs.shut_down(BrokerEpoch(7));
    }
}

/// Appends plain and transactional batches with rising leader epochs. With the same `seed`, different partitions get
/// the same offsets and sizes but different content.
fn grow(log: &Arc<PartitionLog>, seed: u64) {
    let (mut random, twin) = (Seeded(seed), i64::from(log.name().partition));
    for _ in 0..14 {
        let epoch = LeaderEpoch(log.latest_epoch().0.max(0) + i32::from(random.below(4) == 0));
        let (time, key) = (1_000 + 10 * log.end_offset() + twin, random.below(10).to_string());
        let pairs = [(Some(key.as_bytes()), Some(&b"value"[..]))];
        let producer = (random.below(3) == 0).then_some(Producer {
            id: time,
            sequence: 0,
            is_transactional: true,
        });
        let end = producer.map(|producer| marker(producer.id, time, random.below(2) == 0));
        for mut batch in
            [batch_of(Compression::None, time, producer, &pairs)].into_iter().chain(end)
        {
            assign_offset(&mut batch, log.end_offset(), epoch);
            log.append_copied(&batch, None).unwrap();
        }
    }
    wait_until("it is synced", || log.durable_end_offset() == log.end_offset());
    settle(log);
}

/// Runs a node twice. Returns the files of its log directory after the first run, which stops cleanly, and after the
/// second.
fn history(seed: u64, is_clean: bool) -> (Files, Files) {
    let temp = dir_with(&Files::new());
    let config = Arc::new(TopicConfig { retention_ms: -1, ..compacted(600) });
    let [earlier, mut last] = [0, 1].map(|run| {
        let (dirs, _) = try_open(&[temp.path()]).unwrap();
        for partition in 0..2 {
            let log = dirs.create(&name("t", partition), TOPIC_ID, Arc::clone(&config)).unwrap();
            log.update_config(Arc::clone(&config));
            grow(&log, 2 * seed + run);
            if run == 1 && seed % 3 == 1 {
                log.raise_start_offset(log.segment_bases()[1] + 1).unwrap();
                wait_until("a segment is deleted", || log.segment_bases()[0] > 0);
            } else if run == 1 && seed % 3 == 2 {
                compact(&log, 2_000);
            }
            if is_clean {
                log.set_high_watermark_checkpoint(log.end_offset() - 2);
            }
            log.dir().write_checkpoints(&Checkpoint::ALL).unwrap();
        }
        stop(dirs, is_clean || run == 0);
        read_files(temp.path())
    });
    last.retain(|path, _| !has_extension(path, "deleted"));
    (earlier, last)
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|it| it == extension)
}

/// Everything that clients and other replicas can learn from a log.
#[derive(Debug, PartialEq)]
struct Observed {
    /// Log start, high watermark, last stable offset, log end, clean end.
    offsets: [Offset; 5],
    digest: u32,
    /// At each offset: its leader epoch, aborted transactions, and a lookup by its time.
    lookups: Vec<(Option<LeaderEpoch>, Vec<Offset>, Option<Offset>)>,
    sequences: BTreeMap<i64, i32>,
}

fn observe(log: &PartitionLog) -> Observed {
    let (start, end, committed) =
        (log.start_offset(), log.end_offset(), log.high_watermark_checkpoint());
    let look_up = |offset| {
        let (slice, aborted) = log.read_committed(offset, end, 1, true).unwrap();
        let mut bytes = Vec::new();
        slice.read_into(&mut bytes).unwrap();
        let header = batches(&bytes).next().unwrap().unwrap().header;
        let hides = |it: &&Aborted| {
            it.producer_id == header.producer_id && header.record_count > 0 && !header.is_control()
        };
        let by_time = log.find_by_timestamp(1_000 + 10 * offset, end).unwrap();
        let markers = aborted.iter().filter(hides).map(|it| it.last_offset).collect();
        (log.epoch_of(offset), markers, by_time.map(|found| found.offset))
    };
    let mut sequences = log.last_sequences();
    // Only snapshots remember producers whose batches are deleted.
    sequences.retain(|&producer, _| producer >= 1_000 + 10 * start);
    Observed {
        offsets: [start, committed, log.last_stable_offset(committed), end, log.view().clean_end],
        digest: crc32c::crc32c(&read_all(log, start)),
        lookups: (start..end).map(look_up).collect(),
        sequences,
    }
}

/// A fault in one file: its path, the kind of fault, and its content afterwards (`None` if it is missing).
type FileFault = (PathBuf, &'static str, Option<Vec<u8>>);

fn file_faults(earlier: &Files, files: &Files, end: Offset, random: &mut Seeded) -> Vec<FileFault> {
    let mut faults: Vec<FileFault> = Vec::new();
    for (path, content) in files {
        if let Ok(file) = path.strip_prefix("t-1") {
            faults.push((Path::new("t-0").join(file), "foreign", Some(content.clone())));
            continue;
        }
        faults.push((path.clone(), "missing", None));
        faults.push((path.clone(), "emptied", Some(Vec::new())));
        let size = random.below(content.len().max(1));
        faults.push((path.clone(), "truncated", Some(content[..size].to_vec())));
    }
    let stale = earlier.iter().filter(|(path, _)| !path.starts_with("t-1"));
    faults.extend(stale.map(|(path, content)| (path.clone(), "stale", Some(content.clone()))));
    let mut wrong =
        |path: &str, text: String| faults.push((path.into(), "wrong", Some(text.into())));
    for offset in [1, end / 2, end, end + 50] {
        for checkpoint in Checkpoint::ALL {
            wrong(checkpoint.file_name(), format!("0\n1\nt 0 {offset}\n"));
        }
        wrong("t-0/leader-epoch-checkpoint", format!("0\n2\n0 0\n99 {offset}\n"));
    }
    wrong("t-0/partition.metadata", crate::storage::checkpoint::format_topic_id(Uuid([8; 16])));
    for mark in ["t-0/kontiki-damage", "t-0/kontiki-repair", "t-0/moving"] {
        wrong(mark, "version: 0\nfrom: 0\nsegment: 0\nreason: old\n".to_owned());
    }
    for base in [0, end / 2, end - 1, end + 9] {
        let mut batch = batch_of(Compression::None, 5, None, &[(Some(&b"x"[..]), None)]);
        assign_offset(&mut batch, base, LeaderEpoch(99));
        for kind in ["log", "log.swap"] {
            faults.push((
                Path::new("t-0").join(file_name(base, kind)),
                "extra",
                Some(batch.clone()),
            ));
        }
    }
    faults.retain(|(path, _, content)| files.get(path) != content.as_ref());
    faults
}

fn fsck_finds_loss(dir: &Path) -> bool {
    let lock = crate::storage::repair::lock(dir).unwrap().map(FileLock);
    let mut survey = Survey::read(dir, lock.as_deref(), true).unwrap();
    if !survey.missing().unwrap().is_empty() {
        return true;
    }
    let findings = survey.verify(&dir.join("t-0")).unwrap().unwrap().findings;
    findings.iter().any(|finding| finding.fault == Fault::Records)
}

/// The undamaged files of one test history, and what the log shows when it is opened from them.
struct Truth {
    files: Files,
    observed: Observed,
    bytes: Vec<u8>,
    is_clean: bool,
}

impl Truth {
    fn of(files: Files, is_clean: bool) -> Self {
        let temp = dir_with(&files);
        let (_dirs, log) = open(&temp);
        Self { files, observed: observe(&log), bytes: read_all(&log, log.start_offset()), is_clean }
    }

    /// Opens the log from the faulty `files` and checks it against the undamaged state. Returns true if records were
    /// lost.
    fn check(&self, files: &Files) -> bool {
        let is_segment = |path: &Path| path.starts_with("t-0") && has_extension(path, "log");
        let mut lost = self.files.clone();
        lost.retain(|path, content| is_segment(path) && files.get(path) != Some(&*content));
        let temp = dir_with(files);
        assert_eq!(fsck_finds_loss(temp.path()), !lost.is_empty(), "fsck");
        for is_clean in [self.is_clean, !self.is_clean, false] {
            let (dirs, log) = open(&temp);
            assert_eq!(log.is_damaged(), !lost.is_empty(), "{:?}", log.damage_reason());
            if lost.is_empty() {
                assert_eq!(observe(&log), self.observed);
            }
            stop(dirs, is_clean);
        }
        if !lost.is_empty() {
            let damaged = read_files(temp.path());
            self.check_repair(&damaged);
            self.check_accepted_loss(&damaged, &lost);
            write_files(temp.path(), &lost);
            let (_dirs, log) = open(&temp);
            assert_eq!(observe(&log), self.observed, "restored");
        }
        !lost.is_empty()
    }

    fn check_repair(&self, damaged: &Files) {
        let temp = dir_with(damaged);
        let (dirs, log) = open(&temp);
        log.begin_repair().unwrap();
        drop(dirs);
        fs::remove_file(temp.path().join("t-0/kontiki-repair")).unwrap();
        let (dirs, log) = open(&temp);
        assert!(log.is_damaged() && log.takes_batches(), "{:?}", log.damage_reason());
        for batch in batches(&self.bytes).map(Result::unwrap) {
            if batch.header.next_offset() > log.end_offset() {
                log.append_copied(batch.bytes, None).unwrap();
            }
        }
        log.end_repair().unwrap();
        stop(dirs, self.is_clean);
        let (_dirs, log) = open(&temp);
        assert!(read_all(&log, log.start_offset()) == self.bytes, "repaired");
    }

    fn check_accepted_loss(&self, damaged: &Files, lost: &Files) {
        let temp = dir_with(damaged);
        let (dirs, log) = open(&temp);
        log.accept_loss().unwrap();
        let kept = read_all(&log, log.start_offset());
        let has = |log: &[u8], batch: &[u8]| batches(log).any(|it| it.unwrap().bytes == batch);
        for batch in batches(&self.bytes).map(Result::unwrap) {
            let was_lost = lost.values().any(|segment| has(segment, batch.bytes));
            assert!(was_lost || has(&kept, batch.bytes), "dropped {:?}", batch.header);
        }
        for batch in batches(&kept).map(Result::unwrap) {
            // Timestamps of the twin, and of extra segments, do not end with 0.
            assert_eq!(batch.header.max_timestamp_ms % 10, 0, "foreign {:?}", batch.header);
        }
        stop(dirs, self.is_clean);
        assert!(!fsck_finds_loss(temp.path()), "{:?}", verify(&log.path()));
        let (_dirs, log) = open(&temp);
        assert_eq!(log.damage_reason(), None);
        assert!(read_all(&log, log.start_offset()) == kept);
    }
}

#[test]
fn any_one_wrong_file_is_corrected_or_marks_the_log_damaged() {
    let only = std::env::var("SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    let mut failed = Vec::new();
    for seed in only.map_or(0..u64::from(cases(6)), |seed| seed..seed + 1) {
        let is_clean = seed.is_multiple_of(2);
        let (earlier, files) = history(seed, is_clean);
        let truth = Truth::of(files.clone(), is_clean);
        let mut check = |what: String, files: &Files| {
            if std::panic::catch_unwind(|| truth.check(files)).is_err() {
                eprintln!("^ SEED={seed}: {what}");
                failed.push(seed);
            }
        };
        for (path, fault, content) in
            file_faults(&earlier, &files, truth.observed.offsets[3], &mut Seeded(seed))
        {
            let (what, mut files) = (format!("{} is {fault}", path.display()), files.clone());
            files.remove(&path);
            files.extend(content.map(|content| (path, content)));
            check(what, &files);
        }
        let mut others = files.clone();
        others.retain(|path, _| !(path.starts_with("t-0") && base_offset(path).is_some()));
        check("all segments are missing".to_owned(), &others);
        others.retain(|path, _| !path.starts_with("t-0"));
        check("t-0 is missing".to_owned(), &others);
        others.extend(earlier.into_iter().filter(|(path, _)| path.starts_with("t-0")));
        check("t-0 is stale".to_owned(), &others);
    }
    assert!(failed.is_empty(), "seeds {failed:?}");
}

/// Simulates a run of an older release that knows no manifest (the file that describes a directory's logs): it empties
/// `.lock` and leaves the manifest outdated.
#[test]
fn a_directory_of_an_older_release_opens_whole_and_its_missing_segments_are_found() {
    for seed in 0..6_u64 {
        let is_clean = seed.is_multiple_of(2);
        let (earlier, mut files) = history(seed, is_clean);
        let truth = Truth::of(files.clone(), is_clean);
        files.insert(".lock".into(), Vec::new());
        files.insert("kontiki-manifest".into(), earlier[Path::new("kontiki-manifest")].clone());
        assert!(!truth.check(&files));
        for path in files.keys().filter(|it| it.starts_with("t-0") && has_extension(it, "log")) {
            eprintln!("seed {seed}: {}", path.display());
            let mut files = files.clone();
            files.remove(path);
            assert!(truth.check(&files));
        }
    }
}

#[test]
fn segments_newer_than_every_checkpoint_are_missed_after_a_kill() {
    let temp = dir_with(&Files::new());
    let (dirs, _) = try_open(&[temp.path()]).unwrap();
    let mut files = read_files(temp.path());
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(compacted(300))).unwrap();
    grow(&log, 0);
    drop(dirs);
    files.extend(read_files(temp.path()).into_iter().filter(|(path, _)| path.starts_with("t-0")));
    let truth = Truth::of(files.clone(), false);
    for base in &log.segment_bases()[..3] {
        let mut files = files.clone();
        files.retain(|path, _| base_offset(path) != Some(*base));
        assert!(truth.check(&files));
    }
}

#[test]
fn a_file_removed_under_a_running_node_affects_only_its_log() {
    let truth = Truth::of(history(0, true).1, true);
    let paths = truth.files.keys().filter(|path| path.starts_with("t-0"));
    for path in paths.map(PathBuf::as_path).chain([Path::new("t-0")]) {
        let temp = dir_with(&truth.files);
        let (dirs, log) = open(&temp);
        let path = temp.path().join(path);
        if path.is_dir() {
            fs::remove_dir_all(&path).unwrap();
            let mut batch = marker(1, 0, true);
            assign_offset(&mut batch, log.end_offset(), log.latest_epoch());
            log.append_copied(&batch, None).unwrap_err();
        } else {
            fs::remove_file(&path).unwrap();
        }
        let end = log.end_offset();
        if (0..end).any(|offset| log.read_committed(offset, end, 1, true).is_err()) {
            assert!(log.is_damaged(), "{path:?}");
            log.begin_repair().unwrap();
            let rest = batches(&truth.bytes).map(Result::unwrap);
            for batch in rest.filter(|batch| batch.header.base_offset >= log.end_offset()) {
                log.append_copied(batch.bytes, None).unwrap();
            }
            log.end_repair().unwrap();
        }
        assert_eq!(observe(&log).lookups, truth.observed.lookups, "{path:?}");
        assert!(dirs.offline().is_empty());
    }
}

#[test]
fn accepting_the_loss_of_a_corrupt_marker_aborts_its_transaction_and_keeps_the_rest() {
    let temp = dir_with(&Files::new());
    let (dirs, _) = try_open(&[temp.path()]).unwrap();
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(compacted(10_000))).unwrap();
    let record = |producer| batch_of(Compression::None, 1, producer, &[(Some(&b"k"[..]), None)]);
    append_raw(&log, record(Some(Producer { id: 9, sequence: 0, is_transactional: true })));
    append_raw(&log, marker(9, 1, false));
    let marker_end = usize::try_from(log.size()).unwrap();
    append_raw(&log, record(None));
    stop(dirs, true);
    let path = log.path().join(file_name(0, "log"));
    let mut content = fs::read(&path).unwrap();
    content[marker_end - 1] ^= 1;
    fs::write(&path, &content).unwrap();

    let (_dirs, log) = open(&temp);
    log.read(0, 3, 10_000, true).unwrap_err();
    log.accept_loss().unwrap();
    assert_eq!((log.segment_bases(), log.last_stable_offset(3)), (vec![0, 1, 2], 3));
    let aborted = log.read_committed(0, 3, 10_000, true).unwrap().1;
    assert_eq!((aborted[0].first_offset, aborted[0].last_offset), (0, 1));
    assert_eq!(fs::read(path.with_added_extension("stray")).unwrap(), content);
}
