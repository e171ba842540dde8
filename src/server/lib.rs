//! Kontiki's request layer, and its Kafka and native front ends.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod logging;
pub mod schema;

pub mod service;

pub mod server;

use kontiki_broker::{broker, link};
use kontiki_client::client;
use kontiki_control::{controller, coordinator, metadata, replication};
use kontiki_net as net;
#[cfg(test)]
use kontiki_protocol::codec;
use kontiki_protocol::{protocol, record, types};
use kontiki_quorum as quorum;
use kontiki_security as security;
use kontiki_storage::storage;
