//! Reads a partition from its leader, and drops aborted records as Kafka's consumer does.

use std::collections::BTreeSet;

use kontiki::broker::{Broker, FetchLimits};
use kontiki::model::{ID_HEADER, Seen, Served};
use kontiki::protocol::ErrorCode;
use kontiki::protocol::native::OffsetQuery;
use kontiki::record::{DECOMPRESSED_SIZE_MAX, batches, end_marker, records};
use kontiki::storage::Aborted;
use kontiki::types::{LeaderEpoch, Offset, TopicIdPartition};

use crate::nemesis::pick;

pub(super) struct Fetched {
    pub(super) records: Vec<Seen>,
    pub(super) last_stable_offset: Offset,
}

/// From `from`, or from the log start if `from` is out of range, to the end of what the isolation level allows.
pub(super) fn read(
    broker: &Broker,
    id: TopicIdPartition,
    from: Offset,
    committed_only: bool,
) -> Result<Fetched, ErrorCode> {
    let partition = broker.partition(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let range = partition.log().start_offset()..=partition.high_watermark();
    let mut next = if range.contains(&from) { from } else { *range.start() };
    let bytes_max = pick(&[300, 1 << 20]);
    let limits =
        FetchLimits { bytes_max, at_least_one: true, committed_only, from_followers: false };
    let mut seen = Vec::new();
    loop {
        let fetched = partition.fetch_read(next, LeaderEpoch::NONE, LeaderEpoch::NONE, limits);
        let fetched = fetched.map_err(|error| error.code)?;
        let mut bytes = Vec::new();
        fetched.slice.read_into(&mut bytes).map_err(|error| error.code())?;
        let Some(end) = decode(&bytes, fetched.aborted, next, &mut seen) else {
            return Ok(Fetched { records: seen, last_stable_offset: fetched.last_stable_offset });
        };
        assert!(end > next, "a fetch at {next} returns batches that end at {end}");
        next = end;
    }
}

/// Adds the records of one response from offset `from` on. Returns the end of its last batch.
fn decode(
    bytes: &[u8],
    mut aborted: Vec<Aborted>,
    from: Offset,
    seen: &mut Vec<Seen>,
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

/// All that the leader serves at one moment. Fails until its high watermark has caught up.
pub(super) fn served(broker: &Broker, id: TopicIdPartition) -> Result<Served, ErrorCode> {
    let offset = |query| {
        let listed = broker.list_offset(id, query, LeaderEpoch::NONE, false);
        listed.map(|listed| listed.offset).map_err(|error| error.code)
    };
    let (log_start, high_watermark) =
        (offset(OffsetQuery::Earliest)?, offset(OffsetQuery::Latest)?);
    let Fetched { records: committed, last_stable_offset } = read(broker, id, 0, true)?;
    let uncommitted = read(broker, id, 0, false)?.records;
    Ok(Served { log_start, last_stable_offset, high_watermark, uncommitted, committed })
}
