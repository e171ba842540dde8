//! The SASL exchange, which comes before the hello on a SASL listener.
//!
//! A rejected login is answered with an error frame: `WireError::NotReady` if a retry may succeed,
//! otherwise `WireError::Failed`. There is no re-authentication: a client opens a new connection
//! before its session expires.

use serde::{Deserialize, Serialize};

/// One client step of a SASL exchange. The SASL token is the frame's payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaslRequest {
    pub mechanism: String,
}

/// The server's reply to one step of a SASL exchange. The SASL token is the frame's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SaslReply {
    Challenge,
    Accepted { session_lifetime_ms: Option<u64> },
}
