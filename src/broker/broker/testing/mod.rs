//! Stand-ins for tests of this module: a scripted control plane, a controller in memory, and brokers on loopback.

#![cfg_attr(not(test), expect(dead_code, reason = "higher crates use only a part"))]

mod lagging_control;
mod memory_controller;
mod nodes;
#[cfg(test)]
mod scripted_control;

pub(super) use lagging_control::LaggingControl;
pub use nodes::{Nodes, batch};
#[cfg(test)]
pub(super) use nodes::{rack, until};
#[cfg(test)]
pub(super) use scripted_control::{Answer, ScriptedControl};
