//! The native calls with which a client asks one broker about cluster links. `cluster::links` builds
//! its commands from these calls.

pub mod since_level_7;
pub mod since_level_8;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::AclOperation::{Alter, Describe, Read};
use super::envelope::{ClientCall, Query};
use super::{BrokerService, RequestContext, Resource, Service};
use crate::broker::link::inspect::{InspectSource, InspectSourceV2, Inspection};
use crate::broker::link::questions::{Answer, Question};
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::{AwaitSync, Subject, SyncStatus};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::link::{MirrorTopic, schema};
use crate::metadata::security::AclBinding;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;
use crate::types::TopicId;
use crate::types::gather::Gather;

/// A call that returns the status of the named cluster link, or of all links if the name is `None`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DescribeLinks(pub Option<String>);

impl Message for DescribeLinks {
    const SCHEMA: Schema = schema("DescribeLinks", 41);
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

impl ClientCall for InspectSource {
    type Reply = Inspection;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Inspection, Refusal> {
        Ok(InspectSourceV2::from(self).serve(service, context).await?.0)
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

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AskSource {
    pub link: String,
    pub question: Question,
}

impl Message for AskSource {
    const SCHEMA: Schema = schema("AskSource", 43);
}

impl AskSource {
    /// The audit event for this request, if it changes the link's source cluster. `None` if it only
    /// reads.
    fn change(&self) -> Option<Change> {
        let (operation, mut details) = match &self.question {
            Question::Ends { .. }
            | Question::Read { .. }
            | Question::CheckFence
            | Question::WriteLimits { .. }
            | Question::Commit { dry_run: true, .. }
            | Question::NewProducer => return None,
            Question::SetFence { topics, is_fenced } => {
                ("FenceLinkSource", json!({ "topics": topics, "fenced": is_fenced }))
            }
            Question::Write { partition, offset, .. } => (
                "WriteToLinkSource",
                json!({ "partition": partition.to_string(), "offset": offset }),
            ),
            Question::Commit { group, .. } => ("CommitAtLinkSource", json!({ "group": group })),
        };
        details["link"] = self.link.as_str().into();
        Some(Change::new(operation, "Cluster", AclBinding::CLUSTER_NAME).with(details))
    }
}

impl ClientCall for AskSource {
    type Reply = Answer;

    fn access(&self) -> Access {
        let only_reads = matches!(self.question, Question::Ends { .. } | Question::Read { .. });
        Access::Cluster(if only_reads { Describe } else { Alter })
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Answer, Refusal> {
        self.answer(&[], service, context).await
    }
}

impl AskSource {
    async fn answer(
        &self,
        metadata: &[String],
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Answer, Refusal> {
        match &self.question {
            Question::Read { partition, .. } => {
                service.authorize(context, Read, Resource::Topic(&partition.topic))?
            }
            Question::Ends { topics } if !service.allows(context, Alter, Resource::Cluster) => {
                topics
                    .iter()
                    .try_for_each(|it| service.authorize(context, Describe, Resource::Topic(it)))?;
            }
            _ => {}
        }
        service.broker.check_knows_links()?;
        let mut trail = service.trail(context, || self.change());
        let answer = service.broker.ask_source(&self.link, &self.question, metadata).await;
        trail.finish(answer.as_ref().err().map(|it| it.code));
        answer
    }
}

/// Removes the topics and groups that the caller may not describe.
pub fn hide(status: &mut LinkStatus, is_visible: impl Fn(Resource<'_>) -> bool) {
    let hidden = status.mirrors.extract_if(.., |it| !is_visible(Resource::Topic(&it.name.topic)));
    status.hidden_topics += hidden.map(|it| it.topic_id).gather::<BTreeSet<_>>().len();
    for topics in [&mut status.pending, &mut status.added.fenced, &mut status.added.deleted] {
        topics.retain(|name| is_visible(Resource::Topic(name)));
    }
    status.options.added.reversed.retain(|name| is_visible(Resource::Topic(name)));
    // A digest of credentials would let the caller test passwords.
    status.added.changed_settings.clear();
    let Some(sync) = &mut status.sync else { return };
    sync.offsets_held_by.take_if(|(topic, _)| !is_visible(Resource::Topic(topic)));
    sync.notes.retain(|note| match &note.subject {
        Subject::Link => true,
        Subject::Topic(name) => is_visible(Resource::Topic(name)),
        Subject::Group(name) => is_visible(Resource::Group(name)),
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("link-calls")
            .with::<DescribeLinks>("DescribeLinks")
            .with::<LinkStatus>("LinkStatus")
            .with::<InspectSource>("InspectSource")
            .with::<Inspection>("Inspection")
            .with::<AwaitSync>("AwaitSync")
            .with::<AskSource>("AskSource")
            .with::<Answer>("SourceAnswer")
            .check();
        Golden::new("mirror-topics").with::<ListMirrorTopics>("ListMirrorTopics").check();
    }
}
