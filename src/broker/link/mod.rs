//! The part of a cluster link that talks to the source cluster: sends Kafka requests and interprets the responses. A
//! cluster link copies topics from the source into read-only mirror topics with the same offsets.
//!
//! `broker::link` runs the copy, and `cluster::links` the cut-over of clients to this cluster. See
//! `docs/decisions/0032-cluster-links.md`.
//!
//! Invariant: responses from the source are untrusted. They must not cause a panic, an unbounded
//! allocation or an unbounded wait.

pub mod connect;
pub mod plan;
#[cfg(feature = "simulation")]
pub mod simulated;
pub mod source;
pub mod verdict;
