//! Tests named listeners, roles and bootstrap servers on loopback. `tests/namespaces` tests them on
//! separate networks.

mod bootstrap;
mod controller_defaults;
pub(crate) mod deployment;
mod endpoints;
mod health;
mod older_metadata;
mod roles;
mod secured_brokers;
mod two_sides;
