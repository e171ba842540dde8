//! The route that produces records.

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Header, LIMIT_MAX, decode};
use crate::admin::call::Call;
use crate::admin::input::{Body, Change, DryRun, Query};
use crate::admin::openapi::Description;
use crate::admin::output::{Json, Output};
use crate::admin::problem::Problem;
use crate::client::Record;
use crate::cluster::encode::Encoding;
use crate::schema::{Part, Selector};
use crate::types::{Offset, TimestampMs};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::admin) struct ProduceRecords {
    #[schemars(length(min = 1, max = LIMIT_MAX))]
    records: Vec<NewRecord>,
    /// If set, each key must be JSON text, and is encoded with this schema.
    key_schema: Option<SchemaChoice>,
    /// If set, each value must be JSON text, and is encoded with this schema.
    value_schema: Option<SchemaChoice>,
}

/// An Avro or Protobuf schema in the node's registry.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SchemaChoice {
    /// A schema id, `SUBJECT` for the subject's latest version, or `SUBJECT:VERSION`.
    schema: String,
    /// The Protobuf message type. Default: the first message in the schema.
    message: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewRecord {
    /// The partition to write to. By default, it is chosen by the hash of the key as in Kafka's Java client, and a
    /// record without a key can go to any partition.
    partition: Option<i32>,
    #[serde(default, deserialize_with = "crate::admin::scalars::payload")]
    key: Option<String>,
    key_base64: Option<String>,
    /// The record's value. If neither `value` nor `value_base64` is given, the record is a tombstone.
    #[serde(default, deserialize_with = "crate::admin::scalars::payload")]
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    headers: Vec<Header>,
    /// The record's timestamp. Default: the current time.
    #[schemars(range(min = 0))]
    timestamp_ms: Option<TimestampMs>,
    /// Ignored. It is accepted so that a record that was read can be sent again.
    #[serde(rename = "offset")]
    _offset: Option<Offset>,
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
pub(in crate::admin) struct ProducedRecords {
    /// The result for each record, in the order of the request.
    records: Vec<ProducedRecord>,
}

/// The partition and offset to which a record was written, or an error.
#[derive(Serialize, JsonSchema)]
struct ProducedRecord {
    partition: Option<i32>,
    /// The record's offset. Null in a dry run, or if the write failed.
    offset: Option<Offset>,
    /// Why the write failed. The records of one partition fail together, and a record number in the message counts only
    /// that partition's records.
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

pub(in crate::admin) async fn produce(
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
    let mut records = records.collect::<Result<Vec<_>, _>>()?;
    for (part, choice) in [(Part::Key, body.key_schema), (Part::Value, body.value_schema)] {
        let Some(SchemaChoice { schema, message }) = choice else { continue };
        let selector = schema.parse::<Selector>().map_err(Problem::bad_request)?;
        let encoding = Encoding { part, selector, message };
        records = call.cluster.encode(&call.context, &call.name, records, encoding).await?;
    }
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
