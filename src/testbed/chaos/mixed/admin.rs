//! HTTP requests to the nodes' admin ports, and the cluster metadata that the mixed workload reads
//! from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use kontiki_schemas::registry::{Code, Failure};
use serde_json::Value;
use tokio::task::spawn_blocking;

use super::trial::{Done, Miss, Trial};
use crate::model::{Facts, Outcome, Partition, PartitionFacts};
use crate::net::fetch::Fetch;
use crate::types::{HostPort, NodeId, Uuid};

const LOOK_MAX: Duration = Duration::from_millis(700);
/// The timeout of a request that changes the cluster, and of a health check, which waits for
/// lagging nodes.
const CHANGE_MAX: Duration = Duration::from_secs(3);

/// The metadata of the cluster under test, as last read from an admin port.
#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) facts: Facts,
    /// The last id that each topic was seen with, unless that topic was deleted.
    pub(super) topic_ids: BTreeMap<String, Uuid>,
    /// The names and ids of deleted topics, which a lagging node may still list.
    pub(super) deleted: BTreeSet<(String, Uuid)>,
    /// The id of the long-running operation in progress, such as a decommission, if any.
    pub(super) operation: Option<u64>,
    /// The brokers that have a replication throttle.
    pub(super) throttled: BTreeSet<NodeId>,
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn node(id: &Value) -> Option<NodeId> {
    i32::try_from(id.as_i64()?).ok().filter(|id| *id >= 0).map(NodeId)
}

fn nodes(ids: &Value) -> Vec<NodeId> {
    items(ids).filter_map(node).collect()
}

impl Metadata {
    /// Records that the topic was deleted.
    pub(super) fn forget(&mut self, name: &str, id: Uuid) {
        self.deleted.insert((name.to_owned(), id));
        self.topic_ids.remove(name);
    }

    fn update(&mut self, document: &Value, operations: &Value) {
        let mut partitions = Vec::new();
        for topic in items(&document["topics"]) {
            let id = topic["topic_id"].as_str().and_then(|id| id.parse::<Uuid>().ok());
            let Some((name, id)) = topic["name"].as_str().zip(id) else { continue };
            if self.deleted.contains(&(name.to_owned(), id)) {
                continue;
            }
            self.topic_ids.insert(name.to_owned(), id);
            partitions.extend((0..).zip(items(&topic["partitions"])).map(|(index, row)| {
                PartitionFacts {
                    partition: Partition { topic: name.to_owned(), index },
                    replicas: nodes(&row["replicas"]),
                    isr: nodes(&row["isr"]),
                    elr: nodes(&row["elr"]),
                    leader: node(&row["leader"]),
                    is_moving: items(&row["adding"])
                        .chain(items(&row["removing"]))
                        .next()
                        .is_some(),
                }
            }));
        }
        let running = items(&operations["operations"]).next();
        self.operation = running.and_then(|it| it["id"].as_u64());
        let is_throttle = |config: &&Value| {
            config["name"].as_str().is_some_and(|it| it.ends_with("throttled.rate"))
        };
        self.throttled = items(&document["broker_configs"])
            .filter(is_throttle)
            .filter_map(|it| node(&it["broker"]))
            .collect();
        self.facts = Facts {
            brokers: items(&document["brokers"]).filter_map(|it| node(&it["id"])).collect(),
            voters: nodes(&document["voters"]),
            controller: node(&document["controller"]),
            partitions,
            operation: running.map(|it| format!("{} ({})", it["description"], it["detail"])),
            health: None,
            is_stale: false,
        };
    }
}

impl Trial {
    /// Chooses the node to read metadata from: the active controller if it is unaffected by faults,
    /// else the next unaffected node.
    pub(super) fn metadata_node(&mut self) -> Option<NodeId> {
        let sound = self.site.sound_nodes();
        let controller = self
            .metadata
            .facts
            .controller
            .filter(|it| sound.contains(it) && !self.metadata.facts.is_stale);
        controller.or_else(|| self.in_turn(&sound))
    }

    pub(super) fn in_turn(&mut self, nodes: &[NodeId]) -> Option<NodeId> {
        self.turn += 1;
        nodes.get(self.turn % nodes.len().max(1)).copied()
    }

    /// Reads the cluster's metadata again. If no answer arrives, keeps the previous metadata and marks it as stale.
    pub(super) async fn refresh(&mut self) {
        let metadata_node = self.metadata_node();
        self.metadata.facts.is_stale = true;
        let Some(node) = metadata_node else { return };
        let Ok(document) = self.look(node, "/v1/metadata").await else { return };
        let Ok(operations) = self.look(node, "/v1/operations?running=true").await else { return };
        self.metadata.update(&document, &operations);
    }

    pub(super) async fn refresh_with_health(&mut self) {
        self.refresh().await;
        let Some(node) = self.metadata_node() else { return };
        self.metadata.facts.health =
            Some(match self.http(node, "GET", "/v1/health", Value::Null, CHANGE_MAX).await {
                Ok(health) if health["healthy"] == true => Ok(()),
                Ok(health) => Err(health["problems"].to_string()),
                Err(miss) => Err(miss.text),
            });
    }

    pub(super) async fn look(&mut self, node: NodeId, path: &str) -> Done<Value> {
        self.http(node, "GET", path, Value::Null, LOOK_MAX).await
    }

    /// Sends one admin request, without retries, to a running node that is unaffected by faults.
    pub(super) async fn change(&mut self, method: &str, path: &str, body: Value) -> Done<Value> {
        self.change_within(method, path, body, CHANGE_MAX).await
    }

    pub(super) async fn change_within(
        &mut self,
        method: &str,
        path: &str,
        body: Value,
        within: Duration,
    ) -> Done<Value> {
        let node =
            self.in_turn(&self.site.sound_nodes()).ok_or_else(|| Miss::refused("no node runs"))?;
        self.http(node, method, path, body, within).await
    }

    async fn http(
        &mut self,
        node: NodeId,
        method: &str,
        path: &str,
        body: Value,
        within: Duration,
    ) -> Done<Value> {
        let address = self.site.admin_address(node);
        request(address, method, path, body, within).await
    }
}

pub(super) async fn request(
    address: HostPort,
    method: &str,
    path: &str,
    body: Value,
    within: Duration,
) -> Done<Value> {
    let request = Request::builder().method(method).uri(path).header("host", address.to_string());
    let request = match body {
        Value::Null => request.body(Bytes::new()),
        body => request.header("content-type", "application/json").body(body.to_string().into()),
    };
    let request = request.map_err(|error| Miss::refused(error.to_string()))?;
    let fetch =
        Fetch { address, tls: None, proxy: None, connect_timeout: within, read_timeout: within };
    let answer = spawn_blocking(move || fetch.send(request)).await;
    let (status, body) =
        answer.unwrap_or_else(|error| Err(error.to_string())).map_err(Miss::unknown)?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status.is_success() {
        return Ok(body);
    }
    if let Ok(failure) = serde_json::from_value::<Failure>(body.clone()) {
        let text = format!("{}: {failure}", failure.error_code);
        return Err(if failure.is(Code::TimedOut) {
            Miss::unknown(text)
        } else {
            Miss::refused(text)
        });
    }
    let part = |name: &str| body[name].as_str().unwrap_or_default();
    let outcome = if status.is_client_error() { Outcome::Refused } else { Outcome::Unknown };
    Err(Miss {
        outcome,
        code: None,
        text: format!("{} {}: {}", status.as_u16(), part("code"), part("detail")),
    })
}
