//! The routes that read, search and write records, and the JSON form of their bytes.

pub(super) mod read;
pub(super) mod write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::problem::Problem;
use crate::client::{StartAt, moment};

const LIMIT_MAX: usize = 10_000;

pub(super) fn position(text: &str) -> Result<StartAt, Problem> {
    text.parse::<moment::From>().map(|from| from.0).map_err(Problem::bad_request)
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Header {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// Returns `(text, base64)`: the bytes as text if they are UTF-8, otherwise in base64. Both
/// are `None` for null.
fn encode(bytes: Option<Bytes>) -> (Option<String>, Option<String>) {
    match bytes.map(|bytes| String::from_utf8(bytes.into())) {
        None => (None, None),
        Some(Ok(text)) => (Some(text), None),
        Some(Err(error)) => (None, Some(STANDARD.encode(error.as_bytes()))),
    }
}

fn decode(
    field: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("give either {field} or {field}_base64")),
        (text, None) => Ok(text.map(Bytes::from)),
        (None, Some(base64)) => (STANDARD.decode(base64).map(|bytes| Some(bytes.into())))
            .map_err(|error| format!("{field}_base64 is not base64: {error}")),
    }
}
