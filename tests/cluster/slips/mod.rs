//! Tests of the guards against an operator's mistakes: protections, the delay of a shorter retention, and old values in
//! the metadata history.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod protection;
mod retention;
