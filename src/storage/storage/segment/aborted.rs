//! The transaction index of a segment: what was aborted by the markers in it.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use super::super::index::{Index, visit_on_disk};
use super::super::transactions::Aborted;
use super::{Result, Segment, State};
use crate::types::Offset;

impl Segment {
    /// Of a marker that was appended to the segment.
    pub(in super::super) fn push_aborted(&self, aborted: Aborted) {
        self.state.lock().aborted.push(aborted);
    }

    /// Puts all of them into the file, for tools that read the log while it lives.
    pub(in super::super) fn write_aborted(&self) -> Result<()> {
        self.state.lock().aborted.spill_strictly(&self.transaction_index_path())
    }

    /// Takes the file as it is. False when it is not one of whole entries.
    pub(super) fn load_aborted(&self, state: &mut State) -> bool {
        let path = self.transaction_index_path();
        match Index::open(&path) {
            Some(index) => state.aborted = index,
            None if path.exists() => return false,
            None => {}
        }
        true
    }

    /// Adds the transactions with offsets between `from` and `upper`. Break: later segments have no more of them.
    pub(in super::super) fn collect_aborted(
        &self,
        from: Offset,
        upper: Offset,
        found: &mut Vec<Aborted>,
    ) -> Result<ControlFlow<()>> {
        let count_before = found.len();
        let is_below = |aborted: &Aborted| aborted.last_offset < from;
        let mut visit = |aborted: Aborted| {
            if aborted.first_offset < upper {
                found.push(aborted);
            }
            if aborted.last_stable_offset >= upper {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let (on_disk, tail, was_retired) = {
            let state = self.state.lock();
            let tail = state.aborted.tail();
            let below = tail.partition_point(is_below);
            let was_retired = self.is_retired.load(Ordering::Acquire);
            (state.aborted.on_disk(), tail[below..].to_vec(), was_retired)
        };
        let path = self.transaction_index_path();
        let read = visit_on_disk(&path, on_disk, is_below, &mut visit);
        if on_disk > 0 && !was_retired && self.is_retired.load(Ordering::Acquire) {
            // Perhaps it was the file of the segment that has taken the place of this one. All is in memory now.
            found.truncate(count_before);
            return self.collect_aborted(from, upper, found);
        }
        Ok(match read? {
            ControlFlow::Continue(()) => tail.into_iter().try_for_each(visit),
            done => done,
        })
    }
}
