//! Requests that clients send to the active controller, and the permission that each needs.
//!
//! The node that receives a request authorizes it and forwards the allowed items under the caller's principal; see
//! `forwarding`.

use std::mem;
use std::time::Duration;

use super::AclOperation::{Alter, Create, Delete, Describe};
use super::denied::Denied;
use super::hiding::Hiding;
use super::{Policy, RequestContext, Resource, Service};
use crate::controller::roles::ChangeRole;
use crate::controller::{
    ControllerCall, ControllerReply, ControllerRequest, OperationRequest, Refusal, TopicSelector,
    bridge_8,
};
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::native::{Frame, Kind};
use crate::types::{MetadataIndex, random};

impl Policy {
    pub(super) fn require_deletion_enabled(&self) -> Result<(), Refusal> {
        if self.delete_topic_enable { Ok(()) } else { Err(deletion_disabled()) }
    }

    /// Returns a refusal if `frame`, forwarded by another node, deletes topics while `delete.topic.enable` is false here.
    /// Kafka reads that setting on the controller, so the forwarding broker may not have it.
    pub fn refuse_forwarded(&self, frame: &Frame) -> Option<Refusal> {
        if self.delete_topic_enable || !matches!(frame.kind, Kind::Controller | Kind::Authorized) {
            return None;
        }
        let deletes = match bridge_8::read_call(frame.body().ok()?).0.request {
            ControllerRequest::Numbered(it) => {
                it.opened().is_ok_and(|it| it.access.deletes_topic())
            }
            request => matches!(request, ControllerRequest::DeleteTopics { .. }),
        };
        deletes.then(deletion_disabled)
    }
}

fn deletion_disabled() -> Refusal {
    let message = "topic deletion is disabled by delete.topic.enable=false";
    Refusal::new(ErrorCode::TopicDeletionDisabled, message)
}

pub(super) fn for_nodes_only() -> Refusal {
    let message = "only nodes may send this request, on the controller listener";
    Refusal::new(ErrorCode::InvalidRequest, message)
}

impl Service {
    /// Authorizes `request`, submits it to the active controller, and waits until every live broker serves the result.
    /// Denied items get their errors among the results. REQUEST_TIMED_OUT means that the request may have been applied.
    pub async fn submit(
        &self,
        context: &RequestContext,
        request: ControllerRequest,
        timeout: Duration,
    ) -> Result<ControllerReply, Refusal> {
        self.submit_call(context, ControllerCall::new("", request), timeout).await
    }

    /// As [`Service::submit`], with the client's idempotency key. The principal that the client claims is ignored.
    pub(crate) fn submit_call<'a>(
        &'a self,
        context: &'a RequestContext,
        mut call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ControllerReply, Refusal>> {
        Box::pin(async move {
            if let Some(described) = self.describe_security(context, &call.request).await {
                return described;
            }
            if let ControllerRequest::Operation(request) = &call.request
                && request.is_describe()
            {
                return Box::pin(self.describe_operations(context, request)).await;
            }
            context.principal().as_str().clone_into(&mut call.principal);
            let mut trail = self.trail(context, || self.changes_of(&call.request));
            let admitted = match call.request.is_validate_only() {
                true => Ok(None),
                false => self.authorization_of(context),
            };
            let denied = trail.admitted(admitted.and_then(|authorization| {
                call.authorization = authorization;
                self.admit(context, &mut call.request)
            }))?;
            let empty_reply = reply_without_items(&call.request, self.node.image().index);
            if empty_reply.is_some() || !call.request.must_happen_once() {
                // The controller would store the answer, and such a request may have needed no permission.
                call.once = None;
            }
            let reviews = self.review_items(&call.request);
            let may_describe = |name: &str| self.allows(context, Describe, Resource::Topic(name));
            let hiding = Hiding::of(&call.request, may_describe);
            let mut reply = match empty_reply {
                Some(reply) if !denied.is_empty() => reply,
                _ => trail
                    .decided(Box::pin(self.forward_within_quota(context, call, timeout)).await)
                    .map_err(|refusal| hiding.of_request(refusal))?,
            };
            self.log_reviews(context, reviews, &reply);
            match &mut reply {
                ControllerReply::Security { reply, .. } => self.sign_created(context, reply),
                ControllerReply::CreateTopics { results, .. } => {
                    hiding.in_creations(results);
                    *results = denied.merge(mem::take(results))
                }
                ControllerReply::DeleteTopics { results, .. } => {
                    *results = denied.merge(mem::take(results))
                }
                ControllerReply::CreatePartitions { results, .. }
                | ControllerReply::AlterConfigs { results, .. } => {
                    *results = denied.merge(mem::take(results))
                }
                _ => {}
            }
            Ok(reply)
        })
    }

    /// Authorizes a controller request: removes its denied items, or refuses it as a whole. The `match` has no wildcard
    /// arm, so that every new request type must define its rule.
    pub(super) fn admit(
        &self,
        context: &RequestContext,
        request: &mut ControllerRequest,
    ) -> Result<Denied<Refusal>, Refusal> {
        let on_cluster = |operation| {
            self.authorize(context, operation, Resource::Cluster).map(|()| Denied::none())
        };
        match request {
            ControllerRequest::Numbered(request) => {
                let access = &request.opened()?.access;
                // Nodes without an authorizer refuse to start once a role's ACLs exist.
                if request.is::<ChangeRole>() {
                    self.admit_acl_request(context, Alter)?;
                }
                if access.deletes_topic() {
                    self.policy.require_deletion_enabled()?;
                }
                self.require_access(context, access).map(|()| Denied::none())
            }
            ControllerRequest::CreateTopics { topics, .. } => {
                // A client must not choose an id: that of a deleted topic could bring its records back.
                for topic in topics.iter_mut() {
                    topic.topic_id = random::uuid();
                }
                let creates_any = self.allows(context, Create, Resource::Cluster);
                Ok(Denied::remove(topics, |it| {
                    if !creates_any {
                        self.authorize(context, Create, Resource::Topic(&it.name))?;
                    }
                    self.shape_schemas(it)
                }))
            }
            ControllerRequest::DeleteTopics { topics } => {
                self.policy.require_deletion_enabled()?;
                let deletes_any = self.allows(context, Delete, Resource::Cluster);
                Ok(Denied::remove(topics, |it| {
                    if !deletes_any {
                        self.authorize_deletion(context, it)?;
                    }
                    self.spare_schemas_from_deletion(it)
                }))
            }
            ControllerRequest::CreatePartitions { topics, .. } => {
                Ok(Denied::remove(topics, |it| {
                    self.authorize(context, Alter, Resource::Topic(&it.name))?;
                    self.spare_schemas(&it.name, "add partitions to")
                }))
            }
            ControllerRequest::AlterConfigs { changes, .. } => {
                Ok(Denied::remove(changes, |it| self.admit_config_change(context, it)))
            }
            ControllerRequest::Drain { .. }
            | ControllerRequest::FinalizeFormat { .. }
            | ControllerRequest::UnregisterBroker { .. }
            | ControllerRequest::ElectLeaders { .. }
            | ControllerRequest::ElectUnclean { .. }
            | ControllerRequest::Reassign { .. }
            | ControllerRequest::AddVoter { .. }
            | ControllerRequest::RemoveVoter { .. }
            | ControllerRequest::TransferController { .. } => on_cluster(Alter),
            ControllerRequest::DescribeQuorum => on_cluster(Describe),
            ControllerRequest::Security(request) => {
                self.admit_security(context, request).map(|()| Denied::none())
            }
            ControllerRequest::Operation(OperationRequest::Advance { .. }) => Err(for_nodes_only()),
            ControllerRequest::Operation(_) => on_cluster(Alter),
            // No permission makes a client a node.
            ControllerRequest::RegisterBroker(_)
            | ControllerRequest::Heartbeat(_)
            | ControllerRequest::AlterPartition(_)
            | ControllerRequest::ReportOffline(_)
            | ControllerRequest::ReportLogs(_)
            | ControllerRequest::AllocateProducerIds { .. } => Err(for_nodes_only()),
        }
    }

    pub(super) fn authorize_deletion(
        &self,
        context: &RequestContext,
        topic: &TopicSelector,
    ) -> Result<(), Refusal> {
        let image = self.node.image();
        match topic {
            // An id that is unknown here is not forwarded: the controller may know it, and would delete it unchecked.
            TopicSelector::Id(id) => match image.live_topic(*id) {
                Some(topic) => self.authorize(context, Delete, Resource::Topic(&topic.name)),
                None => Err(Refusal::new(
                    ErrorCode::UnknownTopicId,
                    format!("there is no topic with id {id}"),
                )),
            },
            TopicSelector::Name(name) => {
                self.authorize(context, Describe, Resource::Topic(name))?;
                match self.authorize(context, Delete, Resource::Topic(name)) {
                    Err(_) if image.topic(name).is_none() => {
                        let message = format!("there is no topic {name}");
                        Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
                    }
                    decided => decided,
                }
            }
        }
    }
}

/// Returns the empty reply for a per-item request that has no items, as when all were denied. `None` for any other
/// request.
fn reply_without_items(
    request: &ControllerRequest,
    index: MetadataIndex,
) -> Option<ControllerReply> {
    match request {
        ControllerRequest::CreateTopics { topics, .. } if topics.is_empty() => {
            Some(ControllerReply::CreateTopics { results: Vec::new(), index })
        }
        ControllerRequest::DeleteTopics { topics } if topics.is_empty() => {
            Some(ControllerReply::DeleteTopics { results: Vec::new(), index })
        }
        ControllerRequest::CreatePartitions { topics, .. } if topics.is_empty() => {
            Some(ControllerReply::CreatePartitions { results: Vec::new(), index })
        }
        ControllerRequest::AlterConfigs { changes, .. } if changes.is_empty() => {
            Some(ControllerReply::AlterConfigs { results: Vec::new(), index })
        }
        _ => None,
    }
}
