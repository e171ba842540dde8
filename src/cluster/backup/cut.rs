//! The cut: which transactions a backup holds as committed (`docs/decisions/0025-backup.md`).
//!
//! The markers of one transaction reach its partitions at different times, so high watermarks alone may split it. Each
//! producer therefore gets a boundary that lies between two of its transactions in every partition. The coordinator's
//! state is sampled before and after the high watermarks are read:
//!
//! - The epoch rose: every marker up to the earlier epoch is written, so that epoch is the boundary.
//! - Nothing changed and no markers are pending: the high watermarks are the boundary.
//! - Otherwise the producer is sampled again.
//!
//! Invariant: every marker inside a boundary is below any high watermark read after the cut was taken.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Error, Result};
use crate::client::{Admin, LogReader, OffsetQuery, TransactionState, TransactionWatch};
use crate::record::BatchHeader;
use crate::types::{Offset, ProducerId, TimestampMs, TopicIdPartition, random, time};

pub(super) type Offsets = BTreeMap<TopicIdPartition, Offset>;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Boundary {
    /// The backup includes the producer's transaction markers up to and including this producer epoch.
    Epoch(i16),
    /// The backup includes the producer's transaction markers below these per-partition offsets.
    Offsets(Rc<Offsets>),
}

#[derive(Debug, Default)]
pub(super) struct Cut {
    /// The time of the backup's consistent point. The backup includes every write that was acknowledged before it.
    pub(super) taken_ms: TimestampMs,
    /// The high watermarks that were read first when the backup's consistent point was fixed. The backup includes the
    /// non-transactional offset commits below them.
    first: Rc<Offsets>,
    boundaries: BTreeMap<ProducerId, Boundary>,
    /// Partitions of mirror topics. Their transactions have no coordinator in this cluster, so the backup includes all
    /// their transaction markers.
    pub(super) mirrors: BTreeSet<TopicIdPartition>,
    /// True if the backup's consistent point was fixed without asking the transaction coordinators. Every copied commit
    /// marker then counts as committed.
    is_loose: bool,
}

impl Cut {
    /// Takes a cut (the point up to which a backup holds data) from the high watermarks alone. Such a cut can split a
    /// transaction that is committing, but group offsets are still never ahead of the records.
    pub(super) async fn without_coordinators(
        high_watermarks: impl Future<Output = Result<Offsets>>,
    ) -> Result<Self> {
        let taken_ms = time::wall_ms();
        let first = Rc::new(high_watermarks.await?);
        Ok(Self { taken_ms, first, is_loose: true, ..Self::default() })
    }

    pub(super) async fn take(
        admin: &Admin,
        reader: &LogReader,
        partitions: &[TopicIdPartition],
    ) -> Result<Self> {
        let list = async || -> Result<BTreeSet<String>> {
            let listed = admin.list_transactions().await?;
            Ok(listed.iter().map(|it| it.transactional_id.to_string()).collect())
        };
        let high_watermarks =
            async || reader.offsets(partitions, OffsetQuery::Latest).await.map(Rc::new);
        let mut watch = TransactionWatch::new(admin);
        watch.refresh().await?;

        let taken_ms = time::wall_ms();
        let mut ids = list().await?;
        let before = watch.sample(&Vec::from_iter(ids.iter().cloned())).await?;
        let first = high_watermarks().await?;
        // An id that is not listed even now has no marker below `first`.
        ids.extend(list().await?);
        let mut pending = Vec::from_iter(ids);
        let after = watch.sample(&pending).await?;
        let mut cut = Self { taken_ms, first: first.clone(), ..Self::default() };
        pending.retain(|id| !cut.settle(before.get(id), after.get(id), &first));

        let (mut width, mut deadline) = (pending.len(), Instant::now() + watch.timeout());
        while let Some(id) = pending.first() {
            if Instant::now() > deadline {
                return Err(Error::Unreadable(format!(
                    "found no point between two transactions of {id:?} within {:?}; check it with `kontiki txn describe`, or raise --timeout",
                    watch.timeout()
                )));
            }
            let (count, ids) = (pending.len(), &pending[..width.min(pending.len())]);
            let before = watch.sample(ids).await?;
            let offsets = high_watermarks().await?;
            let after = watch.sample(ids).await?;
            let is_answered = after.len() == ids.len();
            pending.retain(|id| !cut.settle(before.get(id), after.get(id), &offsets));
            if pending.len() < count {
                deadline = Instant::now() + watch.timeout();
                continue;
            }
            // Fewer ids make the window shorter. The pause is random so as not to fall in step with a producer.
            width = width.div_ceil(2);
            sleep(Duration::from_millis(random::seed() % 8)).await;
            if !is_answered {
                watch.refresh().await?;
            }
        }
        Ok(cut)
    }

    /// Tries to fix a producer's boundary from two samples of its transaction state, with the high watermarks
    /// `offsets` read between them. Returns false if the transactional id must be sampled again.
    fn settle(
        &mut self,
        before: Option<&Option<TransactionState>>,
        after: Option<&Option<TransactionState>>,
        offsets: &Rc<Offsets>,
    ) -> bool {
        let (Some(before), Some(after)) = (before, after) else { return false };
        let Some(before) = before else { return after.is_none() };
        let boundary = match after {
            Some(after) if after.producer_id != before.producer_id => {
                // The old producer id has ended by the time that the new one has a boundary.
                self.boundaries.insert(before.producer_id, Boundary::Epoch(i16::MAX));
                return false;
            }
            None => Boundary::Epoch(i16::MAX),
            Some(after) if after.epoch > before.epoch => Boundary::Epoch(before.epoch),
            Some(after) if after == before && !after.state.starts_with("Prepare") => {
                Boundary::Offsets(offsets.clone())
            }
            Some(_) => return false,
        };
        self.boundaries.insert(before.producer_id, boundary);
        true
    }

    /// Returns true if `offset` is below the partition's high watermark as first read for this cut (the backup's
    /// consistent point).
    pub(super) fn precedes(&self, partition: TopicIdPartition, offset: Offset) -> bool {
        self.first.get(&partition).is_some_and(|first| offset < *first)
    }

    /// Whether the backup holds the transaction of this commit `marker` as committed. The error says why that cannot be
    /// decided from this cut (the backup's consistent point).
    pub(super) fn holds(
        &self,
        partition: TopicIdPartition,
        marker: &BatchHeader,
    ) -> Result<bool, String> {
        match self.boundaries.get(&marker.producer_id) {
            _ if self.is_loose || self.mirrors.contains(&partition) => Ok(true),
            Some(Boundary::Epoch(epoch)) => Ok(marker.producer_epoch <= *epoch),
            Some(Boundary::Offsets(offsets)) if offsets.contains_key(&partition) => {
                Ok(marker.base_offset < offsets[&partition])
            }
            None if self.precedes(partition, marker.base_offset) => Err(format!(
                "no coordinator lists producer {}; a backup needs Describe on all transactional ids",
                marker.producer_id
            )),
            None if self.first.contains_key(&partition) => Ok(false),
            _ => Err("a transaction wrote to a new partition".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{EndMarker, assign_offset};
    use crate::types::{LeaderEpoch, Uuid};

    const PARTITION: TopicIdPartition = TopicIdPartition { topic_id: Uuid([1; 16]), partition: 0 };

    fn sample(state: &str, epoch: i16, started_ms: TimestampMs) -> Option<TransactionState> {
        Some(TransactionState { producer_id: 7, epoch, state: state.to_owned(), started_ms })
    }

    fn marker(producer_id: ProducerId, epoch: i16, offset: Offset) -> BatchHeader {
        let mut batch =
            EndMarker { commits: true, coordinator_epoch: 0 }.batch(producer_id, epoch, 0);
        assign_offset(&mut batch, offset, LeaderEpoch(0));
        BatchHeader::parse(&batch).unwrap()
    }

    fn settled(before: Option<TransactionState>, after: Option<TransactionState>) -> Option<Cut> {
        let first = Rc::new(Offsets::from([(PARTITION, 10)]));
        let mut cut = Cut { first: first.clone(), ..Cut::default() };
        cut.settle(Some(&before), Some(&after), &first).then_some(cut)
    }

    #[test]
    fn a_producer_that_may_have_written_markers_has_no_boundary() {
        for (before, after) in [
            (sample("PrepareCommit", 3, 5), sample("PrepareCommit", 3, 5)),
            (sample("Ongoing", 3, 5), sample("CompleteCommit", 3, 5)),
            (sample("Ongoing", 3, 5), sample("Ongoing", 3, 6)),
            (None, sample("Ongoing", 0, 5)),
        ] {
            assert!(settled(before.clone(), after.clone()).is_none(), "{before:?} {after:?}");
        }
    }

    #[test]
    fn a_quiet_producer_is_cut_by_offset_and_a_bumped_one_by_epoch() {
        let quiet = settled(sample("Ongoing", 3, 5), sample("Ongoing", 3, 5)).unwrap();
        assert_eq!(quiet.holds(PARTITION, &marker(7, 3, 9)), Ok(true));
        assert_eq!(quiet.holds(PARTITION, &marker(7, 3, 10)), Ok(false));
        let bumped = settled(sample("PrepareCommit", 3, 5), sample("Ongoing", 5, 9)).unwrap();
        assert_eq!(bumped.holds(PARTITION, &marker(7, 3, 12)), Ok(true));
        assert_eq!(bumped.holds(PARTITION, &marker(7, 4, 9)), Ok(false));
    }

    #[test]
    fn hidden_producers_and_new_partitions_need_another_cut() {
        let cut = settled(sample("Empty", 0, -1), sample("Empty", 0, -1)).unwrap();
        assert_eq!(cut.holds(PARTITION, &marker(8, 0, 10)), Ok(false));
        assert!(cut.holds(PARTITION, &marker(8, 0, 9)).is_err());
        let new = TopicIdPartition { partition: 1, ..PARTITION };
        assert!(cut.holds(new, &marker(7, 0, 0)).is_err());
        assert!(cut.holds(new, &marker(8, 0, 0)).is_err());
    }

    #[test]
    fn local_coordinators_do_not_judge_the_markers_of_a_mirror() {
        let mut cut = settled(sample("Empty", 0, -1), sample("Ongoing", 1, 5)).unwrap();
        cut.mirrors.insert(PARTITION);
        assert_eq!(cut.holds(PARTITION, &marker(8, 0, 9)), Ok(true));
        assert_eq!(cut.holds(PARTITION, &marker(7, 3, 9)), Ok(true));
    }
}
