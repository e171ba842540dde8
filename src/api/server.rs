//! The clients port: Kafka's protocol for everyone, Kontiki's own for Rust programs.

internals!(kontiki_server::server);
pub use kontiki_server::server::{Metrics, ServerConfig, SharedMemory, serve_clients};
