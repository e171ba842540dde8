//! The answer to a request that was understood and not carried out.

use serde::{Deserialize, Serialize};

use super::ErrorCode;

/// A refusal: the exact Kafka error code and a sentence for a human.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code:?}: {message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}
