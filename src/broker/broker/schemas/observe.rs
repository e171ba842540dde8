//! The conditions and metrics of the schema registry.

use kontiki_schemas::registry::{Failure, State};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::PATIENCE;
use super::peer_calls::Leader;
use super::write::topic_problem;
use crate::broker::Broker;
use crate::broker::conditions::{Observation, Observations, Scope, kinds};
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::types::settings::keys::REGISTRY_BYTES;
use crate::types::time;

const CONFLICTS_NAMED: usize = 5;

#[derive(Debug, Clone, Default)]
pub(in crate::broker) struct SchemaMetrics {
    versions: Gauge,
    bytes: Gauge,
    requests: Counter,
    failures: Counter,
    pub(super) invalid_batches: Counter,
}

impl SchemaMetrics {
    pub(in crate::broker) fn register(&self, registry: &mut Registry) {
        let Self { versions, bytes, requests, failures, invalid_batches } = self.clone();
        registry.register(
            "schema_registry_versions",
            "Schema versions, soft-deleted ones included",
            versions,
        );
        registry.register("schema_registry_bytes", "Use of schema.registry.max.bytes", bytes);
        registry.register(
            "schema_registry_requests",
            "Authorized requests to the schema registry",
            requests,
        );
        registry.register(
            "schema_registry_failures",
            "Requests that the schema registry answered with a server error",
            failures,
        );
        registry.register(
            "schema_validation_refusals",
            "Produced batches refused for a schema id",
            invalid_batches,
        );
    }

    pub(super) fn measure(&self, state: &State) {
        self.versions.set(state.version_count() as i64);
        self.bytes.set(state.size() as i64);
    }

    pub(super) fn count(&self, answer: &Result<String, Failure>) {
        self.requests.inc();
        self.failures.inc_by(answer.as_ref().is_err_and(|it| it.http_status() >= 500).into());
    }
}

impl Broker {
    pub(in crate::broker) fn observe_schemas(&self, found: &mut Observations) {
        let (image, node) = (self.image(), self.node_id());
        if !schemas::is_on(&image) {
            return self.observe_absence(found);
        }
        let mut add = |kind, cause: String| {
            found.add(
                Observation::new(kind, cause)
                    .on(node)
                    .about(Scope::Topic(SCHEMAS_TOPIC.to_owned())),
            )
        };
        if image.link_coordinator() == Some(node) && !schemas::has_live_listener(&image) {
            add(
                &kinds::SCHEMAS_UNAVAILABLE,
                "all brokers with schema.registry.listeners are down".to_owned(),
            );
        }
        let is_loaded = self.schemas.snapshot().end.is_some();
        if let Some((since, cause)) = &*self.schemas.fault.lock()
            && time::now() > *since + PATIENCE
        {
            match is_loaded {
                true => add(
                    &kinds::SCHEMAS_UNAVAILABLE,
                    format!("broker {node} cannot read new schemas: {cause}"),
                ),
                false => add(
                    &kinds::SCHEMAS_NOT_LOADED,
                    format!("broker {node} serves no schemas: {cause}"),
                ),
            }
        }
        if Leader::of(&image).is_none_or(|it| it.node != node)
            || !self.is_registry_topic(SCHEMAS_TOPIC)
        {
            return;
        }
        let (snapshot, size_max) = (self.schemas.snapshot(), self.config.schemas_size_max);
        if let Some(problem) = topic_problem(&image, node) {
            add(
                &kinds::SCHEMAS_TOPIC_UNSAFE,
                format!("the schema registry is read-only: {problem}"),
            );
        }
        if snapshot.state.size() > size_max / 10 * 9 {
            add(
                &kinds::SCHEMAS_FULL,
                format!(
                    "the schemas take {} of {REGISTRY_BYTES}={size_max}",
                    snapshot.state.size()
                ),
            );
        }
        if snapshot.state.has_open_import() {
            let cause =
                "`kontiki schema import` is running or was interrupted, so new schemas are refused";
            add(&kinds::SCHEMAS_IMPORT_OPEN, cause.to_owned());
        }
        if let Some((offset, reason)) = snapshot.state.skipped {
            add(
                &kinds::SCHEMAS_SKIPPED,
                format!(
                    "the schema registry skips records of {SCHEMAS_TOPIC}, the first at offset {offset}: {reason}"
                ),
            );
        }
        for pair in snapshot.state.id_conflicts().take(CONFLICTS_NAMED) {
            let [hidden, served] =
                pair.map(|it| format!("{:?} version {}", it.subject, it.version));
            add(
                &kinds::SCHEMA_ID_CONFLICT,
                format!(
                    "{hidden} and {served} are different schemas with the id {}; the second is served",
                    pair[0].id
                ),
            );
        }
    }

    /// Reports the topics that need the schema registry while it is off. Only the link coordinator
    /// reports, to avoid duplicates.
    fn observe_absence(&self, found: &mut Observations) {
        let image = self.image();
        if image.link_coordinator() != Some(self.node_id()) {
            return;
        }
        for topic in schemas::validating_topics(&image) {
            let cause = format!(
                "{topic} refuses all records: it validates schema ids, but the schema registry is off"
            );
            found.add(
                Observation::new(&kinds::SCHEMA_VALIDATION_BLOCKED, cause)
                    .about(Scope::Topic(topic.to_owned())),
            );
        }
    }
}
