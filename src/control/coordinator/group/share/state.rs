//! Reads and writes of the durable state of share-partitions, by partition leaders and through Kafka's share state APIs
//! (API keys 83 to 87).
//!
//! Invariant: of all partition leaders, only the one that last loaded a state can write it. A change through any other
//! path fences that leader too.

use super::record::ShareRecord;
use super::window::{ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, Window};
use super::{OFFSET_MAX, ShareGroup};
use crate::controller::{Refusal, refuse};
use crate::coordinator::group::GroupShard;
use crate::coordinator::{Changes, Context, CoordinatorRecord};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ShareGroupMetadataValue, SharePartitionValue, ShareStateBatch, WriteSharePartition,
};
use crate::protocol::native::{
    ShareRun, ShareSnapshot, ShareStateAction, ShareStateReply, ShareStateRequest,
};
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

/// The maximum number of state batches stored for a share-partition. It exceeds what a leader's in-flight window can
/// hold.
const RUNS_MAX: usize = 1 << 16;

type Records = Vec<CoordinatorRecord>;

fn snapshot(start_offset: Offset, batches: &[ShareStateBatch]) -> ShareSnapshot {
    let run = |it: &ShareStateBatch| ShareRun {
        first: it.first_offset,
        last: it.last_offset,
        state: it.delivery_state,
        delivery_count: it.delivery_count,
    };
    ShareSnapshot { start_offset, runs: batches.iter().map(run).collect() }
}

fn batches(snapshot: &ShareSnapshot) -> Vec<ShareStateBatch> {
    let batch = |it: &ShareRun| ShareStateBatch {
        first_offset: it.first,
        last_offset: it.last,
        delivery_state: it.state,
        delivery_count: it.delivery_count,
    };
    snapshot.runs.iter().map(batch).collect()
}

fn check_start(offset: Offset) -> Result<(), Refusal> {
    match offset {
        -1..=OFFSET_MAX => Ok(()),
        _ => refuse(ErrorCode::InvalidRequest, format!("start offset {offset} is out of range")),
    }
}

/// Succeeds if the partition exists and `leader_epoch` is not older than its current leader epoch. A negative
/// `leader_epoch` is not checked.
fn check_partition(
    id: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    context: &Context<'_>,
) -> Result<(), Refusal> {
    match context.image.partition(id).map(|it| it.leader_epoch) {
        None => refuse(ErrorCode::UnknownTopicOrPartition, format!("there is no partition {id:?}")),
        Some(current) if (0..current.0).contains(&leader_epoch.0) => refuse(
            ErrorCode::FencedLeaderEpoch,
            format!("leader epoch {leader_epoch} is older than the current one, {current}"),
        ),
        Some(_) => Ok(()),
    }
}

fn check_state_epoch(asked: i32, stored: &SharePartitionValue) -> Result<(), Refusal> {
    match stored.state_epoch {
        current if (0..current).contains(&asked) => refuse(
            ErrorCode::FencedStateEpoch,
            format!("state epoch {asked} is older than the current one, {current}"),
        ),
        _ => Ok(()),
    }
}

impl ShareGroup {
    fn subscribes_to(&self, id: TopicIdPartition, context: &Context<'_>) -> bool {
        let Some(topic) = context.image.topic_by_id(id.topic_id) else { return false };
        let mut names = self.members.values().flat_map(|it| &it.metadata.subscribed_topic_names);
        names.any(|name| **name == *topic.name)
    }
}

impl GroupShard {
    /// Handles a partition leader's request to load or write the state of a share-partition.
    pub fn on_share_state(
        &mut self,
        request: &ShareStateRequest,
        context: &Context<'_>,
    ) -> (Changes<Self>, ShareStateReply) {
        let (name, mut records) = (self.share.name(&request.group), Vec::new());
        let loaded = self.try_share_state(request, &mut records, context).map(|(value, loaded)| {
            let record = |it| ShareRecord::Partition(request.partition, Some(it)).encode(&name);
            records.extend(value.map(record));
            loaded
        });
        (Changes::of(records), ShareStateReply { loaded })
    }

    /// Decides a partition leader's request to load or write the state of a share-partition. Returns its new value, if
    /// any, to write to the log after `records`, and for a load also the loaded state.
    #[expect(clippy::type_complexity, reason = "private, with one caller")]
    fn try_share_state(
        &mut self,
        request: &ShareStateRequest,
        records: &mut Records,
        context: &Context<'_>,
    ) -> Result<(Option<SharePartitionValue>, Option<(ShareSnapshot, LeaderEpoch)>), ErrorCode>
    {
        let ShareStateRequest { group, partition, leader_epoch, writer, action } = request;
        let group = self.share.groups.get(group.as_str()).ok_or(ErrorCode::GroupIdNotFound)?;
        let stored = group.partitions.get(partition);
        if *action == ShareStateAction::Load {
            check_partition(*partition, *leader_epoch, context).map_err(|it| it.code)?;
            let stored = match stored {
                Some(stored) => stored.clone(),
                // A consumer that lingers must not bring back offsets that were deleted.
                None if !group.subscribes_to(*partition, context) => {
                    return Err(ErrorCode::UnknownTopicOrPartition);
                }
                None => {
                    let name = self.share.name(&request.group);
                    let started = self.start_partitions(&name, partition.topic_id, context);
                    records.extend(started.map_err(|it| it.code)?);
                    self.share.entry(&name).partitions.get(partition).cloned().unwrap_or_default()
                }
            };
            let loaded = snapshot(stored.start_offset, &stored.state_batches);
            let loaded = (loaded, LeaderEpoch(stored.leader_epoch));
            let value = SharePartitionValue { writer: *writer, sequence: 0, ..stored };
            return Ok((Some(value), Some(loaded)));
        }
        let stored = stored.filter(|it| it.writer == *writer).ok_or(ErrorCode::FencedStateEpoch)?;
        match action {
            ShareStateAction::Write { sequence, snapshot } if *sequence > stored.sequence => {
                let value = SharePartitionValue {
                    state_epoch: stored.state_epoch,
                    leader_epoch: leader_epoch.0,
                    start_offset: snapshot.start_offset,
                    writer: *writer,
                    sequence: *sequence,
                    state_batches: batches(snapshot),
                };
                Ok((Some(value), None))
            }
            _ => Ok((None, None)),
        }
    }

    /// Returns the empty state for a new share-partition, after charging it to the broker's quota as one committed
    /// offset.
    fn new_share_partition(&mut self) -> Result<SharePartitionValue, Refusal> {
        self.admit_share_partition()?;
        Ok(SharePartitionValue::default())
    }

    /// Sets the start offset of a share-partition and discards the state of its in-flight records. Creates the group if
    /// needed. If `state_epoch` is `None`, the stored state epoch is incremented.
    pub fn initialize_share_state(
        &mut self,
        (group, id): (&str, TopicIdPartition),
        state_epoch: Option<i32>,
        start_offset: Offset,
        context: &Context<'_>,
    ) -> Result<Records, Refusal> {
        check_partition(id, LeaderEpoch::NONE, context)?;
        check_start(start_offset)?;
        self.admit_share_group(group)?;
        let stored = self.share.groups.get(group).and_then(|it| it.partitions.get(&id)).cloned();
        let stored = stored.map_or_else(|| self.new_share_partition(), Ok)?;
        check_state_epoch(state_epoch.unwrap_or(-1), &stored)?;
        let state_epoch = state_epoch.filter(|epoch| *epoch >= 0);
        let state_epoch = state_epoch.unwrap_or(stored.state_epoch.saturating_add(1));
        let (name, mut records) = (self.share.name(group), Vec::new());
        if !self.is_share_group(group) {
            let record = ShareRecord::Group(Some(ShareGroupMetadataValue::default()));
            records.push(self.share.decide(&name, record));
        }
        let value = SharePartitionValue { state_epoch, start_offset, ..Default::default() };
        records.push(self.share.decide(&name, ShareRecord::Partition(id, Some(value))));
        Ok(records)
    }

    /// The stored state of a share-partition, or `None` if it has none.
    pub fn read_share_state(
        &self,
        (group, id): (&str, TopicIdPartition),
        leader_epoch: LeaderEpoch,
        context: &Context<'_>,
    ) -> Result<Option<SharePartitionValue>, Refusal> {
        check_partition(id, leader_epoch, context)?;
        Ok(self.share.groups.get(group).and_then(|it| it.partitions.get(&id)).cloned())
    }

    /// Merges the state batches of `write` into the stored state, overriding it where they overlap. The start offset
    /// never decreases.
    pub fn write_share_state(
        &mut self,
        (group, id): (&str, TopicIdPartition),
        write: &WriteSharePartition,
        context: &Context<'_>,
    ) -> Result<Records, Refusal> {
        let stored =
            self.read_share_state((group, id), LeaderEpoch(write.leader_epoch), context)?;
        let Some(mut stored) = stored.filter(|it| it.start_offset.max(write.start_offset) >= 0)
        else {
            let message = format!("share group {group} has no start offset for partition {id:?}");
            return refuse(ErrorCode::InvalidRequest, message);
        };
        check_state_epoch(write.state_epoch, &stored)?;
        check_start(write.start_offset)?;
        let is_valid = |it: &&ShareStateBatch| {
            (0..=it.last_offset).contains(&it.first_offset)
                && it.last_offset <= OFFSET_MAX
                && it.delivery_count >= 0
                && [AVAILABLE, ACKNOWLEDGED, ARCHIVING, ARCHIVED].contains(&it.delivery_state)
        };
        if let Some(batch) = write.state_batches.iter().find(|it| !is_valid(it)) {
            return refuse(ErrorCode::InvalidRequest, format!("invalid state batch: {batch:?}"));
        }
        // Each batch may pass over all runs, so far fewer are taken at a time.
        if write.state_batches.len() > RUNS_MAX / 64 {
            let message = format!("more than {} state batches in one write", RUNS_MAX / 64);
            return refuse(ErrorCode::InvalidRequest, message);
        }
        stored.state_batches.extend_from_slice(&write.state_batches);
        let overlaid = snapshot(stored.start_offset.max(write.start_offset), &stored.state_batches);
        let merged = Window::load(&overlaid, i16::MAX).snapshot();
        let value = SharePartitionValue {
            state_epoch: stored.state_epoch.max(write.state_epoch),
            leader_epoch: stored.leader_epoch.max(write.leader_epoch),
            start_offset: merged.start_offset,
            state_batches: batches(&merged),
            ..Default::default()
        };
        let (name, record) = (self.share.name(group), ShareRecord::Partition(id, Some(value)));
        if merged.runs.len() > RUNS_MAX || !record.encode(&name).fits(context) {
            let message = format!("{} state batches are too many to store", merged.runs.len());
            return refuse(ErrorCode::InvalidRequest, message);
        }
        Ok(vec![self.share.decide(&name, record)])
    }

    pub fn delete_share_state(
        &mut self,
        (group, id): (&str, TopicIdPartition),
        context: &Context<'_>,
    ) -> Result<Records, Refusal> {
        let stored = self.read_share_state((group, id), LeaderEpoch::NONE, context)?;
        let name = self.share.name(group);
        Ok(Vec::from_iter(
            stored.map(|_| self.share.decide(&name, ShareRecord::Partition(id, None))),
        ))
    }
}
