//! The byte stream of every connection: a TCP socket, with or without TLS.
//!
//! TLS buffers what is written, so every message must be followed by a flush. On a plain socket a flush does nothing.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::tls::Session;

/// A connection, or one direction of it.
#[derive(Debug)]
pub enum Stream<S = TcpStream> {
    Plain(S),
    Tls(Session),
    /// One direction of a replica stream in the simulator.
    #[cfg(feature = "simulation")]
    Memory(tokio::io::DuplexStream),
}

pub(crate) type ReadHalf = Stream<OwnedReadHalf>;
pub(crate) type WriteHalf = Stream<OwnedWriteHalf>;

/// A writer that may expose its TCP socket for `sendfile`.
pub trait Sink: AsyncWrite + Unpin + Send {
    /// The socket, if bytes may be written to it directly.
    fn plain_socket(&self) -> Option<&TcpStream>;
}

impl Sink for TcpStream {
    fn plain_socket(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Sink for Stream {
    fn plain_socket(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
            #[cfg(feature = "simulation")]
            Self::Memory(_) => None,
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Self {
        Self::Plain(socket)
    }
}

impl Stream {
    /// Waits until a read is likely to make progress. Cancel safe.
    pub async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.readable().await,
            Self::Tls(session) => session.readable().await,
            #[cfg(feature = "simulation")]
            Self::Memory(_) => Ok(()),
        }
    }

    /// Returns true if the peer has closed its sending side. Data sent before the close may still be unread.
    pub fn is_read_closed(&self) -> bool {
        let is_closed = |socket: &TcpStream| {
            let ready = socket.ready(Interest::READABLE).now_or_never();
            matches!(ready, Some(Ok(ready)) if ready.is_read_closed())
        };
        match self {
            Self::Plain(socket) => is_closed(socket),
            Self::Tls(session) => session.with_socket(is_closed),
            #[cfg(feature = "simulation")]
            Self::Memory(_) => false,
        }
    }

    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Self::Plain(socket) => {
                let (read, write) = socket.into_split();
                (Stream::Plain(read), Stream::Plain(write))
            }
            Self::Tls(session) => (Stream::Tls(session.clone()), Stream::Tls(session)),
            #[cfg(feature = "simulation")]
            Self::Memory(_) => unreachable!("a pipe has one direction"),
        }
    }

    pub(super) fn reunite(read: ReadHalf, write: WriteHalf) -> io::Result<Self> {
        match (read, write) {
            (Stream::Plain(read), Stream::Plain(write)) => {
                read.reunite(write).map(Self::Plain).map_err(io::Error::other)
            }
            (Stream::Tls(read), Stream::Tls(write)) if read.is_same(&write) => Ok(Self::Tls(read)),
            _ => Err(io::Error::other("the halves belong to different connections")),
        }
    }

    /// Registers the socket with the current runtime.
    pub fn rehome(self) -> io::Result<Self> {
        match self {
            Self::Plain(socket) => TcpStream::from_std(socket.into_std()?).map(Self::Plain),
            Self::Tls(session) => session.rehome().map(|()| Self::Tls(session)),
            #[cfg(feature = "simulation")]
            pipe @ Self::Memory(_) => Ok(pipe),
        }
    }
}

impl<S: AsyncWrite + Unpin> Stream<S> {
    /// Writes a whole message and flushes it.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes).await?;
        self.flush().await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Tls(session) => session.poll_read(context, buffer),
            #[cfg(feature = "simulation")]
            Self::Memory(pipe) => Pin::new(pipe).poll_read(context, buffer),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Self::Tls(session) => session.with(|tls| tls.poll_write(context, bytes)),
            #[cfg(feature = "simulation")]
            Self::Memory(pipe) => Pin::new(pipe).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write_vectored(context, parts),
            Self::Tls(session) => session.with(|tls| tls.poll_write_vectored(context, parts)),
            #[cfg(feature = "simulation")]
            Self::Memory(pipe) => Pin::new(pipe).poll_write_vectored(context, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(context),
            Self::Tls(session) => session.with(|tls| tls.poll_flush(context)),
            #[cfg(feature = "simulation")]
            Self::Memory(pipe) => Pin::new(pipe).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Self::Tls(session) => session.with(|tls| tls.poll_shutdown(context)),
            #[cfg(feature = "simulation")]
            Self::Memory(pipe) => Pin::new(pipe).poll_shutdown(context),
        }
    }
}
