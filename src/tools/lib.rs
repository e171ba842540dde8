//! Kontiki's commands that work on every record, and the history checker.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod checker;

pub mod cli;

use kontiki_admin::{backup, config, node, service};
use kontiki_client::client;
use kontiki_protocol::{protocol, types};
use kontiki_server::schema;
use kontiki_storage::storage;
