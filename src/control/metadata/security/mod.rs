//! The cluster's security metadata: ACLs, SCRAM credentials, client quotas and delegation tokens.

mod acl;
mod changes;
#[cfg(test)]
mod golden_test;
mod origin;
mod quota;
mod scram;
mod secret;
mod tables;
mod token;

use serde::{Deserialize, Serialize};

pub use super::tables::Table;
pub use acl::{
    AclBinding, AclFilter, AclOperation, AclPermission, PatternFilter, PatternType, ResourceType,
};
pub use changes::{AccessChanges, Authorization};
pub use origin::CredentialOrigin;
pub use quota::{QuotaEntity, QuotaKey, QuotaName, QuotaValue, QuotaValues};
pub use scram::{ScramCredential, ScramMechanism, ScramUser};
pub use secret::SecretBytes;
pub use token::DelegationToken;

/// The format level that introduced [`SecurityRecord`].
pub const SECURITY_LEVEL: i16 = 3;

/// A change of the security metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityRecord {
    Acl(AclBinding),
    RemoveAcl(AclBinding),
    /// Sets a user's SCRAM credential for one mechanism, or removes it if `credential` is `None`.
    Scram {
        user: String,
        mechanism: ScramMechanism,
        credential: Option<ScramCredential>,
    },
    /// Replaces all quotas of an entity. If `values` is empty, the entity is removed.
    Quota {
        entity: QuotaEntity,
        values: QuotaValues,
    },
    /// A new or renewed token.
    Token(DelegationToken),
    RemoveToken {
        token_id: String,
    },
    /// Records that an initial SCRAM user from a node's settings has been applied, so that the same setting never sets
    /// the user's credentials again. The operator raises `generation` in the settings to replace them once more.
    Seeded {
        user: String,
        generation: u32,
    },
}
