//! The commands `bench`, `produce` and `consume`, whose per-record loops must be optimised, and the code that
//! they share with the other commands.

pub mod bench;
pub mod cluster_registry;
pub mod connect;
pub mod consume;
pub mod error;
pub mod escape;
pub mod lifeline;
pub mod output;
pub mod pairs;
pub mod produce;
mod schemas;

use self::error::Failure;
pub use self::schemas::registry_settings;
use crate::client::moment;
use crate::types::tasks::boxed_local;

/// Runs a client command to completion on a new async runtime.
#[inline]
pub fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("cannot start threads: {error}")))?;
    let done = runtime.block_on(boxed_local(command));
    // A thread that still reads standard input must not hold up the exit.
    runtime.shutdown_background();
    done
}
