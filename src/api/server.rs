//! The client port, which serves the Kafka protocol and Kontiki's native protocol for Rust
//! programs.

internals!(kontiki_server::server);
pub use kontiki_server::server::{Metrics, ServerConfig, SharedMemory, serve_clients};
