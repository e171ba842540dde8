//! The clients port: Kafka's protocol for everyone, Kontiki's own for Rust programs.
//!
//! Front ends are thin: they turn frames into calls of `service` and its answers into frames. One task serves one
//! connection, from parsing to append to reply; nothing is spawned or queued per request.
//!
//! Invariant: nothing here knows files, replicas or the quorum.

#[cfg(test)]
mod authorization_test;
pub mod faults;
mod kafka;
mod listener;
mod memory;
mod metrics;
mod native;
#[cfg(test)]
mod quota_test;
mod request_latency;
#[cfg(test)]
mod sasl_test;
mod sniff;

use std::time::Duration;

pub use self::kafka::ControllerListener;
pub use self::listener::ClientServer;
pub use self::memory::SharedMemory;
pub use self::memory::work::http_memory;
pub use self::metrics::Metrics;
use crate::types::HostPort;

/// Why a connection was closed.
const UNREAD_REPLY: &str =
    "the client does not read its replies, and other requests need their requests.memory.bytes";

/// How long requests in progress may take to be answered after the client has closed its sending side.
const HALF_CLOSE_WAIT: Duration = Duration::from_secs(30);

/// What the clients port is started with. Names in quotes are the config keys.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    /// Where a browser that came to the wrong port is sent.
    pub admin: HostPort,
    /// "socket.request.max.bytes"
    pub request_size_max: usize,
    /// For requests, all together.
    pub memory: SharedMemory,
    /// For records in replies that are not sent from their files, all together.
    pub reply_memory: SharedMemory,
    /// "max.connections"
    pub connections_max: usize,
    /// "connections.max.idle.ms"
    pub idle_max: Duration,
    /// "fetch.max.bytes"
    pub fetch_size_max: usize,
    /// "max.incremental.fetch.session.cache.slots"
    pub fetch_sessions_max: usize,
    /// "replica.selector.class": readers that name a rack are sent to a replica there.
    pub nearest_replicas: bool,
    /// "auto.create.topics.enable"
    pub auto_create_topics: bool,
    pub metrics: Metrics,
}
