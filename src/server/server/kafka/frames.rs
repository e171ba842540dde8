//! Cuts requests out of a connection's byte stream.
//!
//! A frame is read in place and handed on as a part of the read buffer, so that a record set is not copied between the
//! socket and the log. The buffer is used again once nothing refers to its frames any more, unless one was large. Memory
//! grows with the bytes that came, not with the length that was announced; what is not small waits until there is memory
//! for it. But up to 80 KiB are read ahead while a request is served alone, without taking any: requests that are whole
//! by then wait only if they have a lane. A connection that waits between requests holds no buffer.

use std::io;

use bytes::{Buf, BytesMut};

use super::account::lane_of;
use crate::net::{Stream, read_pooled};
use crate::protocol::kafka::Api;
use crate::server::memory::work::{Lane, WorkMemory};
use crate::server::memory::{FREE_SIZE, Share, SharedMemory};

/// Bytes before a frame: its length.
const PREFIX: usize = 4;

/// Room for small requests, and how much of the next one may be read with the end of this one.
const READ_SIZE: usize = FREE_SIZE;

/// A larger frame gets so much room at first, then as much again as it has filled.
const GROW_SIZE: usize = 2 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("a request of {size} bytes is over socket.request.max.bytes={limit}")]
    TooLarge { size: i32, limit: usize },
    #[error("invalid request size {0}")]
    Negative(i32),
}

#[derive(Debug)]
pub(super) struct Frames {
    buffer: BytesMut,
    size_max: usize,
    pub(super) memory: SharedMemory,
    /// For the frame that has begun.
    share: Share,
}

impl Frames {
    /// `first` was read already.
    pub(super) fn new(size_max: usize, memory: SharedMemory, first: &[u8]) -> Self {
        Self { buffer: BytesMut::from(first), size_max, memory, share: None }
    }

    /// The next request, without its length, if all of it is here. Its share of the memory is kept as long as its frame.
    pub(super) fn next(&mut self) -> Result<Option<(BytesMut, Share)>, FrameError> {
        match self.wanted()? {
            Some(size) if self.buffer.len() >= PREFIX + size => {
                self.buffer.advance(PREFIX);
                let frame = self.buffer.split_to(size);
                if !self.memory.may_keep(size) {
                    // The start of the next one: reads end soon after a large frame.
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                Ok(Some((frame, self.share.take())))
            }
            _ => Ok(None),
        }
    }

    /// The valid size of the next request, and as much of it as has arrived.
    pub(super) fn peek(&self) -> Option<(usize, &[u8])> {
        let size = self.wanted().ok()??;
        Some((size, &self.buffer[PREFIX..self.buffer.len().min(PREFIX + size)]))
    }

    /// False if the next request has to wait for memory in its lane; see [`Self::admit`].
    pub(super) fn try_admit(&mut self) -> bool {
        let Some((lane, size)) = self.unadmitted() else { return true };
        self.share = self.memory.work.try_take_frame(lane, size);
        self.share.is_some()
    }

    pub(super) async fn admit(&mut self) {
        if let Some((lane, size)) = self.unadmitted() {
            self.share = Some(self.memory.work.take_frame(lane, size).await);
        }
    }

    /// The lane and size of the next request, if it needs memory there and has none yet.
    fn unadmitted(&self) -> Option<(Lane, usize)> {
        let (size, head) = self.peek()?;
        if self.share.is_some() || !WorkMemory::admits_frame(size) {
            return None;
        }
        Some((lane_of(Api::from_key(i16::from_be_bytes(*head.first_chunk()?))?)?, size))
    }

    pub(super) fn holds_memory(&self) -> bool {
        self.share.is_some()
    }

    /// Whether a part of a request is here.
    pub(super) fn is_partial(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// How many bytes of requests that nobody took yet are here.
    pub(super) fn waiting(&self) -> usize {
        self.buffer.len()
    }

    /// Waits for bytes and takes them; 0 means that there will be none. Dropping the future loses nothing.
    pub(super) async fn fill(&mut self, stream: &mut Stream) -> io::Result<usize> {
        // The API key tells which memory the request takes.
        if self.buffer.len() < PREFIX + size_of::<i16>() {
            return self.fill_ahead(stream).await;
        }
        // Memory is taken only once the rest of the frame begins to arrive.
        stream.readable().await?;
        if self.share.is_none()
            && let Some(size) = self.wanted().ok().flatten()
        {
            self.share = self.memory.take(size).await;
        }
        let room = self.make_room();
        read_pooled(stream, &mut self.buffer, room).await
    }

    /// The same for requests that are not served yet: a little at a time, for which no memory is taken. A request that has
    /// only begun would keep it from all others for as long as it waits.
    pub(super) async fn fill_ahead(&mut self, stream: &mut Stream) -> io::Result<usize> {
        read_pooled(stream, &mut self.buffer, READ_SIZE).await
    }

    /// The length of the frame that has begun.
    fn wanted(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX>() else { return Ok(None) };
        let size = i32::from_be_bytes(*prefix);
        match usize::try_from(size) {
            Ok(size) if size <= self.size_max => Ok(Some(size)),
            Ok(_) => Err(FrameError::TooLarge { size, limit: self.size_max }),
            Err(_) => Err(FrameError::Negative(size)),
        }
    }

    fn make_room(&mut self) -> usize {
        let here = self.buffer.len();
        let wanted = self.wanted().ok().flatten().map_or(0, |size| PREFIX + size);
        let missing = wanted.saturating_sub(here);
        let room = if missing <= READ_SIZE { READ_SIZE } else { missing.min(here.max(GROW_SIZE)) };
        self.buffer.reserve(room);
        room
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;

    use super::*;

    fn memory() -> SharedMemory {
        SharedMemory::new(1 << 20)
    }

    fn whole(frame: &str) -> Result<Option<BytesMut>, FrameError> {
        Ok(Some(BytesMut::from(frame)))
    }

    fn next(frames: &mut Frames) -> Result<Option<BytesMut>, FrameError> {
        Ok(frames.next()?.map(|(frame, _)| frame))
    }

    #[test]
    fn frames_come_out_whole_and_in_order() {
        let mut frames = Frames::new(100, memory(), &[0, 0]);
        assert_eq!(next(&mut frames), Ok(None));
        frames.buffer.extend_from_slice(&[0, 3, b'a', b'b', b'c', 0, 0, 0, 0, 0, 0, 0, 2, b'd']);
        assert_eq!(next(&mut frames), whole("abc"));
        assert_eq!(next(&mut frames), whole(""));
        assert_eq!(next(&mut frames), Ok(None));
        assert!(frames.is_partial());
        frames.buffer.extend_from_slice(b"e");
        assert_eq!(next(&mut frames), whole("de"));
        assert!(!frames.is_partial());
    }

    #[test]
    fn lengths_are_refused_before_there_is_room_for_them() {
        let mut frames = Frames::new(100, memory(), &[0, 0, 0, 101]);
        assert_eq!(next(&mut frames), Err(FrameError::TooLarge { size: 101, limit: 100 }));
        let mut frames = Frames::new(100, memory(), &[0x80, 0, 0, 0]);
        assert_eq!(next(&mut frames), Err(FrameError::Negative(i32::MIN)));
        // What was announced is not what is reserved.
        let mut frames = Frames::new(1 << 30, memory(), &[0x3f, 0, 0, 0]);
        assert_eq!(frames.make_room(), GROW_SIZE);
        assert!(frames.buffer.capacity() < 2 * GROW_SIZE, "{}", frames.buffer.capacity());
    }

    #[test]
    fn the_buffer_is_used_again() {
        let mut frames = Frames::new(1 << 20, memory(), &[]);
        frames.buffer.reserve(64 << 10);
        let room = frames.buffer.spare_capacity_mut().as_ptr_range();
        for size in [60_000, 1000, 30_000, 1000, 1000, 60_000] {
            // As `fill` does: the prefix first, then room for the rest.
            frames.make_room();
            frames.buffer.put_u32(size);
            frames.make_room();
            frames.buffer.put_bytes(7, size as usize);
            assert!(room.contains(&frames.buffer.as_ptr().cast()), "{size}");
            drop(frames.next().expect("valid").expect("whole"));
        }
    }

    #[test]
    fn the_room_of_a_large_frame_is_given_back() {
        let mut frames = Frames::new(2 << 20, SharedMemory::new(1 << 30), &[]);
        frames.buffer.put_u32(2 << 20);
        frames.buffer.put_bytes(7, 2 << 20);
        // The next one has begun.
        frames.buffer.put_bytes(0, 3);
        drop(frames.next().expect("valid").expect("whole"));
        frames.make_room();
        assert!(frames.buffer.capacity() < 1 << 20, "{}", frames.buffer.capacity());
        assert_eq!(frames.waiting(), 3);
    }
}
