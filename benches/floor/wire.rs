//! Frames over loopback TCP. A frame is a header of three words (size, partition, operation) and a payload.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;

use crate::system::Epoll;

/// The size of a frame header. A frame without a payload is an acknowledgement, or a consumer's next fetch.
pub(crate) const HEADER: usize = 24;

pub(crate) fn header(frame: &[u8]) -> [usize; 3] {
    std::array::from_fn(|word| usize::from_ne_bytes(frame.as_chunks().0[word]))
}

/// The complete frames at the start of `bytes`.
pub(crate) fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let [size, ..] = header(bytes.get(..HEADER)?);
        bytes.split_off(..size.max(HEADER))
    })
}

pub(crate) fn pair(listener: &TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    let near = TcpStream::connect(listener.local_addr()?)?;
    let far = listener.accept()?.0;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

/// A thread's connections. Output is gathered into one write per connection.
pub(crate) struct Links {
    pub(crate) epoll: Epoll,
    sockets: Vec<TcpStream>,
    partial: Vec<Vec<u8>>,
    output: Vec<Vec<u8>>,
    unsent: Vec<usize>,
}

impl Links {
    pub(crate) fn new(sockets: Vec<TcpStream>) -> io::Result<Self> {
        let epoll = Epoll::new(sockets.iter().map(AsRawFd::as_raw_fd))?;
        let output = vec![Vec::new(); sockets.len()];
        Ok(Self { epoll, sockets, partial: output.clone(), output, unsent: Vec::new() })
    }

    /// Reads once and returns the complete frames, or `None` if the connection is closed.
    pub(crate) fn read<'a>(
        &mut self,
        link: usize,
        buffer: &'a mut [u8],
    ) -> io::Result<Option<&'a [u8]>> {
        let partial = &mut self.partial[link];
        buffer[..partial.len()].copy_from_slice(partial);
        let count = self.sockets[link].read(&mut buffer[partial.len()..])?;
        let bytes = &buffer[..partial.len() + count];
        let (complete, rest) = bytes.split_at(frames(bytes).map(<[u8]>::len).sum());
        rest.clone_into(partial);
        Ok((count > 0).then_some(complete))
    }

    pub(crate) fn send(&mut self, link: usize, bytes: &[u8]) {
        if self.output[link].is_empty() {
            self.unsent.push(link);
        }
        self.output[link].extend_from_slice(bytes);
    }

    pub(crate) fn acknowledge(&mut self, link: usize, operation: usize) {
        self.send(link, [HEADER, 0, operation].map(usize::to_ne_bytes).as_flattened());
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        for link in self.unsent.drain(..) {
            self.sockets[link].write_all(&self.output[link])?;
            self.output[link].clear();
        }
        Ok(())
    }
}
