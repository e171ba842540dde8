//! The native calls with which a client asks one broker about cluster links. `cluster::links` builds
//! its commands from these calls.

pub(super) mod bridge_8;
#[cfg(test)]
mod formats_test;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::source::{AskSource, CheckWriters, ReadWriteRules};
use super::AclOperation::{Alter, Describe};
use super::envelope::{ClientCall, Query};
use super::{BrokerService, RequestContext, Resource, Service};
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::{AwaitSync, Subject, SyncStatus};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::link::source::{Credentials, ExportCredentials};
use crate::metadata::link::{MirrorTopic, level_7_schema};
use crate::metadata::security::AclBinding;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;
use crate::types::TopicId;
use crate::types::gather::Gather;

/// A call that returns the status of the named cluster link, or of all links if the name is `None`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DescribeLinks(pub Option<String>);

impl Message for DescribeLinks {
    const SCHEMA: Schema = Schema { name: "DescribeLinks", number: 41, version: 4, level: 9 };
}

impl ClientCall for DescribeLinks {
    type Reply = Vec<LinkStatus>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        service.broker.check_knows_links()?;
        let mut links = Vec::new();
        for name in self.0.map_or_else(|| service.broker.link_names(), |name| vec![name]) {
            let mut status = Box::pin(service.broker.link_status(&name)).await?;
            // A command must see all that it changes.
            if !service.allows(context, Alter, Resource::Cluster) {
                hide(&mut status, |resource| service.allows(context, Describe, resource));
            }
            links.push(status);
        }
        Ok(links)
    }
}

/// A call that lists the mirror topics with their links; see [`Service::mirror_topics`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ListMirrorTopics;

impl Message for ListMirrorTopics {
    const SCHEMA: Schema = Schema { name: "ListMirrorTopics", number: 82, version: 1, level: 7 };
}

impl Query for ListMirrorTopics {
    type Reply = BTreeMap<TopicId, String>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<Self::Reply, Refusal> {
        Ok(service.mirror_topics(context))
    }
}

impl Service {
    /// Maps each mirror topic that the caller may describe to the cluster link that it follows.
    /// Empty unless the caller has Describe on the cluster.
    pub fn mirror_topics(&self, context: &RequestContext) -> BTreeMap<TopicId, String> {
        if !self.allows(context, Describe, Resource::Cluster) {
            return BTreeMap::new();
        }
        let image = self.node.image();
        let link_of = |id: TopicId| {
            let name = &image.topic_by_id(id)?.name;
            let link = image.following_mirror(name)?.link?;
            self.allows(context, Describe, Resource::Topic(name)).then_some((id, link))
        };
        image.rows::<MirrorTopic>().keys().filter_map(link_of).gather()
    }
}

impl ClientCall for AwaitSync {
    type Reply = Option<SyncStatus>;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        service.broker.await_link_sync(self).await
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

/// Removes the topics and groups that the caller may not describe.
pub fn hide(status: &mut LinkStatus, is_visible: impl Fn(Resource<'_>) -> bool) {
    let hidden = status.mirrors.extract_if(.., |it| !is_visible(Resource::Topic(&it.name.topic)));
    status.hidden_topics += hidden.map(|it| it.topic_id).gather::<BTreeSet<_>>().len();
    for topics in [&mut status.pending, &mut status.fenced, &mut status.deleted] {
        topics.retain(|name| is_visible(Resource::Topic(name)));
    }
    status.options.added.reversed.retain(|name| is_visible(Resource::Topic(name)));
    // A digest of credentials would let the caller test passwords.
    status.changed_settings.clear();
    let Some(sync) = &mut status.sync else { return };
    sync.offsets_held_by.take_if(|(topic, _)| !is_visible(Resource::Topic(topic)));
    sync.notes.retain(|note| match &note.subject {
        Subject::Link => true,
        Subject::Topic(name) => is_visible(Resource::Topic(name)),
        Subject::Group(name) => is_visible(Resource::Group(name)),
    });
}
