//! Kontiki: a replicated commit log that needs nothing beside itself.
//!
//! The modules are listed in reading order, lowest layer first. A module imports only from modules above it in this
//! list; `tests/tidy.rs` checks that. `ARCHITECTURE.md` has the map.

pub mod types;

pub mod codec;
pub mod protocol;
pub mod record;

pub mod metadata;

pub mod controller;
pub mod coordinator;
pub mod replication;

mod logging;
pub mod net;
mod security;
pub mod storage;

pub mod quorum;

pub mod broker;

pub mod client;

mod service;

pub mod admin;
pub mod server;

pub mod checker;
pub mod config;
pub mod telemetry;

pub mod node;

pub mod cli;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
