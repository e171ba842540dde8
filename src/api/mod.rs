//! The public API: every item that programs may use, under its released path.
//!
//! An item is `pub` in a member crate whenever a higher crate needs it. It is public only if it is listed here.

/// Re-exports the remaining items of a member crate's module for use by `cli`. With the `mutants` feature
/// (fault tests), the re-export is public.
macro_rules! internals {
    ($($module:ident)::+) => {
        #[cfg(not(feature = "mutants"))]
        #[allow(unused_imports, reason = "`cli` needs only some modules")]
        pub(crate) use $($module)::+::*;
        #[cfg(feature = "mutants")]
        #[allow(unused_imports, unreachable_pub, reason = "some modules have no further items")]
        pub use $($module)::+::*;
    };
}

pub mod admin;
pub mod broker;
pub mod checker;
pub mod client;
pub mod codec;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod metadata;
pub mod net;
pub mod node;
pub mod protocol;
pub mod quorum;
pub mod record;
pub mod replication;
pub mod server;
pub mod storage;
pub mod telemetry;
pub mod types;
