//! The admin HTTP port: health, metrics, and the cluster as JSON.
//!
//! Any node answers: a handler decodes its request, calls one operation of `service` and encodes the view.
//! Every error is a problem document (RFC 9457). The table in `route` lists what is served; the router, the 405 answers and
//! `/v1/openapi.json` are made from it.
//!
//! Invariant: nothing here holds state of the cluster or waits for a data disk: the port answers while a disk is stuck.
//! Records are read and written over a connection to their broker.

mod access;
mod acls;
mod body;
mod brokers;
mod call;
mod clients;
mod cluster;
mod configs;
mod connection;
pub mod console;
pub(crate) mod credentials;
mod deleted_topics;
mod exposition;
mod front;
mod groups;
mod handle;
mod health;
mod input;
mod links;
mod loggers;
mod logins;
mod losses;
mod memory;
mod metric_names;
mod moves;
mod openapi;
mod operations;
mod origin;
mod output;
mod problem;
mod protections;
mod quotas;
mod records;
mod registry;
mod roles;
mod route;
mod scalars;
mod subjects;
mod topic_limits;
mod topics;
mod users;

#[cfg(test)]
mod access_test;
#[cfg(test)]
mod fake;
#[cfg(test)]
mod handle_test;
#[cfg(test)]
mod permissions_test;

pub(crate) use access::{Access, Anonymous};
pub use body::BODY_SIZE_MAX;
pub use connection::CONNECTIONS_MAX;
pub(crate) use connection::serve;
pub(crate) use front::Front;
pub(crate) use logins::ConsoleLogins;
pub(crate) use memory::Memory;

pub use crate::service::Node;

/// The method and path of every route.
#[cfg(test)]
pub(crate) fn routes() -> impl Iterator<Item = String> {
    route::ROUTES.iter().map(|route| format!("{} {}", route.method, route.path))
}
