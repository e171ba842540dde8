//! Kontiki: a replicated commit log that needs nothing beside itself.
//!
//! [`client`] talks to a cluster, and [`node`] runs a node inside a program. This crate holds the command line and
//! re-exports the rest from the crates of its workspace. `ARCHITECTURE.md` has the map.

#![warn(missing_debug_implementations)]

mod api;
pub mod cli;

#[cfg(fuzzing)]
pub use kontiki_node::fuzzing;
use kontiki_cluster::{self as cluster, backup};
use kontiki_security as security;
use kontiki_server::{logging, service};
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use {kontiki_verify::model, kontiki_broker::link};

pub use self::api::*;
