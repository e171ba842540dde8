//! The routes that produce, browse and tail records, and the JSON form of a record.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Body, Change, DryRun, Query};
use super::openapi::Description;
use super::output::{Json, Output, Reply};
use super::problem::Problem;
use crate::client::{ConsumedRecord, Record, StartAt, moment};
use crate::service::cluster::records::{BrowseRequest, Start};
use crate::types::{Offset, TimestampMs};

const LIMIT_MAX: usize = 10_000;
const WAIT_MAX_MS: u64 = 10_000;

pub(super) fn position(text: &str) -> Result<StartAt, Problem> {
    text.parse::<moment::From>().map(|from| from.0).map_err(Problem::bad_request)
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Browse {
    /// The partitions to read. Default: all.
    #[serde(default)]
    partition: Vec<i32>,
    /// `earliest` (the default), `latest`, an offset, a time (`2026-03-14T15:09:26Z`) or an age (`10m`).
    from: Option<String>,
    /// Begin this many offsets before `from`, in each partition.
    back: Option<u32>,
    /// Continue after the response that had this cursor, instead of at `from`.
    cursor: Option<String>,
    /// At most this many records. Default: 100.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<usize>,
    /// Only records with exactly this key.
    key: Option<String>,
    /// The same, for a key that is not text.
    key_base64: Option<String>,
    /// Skip aborted transactions, and stop before open ones.
    #[serde(default)]
    read_committed: bool,
    /// If there is nothing to read, wait this long for new records.
    #[serde(default)]
    #[schemars(range(max = WAIT_MAX_MS))]
    wait_ms: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct RecordPage {
    /// In the order of their offsets within each partition.
    records: Vec<StoredRecord>,
    /// Where the next request continues. Give it the same partitions.
    cursor: String,
    /// False if more records may follow at once, even when this page is empty.
    at_end: bool,
}

/// Bytes that are not UTF-8 are in the `_base64` field, and the text field is then null.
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

/// As text, or else in base64.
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

fn stored((partition, record): (i32, ConsumedRecord)) -> StoredRecord {
    let ConsumedRecord { offset, timestamp_ms, key, value, headers } = record;
    let ((key, key_base64), (value, value_base64)) = (encode(key), encode(value));
    let header = |(name, value)| {
        let (value, value_base64) = encode(value);
        Header { name, value, value_base64 }
    };
    let headers = headers.into_iter().map(header).collect();
    StoredRecord { partition, offset, timestamp_ms, key, key_base64, value, value_base64, headers }
}

/// `TOPIC_ID.0-15.1-7` continues partition 0 at offset 15, and partition 1 at 7.
fn parse_cursor(text: &str) -> Option<Start> {
    let pair = |pair: &str| {
        let (partition, offset) = pair.split_once('-')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let (topic_id, pairs) = text.split_once('.')?;
    Some(Start::Continued(
        topic_id.parse().ok()?,
        pairs.split('.').map(pair).collect::<Option<_>>()?,
    ))
}

pub(super) async fn browse(call: Call, Query(query): Query<Browse>) -> Reply<RecordPage> {
    let start = match (query.cursor, query.from, query.back) {
        (Some(cursor), None, None) => parse_cursor(&cursor).ok_or_else(|| {
            Problem::bad_request("the cursor is not one that this route has returned")
        })?,
        (Some(_), ..) => return Err(Problem::bad_request("give either cursor, or from and back")),
        (None, from, back) => Start::At {
            position: from.as_deref().map_or(Ok(StartAt::Earliest), position)?,
            back: back.unwrap_or(0).into(),
        },
    };
    let request = BrowseRequest {
        partitions: query.partition,
        start,
        limit: query.limit.unwrap_or(100),
        key: decode("key", query.key, query.key_base64).map_err(Problem::bad_request)?,
        committed_only: query.read_committed,
        wait: Duration::from_millis(query.wait_ms),
    };
    let page = call.cluster.browse(&call.context, &call.name, request).await?;
    let pairs: Vec<_> =
        page.positions.iter().map(|(at, offset)| format!("{at}-{offset}")).collect();
    let records = page.records.into_iter().map(stored).collect();
    Ok(Json(RecordPage {
        records,
        cursor: format!("{}.{}", page.topic_id, pairs.join(".")),
        at_end: page.at_end,
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRecords {
    #[schemars(length(min = 1, max = LIMIT_MAX))]
    records: Vec<NewRecord>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewRecord {
    /// Default: by the hash of the key as in Kafka's Java client, or any without a key.
    partition: Option<i32>,
    key: Option<String>,
    key_base64: Option<String>,
    /// Without this and `value_base64`, the record is a tombstone.
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    headers: Vec<Header>,
    /// Default: now.
    #[schemars(range(min = 0))]
    timestamp_ms: Option<TimestampMs>,
}

impl NewRecord {
    fn into_record(self, topic: &str) -> Result<Record, String> {
        if self.timestamp_ms.is_some_and(i64::is_negative) {
            return Err("timestamp_ms is negative".to_owned());
        }
        let header = |it: Header| Ok((it.name, decode("value", it.value, it.value_base64)?));
        Ok(Record {
            topic: topic.to_owned(),
            partition: self.partition,
            key: decode("key", self.key, self.key_base64)?,
            value: decode("value", self.value, self.value_base64)?,
            headers: self.headers.into_iter().map(header).collect::<Result<_, String>>()?,
            timestamp_ms: self.timestamp_ms,
        })
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ProducedRecords {
    /// In the order of the request.
    records: Vec<ProducedRecord>,
}

/// Where the record is, or an error.
#[derive(Serialize, JsonSchema)]
struct ProducedRecord {
    partition: Option<i32>,
    /// Null in a dry run.
    offset: Option<Offset>,
    /// The records of a partition fail together, and a record number in the text counts among those.
    error: Option<String>,
}

impl Output for ProducedRecords {
    fn into_response(self) -> Response<Full<Bytes>> {
        let is_partial = self.records.iter().any(|record| record.error.is_some());
        let mut response = Json(self).into_response();
        if is_partial {
            *response.status_mut() = StatusCode::MULTI_STATUS;
        }
        response
    }

    fn describe(description: &mut Description<'_>) {
        description.json::<Self>(StatusCode::OK, "All records are written");
        description.json::<Self>(StatusCode::MULTI_STATUS, "Some records have an error");
    }
}

pub(super) async fn produce(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<ProduceRecords>,
) -> Result<ProducedRecords, Problem> {
    if !(1..=LIMIT_MAX).contains(&body.records.len()) {
        return Err(Problem::bad_request(format!("`records` must hold 1 to {LIMIT_MAX} records")));
    }
    let records = body.records.into_iter().enumerate().map(|(index, record)| {
        (record.into_record(&call.name))
            .map_err(|reason| Problem::bad_request(format!("records[{index}]: {reason}")))
    });
    let records = records.collect::<Result<Vec<_>, _>>()?;
    let chosen: Vec<_> = records.iter().map(|record| record.partition).collect();
    // The partition and the offset of each record.
    let mut results: Vec<_> = if dry_run {
        let checked = call.node.check_produce(&call.context, &call.name, &records).await?;
        checked.into_iter().map(|result| result.map(|partition| (partition, None))).collect()
    } else {
        let sent = call.cluster.produce(&call.context, &call.name, records).await?;
        sent.into_iter().map(|sent| sent.map(|it| (Some(it.partition), Some(it.offset)))).collect()
    };
    if results.iter().all(Result::is_err)
        && let Some(Err(error)) = results.pop()
    {
        return Err(error.into());
    }
    let records = results.into_iter().zip(chosen).map(|(result, chosen)| ProducedRecord {
        partition: result.as_ref().ok().and_then(|it| it.0).or(chosen),
        offset: result.as_ref().ok().and_then(|it| it.1),
        error: result.err().map(|error| error.to_string()),
    });
    Ok(ProducedRecords { records: records.collect() })
}
