//! An established TLS connection, shared by its reading and its writing half.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::failure::explain;
use super::read_ahead::ReadAhead;

/// The maximum amount of ciphertext buffered for the socket. A message up to this size takes one system call.
const WRITE_SIZE_MAX: usize = 256 << 10;

/// An established TLS connection, shared by its read and write halves. The lock is held for only
/// one poll at a time.
#[derive(Clone)]
pub struct Session(Arc<Mutex<TlsStream<ReadAhead>>>);

impl Session {
    pub(super) fn new(mut stream: TlsStream<ReadAhead>) -> Self {
        match &mut stream {
            TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITE_SIZE_MAX)),
            TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(WRITE_SIZE_MAX)),
        }
        Self(Arc::new(Mutex::new(stream)))
    }

    pub(crate) fn with<T>(&self, poll: impl FnOnce(Pin<&mut TlsStream<ReadAhead>>) -> T) -> T {
        poll(Pin::new(&mut *self.0.lock()))
    }

    pub(crate) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|tls| tls.poll_read(context, buffer)).map(read_outcome)
    }

    /// Waits for decrypted bytes, which may be buffered while the socket has none.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        read_outcome(
            poll_fn(|context| self.with(|tls| tls.poll_fill_buf(context).map_ok(|_| ()))).await,
        )
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn with_socket<T>(&self, look: impl FnOnce(&TcpStream) -> T) -> T {
        look(&self.0.lock().get_ref().0.socket)
    }

    pub(crate) fn duplicate_socket(&self) -> io::Result<Socket> {
        SockRef::from(&self.0.lock().get_ref().0.socket).try_clone()
    }

    /// Registers the socket with the current runtime.
    pub(crate) fn rehome(&self) -> io::Result<()> {
        let socket = TcpStream::from_std(self.duplicate_socket()?.into())?;
        self.0.lock().get_mut().0.socket = socket;
        Ok(())
    }
}

/// Treats an end of stream without `close_notify` as a normal close, because many clients omit it. Messages
/// carry their length, so truncation is still detected.
fn read_outcome(read: io::Result<()>) -> io::Result<()> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        read => read.map_err(explain),
    }
}

impl Drop for Session {
    /// Sends `close_notify` if the socket has room for it.
    fn drop(&mut self) {
        if Arc::strong_count(&self.0) == 1 {
            let _ = self.with(|tls| tls.poll_shutdown(&mut Context::from_waker(Waker::noop())));
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}
