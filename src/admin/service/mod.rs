//! The request layer of `kontiki-server`, and the operations that combine the answers of several nodes.

pub mod cluster;

pub use kontiki_server::service::*;
