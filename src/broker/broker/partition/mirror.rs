//! A partition that is, or was, a mirror: whether the link or clients may write to it, and the link's appends.
//!
//! Invariant: every write reads the mirror role under the partition's lock, so the link and clients
//! never both write (INV-29).

use std::borrow::Cow;
use std::sync::Arc;

use super::Partition;
use super::produce::{ProduceOutcome, refused_batch};
use super::state::State;
use crate::broker::disk_watch;
use crate::metadata::link::{CutOver, Intent, Mirror, MirrorTopic, Truncation};
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionError, Produced};
use crate::record::{BatchHeader, EndMarker};
use crate::storage::inspect::ProducerEntry;
use crate::storage::{PartitionLog, TransactionMarker};
use crate::types::{LeaderEpoch, Offset, time};

/// If a mirrored batch's timestamp is older than this, the leader tells its followers how long each producer has been idle.
const FRESH_MS: i64 = 60_000;

#[derive(Debug)]
pub(in crate::broker) struct MirrorRole {
    pub(in crate::broker) topic: Arc<MirrorTopic>,
    pub(in crate::broker) row: Arc<Mirror>,
    pub(in crate::broker) truncation: Option<Arc<Truncation>>,
}

impl MirrorRole {
    /// Returns the partition's cut-over (the point where mirroring ends and local writes begin) from the metadata.
    /// `None` if there is none, or if an election has left a `log` that does not match it, so that it must be repeated.
    pub(in crate::broker) fn cut_over(&self, log: &PartitionLog) -> Option<&CutOver> {
        let (cut_over, end) = (self.row.cut_over.as_ref()?, log.end_offset());
        cut_over.fits(end, log.epoch_of(end - 1)).then_some(cut_over)
    }

    pub(in crate::broker) fn is_cut_over(&self, log: &PartitionLog) -> bool {
        let own_from = self.cut_over(log).and_then(|it| it.own_from);
        own_from.is_some_and(|own_from| own_from <= log.end_offset())
    }
}

impl Partition {
    /// Sets or clears the partition's mirror role. Takes no lock, so a hung disk cannot delay it.
    pub(in crate::broker) fn set_mirror(&self, role: Option<MirrorRole>) {
        self.log.set_mirrored_end(role.as_ref().map(|it| it.row.own_from().unwrap_or(0)));
        self.mirror.store(role.map(Arc::new));
    }

    pub(in crate::broker) fn mirror(&self) -> Option<Arc<MirrorRole>> {
        self.mirror.load_full()
    }

    pub(in crate::broker) fn truncation(&self) -> Option<Arc<Truncation>> {
        self.mirror()?.truncation.clone()
    }

    /// Returns true if this replica must be truncated before it becomes a mirror. False if it is offline or damaged: a
    /// damaged replica is truncated by its repair.
    pub(in crate::broker) fn awaits_truncation(&self) -> bool {
        self.log.can_set_tail_aside()
            && self
                .truncation()
                .is_some_and(|it| self.log.has_tail_before(it.offset, it.leader_epoch))
    }

    /// Returns true if this log's last batch is older than the truncation that turned the partition into a mirror of
    /// another cluster. That truncation can have removed committed records.
    pub(super) fn predates_truncation(&self) -> bool {
        self.truncation().is_some_and(|it| self.log.latest_epoch() < it.leader_epoch)
    }

    /// Refuses a client's write or trim if the partition is a mirror that is not cut over, or was rolled back.
    /// Call it on the leader, under the partition's lock.
    pub(in crate::broker) fn check_not_mirror(&self) -> Result<(), PartitionError> {
        let role = self.mirror.load();
        let Some(role) = &*role else { return Ok(()) };
        let (topic, link) = (&self.name().topic, role.topic.link.as_deref().unwrap_or_default());
        let (code, message) = match role.topic.intent {
            Intent::Stop if role.is_cut_over(&self.log) => return Ok(()),
            Intent::Stop => (
                ErrorCode::NotEnoughReplicas,
                format!("the cut-over of {topic} is not complete yet"),
            ),
            Intent::RollBack => (
                ErrorCode::PolicyViolation,
                format!(
                    "{topic} was rolled back to the source of link {link}, and is read-only here"
                ),
            ),
            Intent::Follow | Intent::Pause => (
                ErrorCode::PolicyViolation,
                format!(
                    "{topic} is a read-only mirror; write to the source, or run `kontiki link \
                     promote {link} --topic {topic}`"
                ),
            ),
        };
        Err(PartitionError::new(code, message))
    }

    /// Returns true for a mirror that is not cut over. No local transaction can have records in it, so transaction
    /// markers are not appended.
    pub(super) fn ignores_markers(&self) -> bool {
        self.mirror.load().as_ref().is_some_and(|role| !role.is_cut_over(&self.log))
    }

    /// Returns the end offset of leader epoch `epoch` for a client. On a mirror, an epoch of the source ends with the
    /// mirrored records, so that consumers which last saw such an epoch can continue.
    pub(super) fn client_epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let is_shortened = |role: &MirrorRole| {
            role.truncation.iter().flat_map(|it| &it.shortened).any(|it| it.contains(&epoch))
        };
        match &*self.mirror.load() {
            Some(role)
                if (LeaderEpoch(0)..role.row.first_epoch).contains(&epoch)
                    && !is_shortened(role) =>
            {
                let end = self.log.end_offset();
                Some((epoch, role.row.cut_over.as_ref().map_or(end, |it| it.offset.min(end))))
            }
            _ => self.log.end_offset_for_epoch(epoch),
        }
    }

    fn check_following(&self, state: &mut State, epoch: LeaderEpoch) -> Result<(), PartitionError> {
        let follows = self.mirror.load().as_ref().is_some_and(|it| it.topic.intent.follows());
        if state.leader(self.me)?.epoch() == epoch && follows {
            return Ok(());
        }
        Err(PartitionError::new(
            ErrorCode::NotLeaderOrFollower,
            "this broker no longer copies the partition",
        ))
    }

    /// Appends validated batches from the link's source. Does not wait for followers.
    pub(in crate::broker) fn append_mirrored(
        &self,
        epoch: LeaderEpoch,
        batches: &mut [u8],
        expected_end: Offset,
    ) -> Result<(), PartitionError> {
        let is_fresh = BatchHeader::parse(batches)
            .is_ok_and(|it| it.producer_id < 0 || it.max_timestamp_ms > time::wall_ms() - FRESH_MS);
        self.update(|state, context, after| {
            self.check_following(state, epoch)?;
            let append = |epoch| {
                let written = batches;
                let appended = self.log.append_mirrored(written, expected_end, epoch)?;
                Ok((appended, Cow::Borrowed(if is_fresh { &*written } else { &[] })))
            };
            self.append(state, append, 0, context.now, context, after)?;
            if !is_fresh {
                state.streams.iter_mut().for_each(|stream| self.tell_live_producers(stream));
            }
            Ok(())
        })
    }

    /// Raises the log start offset to the source's `start`, but not above the high watermark.
    pub(in crate::broker) fn follow_start(
        &self,
        epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), PartitionError> {
        self.update(|state, context, after| {
            self.check_following(state, epoch)?;
            let start = start.min(state.replica.high_watermark());
            if let Some(tier) = self.tier.get().filter(|_| self.log.tier().is_some()) {
                tier.want_start(start);
            } else if start > self.log.start_offset() {
                self.log.raise_start_offset(start).map_err(refused_batch)?;
                let effects = state.leader(self.me)?.on_log(self.log_ends(), context);
                self.take_effects(state, effects, after);
                state.streams.iter_mut().for_each(|stream| stream.mark());
            }
            Ok(())
        })
    }

    pub(in crate::broker) fn open_transactions(&self) -> Vec<ProducerEntry> {
        let mut producers = disk_watch::on_log(&self.log, || self.log.producers());
        producers.retain(|it| it.transaction_first_offset >= 0);
        producers
    }

    /// Aborts the open transactions mirrored from the source. Does nothing once local clients may have begun their own.
    pub(in crate::broker) fn abort_mirrored(
        &self,
        epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        self.update(|state, context, after| {
            let has_stopped =
                self.mirror.load().as_ref().is_some_and(|it| it.cut_over(&self.log).is_some());
            if state.leader(self.me)?.epoch() != epoch || !has_stopped || !self.ignores_markers() {
                return Ok(());
            }
            for it in self.log.producers().iter().filter(|it| it.transaction_first_offset >= 0) {
                let marker = TransactionMarker {
                    producer_id: it.producer_id,
                    producer_epoch: it.producer_epoch,
                    end: EndMarker {
                        commits: false,
                        coordinator_epoch: it.coordinator_epoch.max(0),
                    },
                    is_epoch_bumped: false,
                };
                let append = |epoch| {
                    self.log.write_marker(&marker, epoch, self.log.with_clock(|it| it.now_ms()))
                };
                self.append(state, append, 0, context.now, context, after)?;
            }
            Ok(())
        })
    }

    /// Returns the successful response for a transaction marker that is not appended; see [`Partition::ignores_markers`].
    pub(super) fn ignored_marker(
        &self,
        state: &mut State,
    ) -> Result<ProduceOutcome, PartitionError> {
        state.leader(self.me)?;
        Ok(ProduceOutcome::Done(Ok(Produced {
            base_offset: self.log.end_offset(),
            log_append_time_ms: -1,
            log_start_offset: self.log.first_offset(),
        })))
    }
}
