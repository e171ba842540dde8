//! The source's side of a cluster link: requests to it in Kafka's protocol, and what its answers mean for a mirror.
//!
//! `broker::link` runs the copy, and `service::cluster::links` the cut-over. See
//! `docs/decisions/0032-cluster-links.md`.
//!
//! Invariant: no answer of a source is trusted. None may panic, allocate without bound, or wait without a limit.

pub mod plan;
#[cfg(feature = "simulation")]
pub mod simulated;
pub mod source;
pub mod verdict;
