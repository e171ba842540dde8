//! Reading: a cursor over one frame that checks every length before it acts on it.

use bytes::{Buf, BytesMut};

use super::text::Text;

/// Most array elements in one message. An element may take one byte on the wire and much more in memory.
pub const ELEMENTS_MAX: usize = 500_000;

/// The longest string of classic versions, and so of all: what came in one version is answered and stored in others.
pub const STRING_SIZE_MAX: usize = 0x7fff;

/// Why a frame is not the message it claims to be. It came from a network, so this is an answer, not a bug.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected {wanted} bytes, but only {left} remain")]
    Truncated { wanted: usize, left: usize },
    #[error("invalid length {0}")]
    Length(i64),
    #[error("null in a non-nullable field")]
    Null,
    #[error("a variable-length integer is longer than five bytes")]
    Varint,
    #[error("more than {ELEMENTS_MAX} array elements")]
    TooManyElements,
    #[error("{0} trailing bytes")]
    Trailing(usize),
    #[error("unknown version {0}")]
    Version(i16),
    #[error("invalid field value {0}")]
    Value(i64),
    #[error("a string of {0} bytes does not fit this version")]
    StringTooLong(usize),
}

/// The bytes of a frame that were not read yet, and the version to read them in.
///
/// Strings and record sets are split off the frame, not copied; record sets stay mutable, because the log patches
/// their offsets in place.
#[derive(Debug)]
pub struct Reader {
    bytes: BytesMut,
    pub(super) version: i16,
    pub(super) flexible: bool,
    elements_left: usize,
}

impl Reader {
    pub fn new(bytes: BytesMut) -> Self {
        Self { bytes, version: 0, flexible: false, elements_left: ELEMENTS_MAX }
    }

    /// Of what was written here: its size bounds its elements. It may have more than any message, having been made of
    /// several.
    pub(super) fn of_stored(bytes: BytesMut) -> Self {
        Self { elements_left: usize::MAX, ..Self::new(bytes) }
    }

    /// From here on, reads as this version does.
    pub fn set_version(&mut self, version: i16, flexible: bool) {
        self.version = version;
        self.flexible = flexible;
    }

    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Array elements that were read from a message.
    pub fn elements(&self) -> usize {
        ELEMENTS_MAX.saturating_sub(self.elements_left)
    }

    /// Whatever was not read must be nothing.
    pub fn finish(self) -> Result<(), Error> {
        if self.bytes.is_empty() { Ok(()) } else { Err(Error::Trailing(self.bytes.len())) }
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let left = self.bytes.len();
        let array = *self.bytes.first_chunk::<N>().ok_or(Error::Truncated { wanted: N, left })?;
        self.bytes.advance(N);
        Ok(array)
    }

    pub(super) fn take(&mut self, size: usize) -> Result<BytesMut, Error> {
        let left = self.bytes.len();
        if size > left {
            return Err(Error::Truncated { wanted: size, left });
        }
        Ok(self.bytes.split_to(size))
    }

    pub(super) fn varint(&mut self) -> Result<u32, Error> {
        let mut value = 0_u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && bits > 0x0f {
                return Err(Error::Varint);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(Error::Varint)
    }

    /// A length of bytes or of elements; `None` is null.
    pub(super) fn length(&mut self) -> Result<Option<usize>, Error> {
        if self.flexible {
            return Ok(self.varint()?.checked_sub(1).map(|length| length as usize));
        }
        Self::classic(i64::from(i32::from_be_bytes(self.array()?)))
    }

    /// A length of a string: two bytes in classic versions.
    pub(super) fn string_length(&mut self) -> Result<Option<usize>, Error> {
        if self.flexible { self.length() } else { self.classic_string_length() }
    }

    /// Headers keep this one in every version.
    pub(super) fn classic_string_length(&mut self) -> Result<Option<usize>, Error> {
        Self::classic(i64::from(i16::from_be_bytes(self.array()?)))
    }

    fn classic(length: i64) -> Result<Option<usize>, Error> {
        match length {
            -1 => Ok(None),
            0.. => usize::try_from(length).map(Some).map_err(|_| Error::Length(length)),
            _ => Err(Error::Length(length)),
        }
    }

    pub(super) fn text(&mut self, length: usize) -> Result<Text, Error> {
        let fits = |size| {
            if size > STRING_SIZE_MAX { Err(Error::StringTooLong(size)) } else { Ok(()) }
        };
        fits(length)?;
        let text = Text::from_utf8_lossy(self.take(length)?.freeze());
        // What is not UTF-8 has grown.
        fits(text.len())?;
        Ok(text)
    }

    /// Admits an array of this many elements, each of which takes a byte at least.
    pub(super) fn admit_elements(&mut self, count: usize) -> Result<(), Error> {
        let left = self.bytes.len();
        if count > left {
            return Err(Error::Truncated { wanted: count, left });
        }
        self.elements_left = self.elements_left.checked_sub(count).ok_or(Error::TooManyElements)?;
        Ok(())
    }

    /// Hands each tagged field to `read`, which says whether it knew the tag; unknown ones are skipped.
    pub(super) fn tagged_fields(
        &mut self,
        read: &mut dyn FnMut(u32, &mut Self) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let size = self.varint()? as usize;
            let rest = self.take(size).map(|field| std::mem::replace(&mut self.bytes, field))?;
            let known = read(tag, self);
            let unread = std::mem::replace(&mut self.bytes, rest);
            if known? && !unread.is_empty() {
                return Err(Error::Trailing(unread.len()));
            }
        }
        Ok(())
    }

    pub(super) fn skip_tagged_fields(&mut self) -> Result<(), Error> {
        self.tagged_fields(&mut |_, _| Ok(false))
    }
}

#[cfg(test)]
mod tests {
    use super::super::stored::{decode_stored, encode_stored};
    use super::*;

    #[test]
    fn what_was_stored_may_have_more_elements_than_a_message() {
        let many = vec![7_i32; ELEMENTS_MAX + 1];
        let bytes = encode_stored(0, true, &many).expect("they could be written");
        let read: Result<Vec<i32>, Error> = decode_stored(&bytes, |_| Some(true));
        assert_eq!(read.map(|read| read.len()), Ok(many.len()));
    }

    #[test]
    fn flexible_versions_take_no_longer_strings_than_classic_ones() {
        for size in [0x7fff, 0x8000] {
            let text = Text::from("x".repeat(size));
            let bytes = encode_stored(0, true, &text).expect("they could be written");
            let fits = encode_stored(0, false, &text).is_ok();
            let expected = if fits { Ok(text) } else { Err(Error::StringTooLong(size)) };
            let read: Result<Text, Error> = decode_stored(&bytes, |_| Some(true));
            assert_eq!(read, expected);
        }
    }

    #[test]
    fn what_is_not_utf_8_is_replaced_as_in_java() {
        let read = |size: u16| -> Result<Text, Error> {
            let version = [0, 0];
            let bytes = [&version[..], &size.to_be_bytes(), &vec![0xff; size.into()]].concat();
            decode_stored(&bytes, |_| Some(false))
        };
        assert_eq!(read(2), Ok("\u{fffd}\u{fffd}".into()));
        // It could not be written any more.
        assert_eq!(read(0x4000), Err(Error::StringTooLong(3 * 0x4000)));
        // It is not even looked at.
        let long = Reader::new(BytesMut::from(&[0xff; 0x8000][..])).text(0x8000);
        assert_eq!(long, Err(Error::StringTooLong(0x8000)));
    }
}
