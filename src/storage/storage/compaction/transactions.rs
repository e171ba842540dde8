//! What became of the transactions in a range, read from the batches themselves: exact, and independent of any index.

use std::collections::BTreeMap;

use crate::record::{Batch, Refusal, end_marker};
use crate::storage::Aborted;
use crate::types::{Offset, ProducerId};

/// Of a part of the log that was given batch by batch.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// First offset and marker of each aborted transaction, in the order of the markers.
    aborted: BTreeMap<ProducerId, Vec<(Offset, Offset)>>,
    /// First offsets of the transactions without a marker.
    open: BTreeMap<ProducerId, Offset>,
}

impl Outcomes {
    /// `aborted` is in the order of each producer's markers. All other transactions count as committed.
    pub(super) fn of_aborted(aborted: &[Aborted]) -> Self {
        let mut outcomes = Self::default();
        for it in aborted {
            outcomes.aborted.entry(it.producer_id).or_default().push((it.first_offset, it.last_offset));
        }
        outcomes
    }

    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), Refusal> {
        let header = &batch.header;
        if header.is_control() {
            if let Some(marker) = end_marker(batch)?
                && let Some(first) = self.open.remove(&header.producer_id)
                && !marker.commits
            {
                let aborted = self.aborted.entry(header.producer_id).or_default();
                aborted.push((first, header.base_offset));
            }
        } else if header.is_transactional() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        Ok(())
    }

    /// Where the first transaction begins that may still end either way.
    pub(super) fn first_undecided(&self) -> Option<Offset> {
        self.open.values().min().copied()
    }

    /// Whether the transaction of this producer that has a batch at `offset` was aborted.
    pub(super) fn is_aborted(&self, producer_id: ProducerId, offset: Offset) -> bool {
        self.aborted.get(&producer_id).is_some_and(|transactions| {
            let next = transactions.partition_point(|(_, marker)| *marker < offset);
            transactions.get(next).is_some_and(|(first, _)| *first <= offset)
        })
    }
}
