//! Who uses this broker, and what is about to run out: its clients, the last use of topics, the backlog of groups, and
//! the growth of its disks (`docs/decisions/0043-usage.md`).
//!
//! Invariant: this module only observes. Nothing here refuses, delays or deletes.

pub mod backlog;
mod client;
mod counters;
pub mod disks;
pub mod entry;
mod forecast;
pub(super) mod group_risks;
pub mod last_use;
mod table;
#[cfg(test)]
mod table_test;

use std::sync::Arc;

pub use self::client::{Caller, Client, PROGRAM_BACKUP, PROGRAM_CONSOLE, Tally};
pub use self::counters::Measure;
pub use self::table::{ClientPage, ClientTable, Excess, id_pattern};
use super::Broker;

impl Broker {
    /// The clients of this broker.
    pub fn clients(&self) -> &Arc<ClientTable> {
        &self.clients
    }
}
