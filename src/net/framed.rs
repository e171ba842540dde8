//! Frames on a socket.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::read_pooled;
use super::stream::{ReadHalf, Stream, WriteHalf};
use crate::codec;
use crate::protocol::native::{FRAME_HEADER_SIZE, Frame, FrameHeader, Kind};

/// Takes a connected socket apart into its two directions.
pub fn split(stream: TcpStream, frame_size_max: usize) -> (FrameReader, FrameWriter) {
    Stream::from(stream).into_frames(frame_size_max)
}

impl Stream {
    pub fn into_frames(self, frame_size_max: usize) -> (FrameReader, FrameWriter) {
        let (read, write) = self.into_split();
        (FrameReader::new(read, frame_size_max), FrameWriter { socket: write })
    }
}

/// Hands a connection to the current runtime, so that its readiness is polled there. Nothing that was read is lost.
pub fn rehome(reader: FrameReader, writer: FrameWriter) -> io::Result<(FrameReader, FrameWriter)> {
    #[cfg(feature = "simulation")]
    if matches!(reader.socket, Stream::Memory(_)) {
        return Ok((reader, writer));
    }
    let FrameReader { socket, buffer, frame_size_max } = reader;
    let (read, write) = Stream::reunite(socket, writer.socket)?.rehome()?.into_split();
    let reader = FrameReader { socket: read, buffer, frame_size_max };
    Ok((reader, FrameWriter { socket: write }))
}

/// Reads whole frames. What is read past the end of one is kept for the next.
#[derive(Debug)]
pub struct FrameReader {
    socket: ReadHalf,
    buffer: BytesMut,
    frame_size_max: usize,
}

/// How much is asked for when no more is known to come.
const READ_SIZE: usize = 16 << 10;

impl FrameReader {
    pub(super) fn new(socket: ReadHalf, frame_size_max: usize) -> Self {
        Self { socket, buffer: BytesMut::new(), frame_size_max }
    }

    /// To look at its options.
    #[cfg(test)]
    pub(super) fn socket(&self) -> &TcpStream {
        let Stream::Plain(socket) = &self.socket else { panic!("not a plain socket") };
        socket.as_ref()
    }

    /// A second handle of the connection, with which another task can shut it down.
    pub fn duplicate_socket(&self) -> io::Result<socket2::Socket> {
        match &self.socket {
            Stream::Plain(socket) => socket2::SockRef::from(socket.as_ref()).try_clone(),
            Stream::Tls(session) => session.duplicate_socket(),
            #[cfg(feature = "simulation")]
            Stream::Memory(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Bytes that were received but not yet returned as a frame.
    pub(super) fn buffered(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Grows while a frame arrives.
    pub fn buffered_size(&self) -> usize {
        self.buffer.len()
    }

    /// Applies to the frames that come.
    pub(super) fn limit_frames(&mut self, frame_size_max: usize) {
        self.frame_size_max = frame_size_max;
    }

    /// The next frame; `None` when the other side closed between two frames.
    ///
    /// Cancel safe: bytes that were read stay in the buffer. A malformed header is `InvalidData`; the connection is of
    /// no more use then. The buffer is reused once the frames before are dropped.
    pub async fn read_frame(&mut self) -> io::Result<Option<Frame>> {
        let Some(header) = self.read_header().await? else { return Ok(None) };
        let size = frame_size(&header);
        while self.buffer.len() < size {
            self.buffer.reserve((size - self.buffer.len()).max(READ_SIZE));
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        self.buffer.advance(FRAME_HEADER_SIZE);
        let body = self.buffer.split_to(header.body_size).freeze();
        let payload = self.buffer.split_to(header.payload_size).freeze();
        Ok(Some(Frame { kind: header.kind, request_id: header.request_id, body, payload }))
    }

    /// Whether [`FrameReader::read_frame`] has a whole frame without reading.
    pub fn has_frame(&self) -> bool {
        let length = self.buffer.split_first_chunk();
        length.is_some_and(|(length, rest)| rest.len() >= u32::from_be_bytes(*length) as usize)
    }

    /// Waits for the first bytes of a frame or the end of the stream, without holding a buffer. Cancel safe.
    pub async fn wait_idle(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            read_pooled(&mut self.socket, &mut self.buffer, READ_SIZE).await?;
        }
        Ok(())
    }

    /// Gives the memory back that large frames took. What has come of the next one is kept.
    pub fn release(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// The kind of the next frame, which stays unread.
    pub(super) async fn next_kind(&mut self) -> io::Result<Kind> {
        Ok(self.read_header().await?.ok_or(io::ErrorKind::UnexpectedEof)?.kind)
    }

    /// The header stays in the buffer.
    pub async fn read_header(&mut self) -> io::Result<Option<FrameHeader>> {
        while self.buffer.len() < FRAME_HEADER_SIZE {
            self.buffer.reserve(READ_SIZE);
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                if self.buffer.is_empty() {
                    return Ok(None);
                }
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let bytes = self.buffer[..FRAME_HEADER_SIZE].try_into().expect("checked above");
        FrameHeader::decode(bytes, self.frame_size_max).map(Some).map_err(invalid_data)
    }
}

fn frame_size(header: &FrameHeader) -> usize {
    FRAME_HEADER_SIZE + header.body_size + header.payload_size
}

fn invalid_data(error: codec::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Writes whole frames. Not cancel safe: owned by one task that does not drop a write half way.
#[derive(Debug)]
pub struct FrameWriter {
    pub(super) socket: WriteHalf,
}

impl FrameWriter {
    /// Head and payload leave in one vectored write where the kernel takes them.
    pub async fn write_frame(&mut self, frame: &Frame) -> io::Result<()> {
        let head: Bytes = frame.encode_head().freeze();
        self.socket.write_all_buf(&mut head.chain(frame.payload.clone())).await?;
        self.socket.flush().await
    }

    /// A frame in two parts, in one vectored write where the kernel takes it.
    pub async fn write_parts(&mut self, head: &[u8], payload: &[u8]) -> io::Result<()> {
        self.write_chain(Buf::chain(head, payload)).await
    }

    /// As [`FrameWriter::write_parts`], with any number of parts.
    pub async fn write_chain(&mut self, mut parts: impl Buf) -> io::Result<()> {
        self.socket.write_all_buf(&mut parts).await?;
        self.socket.flush().await
    }

    /// Bytes that are a frame already, or part of one.
    pub async fn write_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.send(bytes).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_room_of_a_large_frame_is_given_back() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let stream = TcpStream::connect(address).await.expect("it listens");
        let (mut reader, _writer) = split(stream, 2 << 20);
        let (body, payload) = (Bytes::new(), vec![7; 1 << 20].into());
        let frame = Frame { kind: Kind::ClientProduce, request_id: 1, body, payload };
        reader.buffer.extend_from_slice(&frame.encode_head());
        reader.buffer.extend_from_slice(&frame.payload);
        // The next one has begun.
        reader.buffer.extend_from_slice(&[0; 3]);
        let read = reader.read_frame().await.expect("valid").expect("whole");
        reader.release();
        drop(read);
        reader.buffer.reserve(READ_SIZE);
        assert_eq!(reader.buffer[..], [0; 3]);
        assert!(reader.buffer.capacity() < 1 << 20, "{}", reader.buffer.capacity());
    }
}
