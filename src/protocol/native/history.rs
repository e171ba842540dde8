//! Messages that read the metadata log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::types::{MetadataIndex, TimestampMs};

pub(crate) const METADATA_LOG_LIMIT_MAX: u32 = 1000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MetadataLogRequest {
    /// The `next` of the previous page; `None` begins with the newest batch.
    pub(crate) from: Option<MetadataIndex>,
    /// The page ends with the batch that reaches this many entries.
    pub(crate) limit: u32,
    /// Empty for all entries.
    pub(crate) contains: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct MetadataLogPage {
    /// Newest first. A page of a search may be empty although `next` is set.
    pub(crate) entries: Vec<MetadataLogEntry>,
    /// Where older entries continue; null at the start of the retained log.
    pub(crate) next: Option<MetadataIndex>,
}

/// One request to the controller, and what it changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct MetadataLogEntry {
    pub(crate) index: MetadataIndex,
    pub(crate) time_ms: TimestampMs,
    pub(crate) controller_epoch: u64,
    /// A user, `controller` or `broker-ID`.
    pub(crate) principal: String,
    pub(crate) request: String,
    pub(crate) changes: Vec<String>,
    /// Changes that are left out of `changes`.
    pub(crate) more_changes: u64,
}
