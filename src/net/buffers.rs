//! Reusable I/O buffers. Each thread keeps one spare buffer for reading and one for writing.
//!
//! A connection borrows a buffer only while it has bytes in it, so idle connections hold none and busy ones share memory
//! that is already in the CPU cache.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::ops::Deref;
use std::pin::pin;

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The largest buffer that is kept for reuse. Larger buffers are freed.
const SPARE_SIZE_MAX: usize = 256 << 10;

thread_local! {
    static SPARE_INPUT: Cell<BytesMut> = Cell::default();
    static SPARE_OUTPUT: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Reads at most `size_max` bytes and appends them to `buffer`. While waiting for data, an empty `buffer` gives its
/// memory back to the thread. Cancel safe.
pub async fn read_pooled(
    source: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    size_max: usize,
) -> io::Result<usize> {
    poll_fn(|context| {
        if buffer.capacity() == 0 {
            *buffer = SPARE_INPUT.take();
        }
        buffer.reserve(size_max);
        let read = pin!(source.read_buf(&mut (&mut *buffer).limit(size_max))).poll(context);
        if read.is_pending() && buffer.is_empty() {
            let spare = std::mem::take(buffer);
            if spare.capacity() <= SPARE_SIZE_MAX {
                SPARE_INPUT.set(spare);
            }
        }
        read
    })
    .await
}

/// A buffer of bytes to send. Its memory stays initialised when it is cleared, so file reads need not zero it again.
#[derive(Debug, Default)]
pub struct SendBuffer {
    memory: Vec<u8>,
    len: usize,
}

impl SendBuffer {
    /// Extends the buffer by `size` bytes of stale content and returns them. The caller must overwrite all of them, or
    /// truncate the buffer.
    pub fn grow(&mut self, size: usize) -> &mut [u8] {
        let start = self.len;
        self.len += size;
        if self.memory.len() < self.len {
            self.memory.resize(self.len, 0);
        }
        &mut self.memory[start..self.len]
    }

    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.grow(bytes.len()).copy_from_slice(bytes);
    }

    pub fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Returns the largest length that the buffer has reached.
    pub fn peak(&self) -> usize {
        self.memory.len()
    }

    /// Takes this thread's spare memory if the buffer has no memory yet.
    pub fn acquire(&mut self) {
        if self.memory.is_empty() {
            self.memory = SPARE_OUTPUT.take();
        }
    }

    /// Gives the buffer's memory back to this thread for reuse, unless it exceeds `SPARE_SIZE_MAX`.
    pub fn release(self) {
        if (1..=SPARE_SIZE_MAX).contains(&self.peak()) {
            SPARE_OUTPUT.set(self.memory);
        }
    }
}

impl Deref for SendBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.memory[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_waiting_reader_lends_its_buffer_unless_it_holds_bytes() {
        let (mut client, mut socket) = duplex(100);
        let (mut first, mut second) = (BytesMut::new(), BytesMut::new());
        client.write_all(b"abc").await.unwrap();
        assert_eq!(read_pooled(&mut socket, &mut first, 64).await.unwrap(), 3);
        assert!(read_pooled(&mut socket, &mut first, 32).now_or_never().is_none());
        assert_eq!(&first[..], b"abc");

        let memory = first.as_ptr();
        first.clear();
        assert!(read_pooled(&mut socket, &mut first, 64).now_or_never().is_none());
        assert_eq!(first.capacity(), 0);
        client.write_all(b"defg").await.unwrap();
        assert_eq!(read_pooled(&mut socket, &mut second, 2).await.unwrap(), 2);
        assert_eq!((&second[..], second.as_ptr()), (&b"de"[..], memory));
    }

    #[test]
    fn a_reused_send_buffer_is_empty_and_a_large_one_is_freed() {
        for (size, kept) in [(SPARE_SIZE_MAX, SPARE_SIZE_MAX), (SPARE_SIZE_MAX + 1, 0)] {
            let (mut used, mut next) = (SendBuffer::default(), SendBuffer::default());
            used.grow(size).fill(7);
            used.release();
            next.acquire();
            assert_eq!((next.len(), next.peak()), (0, kept));
            next.extend_from_slice(b"abc");
            assert_eq!(&next[..], b"abc");
        }
    }
}
