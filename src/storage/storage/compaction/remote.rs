//! One compaction pass over the objects of a tiered partition, with the same rules as a pass over local segments.
//!
//! The caller passes the dirty objects to [`RemotePass::map`], then all objects in order to [`RemotePass::rewrite`].

use std::ops::Range;

use super::offset_map::OffsetMap;
use super::pass::add_keys;
use super::rules::{Fate, Rules};
use super::transactions::Outcomes;
use crate::record::{Batch, Refusal, batches};
use crate::storage::PartitionLog;
use crate::storage::remote::{AbortedRanges, Object, ObjectBuilder};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

#[derive(Debug)]
pub struct RemotePass {
    rules: Rules,
    dirty_start: Offset,
}

impl RemotePass {
    /// Starts a compaction pass whose dirty range is `dirty`. `None` if the broker's log cleaner is disabled.
    pub fn new(log: &PartitionLog, dirty: Range<Offset>, now_ms: TimestampMs) -> Option<Self> {
        let compaction = Some(log.dir().compaction.clone()).filter(|it| it.is_enabled())?;
        let records_max = u64::try_from(dirty.end - dirty.start).unwrap_or_default();
        let map = OffsetMap::new(dirty.start, records_max, compaction.map_bytes_max());
        let mut rules = Rules::new(map, dirty.start, now_ms);
        rules.delete_retention_ms = log.present_expiry_config().delete_retention_ms;
        rules.copied_end = log.end_of_removable_tombstones();
        Some(Self { rules, dirty_start: dirty.start })
    }

    /// The offset up to which this pass compacts. Batches from this offset on are left unchanged.
    pub fn clean_end(&self) -> Offset {
        self.rules.clean_end
    }

    /// The earliest time at which a later pass can remove a tombstone or transaction marker that this pass has kept.
    pub fn horizon_ms(&self) -> Option<TimestampMs> {
        self.rules.seen.next_horizon_ms
    }

    /// Adds the keys of the next dirty object to the offset map. Returns false if the map is full.
    pub fn map(&mut self, object: &Object) -> Result<bool, Refusal> {
        for (bytes, aborted) in object.blocks() {
            self.rules.outcomes = Outcomes::of_aborted(&aborted.within(0..Offset::MAX));
            for batch in batches(bytes) {
                let batch = batch?;
                if add_keys(&batch, self.dirty_start, &mut self.rules)? {
                    self.rules.clean_end = self.rules.clean_end.max(batch.header.next_offset());
                } else if self.rules.clean_end == self.dirty_start {
                    return Err(Refusal::Corrupt(
                        "the keys do not fit in log.cleaner.dedupe.buffer.size",
                    ));
                } else {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Compacts the next object and appends the retained batches to the new object `output`, which will end at offset
    /// `end`. Returns true if a batch was changed or dropped.
    pub fn rewrite(
        &mut self,
        object: &Object,
        end: Offset,
        output: &mut ObjectBuilder,
    ) -> Result<bool, Refusal> {
        let (mut is_changed, mut trace) = (false, None::<Vec<u8>>);
        if output.size() == 0 {
            // The first batch then stays as a header, like the last. So an object shows which ones it has replaced.
            self.rules.leader_epoch = LeaderEpoch::NONE;
        }
        let mut push = |bytes: &[u8], aborted: &AbortedRanges| {
            Batch::split_first(bytes).map(|(batch, _)| output.push(&batch, aborted))
        };
        for (bytes, aborted) in object.blocks() {
            self.rules.outcomes = Outcomes::of_aborted(&aborted.within(0..Offset::MAX));
            for batch in batches(bytes) {
                let batch = batch?;
                let replacement =
                    match self.rules.judge(&batch, batch.header.next_offset() == end)? {
                        Fate::Keep => None,
                        Fate::Replace(bytes) => Some(bytes),
                        Fate::Drop => {
                            is_changed = true;
                            continue;
                        }
                        Fate::Trace(bytes) => {
                            is_changed |= trace.is_some() || bytes != batch.bytes;
                            trace = Some(bytes);
                            continue;
                        }
                    };
                is_changed |= replacement.is_some();
                trace.take().map_or(Ok(()), |trace| push(&trace, aborted))?;
                push(replacement.as_deref().unwrap_or(batch.bytes), aborted)?;
            }
        }
        trace.map_or(Ok(()), |trace| push(&trace, &AbortedRanges::default()))?;
        // Only a segment's index needs them.
        self.rules.needed_aborts.clear();
        Ok(is_changed)
    }
}
