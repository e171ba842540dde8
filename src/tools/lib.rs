//! The commands that process every record (`bench`, `produce`, `consume`), and the code that all commands share.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod cli;

use kontiki_client::client;
use kontiki_cluster::{self as cluster, backup};
use kontiki_node::{self as node, config};
use kontiki_protocol::{protocol, types};
use kontiki_server::{schema, service};
use kontiki_storage::storage;
