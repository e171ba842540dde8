//! Reads ciphertext in large pieces. rustls asks for 4 KiB at a time, which would cost a system call each.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

const READ_SIZE: usize = 96 << 10;

/// A socket with a read buffer that exists only while it holds bytes.
pub(crate) struct ReadAhead<S = TcpStream> {
    pub(super) socket: S,
    unread: BytesMut,
    /// True if the last read filled its buffer, so more data is probably waiting.
    is_streaming: bool,
}

impl<S> ReadAhead<S> {
    pub(super) fn new(socket: S) -> Self {
        Self { socket, unread: BytesMut::new(), is_streaming: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            if !std::mem::take(&mut this.is_streaming) {
                ready!(Pin::new(&mut this.socket).poll_read(context, buffer))?;
                this.is_streaming = buffer.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            let mut unread = BytesMut::with_capacity(READ_SIZE);
            let size = ready!(pin!(this.socket.read_buf(&mut unread)).poll(context))?;
            (this.unread, this.is_streaming) = (unread, size == READ_SIZE);
        }
        let size = this.unread.len().min(buffer.remaining());
        buffer.put_slice(&this.unread[..size]);
        this.unread.advance(size);
        if this.unread.is_empty() {
            this.unread = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_keep_their_order_and_the_buffer_is_released() {
        for size in [0, 100, 4096, 4097, 4096 + READ_SIZE, 1_000_000] {
            let sent: Vec<u8> = (0..251).cycle().take(size).collect();
            let (mut reader, mut piece) = (ReadAhead::new(&sent[..]), [0; 4096]);
            let (mut received, mut held_max) = (Vec::new(), 0);
            while let count @ 1.. = reader.read(&mut piece).await.unwrap() {
                received.extend_from_slice(&piece[..count]);
                held_max = held_max.max(reader.unread.len());
            }
            assert!(received == sent, "{size}");
            assert_eq!(held_max, size.saturating_sub(8192).min(READ_SIZE - 4096));
            assert_eq!(reader.unread.capacity(), 0);
        }
    }
}
