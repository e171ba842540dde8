//! Keys and values of records in internal topics: a version as two bytes, then the fields as messages have them.

use bytes::BytesMut;

use super::reader::{Error, Reader};
use super::wire::Wire;
use super::writer::Writer;

/// A key or value of this version.
pub fn encode_stored(version: i16, flexible: bool, value: &impl Wire) -> Result<Vec<u8>, Error> {
    let mut writer = Writer::new(version, flexible);
    version.write(&mut writer);
    value.write(&mut writer);
    Ok(writer.finish()?.bytes)
}

/// Reads the version, and with it the rest; `is_flexible` is `None` for a version that is not known.
pub fn decode_stored<T: Wire>(
    bytes: &[u8],
    is_flexible: impl FnOnce(i16) -> Option<bool>,
) -> Result<T, Error> {
    let mut reader = Reader::of_stored(BytesMut::from(bytes));
    let version = i16::read(&mut reader)?;
    let flexible = is_flexible(version).ok_or(Error::Version(version))?;
    reader.set_version(version, flexible);
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}
