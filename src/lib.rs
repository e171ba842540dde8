//! Kontiki: a replicated commit log that needs nothing beside itself.
//!
//! The modules are listed in reading order, lowest layer first. A module imports only from modules above it in this
//! list; `tests/tidy.rs` checks that. `ARCHITECTURE.md` has the map.

// `make unit-lower` compiles the unit tests without the upper layers, which are the only users of much that is left.
#![cfg_attr(all(test, feature = "lower-layers"), allow(unused, unreachable_pub))]

pub mod types;

pub mod codec;
pub mod protocol;
pub mod record;

pub mod metadata;

pub mod controller;
pub mod coordinator;
pub mod replication;

#[cfg(not(all(test, feature = "lower-layers")))]
mod logging;
#[cfg(not(all(test, feature = "lower-layers")))]
pub mod net;
#[cfg(not(all(test, feature = "lower-layers")))]
mod schema;
#[cfg(not(all(test, feature = "lower-layers")))]
mod security;
pub mod storage;

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod link;
#[cfg(not(any(feature = "simulation", all(test, feature = "lower-layers"))))]
mod link;
#[cfg(not(all(test, feature = "lower-layers")))]
pub mod quorum;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod broker;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod client;

#[cfg(not(all(test, feature = "lower-layers")))]
mod service;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod admin;
#[cfg(not(all(test, feature = "lower-layers")))]
pub mod server;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod checker;
#[cfg(not(all(test, feature = "lower-layers")))]
pub mod config;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod model;
#[cfg(not(any(feature = "simulation", all(test, feature = "lower-layers"))))]
mod model;
#[cfg(not(all(test, feature = "lower-layers")))]
pub mod telemetry;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod node;

#[cfg(not(all(test, feature = "lower-layers")))]
pub mod cli;
#[cfg(any(all(test, not(feature = "lower-layers")), fuzzing))]
pub mod fuzzing;
