//! Collects the metadata records of one controller decision about a replica-moving operation, together with the
//! metadata image that results from them.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::Refusal;
use crate::controller::brokers::provisional_index;
use crate::metadata::config::{THROTTLED_RATES, THROTTLED_REPLICAS, list_items};
use crate::metadata::operations::{OperationRecord, PlannedMove};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::{ConfigResource, TimestampMs};

pub(super) struct Draft {
    /// The metadata image as it will be once the records collected so far are committed.
    pub(super) image: MetadataImage,
    pub(super) now_ms: TimestampMs,
    records: Vec<MetadataRecord>,
}

impl Draft {
    pub(super) fn new(image: &MetadataImage, now_ms: TimestampMs) -> Self {
        Self { image: image.clone(), now_ms, records: Vec::new() }
    }

    pub(super) fn extend(&mut self, records: Vec<MetadataRecord>) -> Result<(), Refusal> {
        let replayed = self.image.replay_records(provisional_index(&self.image), &records);
        replayed.map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))?;
        self.records.extend(records);
        Ok(())
    }

    pub(super) fn note(&mut self, record: OperationRecord) -> Result<(), Refusal> {
        self.extend(vec![MetadataRecord::Operation(record)])
    }

    pub(super) fn into_records(self) -> Vec<MetadataRecord> {
        self.records
    }

    /// Adds records that set Kafka's replication throttle configs for those partition `moves` that copy data. If `rate`
    /// is `None`, removes the rate limit from their brokers. `throttles::cleared` removes the configs when the moves
    /// end.
    pub(super) fn throttle(
        &mut self,
        moves: &[PlannedMove],
        rate: Option<u64>,
    ) -> Result<(), Refusal> {
        let mut lists: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        let mut brokers = BTreeSet::new();
        for planned in moves {
            let Some((topic, state)) = self.image.topic_and_partition(planned.partition) else {
                continue;
            };
            if state.adding.is_empty() {
                continue;
            }
            for (key, nodes) in THROTTLED_REPLICAS.into_iter().zip([&planned.from, &state.adding]) {
                let items =
                    nodes.iter().map(|node| format!("{}:{node}", planned.partition.partition));
                lists.entry((topic.name.clone(), key)).or_default().extend(items);
                brokers.extend(nodes.iter().filter(|node| self.image.broker(**node).is_some()));
            }
        }
        for ((topic, key), mut items) in lists.into_iter().filter(|_| rate.is_some()) {
            self.set(ConfigResource::KeptThrottles, &topic, None)?;
            let resource = ConfigResource::Topic(topic);
            let present = self.config(&resource, key).unwrap_or_default();
            if present.trim() != "*" {
                items.extend(list_items(present).map(str::to_owned));
                self.set(resource, key, Some(Vec::from_iter(items).join(",")))?;
            }
        }
        for broker in brokers {
            for key in THROTTLED_RATES {
                self.set(ConfigResource::Broker(broker), key, rate.map(|it| it.to_string()))?;
            }
        }
        Ok(())
    }

    fn config(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.image.configs.get(resource)?.get(key).map(String::as_str)
    }

    fn set(
        &mut self,
        resource: ConfigResource,
        key: &str,
        value: Option<String>,
    ) -> Result<(), Refusal> {
        if self.config(&resource, key) == value.as_deref() {
            return Ok(());
        }
        self.extend(vec![MetadataRecord::Config { resource, key: key.to_owned(), value }])
    }
}
