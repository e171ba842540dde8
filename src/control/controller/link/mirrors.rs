//! The request with which the leader of a mirror partition records source leader epochs, a failure or the cut-over.

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::link::{Mirror, MirrorTopic, schema};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::count;
use crate::types::{LeaderEpoch, TopicIdPartition};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UpdateMirrors(pub Vec<MirrorUpdate>);

/// The new mirror state of one partition. It applies only if `leader_epoch` is current and `row` has the version after
/// the stored one.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MirrorUpdate {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub row: Mirror,
}

impl UpdateMirrors {
    /// The maximum number of partition updates in one request.
    pub const COUNT_MAX: usize = 2000;
}

impl Message for UpdateMirrors {
    const SCHEMA: Schema = schema("UpdateMirrors", 2);
}

impl Request for UpdateMirrors {
    /// The mirror state of each partition after the request, whether or not its update was applied.
    type Reply = Vec<Option<Mirror>>;

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("update {}", count(self.0.len(), "mirror partition"))
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, Self::Reply), Refusal> {
        let (topics, mirrors) = (image.rows::<MirrorTopic>(), image.rows::<Mirror>());
        let mut records = Vec::new();
        let rows = self.0.iter().map(|MirrorUpdate { partition: id, leader_epoch, row }| {
            let (stored, intent) = (mirrors.get(id)?, topics.get(&id.topic_id)?.intent);
            let is_current = image.partition(*id)?.leader_epoch == *leader_epoch
                && row.version == stored.version.wrapping_add(1);
            if !is_current || intent.follows() == row.cut_over.is_some() {
                return Some(stored);
            }
            records.push(MetadataRecord::put_row(id, row));
            Some(row.clone())
        });
        let rows = rows.collect();
        Ok((records, rows))
    }
}
