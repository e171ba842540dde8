//! Transactions against a model that scans all batches: last stable offset, aborted transactions of any range, and who
//! may write what, whatever happened to the log (INV-20, INV-23).

use std::sync::{Arc, OnceLock};

use proptest::prelude::*;
use proptest::sample::Index;

use super::test_support::{Disk, TOPIC_ID, batch, name, small_config};
use crate::metadata::config::{Durability, TopicConfig};
use crate::protocol::ErrorCode;
use crate::record::{
    Batch, BatchBuilder, BatchHeader, Compression, EndMarker, assign_offset, end_marker,
};
use crate::storage::inspect::{Fault, verify};
use crate::storage::{
    Aborted, Admission, AppendError, LogDirs, PartitionLog, Space, StorageConfig,
    TransactionMarker, VerificationGuard,
};
use crate::types::time::wall_ms;
use crate::types::{LeaderEpoch, Offset, ProducerId};

/// One moment for all of it, and one of today: producers are forgotten by our own clock.
fn now() -> i64 {
    static NOW: OnceLock<i64> = OnceLock::new();
    *NOW.get_or_init(wall_ms)
}

fn data(producer: (ProducerId, i16), sequence: i32, count: i32, is_transactional: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(producer.0, producer.1, sequence);
    if is_transactional {
        builder.set_transactional(false);
    }
    for _ in 0..count {
        builder.push(now(), Some(b"k"), Some(&[0; 60]), &[]);
    }
    builder.build()
}

fn append(
    log: &PartitionLog,
    mut bytes: Vec<u8>,
    guard: Option<VerificationGuard>,
) -> Result<Offset, ErrorCode> {
    let admission = Admission { guard, ..Admission::default() };
    let append = |bytes: &mut [u8]| -> Result<Offset, AppendError> {
        let valid = log.validate(bytes, now(), admission, None)?;
        Ok(log.append_valid(valid, LeaderEpoch(0))?.0.base_offset)
    };
    append(&mut bytes).map_err(|error| error.code())
}

fn marker(producer: (ProducerId, i16), commits: bool, coordinator_epoch: i32) -> TransactionMarker {
    TransactionMarker {
        producer_id: producer.0,
        producer_epoch: producer.1,
        end: EndMarker { commits, coordinator_epoch },
        is_epoch_bumped: false,
    }
}

fn write_marker(log: &PartitionLog, marker: &TransactionMarker) -> Result<Offset, ErrorCode> {
    let appended = log.write_marker(marker, LeaderEpoch(0), now()).map(|it| it.0);
    appended.map(|appended| appended.base_offset).map_err(|error| error.code())
}

fn aborted(log: &PartitionLog, from: Offset, upper: Offset) -> Vec<Aborted> {
    log.read_committed(from, upper, 1 << 20, true).unwrap().1
}

/// An empty log, and what it lies on.
fn empty_log() -> (Disk, Arc<PartitionLog>) {
    let disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..TopicConfig::default() });
    (disk, log)
}

#[test]
fn a_transaction_begins_with_the_guard_of_the_moment() {
    let (_disk, log) = empty_log();
    let begin = |epoch, sequence| log.begin_verification((7, epoch), sequence, false, now());
    let first = |epoch| data((7, epoch), 0, 1, true);
    let refused = Err(ErrorCode::InvalidTxnState);
    assert_eq!(append(&log, first(0), None), refused, "nobody was asked");
    let stale = begin(0, 0).unwrap();
    assert_eq!(begin(0, 0), Some(stale), "the question is still open");
    write_marker(&log, &marker((7, 0), false, 0)).unwrap();
    assert_eq!(append(&log, first(0), Some(stale)), refused, "it was aborted meanwhile");
    let guard = begin(0, 0).unwrap();
    assert_eq!(append(&log, first(0), Some(guard)), Ok(1));
    assert_eq!(begin(0, 1), None, "it is open");
    assert_eq!(append(&log, data((7, 0), 1, 1, true), None), Ok(2));
    assert_eq!(append(&log, data((7, 0), 2, 1, false), None), refused, "outside of it");
    assert_eq!(append(&log, first(0), None), Ok(1), "a duplicate needs no guard");
    assert_eq!(append(&log, first(1), None), refused, "another epoch is another transaction");
}

#[test]
fn the_lowest_sequence_that_waits_for_its_coordinator_comes_first() {
    let (_disk, log) = empty_log();
    let later = log.begin_verification((7, 0), 3, false, now());
    assert_eq!(log.begin_verification((7, 0), 0, false, now()), later);
    let out_of_order = Err(ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(append(&log, data((7, 0), 3, 1, true), later), out_of_order);
    assert_eq!(append(&log, data((7, 0), 0, 3, true), later), Ok(0));
    let bumped = log.begin_verification((8, 0), 5, true, now());
    let refused = append(&log, data((8, 0), 5, 1, true), bumped);
    assert_eq!(refused, out_of_order, "its epoch begins with sequence 0");
    let any = log.begin_verification((9, 0), 5, false, now());
    assert_eq!(append(&log, data((9, 0), 5, 1, true), any), Ok(3), "state may have expired");
}

/// Another leader took sequence 0, and deleted it before this replica copied it.
#[test]
fn a_replica_that_leads_again_awaits_no_sequence_of_its_earlier_term() {
    for is_reset in [true, false] {
        let (_disk, log) = empty_log();
        log.begin_verification((7, 0), 0, false, now());
        if is_reset {
            log.truncate_fully(4).unwrap();
        } else {
            let mut later = data((8, 0), 0, 1, false);
            assign_offset(&mut later, 3, LeaderEpoch(0));
            log.append_copied(&later, None).unwrap();
        }
        let guard = log.begin_verification((7, 0), 3, false, now());
        assert_eq!(append(&log, data((7, 0), 3, 1, true), guard), Ok(4));
    }
}

#[test]
fn markers_are_fenced_by_both_epochs() {
    let (_disk, log) = empty_log();
    let begin = |epoch| {
        let guard = log.begin_verification((7, epoch), 0, false, now());
        append(&log, data((7, epoch), 0, 1, true), guard).unwrap();
    };
    let bumped = |epoch| TransactionMarker { is_epoch_bumped: true, ..marker((7, epoch), true, 4) };
    let stale = Err(ErrorCode::InvalidProducerEpoch);
    begin(3);
    assert_eq!(write_marker(&log, &marker((7, 2), true, 4)), stale);
    assert_eq!(write_marker(&log, &bumped(3)), stale, "of the transaction before");
    assert_eq!(write_marker(&log, &bumped(4)), Ok(1));
    assert_eq!(write_marker(&log, &bumped(4)), Ok(2), "again, because the answer was lost");
    let fenced = Err(ErrorCode::TransactionCoordinatorFenced);
    assert_eq!(write_marker(&log, &marker((7, 4), true, 3)), fenced);
    begin(4);
    assert_eq!(write_marker(&log, &bumped(4)), stale, "the next transaction is open");
    assert_eq!(write_marker(&log, &marker((7, 4), false, 5)), Ok(4));
    let producers = log.producers();
    let known = (producers[0].coordinator_epoch, producers[0].transaction_first_offset);
    assert_eq!((producers.len(), producers[0].producer_epoch, known), (1, 4, (5, -1)));
}

#[test]
fn after_a_snapshot_only_a_marker_from_beyond_the_cut_over_fences_a_coordinator() {
    let (mut disk, mut log) = empty_log();
    let begin = |log: &PartitionLog, sequence| {
        let guard = log.begin_verification((7, 0), sequence, false, now());
        append(log, data((7, 0), sequence, 1, true), guard).unwrap();
    };
    begin(&log, 0);
    assert_eq!(write_marker(&log, &marker((7, 0), true, 9)), Ok(1));
    let fenced = Err(ErrorCode::TransactionCoordinatorFenced);
    for (sequence, coordinator_epoch, outcome) in [(1, 5, Ok(3)), (2, 4, fenced)] {
        begin(&log, sequence);
        log.set_high_watermark_checkpoint(log.end_offset());
        disk.shut_down();
        drop(log);
        log = disk.open().remove(0);
        log.set_mirrored_end(Some(2));
        assert_eq!(write_marker(&log, &marker((7, 0), true, coordinator_epoch)), outcome);
    }
}

#[test]
fn a_mirrored_transaction_ends_with_its_last_record() {
    let (_disk, log) = empty_log();
    for (producer, sequence) in [(7, 0), (8, 0), (7, 1), (8, 1)] {
        let guard = log.begin_verification((producer, 0), sequence, false, now());
        append(&log, data((producer, 0), sequence, 1, true), guard).unwrap();
    }
    append(&log, data((9, 0), 0, 1, false), None).unwrap();
    log.set_high_watermark_checkpoint(5);
    log.set_mirrored_end(Some(0));
    log.raise_start_offset(3).unwrap();
    assert_eq!(log.last_stable_offset(5), 3);
    log.raise_start_offset(4).unwrap();
    log.set_mirrored_end(None);
    assert_eq!(log.last_stable_offset(5), 4, "its coordinator ends a local one");
    log.set_mirrored_end(Some(5));
    assert_eq!(log.last_stable_offset(5), 5);
}

#[test]
fn golden_transaction_index() {
    let (_disk, log) = empty_log();
    for producer in [0x0102, 0x0304] {
        let guard = log.begin_verification((producer, 0), 0, false, now());
        append(&log, data((producer, 0), 0, 2, true), guard).unwrap();
    }
    write_marker(&log, &marker((0x0304, 0), false, 0)).unwrap();
    write_marker(&log, &marker((0x0102, 0), false, 0)).unwrap();
    log.roll_active().unwrap();
    let bytes = std::fs::read(log.path().join("00000000000000000000.txnindex")).unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let expected = concat!(
        "0000",             // version
        "0000000000000304", // producer id
        "0000000000000002", // first offset
        "0000000000000004", // of the marker
        "0000000000000000", // where the other one began
        "0000",
        "0000000000000102",
        "0000000000000000",
        "0000000000000005",
        "0000000000000006",
    );
    assert_eq!(hex, expected);
    log.set_high_watermark_checkpoint(5);
    assert_eq!((log.last_stable_offset(5), log.last_stable_offset(6)), (0, 6));
    assert_eq!(aborted(&log, 0, 2).len(), 1, "the other one begins later");
    assert_eq!(aborted(&log, 5, 6).iter().map(|it| it.producer_id).collect::<Vec<_>>(), [0x0102]);
}

#[derive(Debug, Clone)]
enum Step {
    Data {
        producer: i64,
        count: i32,
        is_transactional: bool,
    },
    Marker {
        producer: i64,
        commits: bool,
        bumps_epoch: bool,
    },
    /// Data, or markers, as they come from a leader in one push.
    Follow(Vec<(i64, bool, Option<bool>)>),
    HighWatermark(Index),
    Truncate(Index),
    RaiseStart(Index),
    CloseFiles,
    Reopen {
        is_clean: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let producer = || 1..4_i64;
    prop_oneof![
        8 => (producer(), 1..4_i32, proptest::bool::weighted(0.8))
            .prop_map(|(producer, count, is_transactional)| Step::Data { producer, count, is_transactional }),
        6 => (producer(), any::<bool>(), any::<bool>())
            .prop_map(|(producer, commits, bumps_epoch)| Step::Marker { producer, commits, bumps_epoch }),
        3 => proptest::collection::vec((producer(), any::<bool>(), proptest::option::of(any::<bool>())), 1..8)
            .prop_map(Step::Follow),
        5 => any::<Index>().prop_map(Step::HighWatermark),
        2 => any::<Index>().prop_map(Step::Truncate),
        1 => any::<Index>().prop_map(Step::RaiseStart),
        1 => Just(Step::CloseFiles),
        3 => any::<bool>().prop_map(|is_clean| Step::Reopen { is_clean }),
    ]
}

/// All batches that were ever kept.
#[derive(Default)]
struct Model {
    batches: Vec<Vec<u8>>,
    high_watermark: Offset,
}

#[derive(Debug, Default, Clone, Copy)]
struct ProducerState {
    epoch: i16,
    next_sequence: i32,
    is_open: bool,
}

/// Producer, first offset, and the marker and whether it commits.
type Transaction = (ProducerId, Offset, Option<(Offset, bool)>);

impl Model {
    fn headers(&self) -> impl Iterator<Item = (BatchHeader, Option<bool>)> {
        self.batches.iter().map(|bytes| {
            let batch = Batch::split_first(bytes).unwrap().0;
            (batch.header, end_marker(&batch).unwrap().map(|marker| marker.commits))
        })
    }

    fn end(&self) -> Offset {
        self.headers().last().map_or(0, |(header, _)| header.next_offset())
    }

    fn push(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        assign_offset(&mut bytes, self.end(), LeaderEpoch(0));
        self.batches.push(bytes.clone());
        bytes
    }

    fn producer(&self, id: ProducerId) -> ProducerState {
        let mut state = ProducerState::default();
        for (header, _) in self.headers().filter(|(header, _)| header.producer_id == id) {
            let is_new = header.producer_epoch != state.epoch;
            state.epoch = header.producer_epoch;
            if header.is_control() {
                state.is_open = false;
                state.next_sequence = if is_new { 0 } else { state.next_sequence };
            } else {
                state.is_open |= header.is_transactional();
                state.next_sequence = header.last_sequence() + 1;
            }
        }
        state
    }

    fn transactions(&self) -> Vec<Transaction> {
        let mut all: Vec<Transaction> = Vec::new();
        for (header, commits) in self.headers().filter(|(header, _)| header.is_transactional()) {
            let id = header.producer_id;
            let open = all.iter_mut().find(|it| it.0 == id && it.2.is_none());
            match (open, commits) {
                (Some(open), Some(commits)) => open.2 = Some((header.base_offset, commits)),
                (None, None) => all.push((id, header.base_offset, None)),
                _ => {}
            }
        }
        all
    }

    fn last_stable_offset(&self, start: Offset) -> Offset {
        let is_unstable =
            |it: &&Transaction| it.2.is_none_or(|(marker, _)| marker >= self.high_watermark);
        let all = self.transactions();
        let first = all.iter().filter(is_unstable).map(|it| it.1).min();
        first.unwrap_or(Offset::MAX).max(start).min(self.high_watermark)
    }

    fn check(&self, log: &PartitionLog) {
        let (start, end) = (log.start_offset(), log.end_offset());
        assert_eq!(end, self.end());
        let stable = log.last_stable_offset(self.high_watermark);
        assert_eq!(stable, self.last_stable_offset(start), "last stable offset");
        for (from, size_max) in (start..end).flat_map(|from| [(from, 0), (from, 1 << 20)]) {
            let (slice, found) = log.read_committed(from, end, size_max, true).unwrap();
            let is_wanted = |it: &Transaction| match it.2 {
                Some((marker, false)) => marker >= from && it.1 < slice.next_offset,
                _ => false,
            };
            let mut expected = self.transactions();
            expected.retain(is_wanted);
            expected.sort_by_key(|it| it.2);
            let found: Vec<Transaction> = found
                .iter()
                .map(|it| (it.producer_id, it.first_offset, Some((it.last_offset, false))))
                .collect();
            assert_eq!(found, expected, "from {from} to {}", slice.next_offset);
        }
        for entry in log.producers() {
            let known = self.producer(entry.producer_id);
            let is_open = entry.transaction_first_offset >= 0;
            assert_eq!((entry.producer_epoch, is_open), (known.epoch, known.is_open));
        }
    }
}

fn run(steps: Vec<Step>) {
    let mut disk = Disk::new(Durability::PageCache);
    let config = TopicConfig { retention_ms: -1, ..small_config() };
    let mut log = disk.create("t", &config);
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Data { producer, count, is_transactional } => {
                let state = model.producer(producer);
                let id = (producer, state.epoch);
                let bytes = data(id, state.next_sequence, count, is_transactional);
                let refused = Err(ErrorCode::InvalidTxnState);
                if state.is_open && !is_transactional {
                    assert_eq!(append(&log, bytes, None), refused);
                    continue;
                }
                let guard = if is_transactional {
                    let guard = log.begin_verification(id, state.next_sequence, false, now());
                    assert_eq!(guard.is_none(), state.is_open);
                    guard.inspect(|_| assert_eq!(append(&log, bytes.clone(), None), refused))
                } else {
                    None
                };
                assert_eq!(append(&log, bytes.clone(), guard), Ok(model.end()));
                model.push(bytes);
            }
            Step::Marker { producer, commits, bumps_epoch } => {
                let epoch = model.producer(producer).epoch + i16::from(bumps_epoch);
                let is_epoch_bumped = bumps_epoch;
                let marker = marker((producer, epoch), commits, 0);
                let marker = TransactionMarker { is_epoch_bumped, ..marker };
                assert_eq!(write_marker(&log, &marker), Ok(model.end()));
                model.push(marker.end.batch(producer, epoch, now()));
            }
            Step::Follow(pushed) => {
                let mut bytes = Vec::new();
                for (producer, bumps_epoch, commits) in pushed {
                    let state = model.producer(producer);
                    let batch = match commits {
                        Some(commits) => EndMarker { commits, coordinator_epoch: 0 }.batch(
                            producer,
                            state.epoch + i16::from(bumps_epoch),
                            now(),
                        ),
                        None => data((producer, state.epoch), state.next_sequence, 1, true),
                    };
                    bytes.extend(model.push(batch));
                }
                assert_eq!(log.append_copied(&bytes, None).unwrap(), model.end());
            }
            Step::HighWatermark(at) => {
                let above = usize::try_from(model.end() - model.high_watermark).unwrap();
                model.high_watermark += i64::try_from(at.index(above + 1)).unwrap();
                log.set_high_watermark_checkpoint(model.high_watermark);
            }
            Step::Truncate(at) => {
                let ends: Vec<Offset> = model.headers().map(|(it, _)| it.next_offset()).collect();
                let mut ends: Vec<Offset> =
                    ends.into_iter().filter(|end| *end >= model.high_watermark).collect();
                ends.retain(|end| *end > log.start_offset());
                if ends.is_empty() {
                    continue;
                }
                let end = ends[at.index(ends.len())];
                assert_eq!(log.truncate_to(end).unwrap(), end);
                let kept = model.headers().take_while(|(it, _)| it.next_offset() <= end).count();
                model.batches.truncate(kept);
            }
            Step::RaiseStart(at) => {
                let below = usize::try_from(model.high_watermark).unwrap();
                log.raise_start_offset(i64::try_from(at.index(below + 1)).unwrap()).unwrap();
            }
            Step::CloseFiles => while !log.cool() {},
            Step::Reopen { is_clean } if !model.batches.is_empty() => {
                if is_clean {
                    disk.shut_down()
                } else {
                    disk.crash()
                }
                drop(log);
                if is_clean {
                    let verified = verify(&disk.partition_path("t")).unwrap();
                    let wrong = |it: &crate::storage::inspect::Finding| it.fault != Fault::Epochs;
                    assert!(!verified.findings.iter().any(wrong), "{:?}", verified.findings);
                }
                log = disk.open().remove(0);
                log.update_config(Arc::new(config.clone()));
                model.high_watermark = log.high_watermark_checkpoint();
            }
            Step::Reopen { .. } => {}
        }
        model.check(&log);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, max_shrink_iters: 4_000, failure_persistence: None,
        ..ProptestConfig::default() })]

    #[test]
    fn transactions_equal_a_full_scan(steps in proptest::collection::vec(step(), 1..40)) {
        run(steps);
    }
}

/// Otherwise a disk that is nearly full would keep groups and readers from what can be read still.
#[test]
fn coordinators_write_where_there_is_no_room_for_clients() {
    let temp = tempfile::tempdir().unwrap();
    let free = Space::of(temp.path()).unwrap().free;
    let config = StorageConfig {
        min_free: Some(2 * free),
        ..StorageConfig::test_min(temp.path(), Durability::PageCache)
    };
    let (dirs, _) = LogDirs::open(config, Arc::new(|_| {})).unwrap();
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::default()).unwrap();
    let write = |by_coordinator| {
        let mut bytes = batch(Compression::None, &[(now(), 1)]);
        let admission = Admission { by_coordinator, ..Admission::default() };
        let valid = log.validate(&mut bytes, now(), admission, None).unwrap();
        log.append_valid(valid, LeaderEpoch(0)).map(|it| it.0)
    };
    assert!(matches!(write(false), Err(AppendError::NoRoom { .. })));
    write(true).unwrap();
    write_marker(&log, &marker((7, 0), true, 0)).unwrap();
}

#[test]
fn bounded_reads_take_a_few_aborted_transactions_at_a_time_and_miss_none() {
    let (_disk, log) = empty_log();
    for id in 0..7 {
        let guard = log.begin_verification((id, 0), 0, false, now());
        append(&log, data((id, 0), 0, 1, true), guard).unwrap();
        write_marker(&log, &marker((id, 0), false, 0)).unwrap();
    }
    for (from, next, producers) in [(0, 6, 0..3), (6, 12, 3..6), (12, 14, 6..7), (1, 8, 0..4)] {
        let (slice, aborted) = log.read_committed_bounded(from..14, 1 << 20, true, 3).unwrap();
        let aborted: Vec<_> = aborted.iter().map(|it| it.producer_id).collect();
        assert_eq!((slice.next_offset, aborted), (next, producers.collect()));
    }
}
