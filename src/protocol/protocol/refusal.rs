//! The error returned for a request that was understood but rejected.

use serde::{Deserialize, Serialize};

use super::envelope::Error;
use super::{ErrorCode, RefusalReason};
use crate::types::quota::Exceeded;

/// A rejected request: the exact Kafka error code and a human-readable message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code:?}: {message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
    /// Set where code acts on why the controller has refused. It is not part of a refusal's bytes, which every client
    /// reads; nodes send it beside the controller's reply.
    #[serde(skip)]
    pub reason: Option<Box<RefusalReason>>,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), reason: None }
    }
}

impl From<Exceeded> for Refusal {
    fn from(limit: Exceeded) -> Self {
        Self::new(ErrorCode::PolicyViolation, limit.to_string())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let code = match error {
            Error::UnknownKind(_) | Error::UnknownVersion { .. } | Error::RetiredVersion { .. } => {
                ErrorCode::UnsupportedVersion
            }
            Error::Malformed(_) => ErrorCode::InvalidRequest,
        };
        Self::new(code, error.to_string())
    }
}
