//! The native calls with which a client asks one broker about tiered storage. `cluster::tiers` builds its
//! commands from these calls.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::AclOperation::{Alter, Delete, Describe, Write};
use super::content_calls::BrokerAnswer;
use super::envelope::ClientCall;
use super::{BrokerService, RequestContext, Resource};
use crate::broker::tier::check::Checked;
use crate::broker::tier::status::TierReport;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::tier::{Part, schema};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;
use crate::types::{Offset, TopicId, TopicIdPartition};

/// A call that reports a broker's tiered storage state for one topic or, if `None`, for all topics that the
/// caller may describe.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportTiers(pub Option<TopicId>);

impl Message for ReportTiers {
    const SCHEMA: Schema = schema("ReportTiers", 50);
}

impl ClientCall for ReportTiers {
    type Reply = BrokerAnswer<TierReport>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let image = service.broker.image();
        let is_wanted = |id| {
            let topic = image.topic_by_id(id).filter(|_| self.0.is_none_or(|asked| asked == id));
            topic.is_some_and(|it| service.allows(context, Describe, Resource::Topic(&it.name)))
        };
        Ok(BrokerAnswer::new(service, service.broker.report_tiers(&is_wanted)))
    }
}

fn topic_name(service: &BrokerService, id: TopicIdPartition) -> Result<String, Refusal> {
    let name = service.broker.image().topic_by_id(id.topic_id).map(|it| it.name.to_string());
    name.ok_or_else(|| Refusal::new(ErrorCode::UnknownTopicId, "the topic does not exist"))
}

/// A call that verifies a partition's objects in tiered storage. It must be sent to the partition's leader.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckTier {
    pub partition: TopicIdPartition,
    /// If `None`, the partition's object lists are only compared with a listing of the bucket. Otherwise the
    /// objects are downloaded and verified, from this offset on.
    pub reads_from: Option<Offset>,
}

impl Message for CheckTier {
    const SCHEMA: Schema = schema("CheckTier", 51);
}

impl ClientCall for CheckTier {
    type Reply = Checked;

    fn access(&self) -> Access {
        // Requests to a bucket are billed.
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Checked, Refusal> {
        service.authorize(
            context,
            Describe,
            Resource::Topic(&topic_name(service, self.partition)?),
        )?;
        service.broker.check_tier(self.partition, self.reads_from).await
    }
}

/// A call that repairs a partition's tiered storage. It must be sent to the partition's leader. The reply is
/// true if anything changed.
#[derive(Debug, Serialize, Deserialize)]
pub struct RepairTier {
    pub partition: TopicIdPartition,
    pub discards: bool,
}

impl Message for RepairTier {
    const SCHEMA: Schema = schema("RepairTier", 52);
}

impl ClientCall for RepairTier {
    type Reply = bool;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<bool, Refusal> {
        let topic = topic_name(service, self.partition)?;
        service.authorize(
            context,
            if self.discards { Delete } else { Describe },
            Resource::Topic(&topic),
        )?;
        let details = json!({ "partition": self.partition.partition, "discard": self.discards });
        let mut trail =
            service.trail(context, || [Change::new("RepairTier", "Topic", &topic).with(details)]);
        let repaired = service.broker.repair_tier(self.partition, self.discards).await;
        trail.finish(repaired.as_ref().err().map(|it| it.code));
        repaired
    }
}

/// A call that asks any broker whether its bucket contains the given root (a partition's list of objects) for
/// the given partition number.
#[derive(Debug, Serialize, Deserialize)]
pub struct FindRoot(pub Part, pub i32);

impl Message for FindRoot {
    const SCHEMA: Schema = schema("FindRoot", 53);
}

impl ClientCall for FindRoot {
    type Reply = bool;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(self, service: &BrokerService, _: &RequestContext) -> Result<bool, Refusal> {
        service.broker.has_root(self.0, self.1).await
    }
}

/// A call that restores an empty partition from tiered storage, from offset `start` on. `root` refers to the object
/// that lists the partition's objects. The call must be sent to the partition's leader.
#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreTier {
    pub partition: TopicIdPartition,
    pub root: Part,
    pub start: Offset,
}

impl Message for RestoreTier {
    const SCHEMA: Schema = schema("RestoreTier", 54);
}

impl ClientCall for RestoreTier {
    type Reply = ();

    fn access(&self) -> Access {
        // The root can be that of any topic.
        Access::Cluster(Alter)
    }

    async fn serve(self, service: &BrokerService, context: &RequestContext) -> Result<(), Refusal> {
        let topic = topic_name(service, self.partition)?;
        for operation in [Write, Alter] {
            service.authorize(context, operation, Resource::Topic(&topic))?;
        }
        let from = crate::storage::remote::object_name(&self.root.id, self.partition.partition);
        let details = json!({ "partition": self.partition.partition, "root": from });
        let mut trail =
            service.trail(context, || [Change::new("RestoreTier", "Topic", &topic).with(details)]);
        let restored = service.broker.restore_tier(self.partition, self.root, self.start).await;
        trail.finish(restored.as_ref().err().map(|it| it.code));
        restored
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("tier-calls")
            .with::<ReportTiers>("ReportTiers")
            .with::<<ReportTiers as ClientCall>::Reply>("TierReport")
            .with::<CheckTier>("CheckTier")
            .with::<Checked>("Checked")
            .with::<RepairTier>("RepairTier")
            .with::<FindRoot>("FindRoot")
            .with::<RestoreTier>("RestoreTier")
            .check();
    }
}
