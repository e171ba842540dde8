//! Kontiki's metadata quorum and broker.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod quorum;

pub mod broker;

use kontiki_client::{link, net, security};
use kontiki_control::{controller, coordinator, metadata, replication};
use kontiki_protocol::{codec, protocol, record, types};
use kontiki_storage::storage;
