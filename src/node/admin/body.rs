//! Request bodies: JSON, bounded in size, strict about what they hold.

use std::error::Error as StdError;

use bytes::{Buf, Bytes};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use serde::de::DeserializeOwned;

use super::problem::Problem;
use crate::types::text_file::decode;

/// Largest body that is read. A topic with 10,000 assigned partitions takes less than half of it.
pub const BODY_SIZE_MAX: usize = 1 << 20;

/// A request body that has been read whole.
#[derive(Debug, Default)]
pub(super) struct RequestBody {
    bytes: Bytes,
    is_json: bool,
}

impl RequestBody {
    pub(super) fn new(headers: &HeaderMap, bytes: Bytes) -> Self {
        let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let essence = content_type.unwrap_or("").split(';').next().unwrap_or("").trim();
        Self { bytes, is_json: essence.eq_ignore_ascii_case("application/json") }
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        if !self.is_json {
            let detail = "the body must be JSON, sent with Content-Type: application/json";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail).and_close());
        }
        decode(&self.bytes)
            .and_then(|text| serde_json::from_str(&text).map_err(|error| without_value(error.to_string())))
            .map_err(|error| Problem::bad_request(format!("invalid request body: {error}")))
    }

    /// Refuses anything but an empty body, or the empty object that some tools send instead.
    pub(super) fn require_empty(&self) -> Result<(), Problem> {
        match self.bytes.trim_ascii() {
            b"" | b"{}" => Ok(()),
            _ => Err(Problem::bad_request("this request takes no body")),
        }
    }
}

/// Keeps only the kind of a value of the wrong type, which may be a password. The error has its position.
fn without_value(error: String) -> String {
    let parts = error.strip_prefix("invalid type: ").and_then(|it| it.rsplit_once(", expected "));
    let Some((found, expected)) = parts else { return error };
    let kind = found.split(['"', '`']).next().unwrap_or_default().trim_end();
    format!("invalid type: {kind}, expected {expected}")
}

pub(super) async fn read<B>(body: B, size_max: usize) -> Result<Bytes, Problem>
where
    B: Body,
    B::Error: Into<Box<dyn StdError + Send + Sync>>,
{
    match Limited::new(body, size_max).collect().await {
        Ok(collected) => {
            let mut data = collected.aggregate();
            Ok(data.copy_to_bytes(data.remaining()))
        }
        Err(error) if error.is::<LengthLimitError>() => {
            let detail = format!("the body is over the limit of {size_max} bytes");
            Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail).and_close())
        }
        Err(error) => {
            Err(Problem::bad_request(format!("the body could not be read: {error}")).and_close())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_gives_the_encoding() {
        let read = |bytes| RequestBody { bytes: Bytes::from_static(bytes), is_json: true }.json::<String>().ok();
        for bytes in [&b"\xef\xbb\xbf\"\xc3\xa9\""[..], b"\xff\xfe\"\0\xe9\0\"\0"] {
            assert_eq!(read(bytes).as_deref(), Some("é"));
        }
        assert_eq!(read(b"\"\xe9\""), None);
    }
}
