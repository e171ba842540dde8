//! Puts responses on the wire, record sets straight from their files.

use std::io;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
#[cfg(any(test, all(target_os = "linux", not(feature = "portable"))))]
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::broker::cold_read;
use crate::net::{SendBuffer, Sink};
use crate::protocol::kafka::Encoded;
use crate::storage::{ReadError, Slice};

/// Responses are gathered up to this size before they are written, as long as more are ready.
const FLUSH_SIZE: usize = 64 << 10;

/// Larger record sets go from the page cache to the socket without passing through our memory.
#[cfg(any(test, all(target_os = "linux", not(feature = "portable"))))]
const SENDFILE_SIZE_MIN: usize = 32 << 10;

/// Without `sendfile`, record sets are copied in pieces of this size, so that a slow reader holds little memory.
const COPY_SIZE_MAX: usize = 64 << 10;

/// Replaces both sizes when the node is short of send buffers.
const SMALL_PIECE_SIZE: usize = 8 << 10;

/// An encoded response, and the record sets for its gaps.
#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) encoded: Encoded,
    pub(super) slices: Vec<Slice>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum OutputError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("cannot read fetched records: {0}")]
    Read(#[from] ReadError),
    #[error("response of {0} bytes is too large")]
    TooLarge(usize),
    #[error("a response has {gaps} gaps and {slices} record sets for them")]
    Gaps { gaps: usize, slices: usize },
}

#[derive(Debug)]
pub(super) struct Output {
    /// Has memory only between a push and the next flush.
    bytes: SendBuffer,
    /// How long the client may take nothing.
    stall_max: Duration,
    /// Whether to copy and write in small pieces.
    pub(super) is_frugal: bool,
}

impl Output {
    pub(super) fn new(stall_max: Duration) -> Self {
        Self { bytes: SendBuffer::default(), stall_max, is_frugal: false }
    }

    /// Adds a response; writes if that makes enough of them.
    pub(super) async fn push(
        &mut self,
        stream: &mut impl Sink,
        response: Response,
    ) -> Result<(), OutputError> {
        let Response { encoded, slices } = response;
        if encoded.gaps.len() != slices.len() {
            let (gaps, slices) = (encoded.gaps.len(), slices.len());
            return Err(OutputError::Gaps { gaps, slices });
        }
        let size = encoded.bytes.len() + encoded.gaps.iter().map(|gap| gap.size).sum::<usize>();
        let size = i32::try_from(size).map_err(|_| OutputError::TooLarge(size))?;
        self.add(&size.to_be_bytes());
        let mut from = 0;
        for (gap, slice) in encoded.gaps.iter().zip(&slices) {
            self.push_bytes(stream, &encoded.bytes[from..gap.position]).await?;
            from = gap.position;
            self.push_slice(stream, slice).await?;
        }
        Ok(self.push_bytes(stream, &encoded.bytes[from..]).await?)
    }

    /// In pieces, so that a large response is not in memory twice.
    async fn push_bytes(&mut self, stream: &mut impl Sink, bytes: &[u8]) -> io::Result<()> {
        for piece in bytes.chunks(self.piece_size(COPY_SIZE_MAX)) {
            self.add(piece);
            if self.bytes.len() >= self.piece_size(FLUSH_SIZE) {
                self.flush(stream).await?;
            }
        }
        Ok(())
    }

    fn piece_size(&self, usual: usize) -> usize {
        if self.is_frugal { SMALL_PIECE_SIZE } else { usual }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.bytes.acquire();
        self.bytes.extend_from_slice(bytes);
    }

    async fn push_slice(
        &mut self,
        stream: &mut impl Sink,
        slice: &Slice,
    ) -> Result<(), OutputError> {
        #[cfg(all(target_os = "linux", not(feature = "portable")))]
        if slice.size >= SENDFILE_SIZE_MIN
            && let Some(file) = &slice.file
            && let Some(socket) = stream.plain_socket()
        {
            return self.send_file(socket, file, slice).await;
        }
        let size_max = self.piece_size(COPY_SIZE_MAX);
        if slice.size <= size_max {
            return self.copy(stream, slice).await;
        }
        let mut piece = slice.clone();
        for copied in (0..slice.size).step_by(size_max) {
            piece.position = slice.position + copied as u64;
            piece.size = size_max.min(slice.size - copied);
            self.copy(stream, &piece).await?;
        }
        Ok(())
    }

    async fn copy(&mut self, stream: &mut impl Sink, slice: &Slice) -> Result<(), OutputError> {
        // Taken out, so that stale bytes are never sent if the read fails or is cancelled.
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.acquire();
        let before = bytes.len();
        let read = cold_read::read_slice(slice, bytes.grow(slice.size)).await;
        if read.is_err() {
            bytes.truncate(before);
        }
        self.bytes = bytes;
        read?;
        if self.bytes.len() >= self.piece_size(FLUSH_SIZE) {
            self.flush(stream).await?;
        }
        Ok(())
    }

    /// Writes what was gathered. After an error that is gone: a part of it may be with the client, who would take what
    /// comes again for the rest of a response.
    pub(super) async fn flush(&mut self, stream: &mut impl Sink) -> io::Result<()> {
        let bytes = std::mem::take(&mut self.bytes);
        let mut written = 0;
        while written < bytes.len() {
            match timeout(self.stall_max, stream.write(&bytes[written..])).await?? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                size => written += size,
            }
        }
        if written > 0 && stream.plain_socket().is_none() {
            timeout(self.stall_max, stream.flush()).await??;
        }
        bytes.release();
        Ok(())
    }

    /// Writes what was gathered and then a part of a file, as one run of packets. Errors are as those of `flush`.
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    async fn send_file(
        &mut self,
        stream: &TcpStream,
        file: &std::fs::File,
        slice: &Slice,
    ) -> Result<(), OutputError> {
        use rustix::io::{Errno, retry_on_intr};
        use rustix::net::SendFlags;
        use tokio::io::Interest;

        use crate::broker::disk_watch;

        let stall_max = self.stall_max;
        let bytes = std::mem::take(&mut self.bytes);
        let mut written = 0;
        while written < bytes.len() {
            let rest = &bytes[written..];
            let flags = SendFlags::MORE | SendFlags::NOSIGNAL;
            let send = || Ok(retry_on_intr(|| rustix::net::send(stream, rest, flags))?);
            let sent = timeout(stall_max, stream.async_io(Interest::WRITABLE, send)).await;
            written += sent.map_err(io::Error::from)??;
        }
        bytes.release();
        let is_cold = !disk_watch::on_file(|| slice.is_cached());
        let (mut position, mut size) = (slice.position, slice.size);
        while size > 0 {
            let mut send_some = || rustix::fs::sendfile(stream, file, Some(&mut position), size);
            let send = || Ok(disk_watch::on_file(|| retry_on_intr(&mut send_some))?);
            timeout(stall_max, stream.writable()).await.map_err(io::Error::from)??;
            let sent = cold_read::run(is_cold, || stream.try_io(Interest::WRITABLE, send)).await;
            tokio::task::coop::consume_budget().await;
            let error = match sent {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                // The file became shorter than it was.
                Ok(0) => io::ErrorKind::UnexpectedEof.into(),
                Ok(sent) => {
                    size -= sent;
                    continue;
                }
                // Sockets have other errors.
                Err(error) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => error,
                Err(error) => return Err(error.into()),
            };
            // This response cannot be completed any more.
            return Err(slice.on_unreadable(error).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::TcpListener;

    use super::*;
    use crate::metadata::config::Durability;
    use crate::protocol::kafka::Gap;
    use crate::record::{BatchBuilder, Compression};
    use crate::storage::{Admission, LogDirs, StorageConfig};
    use crate::types::{LeaderEpoch, TopicPartition, Uuid};

    async fn connect() -> (TcpListener, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let stream = TcpStream::connect(address).await.expect("it listens");
        (listener, stream)
    }

    #[tokio::test]
    async fn a_quiet_connection_keeps_no_room_for_responses() {
        let (_listener, mut stream) = connect().await;
        let mut output = Output::new(Duration::from_secs(60));
        let encoded = Encoded { bytes: vec![7; 1000], gaps: Vec::new() };
        let response = Response { encoded, slices: Vec::new() };
        output.push(&mut stream, response).await.expect("it waits for more");
        assert_ne!(output.bytes.peak(), 0);
        output.flush(&mut stream).await.expect("the kernel takes it");
        assert_eq!(output.bytes.peak(), 0);
    }

    /// Else every fetch would end like this, and other partitions of it never reach the client.
    #[tokio::test]
    async fn a_log_whose_file_was_cut_is_damaged_at_the_next_fetch() {
        let temp = tempfile::tempdir().expect("a directory");
        let config = StorageConfig::test_min(temp.path(), Durability::PageCache);
        let (dirs, _) = LogDirs::open(config, Arc::new(|_| {})).expect("it opens");
        let name = TopicPartition { topic: "t".into(), partition: 0 };
        let log = dirs.create(&name, Uuid([7; 16]), Arc::default()).expect("a new log");
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(1, None, Some(&[7; SENDFILE_SIZE_MIN]), &[]);
        let mut batch = builder.build();
        let valid = log.validate(&mut batch, 1, Admission::default(), None).expect("valid");
        log.append_valid(valid, LeaderEpoch(0)).expect("appended");

        let slice = log.read(0, 1, 1, true).expect("written just now");
        slice.file.as_ref().expect("a batch").set_len(10_000).expect("cut");
        let gaps = vec![Gap { position: 0, size: slice.size }];
        let encoded = Encoded { bytes: Vec::new(), gaps };
        let (_listener, mut stream) = connect().await;
        let mut output = Output::new(Duration::from_secs(60));
        let pushed = output.push(&mut stream, Response { encoded, slices: vec![slice] }).await;
        assert!(matches!(pushed, Err(OutputError::Read(_))), "{pushed:?}");
        log.read(0, 1, 1, true).expect_err("the file is shorter than the log");
        assert!(log.is_damaged());
    }
}
