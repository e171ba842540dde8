//! Stores and removes the sync quorums that partition leaders ask for (`docs/decisions/0046-majority-sync.md`).
//!
//! Invariant (INV-37): only the current leader changes a partition's sync quorum, and only the version that it names.

#[cfg(test)]
mod sync_quorum_test;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::brokers::provisional_index;
use super::envelope::{Access, Request};
use super::sweep::Sweep;
use super::{DecisionContext, Refusal};
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, MetadataIndex, NodeId, TopicIdPartition};

/// A leader's request to replace the sync quorum of one partition. It states that every in-sync replica has synced
/// every committed record, and that the leader will not use the old quorum again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumChange {
    pub leader_epoch: LeaderEpoch,
    /// The version of the stored quorum, or `None` if there is none.
    pub replaces: Option<MetadataIndex>,
    /// The members of the new quorum. Empty to remove it.
    pub members: Vec<NodeId>,
}

/// The changes that one broker asks for. An outdated one is skipped, and its leader learns that from the metadata.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChangeSyncQuorums(pub BTreeMap<TopicIdPartition, QuorumChange>);

impl Message for ChangeSyncQuorums {
    const SCHEMA: Schema = Schema { name: "ChangeSyncQuorums", number: 170, version: 1, level: 8 };
}

impl Request for ChangeSyncQuorums {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        "change sync quorums".to_owned()
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((self.records(image), ()))
    }
}

impl ChangeSyncQuorums {
    fn records(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        let is_active = |node| image.is_active(node);
        let sweep = Sweep { ends_sync_quorum: true, ..Sweep::new(image, &is_active) };
        let mut records = Vec::new();
        for (id, change) in &self.0 {
            let Some((topic, state)) = image.topic_and_partition(*id) else { continue };
            let stored = image.sync_quorum(*id);
            let version = stored.as_ref().map(|it| it.version);
            if state.leader_epoch != change.leader_epoch || version != change.replaces {
                continue;
            }
            // A reassignment may have begun or ended since the leader asked.
            let is_assigned = change.members.iter().all(|it| state.replicas.contains(it));
            if is_assigned && !change.members.is_empty() && !state.is_moving() {
                let (members, version) = (change.members.clone(), provisional_index(image));
                records.push(MetadataRecord::put_row(id, &SyncQuorum::new(members, version)));
                continue;
            }
            // A reassignment may have waited only for this.
            let (wanted, min_isr) = (PartitionImage::clone(state), image.min_isr(&topic.name));
            let completion =
                sweep.change(*id, state, wanted, min_isr).filter(|_| state.is_moving());
            let after: &PartitionImage = match &completion {
                Some(MetadataRecord::PartitionChange(change)) => &change.state,
                _ => state,
            };
            let Some(stored) = stored else { continue };
            if after.elr.is_empty() {
                records.push(MetadataRecord::remove_row::<SyncQuorum>(id));
                records.extend(completion);
            } else if stored.synced.is_empty() {
                // The eligible leaders may lack syncs, so the row stays for their sake.
                let synced = state.isr.clone();
                records.push(MetadataRecord::put_row(id, &SyncQuorum { synced, ..stored }));
            }
        }
        records
    }
}
