//! When a connection is given up.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeouts {
    /// A host that is gone does not refuse, and the kernel would retry for two minutes.
    pub(super) connect: Duration,
    /// How long sent bytes may stay unacknowledged; `None` leaves it to the kernel.
    unacknowledged: Option<Duration>,
}

impl Timeouts {
    const CONNECT_MIN: Duration = Duration::from_secs(1);

    /// A client may be on a lossy link, and its requests have deadlines of their own.
    pub(super) const CLIENT: Self = Self { connect: Self::CONNECT_MIN, unacknowledged: None };

    /// Between nodes. The election time-out is the operator's statement of how slow the network may be.
    pub(super) fn of_node(election_timeout: Duration) -> Self {
        let connect = (5 * election_timeout).max(Self::CONNECT_MIN);
        Self { connect, unacknowledged: Some(2 * connect) }
    }

    /// Has the kernel end the connection when the other side stops answering.
    pub(super) fn apply(self, stream: &TcpStream) -> io::Result<()> {
        #[cfg(all(target_os = "linux", not(feature = "portable")))]
        socket2::SockRef::from(stream).set_tcp_user_timeout(self.unacknowledged)?;
        super::end_when_silent(stream)
    }

    /// The same for an accepted connection. The kernel would retry its replies with pauses of up to two minutes.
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
