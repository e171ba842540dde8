//! Time limits for establishing a TCP connection and for detecting a dead peer.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeouts {
    /// The time limit for connecting. A host that is down sends no reset, and the kernel would
    /// retry for two minutes.
    pub(super) connect: Duration,
    /// How long sent bytes may stay unacknowledged; `None` leaves it to the kernel.
    unacknowledged: Option<Duration>,
}

impl Timeouts {
    const CONNECT_MIN: Duration = Duration::from_secs(1);

    /// The timeouts for clients. Unacknowledged data has no limit, because a client may be on a lossy link and
    /// its requests have their own deadlines.
    pub(super) const CLIENT: Self = Self { connect: Self::CONNECT_MIN, unacknowledged: None };

    /// Returns the timeouts for connections between nodes. They scale with the election timeout, which states
    /// how slow the operator expects the network to be.
    pub(super) fn of_node(election_timeout: Duration) -> Self {
        let connect = (5 * election_timeout).max(Self::CONNECT_MIN);
        Self { connect, unacknowledged: Some(2 * connect) }
    }

    /// Sets socket options so that the kernel closes the connection when the peer stops responding.
    pub(super) fn apply(self, stream: &TcpStream) -> io::Result<()> {
        #[cfg(all(target_os = "linux", not(feature = "portable")))]
        socket2::SockRef::from(stream).set_tcp_user_timeout(self.unacknowledged)?;
        super::end_when_silent(stream)
    }

    /// Applies the limit on unacknowledged data to an accepted connection. Without it, the kernel would
    /// retransmit replies with pauses of up to two minutes.
    pub(super) fn apply_to_accepted(self, reader: &super::FrameReader) {
        #[cfg(all(target_os = "linux", not(feature = "portable")))]
        if let Ok(socket) = reader.duplicate_socket() {
            // The connection works without the limit too.
            let _ = socket.set_tcp_user_timeout(self.unacknowledged);
        }
        #[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
        let _ = (self, reader);
    }
}
