//! A replica whose older records are in tiered storage: where followers start copying, and how a new leader
//! aligns its log with the tier.
//!
//! Invariant: the tier holds only committed records, so it overrides a local log. A replica leads only with a
//! log that continues the tier.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};

use serde::{Deserialize, Serialize};

use super::error::{FollowerError, NextStep};
use super::fetch::{NO_OFFSET, unreadable};
use super::state::{AfterUnlock, FollowerStream, State};
use super::{FetchLimits, Partition};
use crate::broker::envelope::stream::Push;
use crate::broker::tier::{Miss, Waiting};
use crate::metadata::PartitionImage;
use crate::metadata::tier::{Part, Tier, schema};
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::{ListedOffset, PartitionError, Subscription};
use crate::replication::LogEnds;
use crate::storage::{Aborted, AppendError, KnownTier, ReadError, Slice, TimestampedOffset};
use crate::types::log::{error, warn};
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, NodeId, Offset, TimestampMs};

/// The offsets of tiered storage that ListOffsets can ask for (KIP-1005, KIP-1023).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierQuery {
    EarliestLocal,
    LatestTiered,
    EarliestPendingUpload,
}

/// Tells a follower whether the topic is tiered, which the follower's own metadata may not show yet.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct Tiered(bool);

impl Message for Tiered {
    const SCHEMA: Schema = schema("Tiered", 3);
}

impl Push for Tiered {
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep> {
        partition.update(|state, _, _| {
            if state.acks.as_ref().is_some_and(|acks| acks.slot == slot) {
                partition.log.set_leader_tiered(self.0);
            }
        });
        Ok(())
    }
}

/// A leader's message that tells a follower which offsets are in tiered storage, in case the cluster metadata has
/// reverted to a version that does not list them.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct LeaderBase(KnownTier);

impl Message for LeaderBase {
    const SCHEMA: Schema = Schema { name: "LeaderBase", number: 4, version: 1, level: 7 };
}

impl Push for LeaderBase {
    fn apply(self, partition: &Partition, _: u32) -> Result<(), NextStep> {
        partition.log.learn_tier(self.0);
        Ok(())
    }
}

/// A leader's request that a follower upload damaged tiered storage objects again, because the leader has no local copy
/// of their records.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct UploadAgain(Vec<Part>);

impl Message for UploadAgain {
    const SCHEMA: Schema = Schema { name: "UploadAgain", number: 5, version: 1, level: 7 };
}

impl Push for UploadAgain {
    fn apply(self, partition: &Partition, _: u32) -> Result<(), NextStep> {
        if let Some(replica) = partition.tier.get() {
            replica.clone().upload_for_leader(self.0);
        }
        Ok(())
    }
}

impl Partition {
    /// Asks the followers to upload damaged `parts` again, and returns the parts whose records some follower has. Call
    /// it on the leader. Each follower gets one push, because a second one would replace it in the outbox.
    pub(in crate::broker) fn ask_for_upload(&self, mut parts: Vec<Part>) -> Vec<Part> {
        self.update(|state, _, _| {
            let Some(leader) = state.replica.leader_mut() else { return Vec::new() };
            let mut lowest = Offset::MAX;
            for stream in &state.streams {
                let remote = leader.remotes().iter().find(|it| it.node == stream.node);
                let Some(start) = remote.and_then(|it| it.start_offset()) else { continue };
                lowest = lowest.min(start);
                self.tell(
                    stream,
                    &UploadAgain(parts.iter().filter(|it| start <= it.base).copied().collect()),
                );
            }
            parts.retain(|it| lowest <= it.base);
            parts
        })
    }

    /// Returns an error message with the remedy if this log has deleted its local copy of uploaded records that the
    /// cluster metadata does not list as tiered.
    pub(in crate::broker) fn unlisted_problem(&self) -> Option<String> {
        let (Range { start, end }, topic) = (self.log.unlisted()?, &self.name().topic);
        let first = match self.log.is_tiered() {
            true => "",
            false => "set remote.storage.enable=true and the former retention of the topic, then ",
        };
        Some(format!(
            "offsets {start} to {} were uploaded, but older metadata does not list them; \
             {first}run `kontiki tier repair {topic}`",
            end - 1
        ))
    }

    /// Fails if `offsets` overlap records that are only in tiered storage, but that the cluster metadata does not list
    /// as tiered. The error is retriable, because clients would skip offsets that are reported as out of range.
    fn check_listed(&self, offsets: &Range<Offset>) -> Result<(), PartitionError> {
        let met = self.log.unlisted().filter(|it| it.start < offsets.end && offsets.start < it.end);
        met.and_then(|_| self.unlisted_problem()).map_or(Ok(()), |it| Err(Miss::Failed(it).into()))
    }

    /// Records in this replica and its followers that the records below `start` were deleted, if the cluster metadata
    /// has no tiered storage state for the partition. Only the replicas can then remember that those uploaded records
    /// are deleted.
    pub(super) fn trim_unlisted(&self, state: &State, start: Offset) {
        if self.log.tier().is_none()
            && let Some(known) = self.log.known_tier()
        {
            self.log.learn_tier(KnownTier { start, ..known });
            state.streams.iter().for_each(|stream| self.tell_tiered_to(stream));
        }
    }

    /// Returns the leader epoch in which this replica leads, or `None` if it is not the leader. Takes no lock.
    pub(in crate::broker) fn led_epoch(&self) -> Option<LeaderEpoch> {
        Some(LeaderEpoch(self.led_epoch.load(Ordering::Acquire)))
            .filter(|it| *it != LeaderEpoch::NONE)
    }

    pub(in crate::broker) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Returns true if the replica's log can be read and changed: it is online, undamaged and
    /// not blocked by a hung disk.
    pub(in crate::broker) fn is_usable(&self) -> bool {
        !self.is_blocked() && !self.log.is_damaged() && self.log.is_online()
    }

    pub(in crate::broker) fn is_mirroring(&self) -> bool {
        self.mirror.load().as_ref().is_some_and(|it| it.topic.intent.follows())
    }

    /// Returns the log's offsets with the log start offset that followers and clients are told,
    /// which includes tiered records.
    #[inline]
    pub(super) fn leader_ends(&self) -> LogEnds {
        let ends = self.log_ends();
        LogEnds { start: self.log.first_offset().min(ends.start), ..ends }
    }

    /// Deletes the local records below `start`. Does nothing if `start` is above the high
    /// watermark, as after a truncation.
    pub(in crate::broker) fn evict(&self, start: Offset) -> Result<(), AppendError> {
        self.update(|state, _, _| {
            let is_committed = start <= state.replica.high_watermark();
            if is_committed { self.log.raise_start_offset(start) } else { Ok(()) }
        })
    }

    /// Refuses appends for the rest of leader epoch `epoch`. Returns false and does nothing unless this replica leads
    /// in `epoch` and its log ends at `end`.
    pub(in crate::broker) fn seal(&self, epoch: LeaderEpoch, end: Offset) -> bool {
        self.update(|state, _, _| {
            let is_unchanged = self.led_epoch() == Some(epoch) && self.log.end_offset() == end;
            if is_unchanged {
                state.sealed_epoch = Some(epoch);
            }
            is_unchanged
        })
    }

    /// Tells all followers whether the topic is tiered and which offsets are uploaded. Returns the log end offset:
    /// every follower learns this before it gets any record from that offset on.
    pub(in crate::broker) fn tell_tiered(&self) -> Offset {
        self.update(|state, _, _| {
            state.streams.iter().for_each(|stream| self.tell_tiered_to(stream));
            self.log.end_offset()
        })
    }

    /// Returns the highest local log start offset among the followers. `None` unless this replica leads and
    /// all have reported theirs.
    pub(in crate::broker) fn highest_follower_start(&self) -> Option<Offset> {
        let mut state = self.state.lock();
        let mut followers = state.replica.leader_mut()?.remotes().iter();
        followers.try_fold(0, |highest, it| Some(it.start_offset()?.max(highest)))
    }

    pub(super) fn tell_tiered_to(&self, stream: &FollowerStream) {
        if let Some(state) = self.log.tier() {
            self.tell(stream, &Tiered(state.is_enabled));
        }
        if let Some(known) = self.log.known_tier() {
            self.tell(stream, &LeaderBase(known));
        }
    }

    /// Returns the offset at which a follower must restart its log, if that log is empty or ends below the
    /// leader's local records. A follower that skips tiered records begins with the last tiered batch,
    /// which gives it a leader epoch.
    pub(super) fn restart_point(
        &self,
        follower: NodeId,
        subscription: &Subscription,
    ) -> Poll<Option<Offset>> {
        let (local, end) = (self.log.start_offset(), subscription.fetch_offset);
        let starts_over = end < local || subscription.last_fetched_epoch == LeaderEpoch::NONE;
        let Some(state) = self.log.tier().filter(|_| starts_over) else { return Poll::Ready(None) };
        let mut point = local;
        if let Some((replica, root)) = self.tier.get().zip(state.row.live_root())
            && root.end - 1 > local.max(end)
            && let Some(found) = ready!(replica.skippable(follower, *root))
        {
            point = local.max(found.end.min(root.end) - 1).min(self.log.end_offset());
            #[cfg(feature = "simulation")]
            crate::broker::tier::simulated::note_skip(found, self.id().partition, local..point);
        }
        Poll::Ready((end < point).then_some(point))
    }

    /// Saves a copy of the local records before this follower discards its log to restart at offset `at`, if tiered
    /// storage has a damaged object. The records may then exist nowhere else.
    pub(super) fn save_if_last_copy(&self, at: Offset) -> Result<(), FollowerError> {
        let from = self.log.start_offset().max(self.log.first_offset());
        if from < self.log.end_offset().min(at)
            && !self.log.is_damaged()
            && self.tier.get().is_some_and(|it| it.has_damage())
        {
            let saved = self.log.save_tail(from)?;
            warn!(partition = %self.name(), ?saved, "local records saved, because the bucket has a damaged object");
        }
        Ok(())
    }

    /// Returns true if this log and `root`, the top-level list of the tiered objects, have different leader epochs at
    /// the last tiered offset.
    pub(in crate::broker) fn contradicts(&self, root: &Part) -> bool {
        let is_local = (self.log.start_offset()..self.log.end_offset()).contains(&(root.end - 1));
        let own = self.log.epoch_of(root.end - 1).filter(|_| is_local);
        own.is_some_and(|own| own != root.epochs[1] && root.epochs[1] != LeaderEpoch::NONE)
    }

    /// Makes the local log consistent with the records in tiered storage before this replica becomes leader. If that
    /// fails, returns the partition state `image` with its leader removed; otherwise `None`.
    pub(super) fn yield_to_tier(
        &self,
        state: &mut State,
        image: &PartitionImage,
        after: &mut AfterUnlock,
    ) -> Option<PartitionImage> {
        if image.leader != self.me || image.leader_epoch <= state.replica.leader_epoch() {
            return None;
        }
        self.log.set_leader_tiered(false);
        let row = self.log.tier().filter(|_| !self.log.is_damaged())?.row;
        let error = self.continue_tier(state, &row, after).err()?;
        error!(partition = %self.name(), %error, "cannot continue the tiered records; requesting a new election");
        Some(PartitionImage { leader: NodeId::NONE, ..image.clone() })
    }

    fn continue_tier(
        &self,
        state: &mut State,
        row: &Tier,
        after: &mut AfterUnlock,
    ) -> Result<(), FollowerError> {
        let (end, differs) =
            (self.log.end_offset(), row.live_root().is_some_and(|it| self.contradicts(it)));
        if end >= row.end() && !differs {
            let is_behind = row.start > self.log.start_offset();
            return if is_behind { Ok(self.log.raise_start_offset(row.start)?) } else { Ok(()) };
        }
        mark!("a leader restarts at the end of the tier");
        let from = state.replica.high_watermark().min(row.end() - 1);
        let saved = differs.then(|| self.log.save_tail(from)).transpose()?;
        if end > 0 || !row.is_borrowing() {
            warn!(partition = %self.name(), end, tiered_end = row.end(), ?saved, "the elected log does not continue the tiered records");
        }
        self.set_led_epoch(LeaderEpoch::NONE);
        state.replica.resign();
        state.forget_streams();
        state.fail_waiters(self.me, after);
        self.empty_log(state, row.end(), "the bucket has later committed records")
    }

    /// Reads batches from the local log or from the bucket. Returns no batches while the bucket's data is loading. A
    /// compacted partition returns an error instead, because a link would take an empty response for an offset gap.
    pub(super) fn read_batches(
        &self,
        offsets: Range<Offset>,
        limits: FetchLimits,
        waiting: &mut Waiting,
    ) -> Result<(Slice, Vec<Aborted>), PartitionError> {
        let (from, FetchLimits { bytes_max, at_least_one, .. }) = (offsets.start, limits);
        loop {
            self.check_listed(&(from..from + 1))?;
            if let Some(replica) = self.tier.get()
                && let local @ 1.. = self.log.local_offset()
                && let Some(row) = self.log.tier().and_then(|it| it.row.live_root().map(|_| it.row))
                && (row.start..local).contains(&from)
            {
                mark!("a fetch reads the bucket");
                return match replica.read((&row, local), offsets, limits, waiting) {
                    Err(Miss::Loading) if !self.log.config().cleanup_policy.compact => {
                        Ok((Slice::empty(from), Vec::new()))
                    }
                    read => Ok(read?),
                };
            }
            let read = if limits.committed_only {
                let aborted_max = FetchLimits::ABORTED_MAX;
                self.log.read_committed_bounded(
                    offsets.clone(),
                    bytes_max,
                    at_least_one,
                    aborted_max,
                )
            } else {
                self.log.read(from, offsets.end, bytes_max, at_least_one).map(|it| (it, Vec::new()))
            };
            match read {
                // It was evicted just now.
                Err(ReadError::OutOfRange { start, .. })
                    if self.tier.get().is_some()
                        && (self.log.first_offset()..start).contains(&from) => {}
                read => return read.map_err(|error| unreadable(&error)),
            }
        }
    }

    /// Finds the first record below offset `upper` whose timestamp is at least `from_ms`. If `from_ms` is `None`, finds
    /// the first record with the largest timestamp.
    pub(super) fn search(
        &self,
        from_ms: Option<TimestampMs>,
        upper: Offset,
        waiting: &mut Waiting,
    ) -> Result<Option<TimestampedOffset>, PartitionError> {
        let local = match from_ms {
            Some(from_ms) => self.log.find_by_timestamp(from_ms, upper),
            None => self.log.max_timestamp(upper),
        };
        let local = local.map_err(|error| unreadable(&error))?;
        // After the local search, so that an eviction in between leaves nothing out.
        let offsets = 0..self.log.start_offset().min(upper);
        self.check_listed(&offsets)?;
        let Some((replica, state)) = self.tier.get().zip(self.log.tier()) else { return Ok(local) };
        let offsets = self.log.first_offset()..offsets.end;
        Ok(replica.search((&state.row, offsets), from_ms, local, waiting)?)
    }

    /// Returns the log start offset, including tiered records, with its leader epoch.
    pub(super) fn earliest(&self) -> ListedOffset {
        let offset = self.log.first_offset();
        let tiered =
            self.log.tier().filter(|it| it.row.start == offset).map(|it| it.row.start_epoch);
        let leader_epoch = self.log.epoch_of(offset).or(tiered).unwrap_or(LeaderEpoch::NONE);
        ListedOffset { offset, leader_epoch, ..NO_OFFSET }
    }

    pub(in crate::broker) fn tier_offset(
        &self,
        query: TierQuery,
        leader_epoch: LeaderEpoch,
    ) -> Result<ListedOffset, PartitionError> {
        let high_watermark = self.served(leader_epoch, false)?.high_watermark;
        let row = self.log.tier().filter(|it| it.is_enabled).map(|it| it.row);
        let at = |offset| {
            let leader_epoch = self.log.epoch_of(offset).unwrap_or(LeaderEpoch::NONE);
            ListedOffset { offset, leader_epoch, ..NO_OFFSET }
        };
        Ok(match (query, row) {
            (TierQuery::EarliestLocal, _) => at(self.log.local_offset()),
            (TierQuery::LatestTiered, Some(row)) => ListedOffset {
                offset: row.uploaded_end - 1,
                leader_epoch: row.live_root().map_or(LeaderEpoch::NONE, |root| root.epochs[1]),
                ..NO_OFFSET
            },
            (TierQuery::EarliestPendingUpload, Some(row)) => {
                let offset = row.end().max(self.log.first_offset());
                if offset < high_watermark { at(offset) } else { NO_OFFSET }
            }
            (_, None) => NO_OFFSET,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::codec::testing::Golden;

    #[test]
    fn the_pushes_match_their_golden_bytes() {
        Golden::new("upload-again").with::<super::UploadAgain>("UploadAgain").check();
        Golden::new("leader-base").with::<super::LeaderBase>("LeaderBase").check();
    }
}
