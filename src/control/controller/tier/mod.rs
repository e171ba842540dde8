//! Decisions about tiered storage (`docs/decisions/0034-tiered-storage.md`).
//!
//! Invariant: a partition's tiered storage metadata (`Tier`) changes only in the current leader epoch, and only if its
//! version (`generation`) is still the one that the writer saw. The controller thus fences stale writers, and the
//! object store does not have to.

mod backups;
mod configs;
mod damage;
#[cfg(test)]
mod tier_test;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::backups::NoteBackup;
pub(super) use self::configs::{check_configs, follow_compaction, follow_configs};
pub use self::damage::ReportDamage;
use super::envelope::{Access, Request};
use super::partition_change::reelection;
use super::request::refuse;
use super::{DecisionContext, Refusal};
use crate::metadata::security::AclOperation;
use crate::metadata::tier::{BucketMark, DamagedObjects, OnceCompacted, Purge, Tier, schema};
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::probes::regressed;
use crate::types::text::count;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicId, TopicIdPartition, Uuid};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ChangeTiers {
    /// Updates the tiered state of partitions. An update that does not apply is skipped; the sender reads the outcome
    /// from the metadata.
    Partitions(Vec<TierUpdate>),
    /// Records the id of the marker object by which brokers recognise the cluster's bucket. Ignored if the cluster has
    /// recorded such an id already.
    MarkBucket(Uuid),
    /// Removes the record of the cluster's bucket, so that the cluster can use another one. Refused while any topic is
    /// tiered.
    ForgetBucket,
    EndPurge(TopicId),
    /// Starts to delete the objects of a deleted topic whose objects were kept.
    BeginPurge(TopicId),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TierUpdate {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub change: TierChange,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum TierChange {
    /// Raises the partition's log start offset. The epoch is the leader epoch of the record at that offset.
    RaiseStart(Offset, LeaderEpoch),
    Commit {
        previous: u64,
        row: Tier,
    },
    /// Commits a new object list like `Commit`, but one with tiered records that the leader's local log lacks. Whether
    /// or not the list is accepted, a new leader epoch begins, in which the local log continues from the end of the
    /// tiered records.
    Restart {
        previous: u64,
        row: Tier,
    },
}

impl ChangeTiers {
    /// The maximum number of partition updates in one request.
    pub const COUNT_MAX: usize = 2000;
}

impl Message for ChangeTiers {
    const SCHEMA: Schema = schema("ChangeTiers", 5);
}

impl Request for ChangeTiers {
    type Reply = ();

    fn access(&self) -> Access {
        match self {
            Self::ForgetBucket | Self::BeginPurge(_) => Access::Cluster(AclOperation::Alter),
            _ => Access::NodesOnly,
        }
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        match self {
            Self::Partitions(all) => format!("update {}", count(all.len(), "tiered partition")),
            Self::MarkBucket(_) => "mark the bucket of tiered storage".to_owned(),
            Self::ForgetBucket => "forget the bucket of tiered storage".to_owned(),
            Self::BeginPurge(id) => format!("purge the objects of the topic with id {id}"),
            Self::EndPurge(id) => format!("end the purge of the topic with id {id}"),
        }
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let cluster_id = context.defaults.cluster_id;
        let is_marked = image.rows::<BucketMark>().get(&cluster_id).is_some();
        let records = match self {
            Self::Partitions(updates) => update(image, updates),
            Self::MarkBucket(mark) if !is_marked => {
                vec![MetadataRecord::put_row(&cluster_id, &BucketMark(*mark))]
            }
            Self::ForgetBucket if is_marked => {
                check_unused(image)?;
                vec![MetadataRecord::remove_row::<BucketMark>(&cluster_id)]
            }
            Self::EndPurge(id) if image.rows::<Purge>().get(id).is_some() => {
                vec![MetadataRecord::remove_row::<Purge>(id)]
            }
            Self::BeginPurge(id) => {
                if let Some(topic) = image.topic_by_id(*id) {
                    let message = format!(
                        "{id} is the id of topic {}, which exists; deleting the topic removes its objects",
                        topic.name
                    );
                    return refuse(ErrorCode::PolicyViolation, message);
                }
                vec![MetadataRecord::put_row(id, &Purge)]
            }
            Self::MarkBucket(_) | Self::ForgetBucket | Self::EndPurge(_) => Vec::new(),
        };
        Ok((records, ()))
    }
}

fn update(image: &MetadataImage, updates: &[TierUpdate]) -> Vec<MetadataRecord> {
    let (rows, mut changed) = (image.rows::<Tier>(), BTreeMap::new());
    let mut elections = BTreeMap::new();
    for TierUpdate { partition: id, leader_epoch, change } in updates {
        let Some((topic, partition)) = image.topic_and_partition(*id) else { continue };
        let stored = changed.get(id).copied().or_else(|| rows.get(id));
        let is_tiered = image.is_tiered(&topic.name);
        let is_fenced = !regressed!(CommitWithoutFencing);
        if (partition.leader_epoch != *leader_epoch && is_fenced)
            || !(is_tiered || stored.is_some())
        {
            continue;
        }
        let stored = stored.unwrap_or_default();
        let mut next = stored;
        match *change {
            TierChange::RaiseStart(start, epoch) => next.raise_start(start, epoch),
            TierChange::Commit { previous, row } | TierChange::Restart { previous, row } => {
                let follows = stored.generation == previous && row.generation > previous;
                if (follows || !is_fenced) && (is_tiered || row.root.is_none()) {
                    (next.generation, next.root) = (row.generation, row.root);
                    next.uploaded_end = row.root.map_or(stored.uploaded_end, |root| root.end);
                    next.borrowed_end = row.borrowed_end;
                    next.cleaned = row.cleaned.max(stored.cleaned);
                    next.raise_start(row.start, row.start_epoch);
                }
            }
        }
        if matches!(change, TierChange::Restart { .. }) && partition.leader != NodeId::NONE {
            let passed = next.root.map_or(LeaderEpoch::NONE, |root| root.epochs[1]);
            let epoch = partition.leader_epoch.next().max(passed).next();
            elections.insert(*id, reelection(*id, partition, epoch));
        }
        if next != stored {
            changed.insert(*id, next);
        }
    }
    let rows = changed.iter().map(|(id, row)| MetadataRecord::put_row(id, row));
    rows.chain(elections.into_values().flatten()).collect()
}

/// Refuses new replicas of a tiered topic on a broker without `remote.storage.url`. A new replica starts where the
/// tiered records end, so it could not serve the partition without the bucket.
pub(super) fn check_new_replicas(
    image: &MetadataImage,
    topic: &str,
    adding: &[NodeId],
) -> Result<(), Refusal> {
    let lacks_bucket = |node: &&NodeId| {
        image.broker(**node).is_some_and(|it| !it.registration.features.has_bucket)
    };
    match adding.iter().find(lacks_bucket).filter(|_| image.is_tiered(topic)) {
        None => Ok(()),
        Some(node) => refuse(
            ErrorCode::InvalidReplicaAssignment,
            format!("topic {topic} is tiered, and broker {node} has no remote.storage.url"),
        ),
    }
}

fn check_unused(image: &MetadataImage) -> Result<(), Refusal> {
    let Some(topic) = image.topics.values().find(|it| image.is_tiered(&it.name)) else {
        return Ok(());
    };
    let (name, id) = (&topic.name, topic.topic_id);
    let problem = match topic.is_deleted() {
        true => format!("a deleted topic is tiered; run `kontiki topic purge --id {id}`"),
        false => format!("topic {name} is tiered; delete it or turn its tiering off"),
    };
    let message = format!("{problem}, or copy the objects to the new bucket");
    refuse(ErrorCode::PolicyViolation, message)
}

/// The metadata records that remove the tiered storage state of a deleted topic. Its objects in the bucket are deleted
/// only if `purges` is true.
pub(super) fn deletion(
    image: &MetadataImage,
    topic: &TopicImage,
    purges: bool,
) -> Vec<MetadataRecord> {
    let rows = image.rows::<Tier>();
    let ids = topic.partition_ids().filter(|id| rows.get(id).is_some());
    let mut records: Vec<_> = ids.map(|id| MetadataRecord::remove_row::<Tier>(&id)).collect();
    if purges && (image.is_tiered(&topic.name) || !records.is_empty()) {
        records.push(MetadataRecord::put_row(&topic.topic_id, &Purge));
    }
    let damaged = image.rows::<DamagedObjects>();
    let ids = topic.partition_ids().filter(|id| damaged.get(id).is_some());
    records.extend(ids.map(|id| MetadataRecord::remove_row::<DamagedObjects>(&id)));
    if image.rows::<OnceCompacted>().get(&topic.topic_id).is_some() {
        records.push(MetadataRecord::remove_row::<OnceCompacted>(&topic.topic_id));
    }
    records
}
