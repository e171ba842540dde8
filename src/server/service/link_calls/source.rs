//! The calls for which a broker connects to a link's source cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::questions::{Answer, Question, WriteRules};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::link::level_7_schema;
use crate::metadata::security::AclBinding;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;
use crate::service::AclOperation::{Alter, Describe, Read};
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext, Resource};

impl ClientCall for InspectSource {
    type Reply = Inspection;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        // It changes nothing, but the broker connects to an address that the caller chose.
        let mut details = json!({ "source": self.access.servers() });
        self.link.iter().for_each(|it| details["link"] = it.as_str().into());
        let change = Change::new("InspectLinkSource", "Cluster", AclBinding::CLUSTER_NAME);
        let mut trail = service.trail(context, || [change.with(details)]);
        let found = service.broker.inspect_source(&self).await;
        trail.finish(found.as_ref().err().map(|it| it.code));
        found
    }
}

/// A call that has a broker send a request to a link's source cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AskSource {
    pub link: String,
    pub question: Question,
    /// The metadata string of each offset in a [`Question::Commit`].
    pub metadata: Vec<String>,
}

impl Message for AskSource {
    const SCHEMA: Schema = Schema { name: "AskSource", number: 43, version: 2, level: 7 };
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

pub(super) fn access_for(question: &Question) -> Access {
    let only_reads = matches!(question, Question::Ends { .. } | Question::Read { .. });
    Access::Cluster(if only_reads { Describe } else { Alter })
}

impl ClientCall for AskSource {
    type Reply = Answer;

    fn access(&self) -> Access {
        access_for(&self.question)
    }

    async fn serve(
        self,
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
        let answer = service.broker.ask_source(&self.link, &self.question, &self.metadata).await;
        trail.finish(answer.as_ref().err().map(|it| it.code));
        answer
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

/// A call that fails if a fence would not stop the producers of one of the given mirrored topics at the link's source.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CheckWriters {
    pub link: String,
    /// Topics that may have records.
    pub topics: Vec<String>,
}

impl Message for CheckWriters {
    // It stores nothing, so it need not wait until an upgrade is finalized.
    const SCHEMA: Schema = Schema { name: "CheckWriters", number: 235, version: 1, level: 8 };
}

impl ClientCall for CheckWriters {
    type Reply = ();

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(self, service: &BrokerService, _: &RequestContext) -> Result<(), Refusal> {
        service.broker.check_knows_links()?;
        service.broker.check_source_writers(&self.link, &self.topics).await
    }
}
