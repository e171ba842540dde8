//! Schema registry requests and checks of the mixed workload, for the seeds whose cluster runs the
//! registry.

use std::collections::BTreeMap;

use serde_json::json;
use tokio::time::sleep;

use super::admin::request;
use super::link::outcome;
use super::trial::{Done, Miss, RETRY, Trial};
use crate::model::{Anomaly, Finding, Registrar, SchemaStep};
use crate::types::{NodeId, time};

impl Trial {
    /// Creates `_schemas` and configures eager compaction. With a link, tombstones keep their default
    /// retention, because a mirror fails if it misses one.
    pub(super) async fn open_registry(&mut self, has_link: bool) -> Option<Registrar> {
        self.options.has_registry.then_some(())?;
        self.register_schema().await;
        let configs = Registrar::COMPACTION.into_iter().rev().skip(has_link.into());
        let body = json!({ "configs": BTreeMap::from_iter(configs) });
        let done = self.change("PATCH", "/v1/topics/_schemas?force=true", body).await;
        self.remark(&format!("SCHEMA compaction is eager -> {}", outcome(&done)));
        Some(Registrar::new(self.setup.seed))
    }

    async fn ask_registry(&mut self, node: NodeId, step: &SchemaStep) -> Done<String> {
        let (call, address) = (&step.call, self.site.registry_address(node));
        let within = self.deadline.saturating_duration_since(time::now()).max(RETRY);
        let body = serde_json::from_str(&call.body).unwrap_or_default();
        Ok(request(address, &call.method, &call.target, body, within).await?.to_string())
    }

    /// Sends one registry request, without retries, to any running broker, even one with a fault, and
    /// records the outcome in the model.
    pub(super) async fn take_schema_step(&mut self, step: &SchemaStep) -> Done {
        let mut brokers = self.metadata.facts.brokers.clone();
        brokers.retain(|it| self.site.is_running(*it));
        let node = self.in_turn(&brokers).ok_or_else(|| Miss::refused("no broker runs"))?;
        self.tell_time();
        let answer = self.ask_registry(node, step).await;
        self.model.end_schema_step(step, answer.as_deref().map_err(|it| it.outcome));
        self.findings.extend(self.model.take_findings());
        answer.map(drop)
    }

    /// Registers a new schema, with retries. Reports a finding if the healed cluster does not accept
    /// it in time.
    pub(super) async fn register_schema(&mut self) {
        self.allow(self.options.heal_timeout);
        while self.options.has_registry
            && self.findings.is_empty()
            && let Err(miss) = self.take_schema_step(&Registrar::new_subject(&self.model)).await
        {
            sleep(5 * RETRY).await;
            if !self.may_retry().await {
                let text = format!("no schema can be registered: {}", miss.text);
                self.findings.push(Finding::new(Anomaly::Blocked, None, text));
            }
        }
    }

    /// Checks that every broker's schema registry lists the schemas that the test's reference model expects. With
    /// `may_lag`, as for a mirror cluster, a mismatch is retried.
    pub(super) async fn judge_schemas(&mut self, may_lag: bool) {
        for node in self.site.sound_brokers() {
            self.allow(self.options.heal_timeout);
            while self.options.has_registry && self.findings.is_empty() {
                let (findings, may_pass) = match self.ask_registry(node, &Registrar::list()).await {
                    Ok(body) => (self.model.judge_schemas(&body), may_lag),
                    Err(miss) => {
                        let text = format!("no schemas are listed: {}", miss.text);
                        (vec![Finding::new(Anomaly::Unavailable, None, text)], true)
                    }
                };
                if findings.is_empty() || !may_pass || !self.may_retry().await {
                    let placed = |it: Finding| Finding {
                        text: format!("at broker {node}, {}", it.text),
                        ..it
                    };
                    self.findings.extend(findings.into_iter().map(placed));
                    break;
                }
            }
        }
    }
}
