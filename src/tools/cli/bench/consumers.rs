//! Reads records: counts them for `consume`, and matches them with what was sent for `e2e`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::ledger::Ledger;
use super::payload::Stamp;
use super::plan::Limit;
use super::tally::Tally;
use crate::client::{ConsumedRecord, Consumer, Error, FetchedChunk};
use crate::types::Offset;

/// How often an idle consumer checks whether the run is over.
const POLL: Duration = Duration::from_millis(50);
/// Memory for duplicate detection, for all producers together: one bit per record.
const LEDGER_BYTES_MAX: usize = 32 << 20;

/// A consumer with its partitions assigned.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) consumer: Consumer,
    /// The index of the `--fanout` consumer set that this consumer belongs to.
    pub(super) set: usize,
    /// The end offset, at the start of the run, of each assigned partition that is still being
    /// read.
    pub(super) ends: BTreeMap<i32, Offset>,
}

impl Reader {
    /// Reads and counts records until `limit` is reached or, without a limit, up to the offsets in
    /// [`Reader::ends`].
    pub(super) async fn count(
        mut self,
        tally: Arc<Tally>,
        limit: Option<Limit>,
        warmup: Duration,
        idle_max: Duration,
    ) {
        let (end, records_max) = match limit {
            Some(Limit::Duration(duration)) => (warmup + duration, None),
            Some(Limit::Records(records)) => (Duration::MAX, Some(records)),
            None => (Duration::MAX, None),
        };
        // Of any consumer: some may have no records left while others have.
        let (mut progress, mut progress_at) = (0, Duration::ZERO);
        while !tally.is_stopped() && (limit.is_some() || !self.ends.is_empty()) {
            let polled = timeout(POLL, self.consumer.next()).await;
            let now = tally.now();
            if now >= end {
                return tally.consumed.lock().extend_to(end);
            }
            let mut meter = tally.consumed.lock();
            match polled {
                Ok(Ok(chunk)) => {
                    let end_offset =
                        if limit.is_none() { self.advance(&chunk) } else { Offset::MAX };
                    for record in chunk.records.iter().take_while(|it| it.offset < end_offset) {
                        if Some(meter.measured_records()) == records_max {
                            break;
                        }
                        meter.add(now, size(record), None);
                    }
                }
                Ok(Err(error)) => return tally.fail(1, error),
                Err(_) => {}
            }
            let Some(records_max) = records_max else { continue };
            let received = meter.measured_records();
            if received == records_max {
                return;
            }
            if meter.all_records() > progress {
                (progress, progress_at) = (meter.all_records(), now);
            } else if now - progress_at > idle_max {
                let cause = format!("no more records after {received} of {records_max}");
                return tally.fail(1, Error::Deadline { what: "reading", within: idle_max, cause });
            }
        }
    }

    /// Returns the end offset of the chunk's partition, and stops reading it once that is reached.
    fn advance(&mut self, chunk: &FetchedChunk) -> Offset {
        let end = self.ends.get(&chunk.partition).copied().unwrap_or(0);
        if chunk.next_offset >= end {
            self.ends.remove(&chunk.partition);
            self.consumer.unassign(&chunk.topic, chunk.partition);
        }
        end
    }

    /// Reads the records of an end-to-end run into `receipts`, until the task is aborted or a fetch
    /// fails.
    pub(super) async fn verify(mut self, tally: Arc<Tally>, receipts: Arc<Mutex<Receipts>>) {
        loop {
            match self.consumer.next().await {
                Ok(chunk) => receipts.lock().add(self.set, &chunk, &tally),
                Err(error) => return tally.fail(1, error),
            }
        }
    }
}

fn size(record: &ConsumedRecord) -> u64 {
    record.value.as_ref().map_or(0, Bytes::len) as u64
}

/// What the consumers of an end-to-end run have read.
#[derive(Debug)]
pub(super) struct Receipts {
    run: u64,
    /// The sequence numbers received so far, indexed by consumer set and then by producer.
    ledgers: Vec<Vec<Ledger>>,
    /// The next offset to read, by consumer set (each set reads every record once) and partition.
    positions: Vec<BTreeMap<i32, Offset>>,
    /// The number of duplicates: second and later copies of a record that a consumer set received.
    pub(super) duplicated: u64,
    /// The number of received records that this run did not write.
    pub(super) foreign: u64,
}

impl Receipts {
    pub(super) fn new(
        run: u64,
        producers: usize,
        sets: usize,
        positions: BTreeMap<i32, Offset>,
    ) -> Self {
        let ledger = || Ledger::new(LEDGER_BYTES_MAX / producers / sets);
        let ledgers = (0..sets).map(|_| (0..producers).map(|_| ledger()).collect()).collect();
        Self { run, ledgers, positions: vec![positions; sets], duplicated: 0, foreign: 0 }
    }

    /// Processes records that consumer set `set` fetched. The first copy of each of this run's
    /// records is measured; duplicates and foreign records are only counted.
    fn add(&mut self, set: usize, chunk: &FetchedChunk, tally: &Tally) {
        let now = tally.now();
        let mut meter = tally.consumed.lock();
        for record in &chunk.records {
            let stamp = record.value.as_deref().and_then(Stamp::read);
            let own = stamp.filter(|stamp| stamp.run == self.run).and_then(|stamp| {
                let ledger = self.ledgers[set].get_mut(usize::from(stamp.producer))?;
                Some((ledger.insert(stamp.sequence), Duration::from_nanos(stamp.due_ns)))
            });
            match own {
                Some((true, due)) => meter.add(now, size(record), Some(due)),
                Some((false, _)) => self.duplicated += 1,
                None => self.foreign += 1,
            }
        }
        self.positions[set].insert(chunk.partition, chunk.next_offset);
    }

    /// The consumer lag behind the end offsets `ends`, summed over all partitions and over all sets of consumers.
    pub(super) fn lag(&self, ends: &BTreeMap<i32, Offset>) -> u64 {
        let lag = |(partition, position): (&i32, &Offset)| {
            u64::try_from(ends.get(partition)? - position).ok()
        };
        self.positions.iter().flatten().filter_map(lag).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_duplicated_and_foreign_records_are_told_apart() {
        let stamped = |run, producer, sequence| {
            Some(Stamp { run, producer, sequence, due_ns: 0 }.apply(&[0; 40]))
        };
        let own = [stamped(7, 0, 1), stamped(7, 1, 1), stamped(7, 0, 0), stamped(7, 0, 1)];
        let foreign = [stamped(8, 0, 2), stamped(7, 2, 0), Some("short".into()), None];
        let record = |(offset, value)| ConsumedRecord {
            offset,
            timestamp_ms: 0,
            key: None,
            value,
            headers: Vec::new(),
        };
        let chunk = FetchedChunk {
            topic: "t".into(),
            partition: 0,
            records: (0..).zip(own.into_iter().chain(foreign)).map(record).collect(),
            next_offset: 8,
            high_watermark: 8,
        };
        let tally = Tally::start(Duration::ZERO);
        let mut receipts = Receipts::new(7, 2, 2, [(0, 0), (1, 5)].into());
        receipts.add(0, &chunk, &tally);
        let summary = tally.consumed.lock().summary();
        assert_eq!((summary.records, summary.bytes), (3, 120));
        assert_eq!((receipts.duplicated, receipts.foreign), (1, 4));
        assert_eq!(receipts.lag(&[(0, 6), (1, 9)].into()), 14);

        // Another set's copies are no duplicates.
        receipts.add(1, &chunk, &tally);
        assert_eq!((tally.consumed.lock().all_records(), receipts.duplicated), (6, 2));
        assert_eq!(receipts.lag(&[(0, 6), (1, 9)].into()), 8);
    }
}
