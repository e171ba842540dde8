//! The simulated operator's actions: admin requests that any broker forwards to the controller, and record deletions.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_control::controller::topic_limits::is_limit_refusal;
use kontiki_control::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest,
    CreatableTopic, DiskUsage, MorePartitions, NewOperation, OperationRequest, Reassignment,
    Refusal,
};
use kontiki_control::metadata::operations::OperationGoal;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::native::OffsetQuery;
use kontiki_protocol::types::simulation::mark;
use kontiki_protocol::types::{
    ConfigResource, LeaderEpoch, NodeId, TopicId, TopicIdPartition, random,
};
use kontiki_verify::model::{Op, Outcome, Partition, TopicSpec};

use super::deleted::UNSEEN;
use super::driver::Driver;
use super::requests::{Failed, NO_ANSWER, REQUEST_TIMEOUT, retry};
use crate::world::Cluster;

const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The failure of a step whose request could not be sent.
const UNSENT: Failed = Failed { code: NO_ANSWER, outcome: Outcome::Refused };

pub(crate) fn alter_configs(
    resource: ConfigResource,
    configs: impl IntoIterator<Item = (&'static str, Option<String>)>,
) -> ControllerRequest {
    let operation = |(key, value): (&str, Option<String>)| {
        (key.to_owned(), value.map_or(ConfigOperation::Delete, ConfigOperation::Set))
    };
    let change =
        ConfigChange { resource, operations: configs.into_iter().map(operation).collect() };
    ControllerRequest::AlterConfigs { changes: vec![change], validate_only: false }
}

fn start(
    goal: OperationGoal,
    assignments: Vec<(TopicIdPartition, Vec<NodeId>)>,
    throttle: Option<u64>,
) -> ControllerRequest {
    let usage = DiskUsage::default();
    let new = NewOperation { goal, assignments, usage, throttle, validate_only: false };
    ControllerRequest::Operation(OperationRequest::Start(new))
}

fn reassign(partition: TopicIdPartition, replicas: Option<Vec<NodeId>>) -> ControllerRequest {
    ControllerRequest::Reassign { partitions: vec![Reassignment { partition, replicas }] }
}

/// The first refusal among the items of a reply.
fn first_refusal(reply: ControllerReply) -> Result<(), Refusal> {
    match reply {
        ControllerReply::CreateTopics { results, .. } => {
            results.into_iter().try_for_each(|it| it.map(drop))
        }
        ControllerReply::DeleteTopics { results, .. } => {
            results.into_iter().try_for_each(|it| it.map(drop))
        }
        ControllerReply::AlterConfigs { results, .. }
        | ControllerReply::CreatePartitions { results, .. }
        | ControllerReply::Reassign { results, .. } => results.into_iter().collect(),
        _ => Ok(()),
    }
}

/// Treats a failure with this error code as a success.
pub(super) fn accept(result: Result<(), Failed>, code: ErrorCode) -> Result<(), Failed> {
    result.or_else(|failed| if failed.code == code { Ok(()) } else { Err(failed) })
}

impl Cluster {
    /// Sends a request to the controller, with retries. All attempts carry the same idempotency key, so a refusal holds
    /// for each of them.
    pub(super) async fn administer(&self, request: ControllerRequest) -> Result<(), Failed> {
        self.administer_counting(request).await.map(drop)
    }

    /// Sends an admin request to the controller with retries, like [`Cluster::administer`], and returns the number of
    /// attempts.
    pub(super) async fn administer_counting(
        &self,
        request: ControllerRequest,
    ) -> Result<usize, Failed> {
        let once = request.must_happen_once().then(random::uuid);
        let call = ControllerCall { once, ..ControllerCall::new("operator", request) };
        let ask = move |broker: Arc<Broker>| async move {
            match broker.admin(call, REQUEST_TIMEOUT).await.and_then(first_refusal) {
                Err(Refusal { code: code @ ErrorCode::RequestTimedOut, .. }) => Err(code),
                answer => Ok(answer),
            }
        };
        let mut attempts = 0;
        let answer = retry(async || {
            attempts += 1;
            self.at(self.any_broker()?, ask.clone()).await
        });
        let answer = answer.await?;
        answer.map(|()| attempts).map_err(|refusal| {
            super::note(format!("refused: {refusal}"));
            if is_limit_refusal(&refusal) {
                mark(super::limits::REFUSED);
            }
            // An earlier attempt that is still on its way can be accepted later.
            let outcome = if attempts == 1 { Outcome::Refused } else { Outcome::Unknown };
            Failed { code: refusal.code, outcome }
        })
    }

    /// Sends `request` to the controller for the running cluster operation, such as a balance, if there is one.
    async fn on_operation(&self, request: fn(u64) -> OperationRequest) -> Result<(), Failed> {
        let running = self.controller().ok_or(UNSENT)?.running_operation();
        let Some(operation) = running else { return Ok(()) };
        let request = ControllerRequest::Operation(request(operation.id));
        accept(self.administer(request).await, ErrorCode::NoReassignmentInProgress)
    }

    /// Lifts the running operation's throttle, and deletes all throttle rate configs. The configs matter because a
    /// reassignment that has replaced one of an operation's partition moves can outlast that operation.
    pub(super) async fn unthrottle(&self) -> Result<(), Failed> {
        let request =
            |id| OperationRequest::SetThrottle { id, throttle: None, validate_only: false };
        self.on_operation(request).await?;
        let image = self.image().ok_or(UNSENT)?;
        for (resource, configs) in &image.configs {
            let is_gone =
                matches!(resource, ConfigResource::Broker(it) if image.broker(*it).is_none());
            if !is_gone && RATES.iter().any(|key| configs.contains_key(*key)) {
                self.administer(alter_configs(resource.clone(), RATES.map(|key| (key, None))))
                    .await?;
            }
        }
        Ok(())
    }
}

impl Driver<'_> {
    pub(super) fn topic_id(&self, topic: &str) -> Result<TopicId, Failed> {
        self.model.topic_id(topic).ok_or(UNSENT)
    }

    pub(super) fn id(&self, partition: &Partition) -> Result<TopicIdPartition, Failed> {
        Ok(TopicIdPartition {
            topic_id: self.topic_id(&partition.topic)?,
            partition: partition.index,
        })
    }

    pub(super) async fn operate(&mut self, op: &Op) -> Result<(), Failed> {
        let cluster = self.cluster;
        let request = match op.clone() {
            Op::CreateTopic(spec) => return self.create_topic(&spec).await,
            Op::DeleteTopic { topic } => return self.delete_topic(&topic).await,
            Op::UndeleteTopic(undelete) => return self.undelete_topic(undelete).await,
            Op::PurgeTopic { id, former_name } => return self.purge_topic(id, former_name).await,
            Op::GrowTopic { topic, partitions } => return self.grow_topic(topic, partitions).await,
            Op::Trim { partition, keep } => return self.trim(&partition, keep).await,
            Op::Unthrottle => return cluster.unthrottle().await,
            Op::CancelOperation => {
                let request = |id| OperationRequest::Cancel { id, validate_only: false };
                return cluster.on_operation(request).await;
            }
            Op::Undrain(node_id) => {
                let request = OperationRequest::Undrain { node_id, validate_only: false };
                let result = cluster.administer(ControllerRequest::Operation(request)).await;
                return accept(result, ErrorCode::BrokerIdNotRegistered);
            }
            Op::AlterTopic { topic, policy, retention } => {
                let (key, value) = policy.config();
                let configs = retention.configs().into_iter().chain([(key, Some(value))]);
                alter_configs(ConfigResource::Topic(topic.into()), configs)
            }
            Op::AlterDefaultRetention(retention) => {
                let value = retention.ms().map(|ms| ms.to_string());
                alter_configs(ConfigResource::Cluster, [("log.retention.ms", value)])
            }
            Op::AlterSyncReplicas(mode) => {
                alter_configs(ConfigResource::Cluster, [("log.sync.replicas", Some(mode.into()))])
            }
            Op::Move { partition, to, throttle: None } => reassign(self.id(&partition)?, Some(to)),
            Op::Move { partition, to, throttle } => {
                start(OperationGoal::Reassignment, vec![(self.id(&partition)?, to)], throttle)
            }
            Op::CancelMove(partition) => {
                let image = cluster.image().ok_or(UNSENT)?;
                let topic_id = image.topic(&partition.topic).ok_or(UNSENT)?.topic_id;
                reassign(TopicIdPartition { topic_id, partition: partition.index }, None)
            }
            Op::SetFactor { topic, factor, throttle } => {
                let (topic_id, factor) =
                    (self.topic_id(&topic)?, factor.try_into().expect("a few"));
                start(OperationGoal::ReplicationFactor { topic_id, factor }, Vec::new(), throttle)
            }
            Op::Balance { throttle } => start(OperationGoal::Balance, Vec::new(), throttle),
            Op::Decommission { brokers, throttle } => {
                cluster.state.lock().leaving.extend(&brokers);
                start(OperationGoal::Decommission { brokers }, Vec::new(), throttle)
            }
            Op::Drain(node_id) => ControllerRequest::Operation(OperationRequest::Drain {
                node_id,
                force: false,
                validate_only: false,
            }),
            Op::ElectPreferred => ControllerRequest::ElectLeaders { partitions: None },
            Op::AddVoter(node_id) => ControllerRequest::AddVoter { node_id },
            Op::RemoveVoter(node_id) => ControllerRequest::RemoveVoter { node_id },
            Op::TransferController(node_id) => ControllerRequest::TransferController { node_id },
            _ => panic!("the simulator does not know {op:?}"),
        };
        let attempts = cluster.administer_counting(request).await?;
        self.tell_time();
        self.model.settle_configs(op, attempts);
        Ok(())
    }

    async fn create_topic(&mut self, spec: &TopicSpec) -> Result<(), Failed> {
        let validation = self.validation_configs();
        let tiered = self.tiering.iter_mut().flat_map(|it| it.tiers.creation_configs());
        let configs = spec.configs().into_iter().chain(tiered).chain(validation);
        let topic = CreatableTopic {
            name: spec.name.clone(),
            topic_id: random::uuid(),
            partition_count: spec.partitions,
            replication_factor: spec.factor.map_or(-1, |factor| factor.try_into().expect("a few")),
            assignments: BTreeMap::new(),
            configs: configs.map(|(key, value)| (key.to_owned(), Some(value))).collect(),
        };
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        accept(self.cluster.administer(request).await, ErrorCode::TopicAlreadyExists)?;
        self.follow_metadata();
        let topic_id = self.newest.topic(&spec.name).ok_or(UNSEEN)?.topic_id;
        self.model.identify(&spec.name, topic_id);
        Ok(())
    }

    async fn grow_topic(&self, name: String, count: i32) -> Result<(), Failed> {
        let topics = vec![MorePartitions { name, count, assignments: None }];
        let request = ControllerRequest::CreatePartitions { topics, validate_only: false };
        accept(self.cluster.administer(request).await, ErrorCode::InvalidPartitions)
    }

    async fn trim(&mut self, partition: &Partition, keep: i64) -> Result<(), Failed> {
        let (cluster, id) = (self.cluster, self.id(partition)?);
        let latest = move |broker: Arc<Broker>| async move {
            let listed = broker.list_offset(id, OffsetQuery::Latest, LeaderEpoch::NONE, false);
            listed.map(|listed| listed.offset).map_err(|error| error.code)
        };
        let end = retry(async || cluster.at(cluster.leader(id)?, latest).await).await?;
        let offset = (end - keep).max(0);
        let delete = move |broker: Arc<Broker>| async move {
            let mut results = broker.delete_records(vec![(id, offset)], REQUEST_TIMEOUT).await;
            results.remove(0).map(drop).map_err(|error| error.code)
        };
        let result = retry(async || cluster.at(cluster.leader(id)?, delete).await).await;
        self.model.trim(partition, offset, result.map_or_else(|it| it.outcome, |()| Outcome::Ok));
        result
    }
}
