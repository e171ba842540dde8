//! The schema languages and the rules of Kontiki's schema registry. No I/O, clock or thread.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod language;

pub mod registry;

#[cfg(any(feature = "testing", fuzzing))]
pub mod fuzz;
