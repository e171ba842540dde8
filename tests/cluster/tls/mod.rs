//! TLS on client, controller, inter-broker and admin listeners, and clients at the wrong port.

#[path = "../../../src/net/tls/authority_test.rs"]
mod authority;
mod clients;
mod listener_changes;
mod peers;
mod rotation;
mod site;
mod strimzi;
