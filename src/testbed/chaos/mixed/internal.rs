//! Reads the decoded internal topics over HTTP, and checks that replaying them yields the model's offsets and
//! transactions.

use std::collections::BTreeMap;

use serde_json::Value;

use super::admin::items;
use super::pages::Pages;
use super::producers::producer_of;
use super::trial::{Done, Trial};
use crate::metadata::InternalTopic;
use crate::model::{Anomaly, Finding, StoredTransaction};

/// The records per HTTP request when reading an internal topic; few, so that pages end inside batches and transactions.
const PAGE_RECORDS: usize = 29;

/// The latest value of each key of a compacted topic, without the keys whose latest value is a tombstone.
type Table = Vec<(Value, Value)>;

/// Returns the decoded `key` or `value` of a record, as selected by `part`, or null if the record has none.
fn decoded(record: &Value, part: &str) -> Result<Value, Finding> {
    if record[part].is_null() && record[format!("{part}_base64")].is_null() {
        return Ok(Value::Null);
    }
    let json = record[format!("{part}_decoded")]["json"].as_str();
    json.and_then(|it| serde_json::from_str(it).ok()).ok_or_else(|| {
        Finding::new(Anomaly::Phantom, None, format!("a {part} is not decoded: {record}"))
    })
}

impl Trial {
    pub(super) async fn inspect_stored_offsets(&mut self) -> Done<Vec<Finding>> {
        let (table, mut findings) = self.replay(InternalTopic::ConsumerOffsets).await?;
        for (group, partition) in self.model.offsets() {
            let topic_id = self.topic_id(&partition.topic)?.to_string();
            let stored = table.iter().find(|(key, value)| {
                key["type"] == "offset-commit"
                    && key["group"] == group
                    && key["topic"] == partition.topic
                    && key["partition"] == partition.index
                    && value["topic_id"] == topic_id
            });
            let offset = stored.and_then(|(_, value)| value["offset"].as_i64());
            findings.extend(self.model.judge_offset(&group, &partition, offset));
        }
        Ok(findings)
    }

    pub(super) async fn inspect_stored_transactions(&mut self) -> Done<Vec<Finding>> {
        let (table, mut findings) = self.replay(InternalTopic::TransactionState).await?;
        let mut stored = BTreeMap::new();
        for (key, value) in table {
            let Some(producer) = key["transactional_id"].as_str().and_then(producer_of) else {
                let text = format!("no producer has the key {key}");
                findings.push(Finding::new(Anomaly::Phantom, None, text));
                continue;
            };
            let is_open = value["transaction_status"].as_str().is_none_or(|it| it == "Ongoing");
            let timeout_ms = value["transaction_timeout_ms"].as_i64().unwrap_or(-1);
            stored.insert(producer, StoredTransaction { is_open, timeout_ms });
        }
        findings.extend(self.model.judge_stored_transactions(&stored));
        Ok(findings)
    }

    /// Replays an internal topic, reading each page from another node. Also returns a finding for each record
    /// that was not decoded.
    async fn replay(&mut self, topic: InternalTopic) -> Done<(Table, Vec<Finding>)> {
        let (topic, mut table, mut findings) = (topic.name(), Table::new(), Vec::new());
        let mut pages = Pages::new(self.options.heal_timeout);
        self.refresh().await;
        while self.metadata.topic_ids.contains_key(topic) {
            let path = format!(
                "/v1/topics/{topic}/records?decode=true&read_committed=true\
                 &limit={PAGE_RECORDS}&{}",
                pages.position
            );
            let page = self.change("GET", &path, Value::Null).await?;
            for record in items(&page["records"]) {
                match (decoded(record, "key"), decoded(record, "value")) {
                    (Ok(key), Ok(value)) => {
                        table.retain(|(other, _)| *other != key);
                        table.extend((!value.is_null()).then_some((key, value)));
                    }
                    (Err(finding), _) | (_, Err(finding)) => findings.push(finding),
                }
            }
            if !pages.advance(&page)? {
                break;
            }
        }
        Ok((table, findings))
    }
}
