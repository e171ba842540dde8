//! Text input of `kontiki produce`: decodes other encodings to UTF-8 and turns CR and CRLF into LF.
//!
//! Malformed input is an error and is never replaced, as `encoding_rs_io` would do. A complete line is never held
//! back to wait for more input.

use std::ffi::CStr;
use std::io::{self, Cursor, Read};

use bytes::{Buf, Bytes};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use super::READ_SIZE;

const REMEDIES: &str = "decompress the input or save it as UTF-8, pass --encoding (e.g. windows-1252, \
                        utf-16le), or pass --raw to send the bytes unchanged";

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

pub(super) struct TextReader<R> {
    input: R,
    decoder: Decoder,
    state: State,
    follows_cr: bool,
    converted: Cursor<Vec<u8>>,
}

enum State {
    Reading,
    Ended,
    /// The input has invalid bytes or NUL. The error is reported after the text that precedes them has been read.
    Malformed,
}

impl<R: Read> TextReader<R> {
    /// A byte order mark in the input overrides `encoding`, which defaults to UTF-8.
    pub(super) fn new(input: R, encoding: Option<&'static Encoding>) -> Self {
        let (decoder, converted) = (encoding.unwrap_or(UTF_8).new_decoder(), Cursor::default());
        Self { input, decoder, state: State::Reading, follows_cr: false, converted }
    }

    /// Decodes the result of one read.
    fn read_more(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; READ_SIZE];
        let size = self.input.read(&mut chunk)?;
        let size_max = self.decoder.max_utf8_buffer_length_without_replacement(size);
        let mut text = vec![0; size_max.expect("a chunk is far smaller than the address space")];
        let (result, _, written) =
            self.decoder.decode_to_utf8_without_replacement(&chunk[..size], &mut text, size == 0);
        // UTF-16 without a mark and binary data can be valid UTF-8.
        let nul = CStr::from_bytes_until_nul(&text[..written]).ok().map(CStr::count_bytes);
        text.truncate(nul.unwrap_or(written));
        if result != DecoderResult::InputEmpty || nul.is_some() {
            self.state = State::Malformed;
        } else if size == 0 {
            self.state = State::Ended;
        }
        Ok(text)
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
            let mut text = match self.state {
                State::Reading => self.read_more()?,
                State::Ended => break,
                State::Malformed => {
                    let name = self.decoder.encoding().name();
                    return Err(io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("it is not valid {name} text; {REMEDIES}"),
                    ));
                }
            };
            self.unify_line_endings(&mut text);
            self.converted = Cursor::new(text);
        }
        self.converted.read(out)
    }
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
        check("\u{fffd}".as_bytes(), None, "\u{fffd}".as_bytes(), None);
    }

    #[test]
    fn undecodable_input_is_an_error_after_the_valid_part() {
        check(b"\xff\xfea\0\n\0b", None, b"a\n", Some("not valid UTF-16LE"));
        check(b"\xfe\xff\0a\0\n\xd8\0\0b", None, b"a\n", Some("not valid UTF-16BE"));
        check(b"a\n\xff\nb\n", Some("utf-8"), b"a\n", Some("not valid UTF-8"));
        check(b"a\ncaf\xe9\n", None, b"a\ncaf", Some("--encoding"));
        check(b"\xff\x00binary\n", None, b"", Some("--raw"));
        check(b"a\0b\0\n\0", None, b"a", Some("utf-16le"));
        check(b"\0a\0b\0\n", None, b"", Some("not valid UTF-8"));
        check(b"\xff\xfe\0\0a\0\0\0", None, b"", Some("save it as UTF-8"));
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
