//! Counts a group's offsets in topics that the caller may not describe, which OffsetFetch and
//! DescribeShareGroupOffsets leave out without a trace.

use serde::{Deserialize, Serialize};

use super::AclOperation::Describe;
use super::envelope::ClientCall;
use super::{BrokerService, RequestContext, Resource};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::kafka::OffsetFetchGroup;

/// A call that counts a group's offsets in topics that the caller may not describe. It must be sent
/// to the group's coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub struct CountHiddenOffsets {
    pub group: String,
}

impl Message for CountHiddenOffsets {
    const SCHEMA: Schema = Schema { name: "CountHiddenOffsets", number: 2, version: 1, level: 6 };
}

impl ClientCall for CountHiddenOffsets {
    type Reply = usize;

    fn access(&self) -> Access {
        Access::Group(Describe, self.group.clone())
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<usize, Refusal> {
        if service.policy.allows_all() {
            return Ok(0);
        }
        let group_id = self.group.clone().into();
        let asked = OffsetFetchGroup { group_id, topics: None, ..Default::default() };
        let groups = &service.broker.coordinators().groups;
        let fetched = groups.read(&self.group, move |shard, turn| {
            (shard.fetch_offsets(&asked, false, turn), shard.share_progress(&asked.group_id))
        });
        let (committed, shared) =
            fetched.await.map_err(|code| Refusal::new(code, "cannot read the group's offsets"))?;
        let image = service.broker.image();
        let committed = committed.topics.iter().map(|it| (it.name.as_str(), it.partitions.len()));
        // Partitions without a start offset count too, because they have a lag.
        let shared =
            shared.keys().filter_map(|id| Some((&*image.live_topic(id.topic_id)?.name, 1)));
        let is_hidden = |topic: &str| !service.allows(context, Describe, Resource::Topic(topic));
        Ok(committed
            .chain(shared)
            .filter(|(topic, _)| is_hidden(topic))
            .map(|(_, count)| count)
            .sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("hidden-offsets").with::<CountHiddenOffsets>("CountHiddenOffsets").check();
    }
}
