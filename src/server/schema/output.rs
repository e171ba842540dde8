//! Writes compact JSON of bounded size, with keys in the order given.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use super::limits::JSON_SIZE_MAX;
use super::{Error, Result};

#[derive(Debug, Default)]
pub(super) struct Output(Vec<u8>);

impl Output {
    pub(super) fn raw(&mut self, text: &str) -> Result<()> {
        self.write_all(text.as_bytes()).map_err(Error::invalid)
    }

    pub(super) fn value(&mut self, value: &(impl Serialize + ?Sized)) -> Result<()> {
        serde_json::to_writer(self, value).map_err(Error::invalid)
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Result<()> {
        self.value(&STANDARD.encode(bytes))
    }

    /// Writes a float. NaN and the infinities, which JSON has no numbers for, are written as
    /// strings, as in Protobuf's JSON mapping.
    pub(super) fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<()> {
        let wide: f64 = number.into();
        match wide {
            f64::INFINITY => self.value("Infinity"),
            f64::NEG_INFINITY => self.value("-Infinity"),
            _ if wide.is_nan() => self.value("NaN"),
            _ => self.value(&number),
        }
    }

    /// Writes `key` as the next member name of the JSON object being written, after a comma if
    /// needed.
    pub(super) fn key(&mut self, key: &str) -> Result<&mut Self> {
        self.item()?.value(key)?;
        self.raw(":")?;
        Ok(self)
    }

    /// Starts the next item of the JSON array being written, by writing a comma if needed.
    pub(super) fn item(&mut self) -> Result<&mut Self> {
        if !matches!(self.0.last(), Some(b'[' | b'{')) {
            self.raw(",")?;
        }
        Ok(self)
    }

    pub(super) fn size(&self) -> usize {
        self.0.len()
    }

    pub(super) fn since(&self, start: usize) -> &[u8] {
        &self.0[start..]
    }

    pub(super) fn truncate(&mut self, size: usize) {
        self.0.truncate(size);
    }

    /// Wraps the JSON written since byte `start` in an object: `{"key": value}`.
    pub(super) fn wrap(&mut self, start: usize, key: &str) -> Result<()> {
        let value = self.0.split_off(start);
        self.raw("{")?;
        self.key(key)?.write_all(&value).map_err(Error::invalid)?;
        self.raw("}")
    }

    pub(super) fn finish(self) -> Result<String> {
        String::from_utf8(self.0).map_err(Error::invalid)
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_SIZE_MAX {
            let reason = format!("larger than {} MiB as JSON", JSON_SIZE_MAX >> 20);
            return Err(io::Error::other(reason));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
