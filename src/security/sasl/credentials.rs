//! The source of SCRAM credentials and delegation tokens.

use super::{Failure, Mechanism, ScramCredential};
use crate::types::TimestampMs;

/// Look-ups fail temporarily while the node's metadata may be stale.
pub(crate) trait Credentials: Send + Sync {
    fn scram(&self, user: &str, mechanism: Mechanism) -> Result<Option<ScramCredential>, Failure>;

    fn token(&self, id: &str) -> Result<Option<TokenCredential>, Failure>;

    fn decoy(&self, mechanism: Mechanism) -> Option<Decoy>;
}

/// Holds a secret, so it has no `Debug`.
pub(crate) struct TokenCredential {
    /// Without `User:`.
    pub(crate) owner: String,
    /// The token's HMAC in Base64.
    pub(crate) password: String,
    pub(crate) expires_ms: TimestampMs,
}

/// Makes the challenge for an unknown user look like that for a real one.
#[derive(Clone)]
pub(crate) struct Decoy {
    /// The same on all nodes, so that comparing their challenges reveals nothing.
    pub(crate) seed: [u8; 16],
    pub(crate) iterations: u32,
}

pub(super) struct NoCredentials;

impl Credentials for NoCredentials {
    fn scram(&self, _: &str, _: Mechanism) -> Result<Option<ScramCredential>, Failure> {
        Ok(None)
    }

    fn token(&self, _: &str) -> Result<Option<TokenCredential>, Failure> {
        Ok(None)
    }

    fn decoy(&self, _: Mechanism) -> Option<Decoy> {
        None
    }
}
