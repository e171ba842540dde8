//! A replica's part in elections in which the controller compares the replicas' logs to choose a partition leader
//! (`docs/recovery.md`).

use super::Partition;
use super::error::FollowerError;
use super::state::State;
use crate::controller::{LogPosition, Provenance, spans_epoch_gap};
use crate::metadata::PartitionImage;
use crate::metadata::losses::Loss;
use crate::protocol::native::Subscription;
use crate::replication::{Context, FollowerRefusal, Reset};
use crate::types::log::{error, warn};
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, NodeId, Offset};

/// The most leader epochs that a replica reports when the controller compares logs for an election. Logs that differ by
/// more epochs are told apart by their high watermarks.
const EPOCHS_MAX: usize = 16;

impl Partition {
    /// Returns `image` without a leader if it elects this replica in an epoch older than its log's
    /// latest; otherwise `None`.
    ///
    /// Older metadata can do that, and the log's batches would then count as damaged. Reporting the log position instead
    /// leads to an election in a later epoch.
    pub(super) fn decline_outdated_epoch(&self, image: &PartitionImage) -> Option<PartitionImage> {
        let is_outdated = image.leader == self.me && image.leader_epoch < self.log.latest_epoch();
        is_outdated.then(|| {
            mark!("a leader declines an epoch that its log has passed");
            let (partition, epoch) = (self.name(), image.leader_epoch);
            warn!(%partition, %epoch, "the log has a later leader epoch than the metadata; requesting a new election");
            PartitionImage { leader: NodeId::NONE, ..image.clone() }
        })
    }

    /// Whether the controller waits for this replica's log position (its end offset and leader epochs), to compare the
    /// replicas' logs and elect a leader.
    pub(crate) fn awaits_comparison(&self) -> bool {
        self.state.lock().awaits_comparison()
    }

    /// Returns the log position to report for an election. `None` if the controller does not need it, or it is
    /// not yet durable or known.
    pub(crate) fn log_position(&self) -> Option<LogPosition> {
        let mut state = self.state.lock();
        let ends = self.log_ends();
        if !state.awaits_comparison() {
            return None;
        }
        let is_lost = self.log.is_damaged();
        let (epochs, end_offset) = if is_lost {
            let (epoch, end) = self.log.end_before_damage()?;
            (vec![(epoch, end - 1)], end)
        } else if ends.durable < ends.end && state.replica.current_leader().is_none() {
            self.log.flush_soon();
            return None;
        } else {
            (self.log.recent_epochs(EPOCHS_MAX), ends.end)
        };
        state.was_compared = true;
        let is_latest =
            state.led_epoch.is_some_and(|led| led.next() == state.replica.leader_epoch());
        Some(LogPosition {
            partition: self.id,
            leader_epoch: state.replica.leader_epoch(),
            start_offset: ends.start,
            high_watermark: state.replica.high_watermark().min(ends.end),
            end_offset,
            epochs,
            is_lost,
            provenance: Provenance { is_latest, ..Provenance::default() },
        })
    }

    /// Warns that this follower was stale if the records that it has just received from offset `end` on belong to an
    /// earlier leader epoch. `end` is where its log ended when the controller compared the replicas' logs for an
    /// election. Call it after the leader's first push of records since that election.
    pub(super) fn warn_if_stale(&self, state: &State, end: Offset) {
        let epoch = self.log.epoch_of(end).filter(|_| end < self.log.end_offset());
        if epoch.is_some_and(|epoch| epoch < state.replica.leader_epoch()) {
            warn!(partition = %self.name(), end, "replica is stale; catching up from the elected leader");
        }
    }

    /// Returns true if, since this log's last record, a leader may have been elected without comparing the logs of all
    /// replicas.
    pub(super) fn predates_partial_election(&self, state: &State) -> bool {
        spans_epoch_gap(self.last_record_epoch(), state.replica.leader_epoch())
    }

    fn last_record_epoch(&self) -> LeaderEpoch {
        self.log.epoch_of(self.log.end_offset() - 1).unwrap_or(LeaderEpoch::NONE)
    }

    /// Returns true if `follower` must not truncate yet: its log is longer than this leader's, the election did not
    /// compare that log, and nothing has been written since. The leader then requests a new election by log comparison,
    /// once per follower.
    pub(super) fn is_contested_by(
        &self,
        state: &mut State,
        follower: NodeId,
        subscription: &Subscription,
        context: Context<'_>,
    ) -> bool {
        let epoch = state.replica.leader_epoch();
        let is_ahead = subscription.leader_epoch == epoch
            && subscription.fetch_offset > self.log.end_offset()
            && state.replica.leader_mut().is_some()
            && spans_epoch_gap(subscription.last_fetched_epoch, epoch)
            && self.predates_partial_election(state);
        if !is_ahead {
            return false;
        }
        if let Some((_, since)) = state.contests.iter().find(|(node, _)| *node == follower) {
            return *since == epoch;
        }
        // Only an active broker takes part in a comparison.
        if (context.active)(follower).is_some() {
            mark!("a returning replica contests an election");
            warn!(
                partition = %self.name(), %follower, follower_end = subscription.fetch_offset,
                end = self.log.end_offset(),
                "a returning replica has a longer log; requesting a new election"
            );
            state.contests.push((follower, epoch));
            self.events.comparison_wanted(self.id);
        }
        true
    }

    /// Saves and reports the records that a follower is about to truncate if an election did not see them, or was
    /// unclean: they may have been acknowledged. Returns true if there are such records, in which case the log may be
    /// truncated below its high watermark.
    pub(super) fn save_uncompared(
        &self,
        state: &State,
        reset: &Result<Reset, FollowerRefusal>,
    ) -> Result<bool, FollowerError> {
        let from: Offset = match *reset {
            Ok(Reset::TruncateTo(offset) | Reset::RestartAt(offset))
            | Err(FollowerRefusal::BelowHighWatermark { offset, .. }) => offset,
            _ => return Ok(false),
        };
        let (partition, to) = (self.name(), self.log.end_offset());
        let is_partial = self.predates_partial_election(state);
        if from >= to || !(is_partial || self.is_of_before_unclean_election()) {
            return Ok(false);
        }
        if self.log.is_damaged() || self.log.start_offset() >= to {
            return Ok(true);
        }
        let saved = match self.log.save_tail(from) {
            // The loss was accepted with the election, so the copy must not keep the replica out of the ISR.
            Err(error) if !is_partial && error.is_full() => None,
            saved => Some(saved?),
        };
        if !self.predates_truncation() {
            self.events.lost(&[Loss::Records {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                node: self.me,
                from: from.max(self.log.start_offset()),
                to,
                is_saved: saved.is_some(),
            }]);
        }
        let Some(saved) = saved else {
            warn!(%partition, from, to, "no room to save the records that the leader lacks");
            return Ok(true);
        };
        let saved = saved.display();
        if reset.is_ok() || !is_partial || self.predates_truncation() {
            warn!(
                %partition, from, to, %saved,
                "saved records that the leader lacks before truncating; `kontiki log dump` reads them"
            );
        } else {
            error!(
                %partition, from, to, %saved,
                "the leader was elected without committed records; `kontiki log import` restores the saved copy"
            );
        }
        Ok(true)
    }
}

impl State {
    fn awaits_comparison(&self) -> bool {
        let epoch = self.replica.leader_epoch();
        self.replica.current_leader().is_none()
            || self.contests.iter().any(|(_, since)| *since == epoch)
    }
}
