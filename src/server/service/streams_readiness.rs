//! Tells why a streams group gets no tasks. Kafka's protocol tells that only to the group's members.

use serde::{Deserialize, Serialize};

use super::AclOperation::Describe;
use super::envelope::ClientCall;
use super::groups::refusal;
use super::{BrokerService, RequestContext};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::protocol::envelope::{Message, Schema};

/// A call that asks why a streams group is assigned no tasks. It must be sent to the group's
/// coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExplainStreamsGroup {
    pub group: String,
}

impl Message for ExplainStreamsGroup {
    const SCHEMA: Schema = Schema { name: "ExplainStreamsGroup", number: 25, version: 1, level: 6 };
}

impl ClientCall for ExplainStreamsGroup {
    /// The status code and detail that a member of the streams group would get in a heartbeat response; `None` if the
    /// topics fit the group's topology.
    type Reply = Option<(i8, String)>;

    fn access(&self) -> Access {
        Access::Group(Describe, self.group.clone())
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (groups, name) = (&service.broker.coordinators().groups, self.group.clone());
        let problem =
            groups.read(&self.group, move |shard, turn| shard.streams_problem(&name, turn));
        let problem = problem.await.map_err(refusal)?;
        // The detail names topics. This is refused unless the caller may describe them all.
        service.describe_streams_group(context, self.group.into()).await?;
        Ok(problem.map(|it| (it.status_code, it.status_detail.to_string())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("streams-readiness").with::<ExplainStreamsGroup>("ExplainStreamsGroup").check();
    }
}
