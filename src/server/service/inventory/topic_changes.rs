//! Creates, reconfigures and deletes one topic through [`Service::submit`].

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::CHANGE_TIMEOUT;
use super::topics::TopicView;
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, CreatableTopic, Refusal,
    TopicSelector,
};
use crate::metadata::TopicImage;
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::ConfigResource;

#[derive(Debug, Serialize, JsonSchema)]
pub struct CreatedView {
    pub name: String,
    /// The new topic's id. Absent if the request was only validated.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_id: Option<String>,
    partition_count: i32,
    pub replication_factor: i16,
    /// Warnings about values in the request that are valid, but probably a mistake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl Service {
    pub async fn create_topic(
        &self,
        context: &RequestContext,
        topic: CreatableTopic,
        validate_only: bool,
    ) -> Result<CreatedView, Refusal> {
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only };
        let reply = self.submit(&self.metered(context), request, CHANGE_TIMEOUT).await?;
        let ControllerReply::CreateTopics { results, .. } = reply else {
            return Err(unexpected_reply());
        };
        let created = only(results)?;
        Ok(CreatedView {
            name: created.name,
            topic_id: (!validate_only).then(|| created.topic_id.to_string()),
            partition_count: created.partition_count,
            replication_factor: created.replication_factor,
            warnings: Vec::new(),
        })
    }

    /// Alters a topic's configs and returns its description. Returns `None` if the caller may alter the configs but not
    /// describe the topic.
    pub async fn alter_topic(
        &self,
        context: &RequestContext,
        name: &str,
        operations: Vec<(String, ConfigOperation)>,
        validate_only: bool,
    ) -> Result<Option<TopicView>, Refusal> {
        let change = ConfigChange { resource: ConfigResource::Topic(name.into()), operations };
        let request = ControllerRequest::AlterConfigs { changes: vec![change], validate_only };
        let reply = self.submit(&self.metered(context), request, CHANGE_TIMEOUT).await?;
        let ControllerReply::AlterConfigs { results, .. } = reply else {
            return Err(unexpected_reply());
        };
        only(results).map_err(|refusal| self.with_suggestion(context, name, refusal))?;
        let is_visible = self.allows(context, AclOperation::Describe, Resource::Topic(name));
        is_visible.then(|| self.topic_view(context, name)).transpose()
    }

    /// The topic that a deletion of `name` would remove. It needs no permission if the topic exists, so show nothing of it
    /// before the deletion or its dry run has passed. Otherwise it fails as they do, and so does not tell that it is absent.
    pub async fn topic_to_delete(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<Arc<TopicImage>, Refusal> {
        if let Some(topic) = self.node.image().topic(name) {
            return Ok(topic.clone());
        }
        if self.allows(context, AclOperation::Describe, Resource::Topic(name)) {
            // This node may lag.
            self.submit(context, ControllerRequest::read_barrier(), CHANGE_TIMEOUT).await?;
        }
        self.check_deletion(context, name).map_err(|it| self.with_suggestion(context, name, it))?;
        self.find_topic(context, name)
    }

    pub async fn delete_topic(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<crate::types::TopicId, Refusal> {
        let topics = vec![TopicSelector::Name(name.to_owned())];
        let request = ControllerRequest::DeleteTopics { topics };
        let reply = self.submit(&self.metered(context), request, CHANGE_TIMEOUT).await?;
        let ControllerReply::DeleteTopics { results, .. } = reply else {
            return Err(unexpected_reply());
        };
        only(results)
            .map(|it| it.topic_id)
            .map_err(|refusal| self.with_suggestion(context, name, refusal))
    }

    /// The dry run of a topic's deletion: fails with the refusal that [`Service::delete_topic`] would get on this node.
    pub fn check_deletion(&self, context: &RequestContext, name: &str) -> Result<(), Refusal> {
        // The dry run of a trim asks for this too, so `delete.topic.enable` must not hide it.
        let spared = self.spare_schemas(name, "delete");
        if spared.is_ok() {
            self.policy.require_deletion_enabled()?;
        }
        if !self.allows(context, AclOperation::Delete, Resource::Cluster) {
            self.authorize_deletion(context, &TopicSelector::Name(name.to_owned()))?;
        }
        spared?;
        let image = self.node.image();
        match image.topic(name) {
            Some(topic) => crate::controller::deleted::check_deletion(&image, topic),
            None => self.find_topic(context, name).map(drop),
        }
    }

    /// Adds a "did you mean" suggestion to the controller's unknown-topic error, if this node does not know the topic
    /// either. The controller decides whether a topic exists, because this node may lag.
    fn with_suggestion(&self, context: &RequestContext, name: &str, refusal: Refusal) -> Refusal {
        match refusal.code {
            ErrorCode::UnknownTopicOrPartition => {
                self.find_topic(context, name).err().unwrap_or(refusal)
            }
            _ => refusal,
        }
    }
}

pub(super) fn only<T>(results: Vec<Result<T, Refusal>>) -> Result<T, Refusal> {
    results.into_iter().next().ok_or_else(unexpected_reply)?
}

/// The error for a controller reply of the wrong type. It is not a panic, because the active controller may run another
/// release.
pub(super) fn unexpected_reply() -> Refusal {
    Refusal::new(ErrorCode::UnknownServerError, "unexpected reply from the active controller")
}
