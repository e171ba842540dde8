//! Measures the lag of a share group in all its partitions. DescribeShareGroupOffsets reports no lag for partitions
//! that have no start offset yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::AclOperation::Describe;
use super::envelope::ClientCall;
use super::{BrokerService, RequestContext, Resource};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::coordinator::group::positions::lag_behind;
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

/// A call that measures a share group's lag in each partition. It must be sent to the group's coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub struct MeasureShareLag {
    pub group: String,
}

/// A share group's lag by topic and partition. It omits topics that the caller may not describe, and partitions whose
/// leader did not answer.
pub type ShareLags = BTreeMap<String, BTreeMap<i32, i64>>;

impl Message for MeasureShareLag {
    const SCHEMA: Schema = Schema { name: "MeasureShareLag", number: 33, version: 1, level: 6 };
}

impl ClientCall for MeasureShareLag {
    type Reply = ShareLags;

    fn access(&self) -> Access {
        Access::Group(Describe, self.group.clone())
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<ShareLags, Refusal> {
        let (broker, name) = (&service.broker, self.group.clone());
        let groups = &broker.coordinators().groups;
        let read =
            groups.read(&self.group, move |shard, turn| shard.share_positions(&name, turn.image));
        let mut topics =
            read.await.map_err(|code| Refusal::new(code, "cannot read the group's offsets"))?;
        topics.retain(|it| service.allows(context, Describe, Resource::Topic(&it.topic)));
        broker.locate_starts(&mut topics, &mut BTreeSet::new()).await;
        let id = |topic_id, partition| TopicIdPartition { topic_id, partition };
        let ids = topics.iter().flat_map(|it| it.offsets.iter().map(|at| id(it.topic_id, at.0)));
        let ids: Vec<_> = ids.collect();
        let ends = broker.high_watermarks_of(ids).await;
        let lags = topics.iter().map(|it| {
            let lags = it.offsets.iter().filter_map(|&(partition, offset)| {
                let end = ends.get(&id(it.topic_id, partition))?;
                Some((partition, lag_behind(*end, offset)))
            });
            (it.topic.to_string(), lags.gather())
        });
        Ok(lags.gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("share-lag")
            .with::<MeasureShareLag>("MeasureShareLag")
            .with::<ShareLags>("ShareLags")
            .check();
    }
}
