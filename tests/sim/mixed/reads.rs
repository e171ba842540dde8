//! Reads a partition from its leader, and drops aborted records as Kafka's consumer does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_broker::broker::simulated_tier::position;
use kontiki_broker::broker::{Broker, FetchLimits};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::native::OffsetQuery;
use kontiki_protocol::record::{DECOMPRESSED_SIZE_MAX, batches, end_marker, records};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{LeaderEpoch, Offset, TopicIdPartition};
use kontiki_storage::storage::Aborted;
use kontiki_verify::model::{ID_HEADER, Seen, Served};

use super::elapsed;
use crate::nemesis::pick;

/// The error code of a read whose records are still being loaded from the bucket.
const LOADING: ErrorCode = ErrorCode::KafkaStorageError;
const LOADED_WITHIN: Duration = Duration::from_millis(600);

pub(super) struct Fetched {
    pub(super) records: Vec<Seen>,
    pub(super) last_stable_offset: Offset,
}

struct Reader<'a> {
    broker: &'a Broker,
    id: TopicIdPartition,
    limits: FetchLimits,
    next: Offset,
    seen: Vec<Seen>,
    /// If present, collects the last value of each key.
    table: Option<Table>,
}

type Table = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

fn is_tiered(broker: &Broker, id: TopicIdPartition) -> bool {
    position(&broker.image(), id).is_some()
}

fn list(broker: &Broker, id: TopicIdPartition, query: OffsetQuery) -> Result<Offset, ErrorCode> {
    let listed = broker.list_offset(id, query, LeaderEpoch::NONE, false);
    listed.map(|listed| listed.offset).map_err(|error| error.code)
}

impl<'a> Reader<'a> {
    fn new(
        broker: &'a Broker,
        id: TopicIdPartition,
        from: Offset,
        committed_only: bool,
    ) -> Result<Self, ErrorCode> {
        let partition = broker.partition(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let range = list(broker, id, OffsetQuery::Earliest)?..=partition.high_watermark();
        let next = if range.contains(&from) { from } else { *range.start() };
        let bytes_max = pick(&[300, 1 << 20]);
        let limits =
            FetchLimits { bytes_max, at_least_one: true, committed_only, from_followers: false };
        Ok(Self { broker, id, limits, next, seen: Vec::new(), table: None })
    }

    /// Reads on to the end of the log. Fails with [`LOADING`] at the first records that are not loaded from the bucket yet.
    fn advance(&mut self) -> Result<Fetched, ErrorCode> {
        let partition = self.broker.partition(self.id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        loop {
            let (next, none) = (self.next, LeaderEpoch::NONE);
            let fetched =
                partition.fetch_read(next, none, none, self.limits).map_err(|error| error.code)?;
            let mut bytes = Vec::new();
            fetched.slice.read_into(&mut bytes).map_err(|error| error.code())?;
            let last_stable_offset = fetched.last_stable_offset;
            let upper = if self.limits.committed_only {
                last_stable_offset
            } else {
                fetched.high_watermark
            };
            let tiered_end = position(&self.broker.image(), self.id).map_or(0, |it| it.2);
            self.next =
                match decode(&bytes, fetched.aborted, next, &mut self.seen, self.table.as_mut()) {
                    Some(end) => end,
                    None if next < upper.min(tiered_end) => return Err(LOADING),
                    None => {
                        return Ok(Fetched {
                            records: std::mem::take(&mut self.seen),
                            last_stable_offset,
                        });
                    }
                };
            assert!(
                self.next > next,
                "a fetch at {next} returns batches that end at {}",
                self.next
            );
        }
    }
}

/// Reads from offset `from`, or from the log start if that is out of range, to the end that the isolation level allows.
pub(super) async fn read(
    broker: &Broker,
    id: TopicIdPartition,
    from: Offset,
    committed_only: bool,
) -> Result<Fetched, ErrorCode> {
    let (mut reader, deadline) =
        (Reader::new(broker, id, from, committed_only)?, elapsed() + LOADED_WITHIN);
    if committed_only && !is_tiered(broker, id) {
        let (from, read) = (reader.next, reader.advance()?);
        super::usage::check_backlog(broker, id, from, read.records.first().map(|it| it.offset));
        return Ok(read);
    }
    loop {
        match reader.advance() {
            Err(LOADING) if is_tiered(broker, id) && elapsed() < deadline => {
                sleep(Duration::from_millis(2)).await
            }
            read => return read,
        }
    }
}

/// Reads the last committed value of each key from a partition that is not tiered.
pub(super) fn read_table(broker: &Broker, id: TopicIdPartition) -> Result<Table, ErrorCode> {
    let mut reader = Reader { table: Some(Table::new()), ..Reader::new(broker, id, 0, true)? };
    reader.advance()?;
    Ok(reader.table.unwrap_or_default())
}

/// Appends the records of one fetch response to `seen`, from offset `from` on. Returns the end offset of the last batch.
fn decode(
    bytes: &[u8],
    mut aborted: Vec<Aborted>,
    from: Offset,
    seen: &mut Vec<Seen>,
    mut table: Option<&mut Table>,
) -> Option<Offset> {
    let (mut aborting, mut end) = (BTreeSet::new(), None);
    for batch in batches(bytes) {
        let batch = batch.expect("a sound batch");
        batch.check_crc().expect("a sound batch");
        let header = &batch.header;
        end = Some(header.next_offset());
        let begun = aborted.extract_if(.., |it| it.first_offset <= header.last_offset());
        aborting.extend(begun.map(|it| it.producer_id));
        if end_marker(&batch).expect("a sound marker").is_some_and(|marker| !marker.commits) {
            aborting.remove(&header.producer_id);
        }
        if header.is_control()
            || header.is_transactional() && aborting.contains(&header.producer_id)
        {
            continue;
        }
        let records = records(&batch, DECOMPRESSED_SIZE_MAX).expect("a sound batch");
        for record in records.iter() {
            let record = record.expect("a sound record");
            let id = record.headers.iter().find(|(name, _)| *name == ID_HEADER.as_bytes());
            if record.offset >= from {
                if let Some((table, key)) = table.as_mut().zip(record.key) {
                    table.insert(key.to_vec(), record.value.map(<[u8]>::to_vec));
                }
                seen.push(Seen::parse(
                    record.offset,
                    record.key,
                    record.value,
                    id.and_then(|it| it.1),
                ));
            }
        }
    }
    end
}

/// Reads everything that the leader serves at one moment. Fails until the leader's high watermark has caught up.
pub(super) async fn served(broker: &Broker, id: TopicIdPartition) -> Result<Served, ErrorCode> {
    let at_once = || {
        let (log_start, high_watermark) =
            (list(broker, id, OffsetQuery::Earliest)?, list(broker, id, OffsetQuery::Latest)?);
        let Fetched { records: committed, last_stable_offset } =
            Reader::new(broker, id, 0, true)?.advance()?;
        let uncommitted = Reader::new(broker, id, 0, false)?.advance()?.records;
        // Each offset is a place at which a group can stand.
        for from in (log_start..=high_watermark).rev().take(40).filter(|_| !is_tiered(broker, id)) {
            let first = committed.iter().map(|it| it.offset).find(|it| *it >= from);
            super::usage::check_backlog(broker, id, from, first);
        }
        Ok(Served { log_start, last_stable_offset, high_watermark, uncommitted, committed })
    };
    loop {
        match at_once() {
            // It fills the cache.
            Err(LOADING) if is_tiered(broker, id) => _ = read(broker, id, 0, false).await?,
            served => return served,
        }
        sleep(Duration::from_millis(1)).await;
    }
}
