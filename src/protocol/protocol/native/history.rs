//! Messages that read the metadata log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::types::{MetadataIndex, TimestampMs};

pub const METADATA_LOG_LIMIT_MAX: u32 = 1000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataLogRequest {
    /// Where the page starts: the `next` value of the previous page, or `None` for the newest
    /// batch.
    pub from: Option<MetadataIndex>,
    /// The page size in entries. The page ends with the whole batch in which this count is reached.
    pub limit: u32,
    /// Only entries that contain this text are returned. If empty, all entries are returned.
    pub contains: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MetadataLogPage {
    /// The entries, newest first. In a search, a page may be empty even though `next` is set.
    pub entries: Vec<MetadataLogEntry>,
    /// The `from` value for the next page of older entries. Null at the start of the retained log.
    pub next: Option<MetadataIndex>,
}

/// One request to the controller, and what it changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MetadataLogEntry {
    pub index: MetadataIndex,
    pub time_ms: TimestampMs,
    pub controller_epoch: u64,
    /// The origin of the request: a user's principal, `controller` or `broker-ID`.
    pub principal: String,
    pub request: String,
    pub changes: Vec<String>,
    /// The number of further changes that are omitted from `changes`.
    pub more_changes: u64,
}
