//! Tests upgrades from each release, with real processes of both builds. Run them with
//! `make upgrade-test`.

#![allow(dead_code, unused_imports, reason = "the harness has more than these scenarios need")]

#[path = "../support/harness/mod.rs"]
mod harness;
#[path = "../support/workload/mod.rs"]
mod workload;

mod golden_data;
mod level_6;
mod level_7;
mod migration;
mod old_clients;
mod release;
mod rolling;
mod seed;
mod transactions;
mod upgrade;
