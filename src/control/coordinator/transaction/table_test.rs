//! Each request against each state, one line each; and the bytes of a record.

use ErrorCode::{
    ConcurrentTransactions, CoordinatorLoadInProgress, InvalidProducerIdMapping, InvalidRequest,
    InvalidTransactionTimeout, InvalidTxnState, ProducerFenced, TransactionAbortable,
};
use State::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};

use super::record::{decode_key, decode_value, encode_key, encode_value};
use super::*;
use crate::protocol::kafka::Error;

const NOW: TimestampMs = 1_000_000;
const FRESH: ProducerId = 900;
const EXHAUSTED: i16 = i16::MAX - 1;

fn partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition }
}

fn given(fresh_id: &dyn Fn() -> Option<ProducerId>) -> Given<'_> {
    Given { now_ms: NOW, timeout_ms_max: 900_000, fresh_id }
}

fn transaction(state: State, id: ProducerId, epoch: i16) -> Transaction {
    Transaction {
        producer: Producer { id, epoch },
        previous_producer_id: id,
        next_producer_id: -1,
        last_epoch: -1,
        timeout_ms: 60_000,
        state,
        partitions: match state {
            Ongoing | PrepareCommit | PrepareAbort => [partition("a", 0)].into(),
            Empty | CompleteCommit | CompleteAbort => Default::default(),
        },
        topic_ids: Default::default(),
        started_ms: if state == Empty { -1 } else { NOW - 1000 },
        updated_ms: NOW - 500,
        client_version: 2,
    }
}

fn shard(transaction: Transaction) -> Transactions {
    let mut shard = Transactions::default();
    shard.replay(&"t".into(), Some(transaction));
    shard
}

/// What a decision is about: the state and the producer of its record, and its reply.
type Summary<R> = (Option<(State, ProducerId, i16)>, Result<R, ErrorCode>);

fn summary<R>(decision: Decision<R>) -> Summary<R> {
    let of = |record: Transaction| (record.state, record.producer.id, record.producer.epoch);
    (decision.record.map(of), decision.reply)
}

fn producer(id: ProducerId, epoch: i16) -> Producer {
    Producer { id, epoch }
}

fn refused<R>(code: ErrorCode) -> Summary<R> {
    (None, Err(code))
}

#[test]
fn end_of_a_transaction() {
    let check =
        |of: Transaction, by: (i64, i16), commit, version, expected: Summary<(i64, i16)>| {
            let what = format!("{of:?} {by:?} commit: {commit}, version {version}");
            let fresh = || Some(FRESH);
            let end = shard(of).end("t", producer(by.0, by.1), commit, version, &given(&fresh));
            let (record, reply) = summary(end);
            assert_eq!((record, reply.map(|p| (p.id, p.epoch))), expected, "{what}");
        };
    let (abort, commit) = (false, true);
    // Version 2, where 5 is the current epoch: it ends the next transaction, and 4 is a retry of the last one.
    for (state, outcome, retry, current) in [
        (Empty, abort, refused(ProducerFenced), (Some((PrepareAbort, 7, 6)), Ok((7, 6)))),
        (Empty, commit, refused(ProducerFenced), refused(InvalidTxnState)),
        (Ongoing, abort, refused(ProducerFenced), (Some((PrepareAbort, 7, 6)), Ok((7, 6)))),
        (Ongoing, commit, refused(ProducerFenced), (Some((PrepareCommit, 7, 6)), Ok((7, 6)))),
        (PrepareCommit, commit, refused(ConcurrentTransactions), refused(ConcurrentTransactions)),
        (PrepareCommit, abort, refused(InvalidTxnState), refused(ConcurrentTransactions)),
        (PrepareAbort, abort, refused(ConcurrentTransactions), refused(ConcurrentTransactions)),
        (PrepareAbort, commit, refused(InvalidTxnState), refused(ConcurrentTransactions)),
        (CompleteCommit, commit, (None, Ok((7, 5))), refused(InvalidTxnState)),
        (CompleteCommit, abort, refused(InvalidTxnState), (Some((PrepareAbort, 7, 6)), Ok((7, 6)))),
        (CompleteAbort, abort, (None, Ok((7, 5))), (Some((PrepareAbort, 7, 6)), Ok((7, 6)))),
        (CompleteAbort, commit, refused(InvalidTxnState), refused(InvalidTxnState)),
    ] {
        check(transaction(state, 7, 5), (7, 4), outcome, 2, retry);
        check(transaction(state, 7, 5), (7, 5), outcome, 2, current);
        for version in [0, 2] {
            check(transaction(state, 7, 5), (7, 3), outcome, version, refused(ProducerFenced));
            check(transaction(state, 7, 5), (7, 6), outcome, version, refused(ProducerFenced));
            check(
                transaction(state, 7, 5),
                (8, 5),
                outcome,
                version,
                refused(InvalidProducerIdMapping),
            );
        }
    }
    // Version 1, where the epoch stays.
    for (state, outcome, current) in [
        (Empty, abort, refused(InvalidTxnState)),
        (Empty, commit, refused(InvalidTxnState)),
        (Ongoing, abort, (Some((PrepareAbort, 7, 5)), Ok((7, 5)))),
        (Ongoing, commit, (Some((PrepareCommit, 7, 5)), Ok((7, 5)))),
        (PrepareCommit, commit, refused(ConcurrentTransactions)),
        (PrepareCommit, abort, refused(InvalidTxnState)),
        (PrepareAbort, abort, refused(ConcurrentTransactions)),
        (PrepareAbort, commit, refused(InvalidTxnState)),
        (CompleteCommit, commit, (None, Ok((7, 5)))),
        (CompleteCommit, abort, refused(InvalidTxnState)),
        (CompleteAbort, abort, (None, Ok((7, 5)))),
        (CompleteAbort, commit, refused(InvalidTxnState)),
    ] {
        check(transaction(state, 7, 5), (7, 5), outcome, 0, current);
        check(transaction(state, 7, 5), (7, 4), outcome, 0, refused(ProducerFenced));
    }
    // Where a client of version 1 ended it, the epoch before was that of another producer, which it has fenced.
    for state in [PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort] {
        let of = Transaction { client_version: 1, ..transaction(state, 7, 5) };
        check(of, (7, 4), state.outcome() == Some(true), 2, refused(ProducerFenced));
    }
    let nobody = Transactions::default().end("t", producer(7, 5), true, 2, &given(&|| None));
    assert_eq!(summary(nobody), refused(InvalidProducerIdMapping));
    let unnamed = Transactions::default().end("", producer(7, 5), true, 2, &given(&|| None));
    assert_eq!(summary(unnamed), refused(InvalidRequest));
}

#[test]
fn the_last_epoch_is_for_markers_and_the_next_transaction_has_another_id() {
    let fresh = || Some(FRESH);
    let given = given(&fresh);
    let mut shard = shard(transaction(Ongoing, 7, EXHAUSTED));
    let last = producer(7, EXHAUSTED);
    let decision = shard.end("t", last, true, 2, &given);
    assert_eq!(decision.reply, Ok(producer(FRESH, 0)));
    shard.replay(&"t".into(), decision.record);
    let ending = shard.endings().next().expect("one");
    assert_eq!(ending.producer, producer(7, i16::MAX));

    // The producer may be as quick as it likes.
    let add = shard.add_partitions("t", producer(FRESH, 0), &[partition("a", 1)], &TopicIds::new(), 2, NOW);
    assert_eq!(add.reply, Err(ConcurrentTransactions));
    assert_eq!(shard.end("t", last, true, 2, &given).reply, Err(ConcurrentTransactions));

    let complete = shard.complete(&ending, NOW).expect("all markers are written");
    let stale = Ending { producer: producer(7, 5), ..ending };
    assert_eq!(shard.complete(&stale, NOW), None);
    shard.replay(&"t".into(), Some(complete));
    assert_eq!(shard.endings().count(), 0);
    // Neither reply may have arrived.
    assert_eq!(shard.end("t", last, true, 2, &given), Decision::reply(producer(FRESH, 0)));
    assert_eq!(shard.end("t", last, false, 2, &given).reply, Err(InvalidTxnState));
    let again = shard.init_producer("t", 60_000, Some(last), &given);
    assert_eq!(again.reply, Ok(producer(FRESH, 0)));
    shard.replay(&"t".into(), again.record);
    let again = shard.init_producer("t", 60_000, Some(last), &given);
    assert_eq!(again.reply, Ok(producer(FRESH, 0)));
    shard.replay(&"t".into(), again.record);
    let add = shard.add_partitions("t", producer(FRESH, 0), &[partition("a", 1)], &TopicIds::new(), 2, NOW);
    assert_eq!(add.reply, Ok(()));
}

#[test]
fn a_producer_begins() {
    let fresh = || Some(FRESH);
    let check = |of: Transaction, expected: Option<(i64, i16)>, result: Summary<(i64, i16)>| {
        let what = format!("{of:?} expected {expected:?}");
        let expected = expected.map(|(id, epoch)| producer(id, epoch));
        let init = shard(of).init_producer("t", 5000, expected, &given(&fresh));
        let (record, reply) = summary(init);
        assert_eq!((record, reply.map(|p| (p.id, p.epoch))), result, "{what}");
    };
    for state in [Empty, CompleteCommit, CompleteAbort] {
        let at = |epoch| transaction(state, 7, epoch);
        let bumped = (Some((Empty, 7, 6)), Ok((7, 6)));
        let rotated = (Some((Empty, FRESH, 0)), Ok((FRESH, 0)));
        check(at(5), None, bumped);
        check(at(5), Some((7, 5)), bumped);
        check(at(5), Some((7, 4)), refused(ProducerFenced));
        check(at(5), Some((7, 6)), refused(ProducerFenced));
        check(at(5), Some((8, 5)), refused(ProducerFenced));
        // An attempt with 4 was not answered.
        let last = Transaction { last_epoch: 4, ..at(5) };
        check(last, Some((7, 4)), (Some((Empty, 7, 5)), Ok((7, 5))));
        for epoch in [EXHAUSTED, i16::MAX] {
            check(at(epoch), None, rotated);
            check(at(epoch), Some((7, epoch)), rotated);
            check(at(epoch), Some((7, 3)), refused(ProducerFenced));
        }
    }
    for state in [PrepareCommit, PrepareAbort] {
        check(transaction(state, 7, 5), None, refused(ConcurrentTransactions));
        check(transaction(state, 7, 5), Some((7, 5)), refused(ConcurrentTransactions));
    }
    // Fenced by the epoch of the markers.
    let fenced = |epoch| (Some((PrepareAbort, 7, epoch)), Err(ConcurrentTransactions));
    check(transaction(Ongoing, 7, 5), None, fenced(6));
    check(transaction(Ongoing, 7, 5), Some((7, 4)), refused(ProducerFenced));
    check(transaction(Ongoing, 7, EXHAUSTED - 1), None, fenced(EXHAUSTED));
    check(transaction(Ongoing, 7, EXHAUSTED), None, fenced(i16::MAX));
    // A producer that asks for its own next epoch gets that of the markers, or a new id after its last epoch.
    check(transaction(Ongoing, 7, 5), Some((7, 5)), fenced(6));
    for (epoch, next) in [(5, producer(7, 6)), (EXHAUSTED, producer(FRESH, 0))] {
        let (own, given) = (Some(producer(7, epoch)), given(&fresh));
        let aborting = shard(transaction(Ongoing, 7, epoch)).init_producer("t", 5000, own, &given);
        let aborted = aborting.record.expect("an abort").completed(NOW);
        assert_eq!(shard(aborted).init_producer("t", 5000, own, &given).reply, Ok(next));
    }

    let new = |id, timeout_ms, fresh: &dyn Fn() -> Option<ProducerId>| {
        summary(Transactions::default().init_producer(id, timeout_ms, None, &given(fresh)))
    };
    assert_eq!(new("t", 5000, &fresh), (Some((Empty, FRESH, 0)), Ok(producer(FRESH, 0))));
    assert_eq!(new("t", 5000, &|| None), refused(CoordinatorLoadInProgress));
    for timeout_ms in [0, -1, 900_001] {
        assert_eq!(new("t", timeout_ms, &fresh), refused(InvalidTransactionTimeout));
    }
    assert_eq!(new("", 5000, &fresh), refused(InvalidRequest));
}

#[test]
fn partitions_of_a_transaction() {
    let both = [partition("a", 0), partition("b", 3)];
    for state in State::ALL {
        let shard = shard(transaction(*state, 7, 5));
        let add = |by| summary(shard.add_partitions("t", by, &both, &TopicIds::new(), 2, NOW));
        let verify = |by| shard.verify_partitions("t", by, &both);
        let expected = match state.is_ending() {
            true => (None, Err(ConcurrentTransactions)),
            false => (Some((Ongoing, 7, 5)), Ok(())),
        };
        assert_eq!(add(producer(7, 5)), expected, "{state:?}");
        for (by, code) in [
            (producer(7, 4), ProducerFenced),
            (producer(7, 6), ProducerFenced),
            (producer(8, 5), InvalidProducerIdMapping),
        ] {
            assert_eq!(add(by), (None, Err(code)));
            assert_eq!(verify(by), Err(code));
        }
        let verified = match state {
            PrepareCommit | PrepareAbort => Err(ConcurrentTransactions),
            Ongoing => Ok(vec![ErrorCode::None, TransactionAbortable]),
            Empty | CompleteCommit | CompleteAbort => Ok(vec![TransactionAbortable; 2]),
        };
        assert_eq!(verify(producer(7, 5)), verified);
    }
    let mut shard = shard(transaction(Empty, 7, 5));
    let first = shard.add_partitions("t", producer(7, 5), &both[..1], &TopicIds::new(), 0, NOW).record;
    assert_eq!(first.as_ref().map(|first| first.started_ms), Some(NOW));
    shard.replay(&"t".into(), first);
    let again = shard.add_partitions("t", producer(7, 5), &both[..1], &TopicIds::new(), 2, NOW);
    assert_eq!(again, Decision::reply(()));
    let more = shard.add_partitions("t", producer(7, 5), &both, &TopicIds::new(), 2, NOW).record;
    assert_eq!(more.expect("one is new").partitions, both.iter().cloned().collect());
    let unknown = Transactions::default().add_partitions("t", producer(7, 5), &both, &TopicIds::new(), 2, NOW);
    assert_eq!(unknown.reply, Err(InvalidProducerIdMapping));
}

#[test]
fn time_aborts_and_forgets() {
    for state in State::ALL {
        let shard = shard(transaction(*state, 7, 5));
        let open_ms = NOW - 1000 + 60_000;
        assert_eq!(shard.time_out(open_ms).count(), 0);
        let aborted: Vec<_> = shard.time_out(open_ms + 1).map(|(_, record)| record).collect();
        let records: Vec<_> = aborted.iter().map(|it| (it.state, it.producer)).collect();
        let expected = (*state == Ongoing).then_some((PrepareAbort, producer(7, 6)));
        assert_eq!(records, expected.into_iter().collect::<Vec<_>>());

        let from_future = |ahead_ms| shard.time_out(NOW - 1000 - ahead_ms).count();
        assert_eq!((from_future(600_000), from_future(600_001)), (0, records.len()));

        let idle_ms = NOW - 500 + 7000;
        assert_eq!(shard.expired(idle_ms - 1, 7000).count(), 0);
        let is_idle = matches!(state, Empty | CompleteCommit | CompleteAbort);
        assert_eq!(shard.expired(idle_ms, 7000).count(), usize::from(is_idle));
    }
}

#[test]
fn records_have_kafkas_bytes() {
    let key = encode_key(&"t".into());
    assert_eq!(key, [0, 0, 0, 1, b't']);
    assert_eq!(decode_key(&key).as_deref(), Ok("t"));

    let mut of = transaction(PrepareCommit, 7, 5);
    of.partitions.extend([partition("a", 2), partition("b", 0)]);
    (of.started_ms, of.updated_ms, of.previous_producer_id) = (1, 2, -1);
    let bytes = encode_value(&of);
    #[rustfmt::skip]
    let expected = [
        0, 1, // version
        0, 0, 0, 0, 0, 0, 0, 7, // producer id
        0, 5, // epoch
        0, 0, 0xea, 0x60, // timeout
        2, // PrepareCommit
        3, // two topics
        2, b'a', 3, 0, 0, 0, 0, 0, 0, 0, 2, 0,
        2, b'b', 2, 0, 0, 0, 0, 0,
        0, 0, 0, 0, 0, 0, 0, 2, // updated
        0, 0, 0, 0, 0, 0, 0, 1, // started
        1, 2, 2, 0, 2, // one tag: number 2, of two bytes: version 2
    ];
    assert_eq!(bytes, expected);

    for state in State::ALL {
        let of = Transaction { next_producer_id: 8, last_epoch: 4, ..transaction(*state, 7, 5) };
        assert_eq!(decode_value(&encode_value(&of)), Ok(of));
    }
    // Version 0, as brokers before 4.0 wrote it: no tags, classic lengths, and no partitions where there are none.
    #[rustfmt::skip]
    let old = [
        0, 0,
        0, 0, 0, 0, 0, 0, 0, 7, 0, 5, 0, 0, 0xea, 0x60, 0,
        0xff, 0xff, 0xff, 0xff,
        0, 0, 0, 0, 0, 0, 0, 2, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    ];
    let read = decode_value(&old).expect("valid");
    assert_eq!((read.state, read.producer, read.client_version), (Empty, producer(7, 5), 0));
    let bad = |at: usize, byte| {
        let mut bytes = old;
        bytes[at] = byte;
        decode_value(&bytes)
    };
    assert_eq!(bad(16, 7), Err(Error::Value(7)));
    assert!(matches!(bad(1, 9), Err(Error::Version(_))));
    assert!(decode_value(&old[..30]).is_err());
}

#[test]
fn markers_go_to_every_topic_that_a_name_has_stood_for() {
    use crate::types::{TopicIdPartition, Uuid};
    // Adds partition 0 of "a" once for each entry, and returns the first byte of each topic id, and the bare names.
    let ending = |ids: &[Option<u8>]| {
        let mut shard = shard(transaction(Empty, 7, 5));
        for id in ids {
            let ids = TopicIds::from_iter(id.map(|it| ("a".into(), Uuid([it; 16]))));
            let added = shard.add_partitions("t", producer(7, 5), &[partition("a", 0)], &ids, 1, NOW);
            if let Some(record) = added.record {
                shard.replay(&"t".into(), Some(decode_value(&encode_value(&record)).expect("its own")));
            }
        }
        let prepared = shard.end("t", producer(7, 5), true, 1, &given(&|| None)).record;
        shard.replay(&"t".into(), prepared);
        let ending = shard.endings().next().expect("one");
        assert_eq!(shard.complete(&ending, NOW).expect("its own").topic_ids.len(), 0);
        let first_byte = |it: &TopicIdPartition| it.topic_id.0[0];
        (Vec::from_iter(ending.partitions.iter().map(first_byte)), ending.named.len())
    };
    assert_eq!(ending(&[Some(1), Some(2), Some(1)]), (vec![1, 2], 0));
    assert_eq!(ending(&[None, Some(2)]), (vec![], 1), "the first topic is still unknown");
    assert_eq!(ending(&[Some(1), None]), (vec![], 1));
}
