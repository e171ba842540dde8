//! `bench`, `produce` and `consume`, whose loops must be optimised, and what they share with the other commands.

pub mod bench;
pub mod connect;
pub mod consume;
pub mod error;
pub mod escape;
pub mod output;
pub mod pairs;
pub mod produce;
mod schemas;

use crate::client::moment;
