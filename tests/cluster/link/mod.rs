//! Tests of cluster links, whose sources are Kontiki clusters or a scripted Kafka broker.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod batches;
mod scripted;
pub(crate) mod site;

mod bad_input;
mod bad_sources;
mod beside;
mod conditions;
mod cut_over;
mod fail_back;
mod following;
mod http;
mod kills;
mod procedures;
pub(crate) mod secured;
mod selection;
mod staged;
mod staged_model;
mod standby;
mod upstream_bugs;
mod vendors;
mod way_back;
