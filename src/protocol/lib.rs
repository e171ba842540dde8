//! Kontiki's ids, record batches and wire protocols.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod types;

pub mod codec;
pub mod protocol;
pub mod record;
