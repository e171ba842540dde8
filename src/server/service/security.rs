//! Describing and altering ACLs, SCRAM credentials and quotas, and the permission that each request needs.

use std::time::Duration;

use super::AclOperation::{Alter, AlterConfigs, Describe, DescribeConfigs};
use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::{
    ControllerReply, ControllerRequest, QuotaChange, Refusal, SecurityReply, SecurityRequest,
    UserChange,
};
use crate::metadata::security::{AclBinding, AclFilter, QuotaEntity, QuotaValues, ScramUser};
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;

/// The timeout for changes to ACLs, users, quotas and tokens. Kafka's requests for these changes carry no
/// timeout.
const TIMEOUT: Duration = Duration::from_secs(25);

/// One result for each item, unless the whole request is refused.
type Results<T> = Result<Vec<Result<T, Refusal>>, Refusal>;

impl Service {
    pub async fn create_acls(
        &self,
        context: &RequestContext,
        acls: Vec<AclBinding>,
    ) -> Results<()> {
        self.alter_security(context, SecurityRequest::CreateAcls(acls)).await
    }

    pub async fn delete_acls(
        &self,
        context: &RequestContext,
        filters: Vec<AclFilter>,
    ) -> Results<Vec<AclBinding>> {
        match self.submit_security(context, SecurityRequest::DeleteAcls(filters)).await? {
            SecurityReply::DeletedAcls(results) => Ok(results),
            _ => Err(unexpected_reply()),
        }
    }

    pub fn describe_acls(
        &self,
        context: &RequestContext,
        filter: &AclFilter,
    ) -> Result<Vec<AclBinding>, Refusal> {
        self.admit_acl_request(context, Describe)?;
        let mut acls: Vec<_> =
            self.node.image().acls().keys().filter(|it| filter.matches(it)).collect();
        acls.sort_unstable();
        Ok(acls)
    }

    pub async fn alter_quotas(
        &self,
        context: &RequestContext,
        changes: Vec<QuotaChange>,
        validate_only: bool,
    ) -> Results<()> {
        self.alter_security(context, SecurityRequest::AlterQuotas { changes, validate_only }).await
    }

    pub fn describe_quotas(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<(QuotaEntity, QuotaValues)>, Refusal> {
        self.authorize(context, DescribeConfigs, Resource::Cluster)?;
        let mut quotas: Vec<_> = self.node.image().quotas().iter().collect();
        quotas.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Ok(quotas)
    }

    pub async fn alter_users(
        &self,
        context: &RequestContext,
        changes: Vec<UserChange>,
    ) -> Results<()> {
        self.alter_security(context, SecurityRequest::AlterUsers(changes)).await
    }

    /// Lists the SCRAM users, sorted by name.
    pub fn describe_users(&self, context: &RequestContext) -> Result<Vec<ScramUser>, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        let stored = self.node.image().scram_users();
        let users = stored.iter().map(|(name, credentials)| ScramUser {
            name,
            iterations: credentials.into_iter().map(|(key, it)| (key, it.iterations)).gather(),
        });
        let mut users: Vec<_> = users.collect();
        users.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(users)
    }

    async fn alter_security(
        &self,
        context: &RequestContext,
        request: SecurityRequest,
    ) -> Results<()> {
        match self.submit_security(context, request).await? {
            SecurityReply::Altered(results) => Ok(results),
            _ => Err(unexpected_reply()),
        }
    }

    pub(super) async fn submit_security(
        &self,
        context: &RequestContext,
        request: SecurityRequest,
    ) -> Result<SecurityReply, Refusal> {
        match self.submit(context, ControllerRequest::Security(request), TIMEOUT).await? {
            ControllerReply::Security { reply, .. } => Ok(reply),
            _ => Err(unexpected_reply()),
        }
    }

    /// Answers a request to describe ACLs, users, quotas or tokens from this node's metadata image. `None`
    /// for any other request.
    pub(super) async fn describe_security(
        &self,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<Result<ControllerReply, Refusal>> {
        let ControllerRequest::Security(request) = request else { return None };
        let index = self.node.image().index;
        let reply = match request {
            SecurityRequest::DescribeAcls(filter) => {
                self.describe_acls(context, filter).map(SecurityReply::Acls)
            }
            SecurityRequest::DescribeUsers => {
                self.describe_users(context).map(SecurityReply::Users)
            }
            SecurityRequest::DescribeQuotas => {
                self.describe_quotas(context).map(SecurityReply::Quotas)
            }
            SecurityRequest::DescribeTokens => {
                self.describe_tokens(context).await.map(SecurityReply::Tokens)
            }
            _ => return None,
        };
        Some(reply.map(|reply| ControllerReply::Security { reply, index }))
    }

    /// Authorizes a security change before it is forwarded to the controller. The `match` has no wildcard
    /// arm, so that every new request type must define its rule.
    pub(super) fn admit_security(
        &self,
        context: &RequestContext,
        request: &mut SecurityRequest,
    ) -> Result<(), Refusal> {
        match request {
            SecurityRequest::CreateAcls(_) | SecurityRequest::DeleteAcls(_) => {
                self.admit_acl_request(context, Alter)?;
            }
            SecurityRequest::AlterUsers(_) => self.authorize(context, Alter, Resource::Cluster)?,
            SecurityRequest::AlterQuotas { .. } => {
                self.authorize(context, AlterConfigs, Resource::Cluster)?;
            }
            SecurityRequest::CreateToken(token) => self.admit_new_token(context, token)?,
            // The controller checks that the caller is the owner or a renewer.
            SecurityRequest::RenewToken { period_ms, .. } => {
                self.admit_renewal(context, period_ms)?
            }
            SecurityRequest::ExpireToken { .. } => self.admit_token_request(context)?,
            SecurityRequest::RemoveExpiredTokens | SecurityRequest::SeedUsers(_) => {
                return Err(super::controller::for_nodes_only());
            }
            SecurityRequest::DescribeAcls(_)
            | SecurityRequest::DescribeUsers
            | SecurityRequest::DescribeQuotas
            | SecurityRequest::DescribeTokens => {
                return Err(Refusal::new(ErrorCode::InvalidRequest, "reads are not forwarded"));
            }
        }
        request.check_size()
    }

    pub(super) fn admit_acl_request(
        &self,
        context: &RequestContext,
        operation: AclOperation,
    ) -> Result<(), Refusal> {
        if self.policy.allows_all() {
            // Tools match Kafka's sentence.
            return Err(Refusal::new(ErrorCode::SecurityDisabled, "No Authorizer is configured."));
        }
        self.authorize(context, operation, Resource::Cluster)
    }
}

pub(super) fn unexpected_reply() -> Refusal {
    Refusal::new(ErrorCode::UnknownServerError, "the controller's reply does not match the request")
}
