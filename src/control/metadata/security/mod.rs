//! ACLs, SCRAM credentials, client quotas and delegation tokens: the metadata of format level 3.

mod acl;
#[cfg(test)]
mod golden_test;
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
pub use quota::{QuotaEntity, QuotaKey, QuotaName, QuotaValue, QuotaValues};
pub use scram::{ScramCredential, ScramMechanism, ScramUser};
pub use secret::SecretBytes;
pub use token::DelegationToken;

/// The format level that introduced this metadata.
pub const SECURITY_LEVEL: i16 = 3;

/// A change of the security metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityRecord {
    Acl(AclBinding),
    RemoveAcl(AclBinding),
    /// `None` removes the credential.
    Scram {
        user: String,
        mechanism: ScramMechanism,
        credential: Option<ScramCredential>,
    },
    /// All quotas of an entity. Without values, the entity is removed.
    Quota {
        entity: QuotaEntity,
        values: QuotaValues,
    },
    /// A new or renewed token.
    Token(DelegationToken),
    RemoveToken {
        token_id: String,
    },
    /// The initial users of a node's settings included this user, and must not set its credentials again.
    Seeded {
        user: String,
        generation: u32,
    },
}
