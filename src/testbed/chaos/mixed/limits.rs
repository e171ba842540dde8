//! Sets and lifts limits on the workload's topics, and checks that no step takes their partitions beyond one.

use serde_json::{Value, json};

use super::admin::items;
use super::link::outcome;
use super::trial::Trial;
use crate::controller::envelope::Request;
use crate::controller::topic_limits::ChangeLimits;
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::Limits;
use crate::model::{Anomaly, Finding, Limiter};

const PATH: &str = "/v1/limits";

#[derive(Debug)]
pub(super) struct Limiting {
    limiter: Limiter,
    /// The answers to the changes of limits. Each has the partitions that its scope had then.
    answers: Vec<Value>,
}

impl Limiting {
    pub(super) fn of_seed(seed: u64) -> Option<Self> {
        Limiter::suits(seed).then(|| Self { limiter: Limiter::new(seed), answers: Vec::new() })
    }
}

impl Trial {
    /// Checks the present limits, and sometimes changes one.
    pub(super) async fn change_limits(&mut self) {
        let Some(limiting) = &mut self.limiting else { return };
        let drawn = limiting.limiter.draw(&self.model);
        self.judge_limits().await;
        let Some(request) = drawn else { return };
        self.send_limits(request).await;
    }

    /// Tries to lift every limit. A request that timed out can set one later.
    pub(super) async fn lift_limits(&mut self) {
        for scope in self.judge_limits().await {
            self.send_limits(ChangeLimits::replacing(scope, Limits::default(), false)).await;
        }
    }

    async fn send_limits(&mut self, request: ChangeLimits) {
        let kind = if matches!(request.scope, Scope::Topic(_)) { "topic" } else { "prefix" };
        let (name, mut body) = (request.scope.name(), json!(request.set));
        body[kind] = name.into();
        let done = match request.set.is_empty() {
            true => self.change("DELETE", &format!("{PATH}?{kind}={name}"), Value::Null).await,
            false => self.change("POST", PATH, body).await,
        };
        if let Some((limiting, answer)) = self.limiting.as_mut().zip(done.as_ref().ok()) {
            limiting.answers.push(answer.clone());
        }
        self.remark(&format!("{} -> {}", request.summary(), outcome(&done)));
    }

    /// Returns the scopes that have limits, as far as a node tells.
    async fn judge_limits(&mut self) -> Vec<Scope> {
        let Some(node) = self.limiting.is_some().then(|| self.metadata_node()).flatten() else {
            return Vec::new();
        };
        let listing = self.look(node, PATH).await.unwrap_or_default();
        let count = |it: &Value| it["partition_count"].as_u64();
        let max = |it: &Value| it["limits"]["max_partitions"].as_u64();
        for listed in items(&listing["limits"]) {
            let mut answers = self.limiting.iter().flat_map(|it| &it.answers);
            let answer =
                answers.find(|it| it["scope"] == listed["scope"] && max(it) == max(listed));
            if answer.is_some_and(|it| count(listed) > count(it).max(max(it))) {
                let text = format!("topics have grown beyond their limit: {listed}");
                self.findings.push(Finding::new(Anomaly::Phantom, None, text));
            }
        }
        let scope = |it: &Value| serde_json::from_value(it["scope"].clone()).ok();
        items(&listing["limits"]).filter_map(scope).collect()
    }
}
