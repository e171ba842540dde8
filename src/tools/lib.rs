//! The commands that process every record (`bench`, `produce`, `consume`), and the checker for the
//! histories of test runs.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod checker;

pub mod cli;

use kontiki_admin::{backup, config, node, service};
use kontiki_client::client;
use kontiki_protocol::{protocol, types};
use kontiki_server::schema;
use kontiki_storage::storage;
