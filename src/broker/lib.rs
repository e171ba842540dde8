//! Kontiki's broker, and its cluster links.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod link;

pub mod broker;

use kontiki_client::client;
use kontiki_control::{controller, coordinator, metadata, replication};
use kontiki_net as net;
use kontiki_protocol::{codec, protocol, record, types};
use kontiki_quorum as quorum;
use kontiki_security as security;
use kontiki_storage::storage;
