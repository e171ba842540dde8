//! Stand-ins for tests of this module: a scripted control plane, a controller in memory, and brokers on loopback.

mod lagging_control;
mod memory_controller;
mod nodes;
mod scripted_control;

pub(super) use lagging_control::LaggingControl;
pub(crate) use nodes::{Nodes, batch};
pub(super) use nodes::{rack, try_start, until};
pub(super) use scripted_control::{Answer, ScriptedControl};
