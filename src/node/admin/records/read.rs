//! The route that browses, searches and tails records.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Header, LIMIT_MAX, decode, encode, position};
use crate::admin::call::Call;
use crate::admin::input::Query;
use crate::admin::output::{Json, Reply};
use crate::admin::problem::Problem;
use crate::client::{ConsumedRecord, StartAt};
use crate::cluster::records::BrowseRequest;
use crate::schema::{Decoded, Format};
use crate::service::search::page::{Found, ScanProgress};
use crate::service::search::range::{Cursor, Start};
use crate::service::search::{Criteria, Scope};
use crate::types::{Offset, TimestampMs};

const WAIT_MAX_MS: u64 = 10_000;

#[derive(Deserialize, JsonSchema)]
pub(in crate::admin) struct Browse {
    /// The partitions to read. Default: all.
    #[serde(default)]
    partition: Vec<i32>,
    /// The position to start at: `earliest` (the default), `latest`, an offset, a time (`2026-03-14T15:09:26Z`) or an
    /// age (`10m`).
    from: Option<String>,
    /// Starts this many offsets before `from` in each partition.
    back: Option<u32>,
    /// Stops before this position, which has the same format as `from`. `latest` means the end at the time of the first request.
    until: Option<String>,
    /// The `cursor` of the previous response, to continue from there. Cannot be combined with `from`, `back` or `until`.
    cursor: Option<String>,
    /// The maximum number of records to return. Default: 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
    /// Returns only records with exactly this key.
    key: Option<String>,
    /// Returns only records with exactly this key, given in Base64. Use it for keys that are not text.
    key_base64: Option<String>,
    /// Returns only records that contain this text.
    grep: Option<String>,
    /// If true, `grep` is a regular expression. Look-around and backreferences are not supported.
    #[serde(default)]
    regex: bool,
    /// If true, `grep` ignores case.
    #[serde(default)]
    ignore_case: bool,
    /// The parts of a record that `grep` searches. Default: the key, the value and the headers.
    #[serde(default, rename = "in")]
    scopes: Vec<Scope>,
    /// Returns only records whose JSON value matches every given `PATH=VALUE`, such as `customer.name=Ada` or `items.*.id=7`.
    #[serde(default)]
    field: Vec<String>,
    /// If true, decodes keys and values that have a schema. `grep` and `field` then apply to the decoded JSON.
    #[serde(default)]
    decode: bool,
    /// If true, skips the records of aborted transactions, and stops before open transactions. Default: true.
    read_committed: Option<bool>,
    /// How many milliseconds to wait for new records if there is nothing to read.
    #[serde(default)]
    #[schemars(range(max = WAIT_MAX_MS))]
    wait_ms: u64,
}

#[derive(Serialize, JsonSchema)]
pub(in crate::admin) struct RecordPage {
    /// The records, in offset order within each partition.
    records: Vec<StoredRecord>,
    /// The position at which the next request continues. Send it with the same partitions and filters.
    cursor: String,
    /// False if more offsets remain to be scanned, which is possible even when this page is empty.
    at_end: bool,
    progress: ScanProgress,
    /// Why records or matches may be missing from this page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// A partition that cannot be read now. Nothing of it is skipped, and `warnings` has the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreadable_partition: Option<i32>,
}

/// A record read from a partition. If a key or value is not UTF-8, it is in the `_base64` field, and the text field is null.
#[derive(Serialize, JsonSchema)]
struct StoredRecord {
    partition: i32,
    offset: Offset,
    timestamp_ms: TimestampMs,
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<Header>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_decoded: Option<DecodedPart>,
    /// Why the key could not be decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_decoded: Option<DecodedPart>,
    /// Why the value could not be decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct DecodedPart {
    format: Format,
    schema_id: Option<u32>,
    /// The decoded JSON as a string, so that 64-bit integers stay exact when the response is parsed.
    json: String,
}

fn stored(Found { partition, record, decoded }: Found) -> StoredRecord {
    let ConsumedRecord { offset, timestamp_ms, key, value, headers } = record;
    let ((key, key_base64), (value, value_base64)) = (encode(key), encode(value));
    let header = |(name, value)| {
        let (value, value_base64) = encode(value);
        Header { name, value, value_base64 }
    };
    let [(key_decoded, key_error), (value_decoded, value_error)] = decoded.map(|part| match part {
        Some(Ok(Decoded { format, schema_id, json, .. })) => {
            (Some(DecodedPart { format, schema_id, json }), None)
        }
        Some(Err(error)) => (None, Some(error)),
        None => (None, None),
    });
    StoredRecord {
        partition,
        offset,
        timestamp_ms,
        key,
        key_base64,
        value,
        value_base64,
        headers: headers.into_iter().map(header).collect(),
        key_decoded,
        key_error,
        value_decoded,
        value_error,
    }
}

fn start(query: &Browse) -> Result<Start, Problem> {
    if let Some(cursor) = &query.cursor {
        if query.from.is_some() || query.back.is_some() || query.until.is_some() {
            return Err(Problem::bad_request("give either cursor, or from, back and until"));
        }
        return Cursor::parse(cursor).map(Start::Continued).ok_or_else(|| {
            Problem::bad_request("the cursor is not one that this route has returned")
        });
    }
    let from = query.from.as_deref().map_or(Ok(StartAt::Earliest), position)?;
    let until = query.until.as_deref().map(position).transpose()?;
    match (from, until) {
        (StartAt::Offset(from), Some(StartAt::Offset(until)))
        | (StartAt::Time(from), Some(StartAt::Time(until)))
            if until < from && query.back.is_none() =>
        {
            Err(Problem::bad_request("`until` is before `from`"))
        }
        _ => Ok(Start::At { position: from, back: query.back.unwrap_or(0).into(), until }),
    }
}

pub(in crate::admin) async fn browse(call: Call, Query(query): Query<Browse>) -> Reply<RecordPage> {
    let start = start(&query)?;
    if start.has_end() && query.wait_ms > 0 {
        return Err(Problem::bad_request("a read with `until` cannot wait; leave out wait_ms"));
    }
    let criteria = Criteria {
        grep: query.grep,
        regex: query.regex,
        ignore_case: query.ignore_case,
        scopes: query.scopes,
        fields: query.field,
        key: decode("key", query.key, query.key_base64).map_err(Problem::bad_request)?,
    };
    let request = BrowseRequest {
        topic: call.name,
        partitions: query.partition,
        start,
        limit: query.limit.unwrap_or(100),
        criteria,
        decode: query.decode,
        committed_only: query.read_committed.unwrap_or(true),
        wait: Duration::from_millis(query.wait_ms),
    };
    let (page, cursor) = call.cluster.browse(&call.context, request).await?;
    Ok(Json(RecordPage {
        records: page.records.into_iter().map(stored).collect(),
        cursor: cursor.to_string(),
        at_end: page.progress.remaining_offsets == 0,
        progress: page.progress,
        warnings: page.warnings,
        unreadable_partition: page.unreadable_partition,
    }))
}
