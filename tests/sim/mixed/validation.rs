//! Validation of schema ids on produce, in the seeds that have a registry.
//!
//! Every record carries the newest id that the registry has acknowledged, so its leader may not have loaded that schema yet.

use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::config::schemas::{VALUE_VALIDATION, validating_topics};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::simulation::{mark, random};
use kontiki_protocol::types::{TopicIdPartition, time};
use kontiki_schemas::registry::{Call, Request};
use kontiki_verify::model::{Anomaly, Registrar};

use super::driver::Driver;
use crate::nemesis::pick;

pub(super) const WAITS: &str = "a batch waits for its schema";
const REFUSED: &str = "a batch without a valid schema id is refused";
/// The rare code paths of schema id validation, as named in calls of `mark`, that a run of many seeds must reach.
pub(super) const PATHS: &[&str] = &[WAITS, REFUSED];

pub(super) const SCHEMA_HEADER: &str = "__value_schema_id";

/// The topic configs that enable validation. Subjects are named after records, so that one schema serves all topics.
const CONFIGS: [(&str, &str); 2] = [
    (VALUE_VALIDATION, "true"),
    (
        "confluent.value.subject.name.strategy",
        "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    ),
];

pub(super) fn schema_header(id: i32) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..]].concat()
}

impl Driver<'_> {
    /// Draws the validation configs of a new topic. They never change later, so that every leader of the topic has them.
    pub(super) fn validation_configs(&self) -> Vec<(&'static str, String)> {
        if self.model.schema_of_producers().is_none() || pick(&[true, false, false]) {
            return Vec::new();
        }
        CONFIGS.map(|(key, value)| (key, value.to_owned())).into()
    }

    /// Sometimes registers a schema, writes an invalid record, or reads the newest schema. Called between two of the
    /// generator's steps.
    pub(super) async fn test_validation(&mut self) {
        if self.registrar.is_none() {
            return;
        }
        match random(|random| random.below(8)) {
            0 => _ = self.take_schema_step(&Registrar::for_producers(self.model)).await,
            1 => _ = self.write_invalid_record().await,
            2 | 3 => _ = self.read_newest_schema().await,
            _ => {}
        }
    }

    /// Looks up the producers' newest schema by its id, as a consumer does. Reports a finding if the broker answers
    /// with a 4xx error.
    async fn read_newest_schema(&mut self) -> Option<()> {
        let (id, node) = (self.model.schema_of_producers()?, self.cluster.any_broker().ok()?);
        let request =
            Request::route(Call::get(format!("/schemas/ids/{id}"))).expect("a known route");
        let ask = move |broker: Arc<Broker>| async move {
            Ok(broker.call_registry(request, Arc::new(|_| true)).await)
        };
        let failure = self.cluster.at(node, ask).await.ok()?.err()?;
        if failure.http_status() < 500 {
            self.report(
                Anomaly::Lost,
                None,
                format!("broker {node} denies schema {id}: {failure}"),
            );
        }
        Some(())
    }

    async fn write_invalid_record(&mut self) -> Option<()> {
        let topics = Vec::from_iter(validating_topics(&self.image));
        let mut partitions = Vec::from_iter(self.facts.partitions.iter().map(|it| &it.partition));
        partitions.retain(|it| topics.contains(&it.topic.as_str()));
        let partition = (*partitions.get(random(|random| random.below(partitions.len())))?).clone();
        let topic_id = self.image.topic(&partition.topic)?.topic_id;
        let id = TopicIdPartition { topic_id, partition: partition.index };

        let (unknown, mut batch) = (schema_header(i32::MAX), BatchBuilder::new(Compression::None));
        let headers = [(SCHEMA_HEADER, Some(&unknown[..]))];
        batch.push(time::wall_ms(), Some(b"key"), Some(b"invalid"), &headers[..pick(&[0, 1])]);
        let leader = self.cluster.leader(id).ok()?;
        match self.cluster.produce(leader, id, &batch.build(), None).await {
            Ok(offset) => {
                let text = format!("a record without a valid schema id is written at {offset}");
                self.report(Anomaly::Phantom, Some(&partition), text);
            }
            Err(ErrorCode::InvalidRecord) => mark(REFUSED),
            Err(_) => {}
        }
        Some(())
    }
}
