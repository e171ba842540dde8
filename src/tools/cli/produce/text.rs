//! Text input of `kontiki produce`: decodes other encodings to UTF-8 and turns CR and CRLF into LF.
//!
//! Input without a byte order mark or a named encoding is not decoded, so bytes that are not UTF-8 pass unchanged.
//! A complete line is never held back to wait for more input.

use std::io::{self, Cursor, Read};

use bytes::{Buf, Bytes};
use encoding_rs::{Decoder, DecoderResult, Encoding};

use super::READ_SIZE;

/// Bytes needed to recognise an encoding.
const PREFIX_SIZE: usize = 4;

pub(super) fn parse_encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("unknown encoding; examples are utf-8, utf-16le, windows-1252 and shift_jis")
}

/// Removes a UTF-8 byte order mark from the start of `line`. Concatenated files have such marks on later lines
/// too.
pub(super) fn strip_byte_order_mark(line: &mut Bytes) {
    const MARK: &[u8] = "\u{feff}".as_bytes();
    if line.starts_with(MARK) {
        line.advance(MARK.len());
    }
}

pub(super) fn is_blank(line: &[u8]) -> bool {
    line.iter().all(u8::is_ascii_whitespace)
}

pub(super) fn is_text(line: &[u8]) -> bool {
    str::from_utf8(line).is_ok() && !line.contains(&0)
}

pub(super) struct TextReader<R> {
    input: R,
    /// The encoding named by `--encoding`. A byte order mark in the input overrides it.
    encoding: Option<&'static Encoding>,
    decoder: Option<Decoder>,
    state: State,
    follows_cr: bool,
    converted: Cursor<Vec<u8>>,
}

enum State {
    Start,
    Reading,
    Ended,
    /// The input is invalid in this encoding. The error is reported after the text that precedes the invalid bytes
    /// has been read.
    Malformed(&'static Encoding),
}

impl<R: Read> TextReader<R> {
    pub(super) fn new(input: R, encoding: Option<&'static Encoding>) -> Self {
        let converted = Cursor::default();
        Self { input, encoding, decoder: None, state: State::Start, follows_cr: false, converted }
    }

    /// Appends the result of one read to `chunk`.
    fn read_more(&mut self, chunk: &mut Vec<u8>) -> io::Result<()> {
        let kept = chunk.len();
        chunk.resize(kept + READ_SIZE, 0);
        let size = loop {
            match self.input.read(&mut chunk[kept..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result?,
            }
        };
        chunk.truncate(kept + size);
        self.state = if size == 0 { State::Ended } else { State::Reading };
        Ok(())
    }

    /// Reads the first bytes into `chunk`, without a byte order mark, and chooses the decoder.
    fn start(&mut self, chunk: &mut Vec<u8>) -> io::Result<()> {
        while chunk.len() < PREFIX_SIZE
            && !chunk.iter().any(|byte| matches!(byte, b'\n' | b'\r'))
            && !matches!(self.state, State::Ended)
        {
            self.read_more(chunk)?;
        }
        let (encoding, mark_size) = detect(chunk, self.encoding)?;
        chunk.drain(..mark_size);
        self.decoder = encoding.map(Encoding::new_decoder_without_bom_handling);
        Ok(())
    }

    fn decode(&mut self, chunk: Vec<u8>) -> Vec<u8> {
        let Some(decoder) = &mut self.decoder else { return chunk };
        let size_max = decoder.max_utf8_buffer_length_without_replacement(chunk.len());
        let mut text = vec![0; size_max.expect("a chunk is far smaller than the address space")];
        let is_last = matches!(self.state, State::Ended);
        let (result, _, size) =
            decoder.decode_to_utf8_without_replacement(&chunk, &mut text, is_last);
        if result != DecoderResult::InputEmpty {
            self.state = State::Malformed(decoder.encoding());
        }
        text.truncate(size);
        text
    }

    fn unify_line_endings(&mut self, text: &mut Vec<u8>) {
        if !self.follows_cr && !text.contains(&b'\r') {
            return;
        }
        text.retain_mut(|byte| {
            let completes_crlf = self.follows_cr && *byte == b'\n';
            self.follows_cr = *byte == b'\r';
            if self.follows_cr {
                *byte = b'\n';
            }
            !completes_crlf
        });
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while !self.converted.has_remaining() {
            let mut chunk = std::mem::take(&mut self.converted).into_inner();
            chunk.clear();
            match self.state {
                State::Start => self.start(&mut chunk)?,
                State::Reading => self.read_more(&mut chunk)?,
                State::Ended => break,
                State::Malformed(encoding) => {
                    let name = encoding.name();
                    return Err(invalid(&format!("it is not valid {name}; check the encoding")));
                }
            }
            let mut text = self.decode(chunk);
            self.unify_line_endings(&mut text);
            self.converted = Cursor::new(text);
        }
        self.converted.read(out)
    }
}

/// Detects the input's encoding from its first bytes. Returns the encoding to decode from, if any, and the size of
/// the byte order mark.
fn detect(
    prefix: &[u8],
    named: Option<&'static Encoding>,
) -> io::Result<(Option<&'static Encoding>, usize)> {
    if let Some((format, command)) = compression(prefix) {
        return Err(invalid(&format!(
            "the input is {format}-compressed; pipe in the output of `{command} FILE`"
        )));
    }
    if let [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] = prefix {
        return Err(invalid("the input is UTF-32; convert it with `iconv -f UTF-32 -t UTF-8`"));
    }
    if let Some((encoding, mark_size)) = Encoding::for_bom(prefix) {
        return Ok((Some(encoding), mark_size));
    }
    let is_ascii = |byte: u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let guess = match *prefix {
        [a, 0, b, 0, ..] if named.is_none() && is_ascii(a) && is_ascii(b) => "utf-16le",
        [0, a, 0, b, ..] if named.is_none() && is_ascii(a) && is_ascii(b) => "utf-16be",
        _ => return Ok((named, 0)),
    };
    let problem = "the input looks like UTF-16 without a byte order mark";
    Err(invalid(&format!("{problem}; pass --encoding {guess}")))
}

/// Recognises compressed input by its magic number. Returns the name of the format and a command that decompresses
/// it.
fn compression(prefix: &[u8]) -> Option<(&'static str, &'static str)> {
    match prefix {
        [0x1f, 0x8b, 8, ..] => Some(("gzip", "gzip -dc")),
        [b'P', b'K', 3, 4, ..] => Some(("zip", "unzip -p")),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(("zstd", "zstd -dc")),
        [0xfd, b'7', b'z', b'X', ..] => Some(("xz", "xz -dc")),
        [4, 0x22, 0x4d, 0x18, ..] => Some(("lz4", "lz4 -dc")),
        [b'B', b'Z', b'h', _, rest @ ..] if rest.starts_with(b"1AY&SY") => {
            Some(("bzip2", "bzip2 -dc"))
        }
        _ => None,
    }
}

fn invalid(problem: &str) -> io::Error {
    let message = format!("{problem}, or pass --raw to send the bytes unchanged");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test reader that returns one of the iterator's byte slices per `read` call.
    struct Pieces<I>(I);

    impl<'a, I: Iterator<Item = &'a [u8]>> Read for Pieces<I> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            self.0.next().unwrap_or_default().read(out)
        }
    }

    fn check(input: &[u8], encoding: Option<&str>, expected: &[u8], problem: Option<&str>) {
        let encoding = encoding.map(|name| parse_encoding(name).unwrap());
        for size in [1, 2, 3, 5, 100] {
            let mut text = Vec::new();
            let read = TextReader::new(Pieces(input.chunks(size)), encoding).read_to_end(&mut text);
            assert_eq!(text, expected, "{input:?} in reads of {size}");
            match problem {
                Some(problem) => assert!(read.unwrap_err().to_string().contains(problem)),
                None => assert_eq!(read.unwrap(), expected.len()),
            }
        }
    }

    #[test]
    fn every_line_ending_becomes_one_line_feed() {
        check(b"a\r\nb\rc\n\r\n\r\rd", None, b"a\nb\nc\n\n\n\nd", None);
        check(b"\xff\x00binary\n", None, b"\xff\x00binary\n", None);
        check(b"", None, b"", None);
    }

    #[test]
    fn marked_and_named_encodings_are_decoded() {
        // In UTF-16, U+0D0A consists of the bytes of CR and LF.
        let (text, expected) = ("\u{feff}é\u{d0a}\r\n😀", "é\u{d0a}\n😀".as_bytes());
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        check(text.as_bytes(), None, expected, None);
        check(&little, None, expected, None);
        check(&big, Some("utf-16"), expected, None);
        check(&big[2..], Some("utf-16be"), expected, None);
        check(b"\x80\xe9\r\n", Some("windows-1252"), "€é\n".as_bytes(), None);
        check(b"\xef\xbb\xbf", None, b"", None);
    }

    #[test]
    fn undecodable_input_is_an_error_after_the_valid_part() {
        check(b"\xff\xfea\0\n\0b", None, b"a\n", Some("not valid UTF-16LE"));
        check(b"\xfe\xff\0a\0\n\xd8\0\0b", None, b"a\n", Some("not valid UTF-16BE"));
        check(b"a\n\xff\nb\n", Some("utf-8"), b"a\n", Some("not valid UTF-8"));
        check(b"a\0b\0\n\0", None, b"", Some("--encoding utf-16le"));
        check(b"\0a\0b\0\n", None, b"", Some("--encoding utf-16be"));
        check(b"\xff\xfe\0\0a\0\0\0", None, b"", Some("UTF-32"));
    }

    #[test]
    fn a_short_line_does_not_wait_for_more_input() {
        for line in [b"a\n", b"a\r"] {
            let mut pieces = [&line[..], b"later"].into_iter();
            let size = TextReader::new(Pieces(&mut pieces), None).read(&mut [0; 16]).unwrap();
            assert_eq!((size, pieces.len()), (2, 1));
        }
    }
}
