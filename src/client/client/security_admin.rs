//! Managing ACLs, SCRAM users, quotas and delegation tokens over the native protocol.

use std::collections::BTreeSet;

use super::admin::{only, unexpected};
use super::{Admin, Error};
use crate::controller::{
    ControllerReply, ControllerRequest, NewToken, QuotaChange, Refusal, SecurityReply,
    SecurityRequest, UserChange,
};
use crate::metadata::security::{
    AclBinding, AclFilter, DelegationToken, PatternType, QuotaEntity, QuotaValues, ResourceType,
    ScramUser, SecretBytes,
};
use crate::types::{NodeId, TimestampMs, random};

/// Sends a request and unwraps the reply that belongs to it.
macro_rules! ask {
    ($admin:expr, $request:expr, $reply:ident) => {
        match $admin.submit(ControllerRequest::Security($request)).await?.reply {
            ControllerReply::Security { reply: SecurityReply::$reply(value), .. } => Ok(value),
            _ => Err(unexpected()),
        }
    };
}

impl Admin {
    /// Returns one result for each ACL. Creating an ACL that exists succeeds.
    pub async fn create_acls(
        &self,
        acls: Vec<AclBinding>,
    ) -> Result<Vec<Result<(), Refusal>>, Error> {
        ask!(self, SecurityRequest::CreateAcls(acls), Altered)
    }

    /// Returns the ACLs that each filter deleted.
    pub async fn delete_acls(
        &self,
        filters: Vec<AclFilter>,
    ) -> Result<Vec<Result<Vec<AclBinding>, Refusal>>, Error> {
        ask!(self, SecurityRequest::DeleteAcls(filters), DeletedAcls)
    }

    /// The matching ACLs, sorted by resource.
    pub async fn describe_acls(&self, filter: AclFilter) -> Result<Vec<AclBinding>, Error> {
        ask!(self, SecurityRequest::DescribeAcls(filter), Acls)
    }

    /// Returns one result for each entity; only checks the changes when `validate_only`.
    pub async fn alter_quotas(
        &self,
        changes: Vec<QuotaChange>,
        validate_only: bool,
    ) -> Result<Vec<Result<(), Refusal>>, Error> {
        ask!(self, SecurityRequest::AlterQuotas { changes, validate_only }, Altered)
    }

    /// Every entity that has a quota.
    pub async fn describe_quotas(&self) -> Result<Vec<(QuotaEntity, QuotaValues)>, Error> {
        ask!(self, SecurityRequest::DescribeQuotas, Quotas)
    }

    /// Sets or deletes SCRAM credentials. Returns one result for each user.
    pub async fn alter_users(
        &self,
        changes: Vec<UserChange>,
    ) -> Result<Vec<Result<(), Refusal>>, Error> {
        ask!(self, SecurityRequest::AlterUsers(changes), Altered)
    }

    /// Every user that has a SCRAM credential, sorted by name.
    pub async fn describe_users(&self) -> Result<Vec<ScramUser>, Error> {
        ask!(self, SecurityRequest::DescribeUsers, Users)
    }

    /// Returns the token and its HMAC, whose Base64 form is the password.
    pub async fn create_token(
        &self,
        token: NewToken,
    ) -> Result<(DelegationToken, SecretBytes), Error> {
        only(ask!(self, SecurityRequest::CreateToken(token), Tokens)?)
    }

    /// Renews a delegation token and returns its new expiry time. If `period_ms` is not positive,
    /// the broker's maximum applies.
    pub async fn renew_token(&self, token_id: &str, period_ms: i64) -> Result<TimestampMs, Error> {
        ask!(self, SecurityRequest::RenewToken { token_id: token_id.to_owned(), period_ms }, Expiry)
    }

    /// Makes a token expire after the period, and returns that time. A negative period removes it at once.
    pub async fn expire_token(&self, token_id: &str, period_ms: i64) -> Result<TimestampMs, Error> {
        let token_id = token_id.to_owned();
        ask!(self, SecurityRequest::ExpireToken { token_id, period_ms }, Expiry)
    }

    /// The tokens that the caller may see, each with its HMAC.
    pub async fn describe_tokens(&self) -> Result<Vec<(DelegationToken, SecretBytes)>, Error> {
        ask!(self, SecurityRequest::DescribeTokens, Tokens)
    }
}

#[doc(hidden)]
impl Admin {
    /// Returns true if metadata responses may omit topics because this user may not describe some topic name. Also
    /// returns true if the user may not read the ACLs.
    pub async fn may_hide_topics(&self) -> Result<bool, Error> {
        self.may_hide_among(&[], &|_| true).await
    }

    /// Like [`Admin::may_hide_topics`], but considers only topic names accepted by `is_wanted`. The check tries sample
    /// names, so `prefixes` must list the name prefixes that affect the result of `is_wanted`.
    pub async fn may_hide_among(
        &self,
        prefixes: &[&str],
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<bool, Error> {
        let of_topics = AclFilter { resource_type: Some(ResourceType::Topic), ..AclFilter::ANY };
        let acls = match self.describe_acls(of_topics).await {
            Err(error) if error.is_access_denied() => return Ok(true),
            Err(error) if error.lacks_security() => Vec::new(),
            acls => acls?,
        };
        // Names that match the same ACLs get the same answer, so one of each kind is enough.
        let unused = format!("{:x}", random::seed());
        let mut names = BTreeSet::from([unused.clone()]);
        for AclBinding { resource_name, pattern_type, .. } in acls {
            let suffix = if pattern_type == PatternType::Prefixed { &unused } else { "" };
            names.insert(resource_name + suffix);
        }
        names.extend(prefixes.iter().map(|prefix| format!("{prefix}{unused}")));
        names.retain(|name| name != AclBinding::WILDCARD && is_wanted(name));
        Ok(self.cluster.fetch(Some(Vec::from_iter(names))).await?.has_denial())
    }

    /// Returns all ACLs, sending the request to `broker` if its address is known.
    pub async fn describe_acls_at(&self, broker: NodeId) -> Result<Vec<AclBinding>, Error> {
        let address =
            self.cluster.view().brokers.get(&broker).map(|it| it.endpoints.client.clone());
        let request = ControllerRequest::Security(SecurityRequest::DescribeAcls(AclFilter::ANY));
        match self.submit_through(address, request).await?.reply {
            ControllerReply::Security { reply: SecurityReply::Acls(acls), .. } => Ok(acls),
            _ => Err(unexpected()),
        }
    }
}
