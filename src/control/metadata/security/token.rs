//! Delegation tokens. A token's password is derived from its id and the nodes' secret key, and is never stored.

use serde::{Deserialize, Serialize};

use crate::types::TimestampMs;

/// A delegation token. Its principals have the form `User:name`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegationToken {
    pub token_id: String,
    /// The principal of connections that log in with the token.
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    pub issue_ms: TimestampMs,
    pub expiry_ms: TimestampMs,
    /// The token's latest possible expiry: no renewal extends it past this time.
    pub max_ms: TimestampMs,
}

impl DelegationToken {
    pub fn is_expired(&self, now_ms: TimestampMs) -> bool {
        self.expiry_ms.min(self.max_ms) < now_ms
    }

    /// The owner, the requester and the renewers.
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers).map(String::as_str)
    }
}
