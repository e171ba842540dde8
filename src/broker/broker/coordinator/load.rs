//! Replays a partition into a machine.

use bytes::Buf;
use parking_lot::Mutex;

use crate::broker::Quotas;
use crate::broker::partition::Partition;
use crate::coordinator::{Malformed, Producer, RecordView, StateMachine};
use crate::record::{self, Batch, DECOMPRESSED_SIZE_MAX};
use crate::storage::ReadError;
use crate::types::Offset;

/// Bytes that are read at a time.
const CHUNK_SIZE: usize = 1 << 20;

/// Lets one shard load at a time while the coordinators are above their limits.
///
/// An uncompacted log passes through every state that its shard has had. Each of those was within the limits, but the states
/// of several shards at different times add up to more.
#[derive(Debug)]
pub(super) struct Throttle {
    quotas: Option<Quotas>,
    turn: Mutex<()>,
}

impl Throttle {
    pub(super) fn new(quotas: Option<Quotas>) -> Self {
        Self { quotas, turn: Mutex::new(()) }
    }
}

/// Why a shard cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Batch(#[from] record::Refusal),
    #[error("at offset {offset}: {source}")]
    Record { offset: Offset, source: Malformed },
}

/// Replays everything below `end`. Blocks: reads files.
pub(super) fn load<M: StateMachine>(
    partition: &Partition,
    end: Offset,
    machine: &mut M,
    throttle: &Throttle,
) -> Result<(), LoadError> {
    let mut turn = None;
    let log = partition.log();
    let start = log.start_offset();
    let (mut next, mut bytes) = (start, Vec::new());
    while next < end {
        if turn.is_none() && throttle.quotas.as_ref().is_some_and(Quotas::are_overdrawn) {
            turn = Some(throttle.turn.lock());
        }
        let slice = log.read(next, end, CHUNK_SIZE, true)?;
        if slice.is_empty() {
            // Compaction may have left nothing at the end.
            break;
        }
        bytes.resize(slice.size, 0);
        slice.read_exact(&mut bytes)?;
        for batch in record::batches(&bytes) {
            replay(&batch?, start, machine)?;
        }
        next = slice.next_offset;
    }
    Ok(())
}

fn replay<M: StateMachine>(
    batch: &Batch<'_>,
    start: Offset,
    machine: &mut M,
) -> Result<(), LoadError> {
    batch.check_crc()?;
    let header = &batch.header;
    let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
    let transaction = header.is_transactional().then_some(producer);
    for record in record::records(batch, DECOMPRESSED_SIZE_MAX)?.iter() {
        let record = record?;
        if record.offset < start {
            continue;
        }
        let Some(key) = record.key else { continue };
        if header.is_control() {
            if let Some(commit) = outcome(key) {
                machine.replay_end(producer, commit);
            }
            continue;
        }
        let view = RecordView { key, value: record.value, transaction };
        machine
            .replay(&view)
            .map_err(|source| LoadError::Record { offset: record.offset, source })?;
    }
    Ok(())
}

/// What the key of a control record says of a transaction: version, then 0 for an abort and 1 for a commit.
fn outcome(mut key: &[u8]) -> Option<bool> {
    let _version = key.try_get_i16().ok()?;
    match key.try_get_i16().ok()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}
