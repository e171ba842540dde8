//! What clients read: batches below the high watermark, and offsets (replication.md 2.6).

use std::sync::Arc;

use super::Partition;
use super::state::Served;
use crate::broker::purgatory::FetchWaiter;
use crate::broker::tier::Waiting;
use crate::protocol::ErrorCode;
use crate::protocol::native::{ListedOffset, OffsetQuery, PartitionError};
use crate::replication::{FetchRefusal, LogEnds, Role, check_fetch, check_leader_epoch};
use crate::storage::{Aborted, ReadError, Slice, TimestampedOffset};
use crate::types::{LeaderEpoch, NodeId, Offset};

/// What a fetch of one partition found.
#[derive(Debug, Clone)]
pub struct FetchedSlice {
    pub high_watermark: Offset,
    /// Readers of committed records get nothing from there on.
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    pub slice: Slice,
    /// The reader's log has records that this one does not: the epoch to truncate to, and where it ends. No batches then.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// For readers of committed records: the transactions with batches in the slice whose records do not count.
    pub aborted: Vec<Aborted>,
    /// Where the reader should rather look. No batches then.
    pub nearest_replica: Option<NodeId>,
}

/// How much a fetch of one partition may read.
#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub bytes_max: usize,
    /// Even if it is larger.
    pub at_least_one: bool,
    /// Nothing of open transactions, and what is behind.
    pub committed_only: bool,
    /// A follower reads too.
    pub from_followers: bool,
}

impl FetchLimits {
    /// A reply lists aborted transactions in memory that no request has reserved, so it ends after about this many.
    pub(in crate::broker) const ABORTED_MAX: usize = 500;
}

/// The offset of no record.
pub(super) const NO_OFFSET: ListedOffset =
    ListedOffset { offset: -1, timestamp: -1, leader_epoch: LeaderEpoch::NONE };

pub(super) fn unreadable(error: &ReadError) -> PartitionError {
    PartitionError::new(error.code(), error.to_string())
}

impl Partition {
    /// Reads whole batches from `offset` on, below the high watermark or the last stable offset. An offset between that and the log's end reads
    /// nothing, without error: after an election the high watermark may be behind what a client has seen. A follower says
    /// OFFSET_NOT_AVAILABLE of what it does not have, and where logs diverge: only the leader knows whether they do.
    pub fn fetch_read(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
        last_fetched_epoch: LeaderEpoch,
        limits: FetchLimits,
    ) -> Result<FetchedSlice, PartitionError> {
        self.fetch_waiting(offset, [leader_epoch, last_fetched_epoch], limits, &mut Waiting::default())
    }

    /// As [`Partition::fetch_read`]. `waiting` is woken by the load from the bucket that the read needs.
    pub(in crate::broker) fn fetch_waiting(
        &self,
        offset: Offset,
        [leader_epoch, last_fetched_epoch]: [LeaderEpoch; 2],
        limits: FetchLimits,
        waiting: &mut Waiting,
    ) -> Result<FetchedSlice, PartitionError> {
        let served = self.served(leader_epoch, limits.from_followers)?;
        let high_watermark = served.high_watermark;
        let ends = LogEnds { start: self.log.first_offset(), ..self.log_ends() };
        let last_stable_offset = self.log.last_stable_offset(high_watermark);
        let mut fetched = FetchedSlice {
            high_watermark,
            last_stable_offset,
            log_start_offset: ends.start,
            slice: Slice::empty(offset),
            diverging: None,
            aborted: Vec::new(),
            nearest_replica: None,
        };
        let epoch_end = |epoch| self.client_epoch_end(epoch);
        match check_fetch(offset, last_fetched_epoch, ends, epoch_end) {
            Ok(()) => {}
            Err(_) if !served.is_leader && offset >= ends.start => {
                let message =
                    format!("this follower's log ends at {}, before offset {offset}", ends.end);
                return Err(PartitionError::new(ErrorCode::OffsetNotAvailable, message));
            }
            Err(FetchRefusal::Diverging { epoch, end_offset }) => {
                fetched.diverging = Some((epoch, end_offset));
                return Ok(fetched);
            }
            Err(FetchRefusal::OutOfRange) => {
                let message =
                    format!("offset {offset} is out of range ({} to {})", ends.start, ends.end);
                return Err(PartitionError::new(ErrorCode::OffsetOutOfRange, message));
            }
        }
        let upper = if limits.committed_only { last_stable_offset } else { high_watermark };
        if offset < upper {
            (fetched.slice, fetched.aborted) = self.read_batches(offset..upper, limits, waiting)?;
        }
        Ok(fetched)
    }

    /// What this replica holds, leader or not: whole batches with offsets from `from` on and below `upper` and the high
    /// watermark as it knows it. Below the start of its log, the start.
    pub fn read_replica(
        &self,
        from: Offset,
        upper: Offset,
        bytes_max: usize,
    ) -> Result<FetchedSlice, PartitionError> {
        let (high_watermark, log_start_offset) = (self.high_watermark(), self.log.start_offset());
        let slice = self
            .log
            .read(from.max(log_start_offset), upper.min(high_watermark), bytes_max, true)
            .map_err(|error| unreadable(&error))?;
        Ok(FetchedSlice {
            high_watermark,
            last_stable_offset: self.log.last_stable_offset(high_watermark),
            log_start_offset,
            slice,
            diverging: None,
            aborted: Vec::new(),
            nearest_replica: None,
        })
    }

    /// Where else somebody can read on from `offset`, as this leader knows: members of the ISR that are being sent what is
    /// new, the most complete first.
    pub fn followers_with(&self, offset: Offset) -> Vec<NodeId> {
        let state = self.state.lock();
        let Role::Leader(leader) = state.replica.role() else { return Vec::new() };
        let isr = leader.isr().committed();
        let mut followers: Vec<_> = leader
            .remotes()
            .iter()
            .filter_map(|remote| {
                let (start, end) = (remote.start_offset()?, remote.end_offset()?);
                let is_served = remote.session.is_some() && isr.contains(&remote.node);
                (is_served && (start..=end).contains(&offset)).then_some((end, remote.node))
            })
            .collect();
        followers.sort_by_key(|(end, _)| std::cmp::Reverse(*end));
        followers.into_iter().map(|(_, node)| node).collect()
    }

    /// Wakes `waiter` at the next change of the high watermark or of the role. False: there is one already since the
    /// high watermark was `seen`, so read again. Register before every wait.
    pub fn register_fetch_waiter(
        &self,
        waiter: &Arc<FetchWaiter>,
        seen: Offset,
        from_followers: bool,
    ) -> bool {
        let mut state = self.state.lock();
        let served = state.served(self.me, from_followers);
        let unchanged = served.is_ok_and(|served| served.high_watermark == seen);
        if unchanged {
            state.fetches.register(waiter);
        }
        unchanged
    }

    /// Registrations, of fetches that have ended too.
    #[cfg(test)]
    pub(in crate::broker) fn waiting_fetches(&self) -> usize {
        self.state.lock().fetches.len()
    }

    /// With `committed_only`, nothing from the last stable offset on.
    pub fn list_offset(
        &self,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        committed_only: bool,
    ) -> Result<ListedOffset, PartitionError> {
        self.list_waiting(query, leader_epoch, committed_only, &mut Waiting::default())
    }

    /// As [`Partition::list_offset`], which fails while it needs a load from the bucket. That load wakes `waiting`.
    pub(in crate::broker) fn list_waiting(
        &self,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        committed_only: bool,
        waiting: &mut Waiting,
    ) -> Result<ListedOffset, PartitionError> {
        self.list_served(query, &self.served(leader_epoch, false)?, committed_only, waiting)
    }

    /// As [`Partition::list_waiting`], but also on a follower, and up to the log end offset.
    pub(in crate::broker) fn list_replica_offset(
        &self,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        waiting: &mut Waiting,
    ) -> Result<ListedOffset, PartitionError> {
        let served = self.served(leader_epoch, true)?;
        let served = Served { high_watermark: self.log.end_offset(), settled: true, ..served };
        self.list_served(query, &served, false, waiting)
    }

    fn list_served(
        &self,
        query: OffsetQuery,
        served: &Served,
        committed_only: bool,
        waiting: &mut Waiting,
    ) -> Result<ListedOffset, PartitionError> {
        let stable = |end| if committed_only { self.log.last_stable_offset(end) } else { end };
        let upper = stable(served.high_watermark);
        let not_available = || {
            let message = "the new leader's high watermark has not caught up yet";
            PartitionError::new(ErrorCode::OffsetNotAvailable, message)
        };
        let mut search = |from_ms| {
            match self.search(from_ms, upper, waiting)? {
                Some(TimestampedOffset { timestamp_ms: timestamp, offset, leader_epoch }) => {
                    Ok(ListedOffset { offset, timestamp, leader_epoch })
                }
                None if !served.settled => Err(not_available()),
                None => Ok(NO_OFFSET),
            }
        };
        match query {
            OffsetQuery::Earliest => Ok(self.earliest()),
            OffsetQuery::Latest | OffsetQuery::LastStable if !served.settled => {
                Err(not_available())
            }
            OffsetQuery::Latest | OffsetQuery::LastStable => {
                let (offset, leader_epoch) = (upper, served.epoch);
                Ok(ListedOffset { offset, leader_epoch, ..NO_OFFSET })
            }
            OffsetQuery::Timestamp(timestamp) => {
                search(Some(timestamp))
            }
            OffsetQuery::MaxTimestamp if !served.settled => Err(not_available()),
            OffsetQuery::MaxTimestamp => search(None),
        }
    }

    /// Where an epoch ends, for clients that check their position (KIP-320).
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, PartitionError> {
        self.served(leader_epoch, false)?;
        Ok(self.client_epoch_end(epoch))
    }

    /// That this broker serves readers, under the epoch that the client knows.
    pub(super) fn served(&self, asked: LeaderEpoch, from_followers: bool) -> Result<Served, PartitionError> {
        let served = self.state.lock().served(self.me, from_followers)?;
        check_leader_epoch(asked, served.epoch).map_err(|code| {
            let mut error =
                PartitionError::new(code, format!("the leader epoch is {}", served.epoch));
            error.leader = served.is_leader.then_some((self.me, served.epoch));
            error
        })?;
        Ok(served)
    }
}
