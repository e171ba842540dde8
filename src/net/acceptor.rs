//! Accepts the connections of one listener: client, controller or admin.
//!
//! [`Acceptor::accept`] never waits for a client. The handshake is left to the connection's own task.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use super::tls::{self, Tls};
use super::{Stream, end_when_silent};
use crate::types::Backoff;
use crate::types::log::warn;

/// The initial backoff after a failed `accept`, which usually means that file descriptors ran out.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(400);
/// The TLS record type of a handshake, which is the first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 22;

/// A listening socket with its name and security protocol.
#[derive(Debug)]
pub struct Acceptor {
    name: Arc<str>,
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    is_tls_optional: bool,
}

/// An accepted connection before its handshake.
#[derive(Debug)]
pub struct Incoming {
    socket: TcpStream,
    caller: Caller,
    tls: Option<Arc<Tls>>,
    is_tls_optional: bool,
}

/// The other end of an accepted connection.
#[derive(Debug, Clone)]
pub struct Caller {
    pub listener: Arc<str>,
    pub address: SocketAddr,
    /// The user name from the client certificate, after `ssl.principal.mapping.rules`. `None` if
    /// the caller is anonymous.
    pub user: Option<Arc<str>>,
}

impl Acceptor {
    pub fn new(name: &str, listener: TcpListener) -> Self {
        Self { name: name.into(), listener, tls: None, is_tls_optional: false }
    }

    pub fn with_tls(self, tls: Option<Arc<Tls>>) -> Self {
        Self { tls, ..self }
    }

    /// If `is_tls_optional`, the listener accepts both TLS and plaintext, and tells them apart by the first byte.
    pub fn with_optional_tls(self, is_tls_optional: bool) -> Self {
        Self { is_tls_optional, ..self }
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The next connection, or `None` once `shutdown` is true or its sender is gone.
    pub async fn accept(&self, shutdown: &mut watch::Receiver<bool>) -> Option<Incoming> {
        let (socket, address) = tokio::select! {
            biased; // Shutdown wins over a flood of connections.
            _ = shutdown.wait_for(|stop| *stop) => return None,
            accepted = self.next_socket() => accepted,
        };
        // If either fails, the connection is already closed, and the first read reports that.
        let _ = socket.set_nodelay(true);
        let _ = end_when_silent(&socket);
        // A dual-stack socket reports IPv4 clients as mapped IPv6 addresses.
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let caller = Caller { listener: self.name.clone(), address, user: None };
        Some(Incoming {
            socket,
            caller,
            tls: self.tls.clone(),
            is_tls_optional: self.is_tls_optional,
        })
    }

    async fn next_socket(&self) -> (TcpStream, SocketAddr) {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) => warn!(listener = %self.name, %error, "cannot accept a connection"),
            }
            sleep(backoff.next_pause()).await;
        }
    }
}

impl Incoming {
    pub fn address(&self) -> SocketAddr {
        self.caller.address
    }

    /// Waits until the client has sent a byte or has disconnected. Cancel safe.
    pub async fn first_byte(&self) {
        let _ = self.socket.peek(&mut [0]).await;
    }

    /// Closes the connection. On a plaintext listener `notice` is sent first, without waiting.
    pub fn refuse(self, notice: &[u8]) {
        if self.tls.is_none() {
            let _ = socket2::SockRef::from(&self.socket).send(notice);
        }
    }

    /// Runs the TLS handshake if the listener uses TLS. The handshake deadline starts at the client's first byte,
    /// because some clients connect long before they write. The caller must limit the wait for that byte.
    pub async fn establish(mut self) -> io::Result<(Stream, Caller)> {
        let Some(tls) = self.tls.take() else { return Ok((self.socket.into(), self.caller)) };
        let mut first = [0];
        self.socket.peek(&mut first).await?;
        if self.is_tls_optional && first != [TLS_HANDSHAKE] {
            return Ok((self.socket.into(), self.caller));
        }
        // Boxed, so that plaintext connections do not carry the handshake's state.
        let (session, user) = Box::pin(tls.accept(self.socket, self.caller.address)).await?;
        Ok((Stream::Tls(session), Caller { user, ..self.caller }))
    }

    /// Like [`Incoming::establish`], but runs the TLS handshake on another thread, for tasks that
    /// may share a thread with Raft.
    pub(crate) async fn establish_off_thread(self) -> io::Result<(Stream, Caller)> {
        match self.tls {
            Some(_) => tls::off_thread(self.establish()).await,
            None => self.establish().await,
        }
    }
}
