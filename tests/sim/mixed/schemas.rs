//! Requests to the schema registry, in the seeds that have one.

use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::config::schemas::SCHEMAS_TOPIC;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{ConfigResource, NodeId};
use kontiki_schemas::registry::{Code, Request};
use kontiki_verify::model::{Anomaly, Model, Outcome, Registrar, SchemaStep};

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::operator::alter_configs;
use super::{elapsed, note};

impl Driver<'_> {
    /// Starts using the schema registry. In most runs, `_schemas` is created at once and compacted eagerly. In the
    /// others, it is created later, under faults.
    pub(super) async fn open_registry(&mut self) {
        self.registrar = Some(Registrar::new(self.setup.seed));
        if self.setup.seed % 13 < 10 {
            self.register_schema(Registrar::for_producers).await;
            let configs = Registrar::COMPACTION.map(|(key, value)| (key, Some(value.to_owned())));
            let request = alter_configs(ConfigResource::Topic(SCHEMAS_TOPIC.into()), configs);
            note(format!("compaction of schemas: {:?}", self.cluster.administer(request).await));
        }
    }

    async fn ask_registry(&self, node: NodeId, step: &SchemaStep) -> Result<String, Outcome> {
        let request = Request::route(step.call.clone()).expect("a known route");
        let ask = move |broker: Arc<Broker>| async move {
            Ok(broker.call_registry(request, Arc::new(|_| true)).await)
        };
        let answer = self.cluster.at(node, ask).await;
        let (call, size) = (&step.call, answer.as_ref().map(|it| it.as_ref().map(String::len)));
        note(format!("{} {} at {node}: {size:?}", call.method, call.target));
        match answer {
            Ok(Ok(body)) => Ok(body),
            Ok(Err(failure)) if !failure.is(Code::TimedOut) => Err(Outcome::Refused),
            _ => Err(Outcome::Unknown),
        }
    }

    /// Sends a registry request to a random broker, and records its result in the model. Returns true if it succeeded.
    pub(super) async fn take_schema_step(&mut self, step: &SchemaStep) -> bool {
        let Ok(node) = self.cluster.any_broker() else { return false };
        let answer = self.ask_registry(node, step).await;
        self.model.end_schema_step(step, answer.as_deref().map_err(|it| *it));
        answer.is_ok()
    }

    /// At random, sends a schema registry request. Called between two steps of the main workload.
    pub(super) async fn use_registry(&mut self) {
        if let Some(step) = self.registrar.as_mut().and_then(|it| it.draw(self.model)) {
            self.take_schema_step(&step).await;
        }
    }

    /// Registers a schema, with retries. Reports a finding if the healed cluster does not accept it in time.
    pub(super) async fn register_schema(&mut self, step: fn(&Model) -> SchemaStep) {
        let deadline = elapsed() + HEALED_WITHIN;
        while self.registrar.is_some()
            && !self.has_failed()
            && !self.take_schema_step(&step(self.model)).await
        {
            if elapsed() > deadline {
                self.report(Anomaly::Blocked, None, "no schema can be registered".to_owned());
            }
            sleep(5 * LOOK_EVERY).await;
        }
    }

    /// Checks that every broker lists the schemas that the model expects.
    pub(super) async fn judge_schemas(&mut self) {
        let deadline = elapsed() + HEALED_WITHIN;
        for node in self.cluster.running_brokers() {
            while self.registrar.is_some()
                && !self.has_failed()
                && self.facts.brokers.contains(&node)
            {
                if let Ok(body) = self.ask_registry(node, &Registrar::list()).await {
                    self.findings.extend(self.model.judge_schemas(&body));
                    break;
                }
                if elapsed() > deadline {
                    self.report(
                        Anomaly::Unavailable,
                        None,
                        format!("broker {node} lists no schemas"),
                    );
                }
                sleep(LOOK_EVERY).await;
                self.look();
            }
        }
    }
}
