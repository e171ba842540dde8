//! Cluster links, from Kontiki clusters and from a scripted Kafka broker.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod batches;
mod scripted;
mod site;

mod bad_input;
mod bad_sources;
mod beside;
mod conditions;
mod cut_over;
mod following;
mod http;
mod kills;
mod secured;
mod upstream_bugs;
mod way_back;
