//! Records which objects of a partition in tiered storage are damaged.

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::tier::DamagedObjects;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::count;
use crate::types::{LeaderEpoch, TopicIdPartition};

/// Replaces the list of a partition's damaged objects in tiered storage. Ignored unless `leader_epoch` is current.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReportDamage {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub objects: DamagedObjects,
}

impl Message for ReportDamage {
    const SCHEMA: Schema = Schema { name: "ReportDamage", number: 8, version: 1, level: 7 };
}

impl Request for ReportDamage {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("record {} of a tiered partition", count(self.objects.0.len(), "damaged object"))
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let Self { partition, leader_epoch, objects } = self;
        let applies =
            image.partition(*partition).is_some_and(|it| it.leader_epoch == *leader_epoch)
                && image.rows::<DamagedObjects>().get(partition).unwrap_or_default() != *objects;
        let record = applies.then(|| match objects.0.is_empty() {
            true => MetadataRecord::remove_row::<DamagedObjects>(partition),
            false => MetadataRecord::put_row(partition, objects),
        });
        Ok((Vec::from_iter(record), ()))
    }
}
