//! Which brokers can use the tiered storage bucket, and which broker runs cluster-wide tasks in it: purges and
//! scheduled backups.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::metadata::envelope::Row;
use crate::metadata::{Features, MetadataImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::{ClusterId, NodeId};

/// Marks a broker that failed to access the bucket while another broker could. The mark survives a restart of the
/// broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketFault;

impl Message for BucketFault {
    const SCHEMA: Schema = Schema { name: "BucketFault", number: 20, version: 1, level: 7 };
}

impl Row for BucketFault {
    type Key = NodeId;

    fn describe(_: &MetadataImage, node: &NodeId, row: Option<&Self>) -> Option<String> {
        Some(match row {
            Some(Self) => format!("broker {node} cannot use the bucket, and hands its work over"),
            None => format!("broker {node} is no longer passed over for work in the bucket"),
        })
    }
}

/// The last scheduled backup recorded in the metadata. If the bucket has a backup with a higher generation number, the
/// metadata was rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    pub generation: u32,
}

impl Message for LastBackup {
    const SCHEMA: Schema = Schema { name: "LastBackup", number: 21, version: 1, level: 7 };
}

impl Row for LastBackup {
    type Key = ClusterId;

    fn describe(_: &MetadataImage, _: &ClusterId, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl MetadataImage {
    /// The broker that removes the objects of deleted topics.
    pub fn purger(&self) -> Option<NodeId> {
        self.fittest_with(|it| it.has_bucket)
    }

    /// The broker that takes the scheduled backups.
    pub fn backup_broker(&self) -> Option<NodeId> {
        self.fittest_with(|it| it.takes_backups)
    }

    /// The brokers that cannot use the bucket, and so lead a tiered partition only if no other replica can. Empty if
    /// `auto.demotion.enable` is off.
    pub(crate) fn unfit_for_tiers(&self) -> BTreeSet<NodeId> {
        self.rows::<BucketFault>().keys().filter(|_| self.demotes()).gather()
    }

    fn fittest_with(&self, is_able: fn(&Features) -> bool) -> Option<NodeId> {
        let (faults, demoted) = (self.rows::<BucketFault>(), self.demotions());
        let live = self.brokers.iter().filter(|(_, it)| !it.fenced);
        let able = live.filter(|(_, it)| is_able(&it.registration.features));
        able.map(|(id, _)| *id)
            .min_by_key(|id| (faults.get(id).is_some(), demoted.contains_key(id)))
    }
}
