//! The Truth check of `kontiki chaos`, made while one node works only partly: the cluster status names the faulty node
//! and blames no healthy node, and `kontiki explain` does not advise keeping the faulty node running.

use std::time::Duration;

use serde::Deserialize;
use tokio::time::timeout;

use crate::client::Admin;
use crate::cluster::ClusterService;
use crate::metadata::demotion::Symptom;

const ANSWER_MAX: Duration = Duration::from_secs(15);

/// The cluster status, as a script would read it from `kontiki cluster status --output json`.
#[derive(Debug, Deserialize)]
pub(super) struct Status {
    healthy: bool,
    conditions: Vec<Condition>,
}

#[derive(Debug, Deserialize)]
struct Condition {
    code: String,
    #[serde(default)]
    nodes: Vec<i32>,
    message: String,
}

impl Status {
    pub(super) async fn read(admin: Admin) -> Result<Self, String> {
        let (service, context) = ClusterService::remote(admin);
        let health = timeout(ANSWER_MAX, Box::pin(service.health(&context))).await;
        let health = health.map_err(|_| format!("no status within {ANSWER_MAX:?}"))?;
        let health = health.map_err(|error| format!("no status: {error}"))?;
        serde_json::to_value(health).and_then(serde_json::from_value).map_err(|it| it.to_string())
    }

    /// Returns true if the cluster is healthy and no node is demoted or suspected.
    pub(super) fn is_whole(&self) -> bool {
        let is_symptom =
            |it: &Condition| Symptom::ALL.iter().any(|symptom| symptom.code() == it.code);
        self.healthy && !self.conditions.iter().any(is_symptom)
    }

    /// Removes the conditions that already existed in `before`, the status before the fault.
    pub(super) fn since(mut self, before: &Self) -> Self {
        self.conditions.retain(|it| {
            !before.conditions.iter().any(|old| old.code == it.code && old.nodes == it.nodes)
        });
        self
    }

    /// Returns the codes of the health conditions that name `node` and no other node.
    pub(super) fn codes_of(&self, node: i32) -> Vec<String> {
        self.conditions.iter().filter(|it| it.nodes == [node]).map(|it| it.code.clone()).collect()
    }

    pub(super) fn wrong_blame(&self, faulty: i32) -> Option<String> {
        let wrong = self
            .conditions
            .iter()
            .find(|it| !it.nodes.is_empty() && !it.nodes.contains(&faulty))?;
        Some(format!(
            "{} blames the healthy nodes {:?}: {}",
            wrong.code, wrong.nodes, wrong.message
        ))
    }

    pub(super) fn summary(&self) -> String {
        let state = if self.healthy { "the status is healthy" } else { "the status is unhealthy" };
        let messages = self.conditions.iter().map(|it| it.message.as_str());
        std::iter::once(state).chain(messages).collect::<Vec<_>>().join("; ")
    }
}

/// Returns the advice of `kontiki explain partition`, if any, that wrongly says to keep the faulty node running.
pub(super) async fn wrong_advice(
    admin: Admin,
    topic: &str,
    partition: i32,
    faulty: i32,
) -> Option<String> {
    let (service, context) = ClusterService::remote(admin);
    let explaining = Box::pin(service.explain_partition(&context, topic, partition));
    let advice = timeout(ANSWER_MAX, explaining).await.ok()?.ok()?.explanation.advice;
    let wrong = advice.iter().find(|it| protects(it, faulty))?;
    Some(format!("explain protects the faulty node: {wrong}"))
}

fn protects(advice: &str, node: i32) -> bool {
    let demand = advice.split(':').next().unwrap_or_default();
    (demand.starts_with("do not stop ") || demand.starts_with("keep "))
        && demand.split([' ', ',']).any(|word| word.parse() == Ok(node))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(nodes: &[&[i32]]) -> Status {
        let condition = |nodes: &&[i32]| Condition {
            code: "code".to_owned(),
            nodes: nodes.to_vec(),
            message: String::new(),
        };
        Status { healthy: false, conditions: nodes.iter().map(condition).collect() }
    }

    #[test]
    fn only_new_conditions_name_or_blame_a_node() {
        assert_eq!(status(&[&[1], &[1, 2], &[]]).codes_of(1), ["code"]);
        assert_eq!(status(&[&[1], &[1, 2], &[]]).wrong_blame(1), None);
        assert!(status(&[&[1], &[2, 3]]).wrong_blame(1).is_some());
        assert!(status(&[&[1]]).since(&status(&[&[1]])).codes_of(1).is_empty());
    }

    #[test]
    fn advice_protects_the_nodes_that_it_says_to_keep() {
        assert!(protects("do not stop node 1: no other replica is in sync", 1));
        assert!(protects("keep nodes 1, 2 running: leader elections need a majority", 1));
        assert!(!protects("do not stop any of nodes 2, 11: node 1 is out of sync", 1));
    }
}
