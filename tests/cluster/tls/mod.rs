//! Tests TLS on client, controller, inter-broker and admin listeners, and clients that connect to
//! the wrong port.

#[path = "../../../src/net/tls/authority_test.rs"]
pub(crate) mod authority;
mod client_logins;
mod clients;
mod conditions;
mod listener_changes;
mod mistakes;
mod node_logins;
mod peers;
mod rotation;
mod securing;
mod site;
mod strimzi;
