//! Connections: streams over TCP or TLS, native frames over streams, calls over frames.
//!
//! Every connection is a `Stream`, opened by a `Connector` or accepted by an `Acceptor`.
//!
//! `Peers` is the calling side (one connection per address, opened when first needed, many calls in flight),
//! `serve_peers` the listening side of the peers port, `FrameReader` and `FrameWriter` what both are made of.
//!
//! Invariant: a call whose reply did not arrive is *unknown*, never "failed", unless
//! [`Error::certainly_not_delivered`] says so (replication.md 1.1 R4).
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

mod acceptor;
mod admission;
#[cfg(feature = "buckets")]
pub mod bucket;
mod buffers;
mod calls;
mod connector;
pub mod fetch;
mod framed;
pub mod http;
mod identity;
mod listener;
mod log_limit;
pub mod login;
pub mod mismatch;
mod offers;
pub mod on_behalf;
mod peers;
mod places;
pub mod pool;
pub mod properties;
pub mod requests;
mod resolver;
#[cfg(feature = "simulation")]
pub mod simulated;
mod stream;
mod timeouts;
pub mod tls;

pub use acceptor::{Acceptor, Caller, Incoming};
pub use admission::{Admission, Admitted, ConnectionLimits};
pub use buffers::{SendBuffer, read_pooled};
pub use connector::{Connector, Dial, Route, Routes};
pub use framed::{FrameReader, FrameWriter, rehome, split};
pub use identity::Identity;
pub use listener::{Applicant, KafkaClients, PeerGate, PeerServer};
pub use listener::{BoxFuture, PeerService, Reply, accept_hello, serve_peers};
pub use log_limit::LogLimit;
pub use peers::{Dialect, Line, Peers, PendingReply, ProbeOutcome, end_when_silent};
pub use places::{Place, Places};
pub use stream::{Sink, Stream};

use std::io;
use std::time::Duration;

use kontiki_protocol::{codec, protocol, record, types};

use crate::protocol::native::{Refused, WireError};
use crate::record::STORED_SIZE_MAX;
use crate::types::HostPort;

/// The prefix of settings that apply to one listener.
pub fn listener_prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_ascii_lowercase())
}

/// Bounds of native connections.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Largest frame, header included, in bytes. Has room for the largest batch and all that a replica stream sends
    /// along with it, so that every batch that was accepted can be replicated.
    pub frame_size_max: usize,
    /// Connections that the peers port holds at a time.
    pub connections_max: usize,
    /// Calls in flight on one connection.
    pub calls_max: usize,
    /// A new connection must say hello within this.
    pub hello_timeout: Duration,
}

impl Limits {
    pub const DEFAULT: Self = Self {
        frame_size_max: STORED_SIZE_MAX + (8 << 20),
        connections_max: 4096,
        calls_max: 1024,
        hello_timeout: Duration::from_secs(5),
    };
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot connect to {address}: {source}")]
    Connect { address: HostPort, source: io::Error },
    #[error("{address} refused the connection: {refused}")]
    Refused { address: HostPort, refused: Refused },
    #[error("connection lost: {0}")]
    Lost(String),
    #[error("no reply within {0:?}")]
    Timeout(Duration),
    #[error("too many calls in flight")]
    Busy,
    #[error("{0}")]
    Remote(WireError),
    #[error(transparent)]
    Codec(#[from] codec::Error),
}

impl Error {
    /// The other side has not seen the request.
    pub fn certainly_not_delivered(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Refused { .. } | Self::Busy)
    }

    /// The name look-up or the TCP connect has failed, as opposed to a handshake or a request.
    pub fn found_no_listener(&self) -> bool {
        use io::ErrorKind as K;
        let Self::Connect { source, .. } = self else { return false };
        match source.get_ref() {
            // A handshake explains its errors, and the operating system does not.
            Some(explained) => explained.is::<resolver::LookupFailed>(),
            None => matches!(
                source.kind(),
                K::ConnectionRefused
                    | K::TimedOut
                    | K::HostUnreachable
                    | K::NetworkUnreachable
                    | K::AddrNotAvailable
            ),
        }
    }
}
