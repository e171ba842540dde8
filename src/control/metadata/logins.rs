//! Console logins: one row for each login at the identity provider that has not ended (`docs/sso.md`).
//!
//! Invariant: a row holds no secret. Its digest does not lead back to the bearer token.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::TimestampMs;

/// Identifies a console login. The user and the expiry are part of the key, so that the controller can enforce its
/// limits without decoding any groups.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginKey {
    /// The principal's name, without `User:`.
    pub user: String,
    pub expires_ms: TimestampMs,
    /// SHA-256 of the cluster id, the provider's settings and the bearer token's secret.
    pub digest: Vec<u8>,
}

impl fmt::Debug for LoginKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut key = f.debug_struct("LoginKey");
        key.field("user", &self.user).field("expires_ms", &self.expires_ms).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleLogin {
    /// The groups that the ID token named, without `Group:`.
    pub groups: Vec<String>,
}

impl Message for ConsoleLogin {
    const SCHEMA: Schema = Schema { name: "ConsoleLogin", number: 160, version: 1, level: 8 };
}

impl Row for ConsoleLogin {
    type Key = LoginKey;

    fn describe(_: &MetadataImage, key: &LoginKey, row: Option<&Self>) -> Option<String> {
        let event = if row.is_some() { "began" } else { "ended" };
        Some(format!("console login of user {:?} {event}", key.user))
    }
}
