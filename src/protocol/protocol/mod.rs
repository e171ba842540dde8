//! The two wire protocols: Kafka's for everyone, Kontiki's own between nodes and for Rust programs.
//!
//! Both are sans-io: bytes in, values out. Error codes are Kafka's in both, so that a refusal means the same wherever
//! it is read.

pub mod envelope;
mod error_code;
mod error_encoding;
pub mod kafka;
pub mod native;
mod refusal;
mod refusal_reason;

pub use error_code::ErrorCode;
pub use refusal::Refusal;
pub use refusal_reason::{Breach, RefusalReason};
