//! Validates offset commits and fetches of a streams group, and determines which of its offsets are in use.

use std::cmp::Ordering;

use super::StreamsGroup;
use super::tasks::Task;
use super::topology::inputs;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{OffsetCommitRequest, OffsetFetchGroup, StreamsSubtopology};
use crate::types::TimestampMs;

impl StreamsGroup {
    /// Validates the member id and epoch of an offset commit. Each of its partitions must also pass
    /// [`Self::may_commit`].
    pub(in crate::coordinator::group) fn check_commit(
        &self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
        is_old_version: bool,
    ) -> Result<(), ErrorCode> {
        let (id, epoch) = (request.member_id.as_str(), request.generation_id_or_member_epoch);
        // A transaction may name no member: its producer is fenced in other ways.
        if epoch < 0 && (self.is_empty() || is_transactional && id.is_empty()) {
            return Ok(());
        }
        let current = self.currents.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if is_old_version {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if (0..=current.epoch).contains(&epoch) { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// Whether the sender may commit an offset for this partition. With an earlier member epoch it may only if it has
    /// run the partition's task as active since that epoch.
    pub(in crate::coordinator::group) fn may_commit(
        &self,
        request: &OffsetCommitRequest,
        topic: &str,
        partition: i32,
    ) -> bool {
        let epoch = request.generation_id_or_member_epoch;
        let Some(current) = self.currents.get(request.member_id.as_str()) else { return true };
        match epoch.cmp(&current.epoch) {
            Ordering::Less => self.reader_of(topic).is_some_and(|reader| {
                let task = Task { subtopology: reader.subtopology_id.as_str().into(), partition };
                current.active_since.get(&task).is_some_and(|since| *since <= epoch)
            }),
            order => order.is_eq(),
        }
    }

    pub(in crate::coordinator::group) fn check_fetch(
        &self,
        request: &OffsetFetchGroup,
    ) -> Result<(), ErrorCode> {
        let (id, epoch) = (request.member_id.as_deref().unwrap_or_default(), request.member_epoch);
        if id.is_empty() && epoch < 0 {
            return Ok(());
        }
        let current = self.currents.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        if epoch == current.epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// Returns true if the group has members and its topology reads `topic`. Offsets of such a topic are not deleted
    /// and do not expire.
    pub(in crate::coordinator::group) fn subscribes_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.reader_of(topic).is_some()
    }

    /// The wall-clock time at which the group became empty. `None` while the group has members.
    pub(in crate::coordinator::group) fn empty_since_ms(&self) -> Option<TimestampMs> {
        self.assigned.filter(|_| self.is_empty()).map(|(_, since_ms)| since_ms)
    }

    fn reader_of(&self, topic: &str) -> Option<&StreamsSubtopology> {
        let mut all = self.topology.as_ref()?.subtopologies.iter();
        all.find(|subtopology| inputs(subtopology).any(|input| input == topic))
    }
}
