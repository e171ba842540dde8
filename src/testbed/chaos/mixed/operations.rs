//! Runs the generator's administrative operations: DeleteRecords over Kafka's
//! protocol, all others over HTTP.

use std::collections::BTreeMap;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::admin::items;
use super::trial::{Done, Miss, Trial};
use super::wire::{BROKER_WAIT_MS, Whom, text};
use crate::model::{Op, Outcome, Partition, TopicSpec};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic, TIMESTAMP_LATEST,
};
use crate::types::NodeId;

const EMPTY_LOG_DIR_MAX: Duration = Duration::from_secs(4);

/// Treats an error whose text contains `refusal` as success, because the cluster is already in the
/// requested state.
fn or_already(done: Done<Value>, refusal: &str) -> Done<Value> {
    done.or_else(|miss| if miss.text.contains(refusal) { Ok(Value::Null) } else { Err(miss) })
}

pub(super) fn reassignment_path(partition: &Partition) -> String {
    format!("/v1/reassignments/{}/{}", partition.topic, partition.index)
}

impl Trial {
    pub(super) async fn administer(&mut self, op: &Op) -> Done {
        let none = Value::Null;
        let (method, path, body) = match op {
            _ if self.applies(op) => return Box::pin(self.apply(op)).await,
            Op::Trim { partition, keep } => return self.trim(partition, *keep).await,
            Op::CreateTopic(spec) => return self.create_topic(spec).await,
            Op::DeleteTopic { topic } => return self.delete_topic(topic).await,
            Op::UndeleteTopic(undelete) => return self.undelete_topic(undelete).await,
            Op::PurgeTopic { id, .. } => return self.purge_topic(*id).await,
            Op::Unthrottle => return self.unthrottle().await,
            Op::MoveLogs { broker, from } => return self.move_logs(*broker, *from).await,
            Op::RetireLogDir(broker) => return self.retire_log_dir(*broker).await,
            Op::AlterTopic { topic, policy, retention } => {
                let mut configs = BTreeMap::from(retention.configs());
                configs.extend([policy.config()].map(|(name, value)| (name, Some(value))));
                ("PATCH", format!("/v1/topics/{topic}?force=true"), json!({ "configs": configs }))
            }
            Op::AlterDefaultRetention(retention) => {
                let configs =
                    json!({ "log.retention.ms": retention.ms().map(|ms| ms.to_string()) });
                ("PATCH", "/v1/brokers?force=true".to_owned(), json!({ "configs": configs }))
            }
            Op::AlterSyncReplicas(mode) => {
                let body = json!({ "configs": { "log.sync.replicas": mode } });
                ("PATCH", "/v1/brokers".to_owned(), body)
            }
            Op::GrowTopic { topic, partitions } => {
                let (path, body) = (
                    format!("/v1/topics/{topic}/partitions"),
                    json!({ "partition_count": partitions }),
                );
                return or_already(
                    self.change("POST", &path, body).await,
                    "would not be an increase",
                )
                .map(drop);
            }
            Op::Move { partition, to, throttle } => (
                "PUT",
                reassignment_path(partition),
                json!({ "replicas": to, "throttle": throttle }),
            ),
            Op::CancelMove(partition) => ("DELETE", reassignment_path(partition), none),
            Op::SetFactor { topic, factor, throttle } => {
                let body = json!({ "replication_factor": factor, "throttle": throttle });
                ("PUT", format!("/v1/topics/{topic}/replication-factor"), body)
            }
            Op::Balance { throttle } => {
                ("POST", "/v1/cluster/balance".to_owned(), json!({ "throttle": throttle }))
            }
            Op::Decommission { brokers, throttle } => {
                self.refresh_or_miss().await?;
                let registered: Vec<NodeId> = brokers
                    .iter()
                    .copied()
                    .filter(|it| self.metadata.facts.brokers.contains(it))
                    .collect();
                registered
                    .iter()
                    .for_each(|it| self.site.update(*it, |node| node.is_leaving = true));
                let Some((first, others)) = registered.split_first() else { return Ok(()) };
                let body = json!({ "together_with": others, "throttle": throttle });
                ("POST", format!("/v1/brokers/{first}/decommission"), body)
            }
            Op::CancelOperation => {
                self.refresh_or_miss().await?;
                let Some(id) = self.metadata.operation else { return Ok(()) };
                ("DELETE", format!("/v1/operations/{id}"), none)
            }
            Op::Drain(broker) => ("POST", format!("/v1/brokers/{broker}/drain"), none),
            Op::Undrain(broker) => {
                self.refresh_or_miss().await?;
                if !self.metadata.facts.brokers.contains(broker) || !self.site.is_running(*broker) {
                    // A restart ends a drain, too.
                    return Ok(());
                }
                ("DELETE", format!("/v1/brokers/{broker}/drain"), none)
            }
            Op::ElectPreferred => ("POST", "/v1/elections/preferred".to_owned(), none),
            Op::AddVoter(node) => ("PUT", format!("/v1/quorum/voters/{node}"), none),
            Op::RemoveVoter(node) => ("DELETE", format!("/v1/quorum/voters/{node}"), none),
            Op::TransferController(node) => {
                ("POST", "/v1/quorum/transfer".to_owned(), json!({ "node_id": node }))
            }
            _ => unreachable!("`operate` carries out what clients do"),
        };
        self.change(method, &path, body).await.map(drop)
    }

    async fn refresh_or_miss(&mut self) -> Done {
        self.refresh().await;
        if self.metadata.facts.is_stale {
            Err(Miss::refused("the cluster does not answer"))
        } else {
            Ok(())
        }
    }

    pub(super) fn creation_configs(&mut self, spec: &TopicSpec) -> BTreeMap<&'static str, String> {
        let tiered = self.tiering.iter_mut().flat_map(|it| it.tiers.creation_configs());
        BTreeMap::from_iter(spec.configs().into_iter().chain(tiered))
    }

    pub(super) async fn create_topic(&mut self, spec: &TopicSpec) -> Done {
        let configs = self.creation_configs(spec);
        let body = json!({
            "name": spec.name,
            "partition_count": spec.partitions,
            "replication_factor": spec.factor,
            "configs": configs,
        });
        or_already(self.change("POST", "/v1/topics", body).await, "TOPIC_ALREADY_EXISTS")?;
        self.identify(&spec.name).await
    }

    /// Waits until a created topic is listed, and tells the model its id.
    pub(super) async fn identify(&mut self, name: &str) -> Done {
        self.refresh().await;
        while self.topic_id(name).is_err() {
            if !self.may_retry().await {
                return Err(Miss::unknown("it is not listed yet"));
            }
        }
        self.model.identify(name, self.topic_id(name)?);
        Ok(())
    }

    async fn trim(&mut self, partition: &Partition, keep: i64) -> Done {
        let leader = Whom::Leader(partition);
        let end = self
            .list_offset(leader, partition, TIMESTAMP_LATEST)
            .await
            .map_err(|miss| Miss::refused(miss.text))?;
        let offset = (end - keep).max(0);
        let partitions = vec![DeleteRecordsPartition { partition_index: partition.index, offset }];
        let topics = vec![DeleteRecordsTopic { name: text(&partition.topic), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: BROKER_WAIT_MS };
        let done = self
            .ask(leader, &request, |it| {
                it.topics
                    .first()
                    .and_then(|it| it.partitions.first())
                    .map_or(-1, |it| it.error_code)
            })
            .await;
        // The leader moves its own log start before it waits for the others.
        let outcome = match &done {
            Ok(_) => Outcome::Ok,
            Err(miss) if miss.code == Some(ErrorCode::PolicyViolation) => miss.outcome,
            Err(_) => Outcome::Unknown,
        };
        self.model.trim(partition, offset, outcome);
        done.map(drop)
    }

    pub(super) async fn unthrottle(&mut self) -> Done {
        self.refresh_or_miss().await?;
        if let Some(id) = self.metadata.operation {
            self.change("PATCH", &format!("/v1/operations/{id}"), json!({ "throttle": null }))
                .await?;
        }
        let rates = json!({ "leader.replication.throttled.rate": null, "follower.replication.throttled.rate": null });
        for broker in self.metadata.throttled.clone() {
            if self.metadata.facts.brokers.contains(&broker) {
                self.change("PATCH", &format!("/v1/brokers/{broker}"), json!({ "configs": rates }))
                    .await?;
            }
        }
        Ok(())
    }

    async fn move_logs(&mut self, broker: NodeId, from: usize) -> Done {
        let dirs = self.site.log_dirs(broker);
        let [first, second] = &dirs[..] else {
            return Err(Miss::refused("it has one log directory"));
        };
        let (from, to) = if from == 0 { (first, second) } else { (second, first) };
        let path = format!("/v1/brokers/{broker}/log-dirs/moves");
        self.change("POST", &path, json!({ "from": from, "to": to })).await.map(drop)
    }

    /// Empties the broker's first log directory and restarts the broker without it. A broker with
    /// only one directory gets a second one instead.
    async fn retire_log_dir(&mut self, broker: NodeId) -> Done {
        self.refresh().await;
        if !self.metadata.facts.is_settled() {
            return Err(Miss::refused("new replicas might still be placed in it"));
        }
        let is_retiring = self.site.log_dirs(broker).len() > 1;
        if is_retiring {
            // It is refused if there is nothing to move.
            let _ = self.move_logs(broker, 0).await;
            self.allow(EMPTY_LOG_DIR_MAX);
            while !self.has_emptied(broker).await? {
                if !self.may_retry().await {
                    return Err(Miss::refused("the directory is not empty yet"));
                }
            }
        }
        self.connections.remove(&broker);
        if self.site.end(&[broker], Signal::TERM).await {
            let name = format!("logs-{}", self.steps + 1);
            self.site.update(broker, |node| match is_retiring {
                true => drop(node.log_dirs.remove(0)),
                false => node.log_dirs.push(name),
            });
        }
        self.restart(&[broker]).await
    }

    async fn has_emptied(&mut self, broker: NodeId) -> Done<bool> {
        let view = self.look(broker, &format!("/v1/brokers/{broker}/log-dirs")).await?;
        let retired = self.site.log_dirs(broker).remove(0);
        let is_empty =
            |dir: &Value| dir["path"] == retired && dir["replicas"] == 0 && dir["offline"] == false;
        Ok(items(&view["directories"]).any(is_empty) && items(&view["moves"]).next().is_none())
    }
}
