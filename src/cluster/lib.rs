//! Admin operations that combine the answers of several nodes: health, lag, reassignment, recovery and so on.
//!
//! They reach brokers through `client`, so the same code runs in the CLI and behind a node's HTTP port. Each file holds
//! the requests, operations and result types (views) of one subject. A view's serialized fields are public interface:
//! fields may be added, but never renamed.
//!
//! Invariant: every operation authorizes its caller or filters its result. Inside a node that can be the only check,
//! because brokers learn the original caller only on a listener that authenticates nodes. In the CLI the local check
//! allows everything, and the brokers authorize each request.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod access;
pub mod acls;
mod blockers;
mod broker_access;
pub mod brokers;
pub mod compare;
pub mod conditions;
pub mod configs;
mod confirmation;
pub(crate) mod contents;
pub mod deleted;
pub mod deletion;
mod difference;
pub(crate) mod drain;
pub mod encode;
pub mod explain;
pub mod groups;
pub mod health;
pub mod links;
pub mod log_dirs;
pub mod logins;
pub mod losses;
pub mod metadata_views;
pub mod move_progress;
pub mod moves;
pub mod operations;
#[cfg(test)]
mod permissions_test;
pub mod plans;
mod preflight;
pub mod protections;
pub mod quorum;
pub mod quotas;
pub mod records;
pub mod recovery;
pub mod review;
pub mod roles;
mod source;
mod space;
pub mod subject_views;
pub mod tiers;
pub mod topic_limits;
pub mod topics;
pub mod transactions;
pub mod trim;
pub mod upgrade;
pub mod usage;
mod users;

pub mod backup;

use std::net::Ipv4Addr;
use std::sync::Arc;

use kontiki_broker::{broker, link};
use kontiki_client::client;
use kontiki_control::{controller, coordinator, metadata};
use kontiki_net as net;
use kontiki_protocol::{protocol, record, types};
use kontiki_security as security;
use kontiki_server::{schema, service};
use kontiki_storage::storage;
use tokio::sync::OnceCell;

pub use self::broker_access::BrokerAccess;
use self::source::Source;
pub use crate::client::Error;
use crate::client::{Admin, ClusterView};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionView, TopicView};
use crate::service::hidden_topics::HiddenTopics;
use crate::service::{AclOperation, Policy, Principal, RequestContext, Resource, Service};
use crate::types::listener::ListenerName;
use crate::types::text::count;

type Result<T, E = Error> = std::result::Result<T, E>;

/// Runs cluster-wide admin operations. An instance lives for one command or HTTP request; dropping it closes the
/// connections that it opened.
#[derive(Debug)]
pub struct ClusterService {
    source: Source,
    policy: Policy,
}

impl ClusterService {
    /// Creates the service for a process outside the cluster, such as the CLI, and the request context to use with it.
    pub fn remote(admin: Admin) -> (Self, RequestContext) {
        let address = Ipv4Addr::LOCALHOST.into();
        let context = RequestContext::new(Principal::anonymous(), ListenerName::default(), address);
        (Self { source: Source::Remote(admin), policy: Policy::default() }, context)
    }

    /// Creates the service inside a node. Without `access`, operations that need a broker connection are refused.
    pub fn local(service: Service, access: Option<Arc<BrokerAccess>>) -> Self {
        let policy = service.policy.clone();
        let service = Box::new(service);
        Self { source: Source::Local { service, access, connection: OnceCell::new() }, policy }
    }

    /// Returns a warning that the metadata may be stale, unless an active controller confirms its leadership. If the
    /// result is `None`, the metadata that is read next is current. Needs no permission.
    pub async fn staleness_warning(&self, context: &RequestContext) -> Option<String> {
        const STALE: &str = "no active controller answers: the metadata shown may be old, and no change is possible";
        (!self.source.is_current(context).await).then(|| STALE.to_owned())
    }

    /// Fails if no active controller answers. Call it before reporting a result that relies only on
    /// metadata which may be stale.
    pub async fn require_current(&self, context: &RequestContext) -> Result<()> {
        let stale = Box::pin(self.staleness_warning(context)).await;
        stale.map_or(Ok(()), |stale| Err(refused(ErrorCode::LeaderNotAvailable, stale)))
    }

    /// Returns a warning about topics that the caller may not describe, or `None` if there are known to be none. A caller
    /// without Describe on the cluster always gets the warning, without the number of hidden topics.
    pub async fn omitted_topics(&self, context: &RequestContext) -> Result<Option<String>> {
        let is_told = self.may_describe(context, Resource::Cluster);
        let hidden = self.source.hidden_topics_if_told(context).await?;
        Ok(omission(hidden.filter(|_| is_told).as_ref()))
    }

    /// The number of user topics that the caller may not describe. `None` if the caller may not know it.
    pub(crate) async fn hidden_user_topics(
        &self,
        context: &RequestContext,
    ) -> Result<Option<usize>> {
        Ok(self.source.hidden_topics_if_told(context).await?.map(|it| it.user_topics))
    }

    /// Checks that the caller may perform `operation` on `resource`, and returns the admin client with which to do so.
    pub(crate) async fn admin_for(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<&Admin> {
        self.policy.authorize(context, operation, resource)?;
        self.source.admin().await
    }

    fn may_describe(&self, context: &RequestContext, resource: Resource<'_>) -> bool {
        self.policy.allows(context, AclOperation::Describe, resource)
    }

    async fn visible_topic(&self, context: &RequestContext, name: &str) -> Result<TopicView> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Topic(name)).await?;
        admin.describe_topic(name).await
    }

    /// All brokers, and the topics that the caller may describe.
    async fn visible_metadata(&self, context: &RequestContext) -> Result<ClusterView> {
        let mut view = self.source.metadata(context).await?;
        view.topics.retain(|name, _| self.may_describe(context, Resource::Topic(name)));
        Ok(view)
    }
}

/// The warning that a result omits topics which the caller may not describe; `None` if no topic is hidden. If `hidden` is
/// `None`, their number is unknown.
fn omission(hidden: Option<&HiddenTopics>) -> Option<String> {
    let topics = match hidden {
        Some(HiddenTopics { topics: 0, .. }) => return None,
        Some(hidden) => count(hidden.topics, "topic"),
        None => "any topics".to_owned(),
    };
    Some(format!("this leaves out {topics} that this user may not describe"))
}

fn refused(code: ErrorCode, message: impl Into<String>) -> Error {
    Refusal::new(code, message).into()
}

fn find_partition(topic: &TopicView, partition: i32) -> Result<&PartitionView> {
    let found = topic.partitions.iter().find(|view| view.partition == partition);
    found.ok_or_else(|| Error::UnknownPartition {
        topic: topic.name.clone(),
        partition,
        count: topic.partitions.len(),
    })
}
