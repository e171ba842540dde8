//! Requests about ACLs, SCRAM credentials, quotas and delegation tokens, and their replies.

use serde::{Deserialize, Serialize};

use crate::controller::Refusal;
use crate::metadata::security::{
    AclBinding, AclFilter, DelegationToken, QuotaEntity, QuotaValue, QuotaValues, ScramCredential,
    ScramMechanism, ScramUser, SecretBytes,
};
use crate::types::TimestampMs;

/// A request about ACLs, SCRAM credentials, quotas or delegation tokens. The active controller decides changes. The
/// node that receives a `Describe` request answers it from its own metadata image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityRequest {
    /// Answered with [`SecurityReply::Altered`].
    CreateAcls(Vec<AclBinding>),
    /// Answered with [`SecurityReply::DeletedAcls`].
    DeleteAcls(Vec<AclFilter>),
    /// Answered with [`SecurityReply::Altered`].
    AlterUsers(Vec<UserChange>),
    /// Answered with [`SecurityReply::Altered`].
    AlterQuotas { changes: Vec<QuotaChange>, validate_only: bool },
    /// Answered with [`SecurityReply::Tokens`].
    CreateToken(NewToken),
    /// Sets a token to expire `period_ms` from now, or after `delegation.token.expiry.time.ms` if `period_ms` is not
    /// positive. Answered with [`SecurityReply::Expiry`].
    RenewToken { token_id: String, period_ms: i64 },
    /// Sets a token to expire `period_ms` from now, or removes it if `period_ms` is negative. Answered with
    /// [`SecurityReply::Expiry`].
    ExpireToken { token_id: String, period_ms: i64 },
    /// Sent by nodes only. Answered with an empty [`SecurityReply::Altered`].
    RemoveExpiredTokens,
    /// Creates or resets the initial users from a node's settings. Sent by nodes only. Answered with
    /// [`SecurityReply::Altered`].
    SeedUsers(Vec<UserSeed>),
    /// Answered with [`SecurityReply::Acls`].
    DescribeAcls(AclFilter),
    /// Answered with [`SecurityReply::Users`].
    DescribeUsers,
    /// Answered with [`SecurityReply::Quotas`].
    DescribeQuotas,
    /// The tokens that the caller may see. Answered with [`SecurityReply::Tokens`].
    DescribeTokens,
}

impl SecurityRequest {
    /// A one-line description of the request for logs. It contains no secrets.
    pub fn summary(&self) -> String {
        match self {
            Self::CreateAcls(acls) => format!("create {} ACLs", acls.len()),
            Self::DeleteAcls(filters) => format!("delete ACLs by {} filters", filters.len()),
            Self::AlterUsers(users) => format!("alter SCRAM credentials of {} users", users.len()),
            Self::AlterQuotas { changes, .. } => {
                format!("alter quotas of {} entities", changes.len())
            }
            Self::CreateToken(_) => "create a delegation token".to_owned(),
            Self::RenewToken { .. } => "renew a delegation token".to_owned(),
            Self::ExpireToken { .. } => "expire a delegation token".to_owned(),
            Self::RemoveExpiredTokens => "remove expired delegation tokens".to_owned(),
            Self::SeedUsers(users) => format!("apply {} initial users", users.len()),
            Self::DescribeAcls(_) => "describe ACLs".to_owned(),
            Self::DescribeUsers => "describe users".to_owned(),
            Self::DescribeQuotas => "describe quotas".to_owned(),
            Self::DescribeTokens => "describe delegation tokens".to_owned(),
        }
    }

    pub fn is_validate_only(&self) -> bool {
        matches!(self, Self::AlterQuotas { validate_only: true, .. })
    }

    /// Returns true if the request only reads.
    pub fn is_describe(&self) -> bool {
        matches!(
            self,
            Self::DescribeAcls(_)
                | Self::DescribeUsers
                | Self::DescribeQuotas
                | Self::DescribeTokens
        )
    }
}

/// The reply to a security request. Results are in the order of the request's items. Listings are sorted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityReply {
    Altered(Vec<Result<(), Refusal>>),
    DeletedAcls(Vec<Result<Vec<AclBinding>, Refusal>>),
    /// Each token with its HMAC. The node that the client asked adds the HMAC, so the log never holds it.
    Tokens(Vec<(DelegationToken, SecretBytes)>),
    Expiry(TimestampMs),
    Acls(Vec<AclBinding>),
    Users(Vec<ScramUser>),
    Quotas(Vec<(QuotaEntity, QuotaValues)>),
}

/// Changes to the credentials of one user, applied together or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserChange {
    pub name: String,
    /// The new credential for each SCRAM mechanism. `None` deletes the credential.
    pub credentials: Vec<(ScramMechanism, Option<ScramCredential>)>,
    /// `Some(true)` if the user must exist already, `Some(false)` if the user must not exist, `None` if either is
    /// accepted.
    pub exists: Option<bool>,
}

/// An initial user from a node's settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSeed {
    pub name: String,
    pub credentials: Vec<(ScramMechanism, ScramCredential)>,
    /// With generation 0, the user is created only if it has never existed. Each higher generation replaces the user's
    /// credentials once.
    pub generation: u32,
}

/// Changes to the quotas of one entity, applied together or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// The new quota values, by Kafka's quota key names. `None` removes the quota.
    pub operations: Vec<(String, Option<QuotaValue>)>,
}

/// A token to create. The caller becomes its requester.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    /// The principal that owns the token. If `None`, the caller owns it.
    pub owner: Option<String>,
    pub renewers: Vec<String>,
    /// The token's maximum lifetime, capped by `delegation.token.max.lifetime.ms`. That setting also applies if the
    /// value is not positive.
    pub max_lifetime_ms: i64,
    /// The id of the new token, set by the node that receives the request.
    pub token_id: String,
    /// The time from the token's creation to its first expiry. Set by the node that receives the request.
    pub period_ms: i64,
}
