//! Searches a partition over HTTP for even keys and for odd ones. Together, the matches must satisfy the model.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::admin::items;
use super::pages::Pages;
use super::trial::{Done, Miss, Trial};
use super::wire::Whom;
use crate::model::{Finding, ID_HEADER, Partition, Seen};
use crate::net::fetch::BODY_SIZE_MAX;
use crate::protocol::kafka::TIMESTAMP_EARLIEST;

/// The URL-encoded regular expressions `[02468]$` and `[13579]$`, which match even and odd keys.
const PATTERNS: [&str; 2] = ["%5B02468%5D%24", "%5B13579%5D%24"];
/// Records per page; small, so that pages end inside batches and transactions.
const PAGE_RECORDS: usize = 13;

fn bytes(holder: &Value, name: &str) -> Option<Vec<u8>> {
    match holder[name].as_str() {
        Some(text) => Some(text.as_bytes().to_vec()),
        None => STANDARD.decode(holder[format!("{name}_base64")].as_str()?).ok(),
    }
}

fn seen(record: &Value) -> Seen {
    let id = items(&record["headers"]).find(|it| it["name"] == ID_HEADER);
    let id = id.and_then(|it| bytes(it, "value"));
    let (key, value) = (bytes(record, "key"), bytes(record, "value"));
    let offset = record["offset"].as_i64().unwrap_or(-1);
    Seen::parse(offset, key.as_deref(), value.as_deref(), id.as_deref())
}

impl Trial {
    pub(super) async fn inspect_search(&mut self, partition: &Partition) -> Done<Vec<Finding>> {
        let leader = self.leader(partition).ok_or_else(|| Miss::unknown("no leader"))?;
        let mut served = self.read_replica(partition, leader).await?;
        let largest =
            served.uncommitted.iter().filter_map(|it| it.record?.size).fold(1, usize::max);
        // JSON may take six bytes for one.
        let limit = (BODY_SIZE_MAX / (8 * largest)).clamp(1, PAGE_RECORDS);
        served.uncommitted = self.search(partition, false, limit).await?;
        served.committed = self.search(partition, true, limit).await?;
        served.log_start =
            self.list_offset(Whom::Node(leader), partition, TIMESTAMP_EARLIEST).await?;
        Ok(self.model.judge_replicas(partition, &[(leader, served)]))
    }

    /// Searches the partition for even and for odd keys, reading each page from another node. Returns the
    /// matches in offset order.
    async fn search(
        &mut self,
        partition: &Partition,
        is_committed: bool,
        limit: usize,
    ) -> Done<Vec<Seen>> {
        let Partition { topic, index } = partition;
        let mut found = Vec::new();
        for (remainder, pattern) in (0_u32..).zip(PATTERNS) {
            let mut pages = Pages::new(self.options.heal_timeout);
            loop {
                let path = format!(
                    "/v1/topics/{topic}/records?partition={index}&read_committed={is_committed}\
                     &grep={pattern}&regex=true&in=key&limit={limit}&{}",
                    pages.position
                );
                let page = self.change("GET", &path, Value::Null).await?;
                for mut seen in items(&page["records"]).map(seen) {
                    // The model then reports a wrong match as a phantom.
                    seen.record = seen.record.filter(|it| it.key % 2 == remainder);
                    found.push(seen);
                }
                if !pages.advance(&page)? {
                    break;
                }
            }
        }
        found.sort_by_key(|it| it.offset);
        Ok(found)
    }
}
