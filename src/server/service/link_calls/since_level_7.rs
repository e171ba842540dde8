//! The native calls for cluster links whose schemas have format level 7.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{AskSource, DescribeLinks};
use crate::broker::link::inspect::{Factors, InspectSourceV2, Inspection};
use crate::broker::link::questions::{Answer, WriteRules};
use crate::broker::link::status::{AddedStatus, LinkStatus};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::link::source::{Credentials, ExportCredentials};
use crate::metadata::link::{AddedOptions, level_7_schema};
use crate::metadata::security::AclBinding;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;
use crate::service::AclOperation::Alter;
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext};
use crate::types::TopicId;
use crate::types::gather::Gather;

/// Version 2 of [`DescribeLinks`]. Its reply also has the link options and status fields that the
/// frozen layout of version 1 lacks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DescribeLinksV2(pub DescribeLinks);

impl Message for DescribeLinksV2 {
    const SCHEMA: Schema = Schema { version: 2, level: 7, ..DescribeLinks::SCHEMA };
}

impl ClientCall for DescribeLinksV2 {
    type Reply = Vec<(AddedOptions, AddedStatus, LinkStatus)>;

    fn access(&self) -> Access {
        self.0.access()
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let links = self.0.serve(service, context).await?.into_iter();
        Ok(links
            .map(|mut it| (it.options.added.clone(), std::mem::take(&mut it.added), it))
            .collect())
    }
}

impl ClientCall for InspectSourceV2 {
    type Reply = (Inspection, Factors);

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        // It changes nothing, but the broker connects to an address that the caller chose.
        let mut details = json!({ "source": self.asked.access.servers() });
        self.link.iter().for_each(|it| details["link"] = it.as_str().into());
        let change = Change::new("InspectLinkSource", "Cluster", AclBinding::CLUSTER_NAME);
        let mut trail = service.trail(context, || [change.with(details)]);
        let found = service.broker.inspect_source(&self).await;
        trail.finish(found.as_ref().err().map(|it| it.code));
        found
    }
}

/// Version 2 of [`AskSource`], the call that has a broker send a request to a link's source cluster. It adds the
/// metadata string of each offset in an offset commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AskSourceV2(pub AskSource, pub Vec<String>);

impl Message for AskSourceV2 {
    const SCHEMA: Schema = Schema { version: 2, level: 7, ..AskSource::SCHEMA };
}

impl ClientCall for AskSourceV2 {
    type Reply = Answer;

    fn access(&self) -> Access {
        self.0.access()
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        self.0.answer(&self.1, service, context).await
    }
}

/// A call that reads the rules that the link's source cluster imposes on writes to the given
/// mirrored topics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReadWriteRules {
    pub link: String,
    pub topics: Vec<String>,
}

impl Message for ReadWriteRules {
    const SCHEMA: Schema = level_7_schema("ReadWriteRules", 44);
}

impl ClientCall for ReadWriteRules {
    type Reply = BTreeMap<String, WriteRules>;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        service.broker.check_knows_links()?;
        service.broker.source_write_rules(&self.link, &self.topics).await
    }
}

/// A call that asks whether the last records of a topic can be truncated. The reply is the reason
/// why not, or `None` if they can.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CheckTruncation(pub TopicId);

impl Message for CheckTruncation {
    const SCHEMA: Schema = level_7_schema("CheckTruncation", 45);
}

impl ClientCall for CheckTruncation {
    type Reply = Option<String>;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        Ok(service.node.image().truncation_obstacle(self.0).map(str::to_owned))
    }
}

/// A call that allows a cluster link to overwrite the offsets that a group has committed on this
/// cluster for `topics`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReleaseGroup {
    pub link: String,
    pub group: String,
    pub topics: Vec<String>,
}

impl Message for ReleaseGroup {
    const SCHEMA: Schema = level_7_schema("ReleaseGroup", 47);
}

impl ClientCall for ReleaseGroup {
    type Reply = ();

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        service.broker.check_knows_links()?;
        let mut trail = service.trail(context, || {
            [Change::new("ResyncGroup", "Group", &self.group).with(json!({ "link": self.link }))]
        });
        let released = service.broker.release_group(&self.link, &self.group, &self.topics).await;
        trail.finish(released.as_ref().err().map(|it| it.code));
        released
    }
}

/// Exporting SCRAM credentials needs Alter on the cluster, with which the caller could set every
/// password anyway.
impl ClientCall for ExportCredentials {
    type Reply = Credentials;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        service.broker.check_knows_links()?;
        if service.broker.identity().cluster_id().is_none_or(|id| id.to_string() != self.cluster_id)
        {
            return Err(Refusal::new(ErrorCode::InconsistentClusterId, "this is another cluster"));
        }
        service
            .trail(context, || {
                [Change::new("ExportCredentials", "Cluster", AclBinding::CLUSTER_NAME)]
            })
            .finish(None);
        Ok(service.node.image().scram_users().iter().gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("link-added-calls")
            .with::<DescribeLinksV2>("DescribeLinksV2")
            .with::<AddedStatus>("AddedStatus")
            .with::<InspectSourceV2>("InspectSourceV2")
            .with::<AskSourceV2>("AskSourceV2")
            .with::<ReadWriteRules>("ReadWriteRules")
            .with::<WriteRules>("WriteRules")
            .with::<CheckTruncation>("CheckTruncation")
            .with::<ReleaseGroup>("ReleaseGroup")
            .with::<ExportCredentials>("ExportCredentials")
            .check();
    }
}
