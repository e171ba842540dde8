//! Reads compressed bodies as a stream, so that looking at a batch takes a window of memory whatever it decompresses to.
//!
//! Snappy is read in both forms that are on the wire: xerial's framing, and one raw block (kafka-protocol.md 3.3). Its
//! blocks can only be decompressed whole; what a block claims to become is compared with its size first.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::GzDecoder;
use zstd::zstd_safe::ResetDirective;

use super::encode::{XERIAL_HEADER, XERIAL_MAGIC_SIZE};
use super::{Compression, Refusal, zstd_memory};

/// Decompressed bytes that are looked at at once.
const WINDOW_SIZE: usize = 64 << 10;

const UNREADABLE: Refusal = Refusal::Invalid("cannot be decompressed");

/// Lets `read` see the decompressed body. What is not read is not decompressed.
pub(super) fn with_body<T>(
    codec: u8,
    bytes: &[u8],
    read: impl FnOnce(&mut dyn BufRead) -> T,
) -> Result<T, Refusal> {
    inspect_body(codec, bytes, read).map(|(result, _)| result)
}

/// Like [`with_body`], and also tells whether the part that was read has framing that only Java's decoders accept:
/// concatenated xerial streams, or a wrong lz4 content checksum.
pub(super) fn inspect_body<T>(
    codec: u8,
    bytes: &[u8],
    read: impl FnOnce(&mut dyn BufRead) -> T,
) -> Result<(T, bool), Refusal> {
    let mut plain = bytes;
    Ok(match Compression::from_codec(codec).ok_or(Refusal::Codec(codec))? {
        Compression::None => (read(&mut plain), false),
        Compression::Gzip => (read(&mut window(GzipReader(GzDecoder::new(bytes)))), false),
        Compression::Snappy => {
            let mut reader = SnappyReader::new(bytes);
            (read(&mut reader), reader.is_concatenated)
        }
        Compression::Lz4 => {
            if !has_independent_blocks(bytes) {
                return Err(UNREADABLE);
            }
            let mut reader = window(Lz4Reader::new(bytes).map_err(|_| UNREADABLE)?);
            (read(&mut reader), reader.get_ref().is_checksum_wrong)
        }
        Compression::Zstd => zstd_memory::with_context(bytes, |context| {
            context.reset(ResetDirective::SessionOnly).map_err(|_| UNREADABLE)?;
            Ok((read(&mut window(zstd::Decoder::with_context(bytes, context))), false))
        })?,
    })
}

/// All of it, unless it is more than `size_max` bytes.
pub fn decompress(
    codec: u8,
    bytes: &[u8],
    size_max: usize,
) -> Result<Cow<'_, [u8]>, Refusal> {
    if codec == Compression::None as u8 {
        return Ok(bytes.into());
    }
    let mut out = Vec::new();
    let result = with_body(codec, bytes, |body| {
        body.take(size_max as u64 + 1).read_to_end(&mut out).map_err(|_| UNREADABLE)
    });
    result??;
    if out.len() > size_max { Err(Refusal::Bomb { limit: size_max }) } else { Ok(out.into()) }
}

fn window<R: Read>(decoder: R) -> BufReader<R> {
    BufReader::with_capacity(WINDOW_SIZE, decoder)
}

/// Java reads no other lz4 frames.
fn has_independent_blocks(frame: &[u8]) -> bool {
    const VERSION_AND_INDEPENDENCE: u8 = 0b1110_0000;
    frame.get(4).is_some_and(|flags| flags & VERSION_AND_INDEPENDENCE == 0b0110_0000)
}

/// Whether an lz4 frame that can be decompressed says where it ends. The decoder takes one that was cut between two blocks
/// for a whole one; Java reads on, and fails.
pub(super) fn is_ended(frame: &[u8]) -> bool {
    split_content_checksum(frame).is_some()
}

/// A complete lz4 frame up to its end mark, and its content checksum, which is empty if it has none.
fn split_content_checksum(frame: &[u8]) -> Option<(&[u8], &[u8])> {
    let flags = frame.get(4).copied().unwrap_or_default();
    let size_of = |flag: u8, size| if flags & flag == 0 { 0 } else { size };
    let (content_size, dictionary) = (size_of(0b1000, 8), size_of(1, 4));
    let (block_checksum, content_checksum) = (size_of(0b1_0000, 4), size_of(0b100, 4));
    // Magic, flags, block size and header checksum.
    let mut rest = frame.get(4 + 1 + 1 + content_size + dictionary + 1..).unwrap_or_default();
    while let Some((size, after)) = rest.split_first_chunk() {
        const IS_UNCOMPRESSED: u32 = 1 << 31;
        match u32::from_le_bytes(*size) & !IS_UNCOMPRESSED {
            0 => {
                return Some((&frame[..frame.len() - after.len()], after.get(..content_checksum)?));
            }
            size => rest = after.get(size as usize + block_checksum..).unwrap_or_default(),
        }
    }
    None
}

/// Tolerates a wrong content checksum, as Java does. The batch's CRC covers the same data.
struct Lz4Reader<'a> {
    /// Receives the checksum in a read of its own, after it has returned all content.
    decoder: lz4::Decoder<io::Chain<&'a [u8], &'a [u8]>>,
    /// Bytes from the checksum on; 0 if there is none.
    trailer_size: usize,
    is_checksum_wrong: bool,
}

impl<'a> Lz4Reader<'a> {
    fn new(frame: &'a [u8]) -> io::Result<Self> {
        let split = split_content_checksum(frame).filter(|(_, checksum)| !checksum.is_empty());
        let blocks_size = split.map_or(frame.len(), |(blocks, _)| blocks.len());
        let (blocks, rest) = frame.split_at(blocks_size);
        let decoder = lz4::Decoder::new(blocks.chain(rest))?;
        Ok(Self { decoder, trailer_size: rest.len(), is_checksum_wrong: false })
    }
}

impl Read for Lz4Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.is_checksum_wrong {
            return Ok(0);
        }
        let result = self.decoder.read(out);
        let (_, trailer) = self.decoder.reader().get_ref();
        self.is_checksum_wrong = result.is_err() && trailer.len() < self.trailer_size;
        if self.is_checksum_wrong { Ok(0) } else { result }
    }
}

/// Reads one member after the other. Bytes that begin no other one end the stream, as in Java: logs hold such batches.
struct GzipReader<'a>(GzDecoder<&'a [u8]>);

impl Read for GzipReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        const MAGIC_AND_DEFLATE: [u8; 3] = [0x1f, 0x8b, 8];
        loop {
            let size = self.0.read(out)?;
            let rest = *self.0.get_ref();
            if size > 0 || out.is_empty() || !rest.starts_with(&MAGIC_AND_DEFLATE) {
                return Ok(size);
            }
            self.0.reset(rest);
        }
    }
}

struct SnappyReader<'a> {
    rest: &'a [u8],
    is_framed: bool,
    is_concatenated: bool,
    /// Of which the first `taken` bytes have been read.
    block: Vec<u8>,
    taken: usize,
}

impl<'a> SnappyReader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        let framed = bytes.get(XERIAL_HEADER.len()..);
        let framed = framed.filter(|_| bytes.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_SIZE]));
        let rest = framed.unwrap_or(bytes);
        Self {
            rest,
            is_framed: framed.is_some(),
            is_concatenated: false,
            block: Vec::new(),
            taken: 0,
        }
    }

    fn next_block(&mut self) -> Option<()> {
        /// Three compressed bytes become 64 at most.
        const RATIO_MAX: usize = 22;
        let mut block = std::mem::take(&mut self.rest);
        if self.is_framed {
            if block.starts_with(&XERIAL_HEADER[..XERIAL_MAGIC_SIZE]) {
                self.rest = block.get(XERIAL_HEADER.len()..)?;
                self.is_concatenated = true;
                return Some(());
            }
            let (size, after) = block.split_first_chunk()?;
            let size = usize::try_from(u32::from_be_bytes(*size)).ok()?;
            (block, self.rest) = after.split_at_checked(size)?;
        }
        let size = snap::raw::decompress_len(block).ok()?;
        if size > block.len().saturating_mul(RATIO_MAX) {
            return None;
        }
        self.taken = 0;
        self.block.resize(size, 0);
        snap::raw::Decoder::new().decompress(block, &mut self.block).ok().map(|_| ())
    }
}

impl BufRead for SnappyReader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.taken == self.block.len() && !self.rest.is_empty() {
            self.next_block().ok_or(io::ErrorKind::InvalidData)?;
        }
        Ok(&self.block[self.taken..])
    }

    fn consume(&mut self, amount: usize) {
        self.taken += amount;
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let size = self.fill_buf()?.read(out)?;
        self.consume(size);
        Ok(size)
    }
}

#[cfg(test)]
#[path = "compression_test.rs"]
mod tests;
