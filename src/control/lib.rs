//! Kontiki's metadata, and the decisions of its controller, coordinators and replicas.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod metadata;

pub mod controller;
pub mod coordinator;
pub mod replication;

use kontiki_protocol::{codec, protocol, record, types};
