//! Decides whether a test run kept Kontiki's guarantees: the reference model of the mixed workload, and the history
//! checker. Neither talks to a cluster.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod checker;
pub mod model;

use kontiki_control::{controller, metadata};
use kontiki_protocol::types;
