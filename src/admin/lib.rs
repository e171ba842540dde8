//! Kontiki's cluster operations, admin HTTP API, configuration and node start-up.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod service;

pub mod admin;
pub mod backup;

pub mod config;
pub mod model;
pub mod telemetry;

pub mod node;

#[cfg(any(test, fuzzing))]
pub mod fuzzing;

use kontiki_broker::{broker, link, quorum};
use kontiki_client::client;
use kontiki_control::{controller, coordinator, metadata};
use kontiki_net::{self as net, properties};
use kontiki_protocol::{protocol, record, types};
use kontiki_security as security;
use kontiki_server::{logging, schema, server};
use kontiki_storage::storage;
