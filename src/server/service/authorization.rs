//! The authorization point, with Kafka's ACL operations and resources.
//!
//! Invariant: `Policy::acls_allow` is the only caller of the [`Authorizer`].

use std::fmt;
use std::sync::Arc;

use super::{Policy, RequestContext, Service};
use crate::controller::Refusal;
use crate::metadata::deleted::is_hidden;
pub use crate::metadata::security::AclOperation;
use crate::metadata::security::{AclBinding, ResourceType};
use crate::protocol::ErrorCode;
use crate::security::acl::{Members, operations_of};
use crate::types::ConfigResource;
use crate::types::log::debug;

/// The resource on which an operation is authorized. The resource need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    /// Any topic: the operation must be allowed on at least one topic name (Kafka's
    /// `authorizeByResourceType`).
    AnyTopic,
    Group(&'a str),
    TransactionalId(&'a str),
    /// A delegation token, identified by its token id.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, as `User:name`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// The error code that Kafka returns when access to this resource is denied.
    pub fn denial_code(self) -> ErrorCode {
        match self {
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::Topic(_) | Self::AnyTopic => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken(_) | Self::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }

    /// The resource's type, for error messages. The name is omitted, because a caller that passed only a
    /// topic id must not learn it.
    fn kind(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Topic(_) | Self::AnyTopic => "topic",
            Self::Group(_) => "group",
            Self::TransactionalId(_) => "transactional id",
            Self::DelegationToken(_) => "delegation token",
            Self::User(_) => "user",
        }
    }

    /// The resource's type and name, as ACLs refer to it. [`Resource::AnyTopic`] has no name.
    pub(crate) fn type_and_name(self) -> (ResourceType, Option<&'a str>) {
        match self {
            Self::Cluster => (ResourceType::Cluster, Some(AclBinding::CLUSTER_NAME)),
            Self::Topic(name) => (ResourceType::Topic, Some(name)),
            Self::AnyTopic => (ResourceType::Topic, None),
            Self::Group(name) => (ResourceType::Group, Some(name)),
            Self::TransactionalId(id) => (ResourceType::TransactionalId, Some(id)),
            Self::DelegationToken(id) => (ResourceType::DelegationToken, Some(id)),
            Self::User(name) => (ResourceType::User, Some(name)),
        }
    }
}

/// Decides what a principal may do. Called on the data path, so it must not block.
pub trait Authorizer: fmt::Debug + Send + Sync {
    /// Returns true if the caller may perform `operation` on `resource`. The implementation must handle
    /// implied operations, such as Read implying Describe.
    fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool;

    /// Returns false while the authorizer cannot decide for this caller yet, because its ACLs are not
    /// loaded.
    fn is_ready_for(&self, _context: &RequestContext) -> bool {
        true
    }

    /// The principals whose ACLs and roles decide the caller's access. Empty if the metadata does not decide it.
    fn relied_on(&self, _context: &RequestContext) -> Vec<String> {
        Vec::new()
    }

    /// The members of the roles that decisions use.
    fn members(&self) -> Arc<Members> {
        Arc::default()
    }
}

impl Policy {
    /// Whether the operation is allowed. Call it directly only where a denial is no error, as in a listing. Nobody is
    /// allowed anything under the hidden name of a deleted topic, so no listing shows one.
    pub fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        !matches!(resource, Resource::Topic(name) if is_hidden(name))
            && self.acls_allow(context, operation, resource)
    }

    fn acls_allow(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        self.authorizer.as_ref().is_none_or(|it| match context.principal().as_str() {
            super::Principal::BACKUP => matches!(
                operation,
                AclOperation::Read | AclOperation::Describe | AclOperation::DescribeConfigs
            ),
            _ => it.allows(context, operation, resource),
        })
    }

    /// Fails with an error code unless the caller may perform `operation` on `resource`. Every denial that
    /// a client sees as an error is logged here.
    pub(super) fn require(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        if self.acls_allow(context, operation, resource) {
            // Every request of a group member or of a transactional producer passes here.
            match (context.client(), operation, resource) {
                (Some(client), AclOperation::Read, Resource::Group(id)) if !id.is_empty() => {
                    client.on_group(id)
                }
                (Some(client), AclOperation::Write, Resource::TransactionalId(id)) => {
                    client.on_transaction(id)
                }
                _ => {}
            }
            return Ok(());
        }
        debug!(
            principal = context.principal().as_str(),
            address = %context.address(),
            listener = %context.listener(),
            ?operation,
            ?resource,
            "authorization denied"
        );
        self.audit_denial(context, operation, resource);
        Err(resource.denial_code())
    }

    /// Like [`Policy::require`], but the error also has a message that names the missing permission.
    pub fn authorize(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), Refusal> {
        self.require(context, operation, resource).map_err(|code| {
            let (principal, kind) = (context.principal().as_str(), resource.kind());
            let message =
                format!("authorization failed: {principal} needs {operation:?} on the {kind}");
            Refusal::new(code, message)
        })
    }

    /// Kafka's `authorized_operations` field: one bit for each allowed operation.
    pub(super) fn authorized_operations(
        &self,
        context: &RequestContext,
        resource: Resource<'_>,
    ) -> i32 {
        let operations = operations_of(resource.type_and_name().0);
        let allowed = operations.iter().filter(|it| self.allows(context, **it, resource));
        allowed.fold(0, |bits, operation| bits | (1 << *operation as i32))
    }

    /// Returns true if the node has no authorizer, so that callers can skip work that only prepares an
    /// authorization check.
    pub fn allows_all(&self) -> bool {
        self.authorizer.is_none()
    }
}

impl Service {
    /// Fails unless the caller may perform `operation` on `resource`. See [`Policy::authorize`].
    pub fn authorize(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), Refusal> {
        self.policy.authorize(context, operation, resource)
    }

    /// Returns true if the caller may perform `operation` on `resource`, without logging a denial. See
    /// [`Policy::allows`].
    pub fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        self.policy.allows(context, operation, resource)
    }
}

impl<'a> From<&'a ConfigResource> for Resource<'a> {
    fn from(resource: &'a ConfigResource) -> Self {
        match resource {
            ConfigResource::Topic(name) => Self::Topic(name),
            ConfigResource::Group(name) => Self::Group(name),
            ConfigResource::Broker(_)
            | ConfigResource::Cluster
            | ConfigResource::ClientMetrics(_)
            | ConfigResource::KeptThrottles => Self::Cluster,
        }
    }
}
