//! Finds records by text, regular expression and JSON field.
//!
//! [`Filter`] decides what matches, for a node and for `kontiki consume`. A node reads in pages (`cluster::records`)
//! and keeps nothing between them: the cursor holds the progress, and a caller cancels by not asking again.
//!
//! Invariant: a page is built on one of the [`Workers`], and holds one decompressed batch at a time.

mod decoded;
mod field;
mod filter;
pub mod page;
mod pattern;
mod priority;
pub mod range;
#[cfg(test)]
mod search_test;
mod workers;

pub use self::decoded::DecodedRecord;
pub use self::filter::{Criteria, Filter, Scope};
pub use self::priority::use_only_idle_time;
pub use self::workers::{Load, Workers};
