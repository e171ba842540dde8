//! The SASL exchange, which comes before the hello on a SASL listener.
//!
//! A refusal is an error frame: `WireError::NotReady` if a retry may succeed, otherwise `WireError::Failed`.
//! There is no re-authentication. A client opens a new connection before its session expires.

use serde::{Deserialize, Serialize};

/// The mechanism's token is the frame's payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaslRequest {
    pub mechanism: String,
}

/// The mechanism's token is the frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaslReply {
    Challenge,
    Accepted { session_lifetime_ms: Option<u64> },
}
