//! Managing topics, and seeing how the cluster is.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};

use super::error::{cause, failed_at, login_failure};
use super::metadata::Cluster;
use super::retry::{Retry, is_retriable};
use super::{ClusterView, Error};
use crate::controller::bridge_8;
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest,
    CreatableTopic, CreatedTopic, MorePartitions, Reassignment, Refusal, TopicSelector,
};
use crate::metadata::Explanation;
use crate::metadata::config::IO_THREADS;
use crate::net;
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Sealed};
use crate::protocol::native::{
    ConfigView, DescribeConfigsRequest, ExplainRequest, Kind, ListedOffset, MetadataLogPage,
    MetadataLogRequest, MetadataReply, MetadataRequest, OffsetQuery, QuorumStatus,
    QuorumStatusRequest, TopicView, WireError,
};
use crate::types::gather::Gather;
use crate::types::settings::is_listener_store;
use crate::types::{ConfigResource, HostPort, NodeId, Offset, TopicId, TopicIdPartition, random};

/// How long a node may take over one request: it answers once every live broker serves the result.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// For a read that a broker forwards to the active controller. An election takes less.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);

/// A topic to create. What is not said takes the cluster's defaults.
///
/// ```
/// use kontiki_client::NewTopic;
///
/// let topic = NewTopic::new("orders").partitions(12).replication_factor(3).config("retention.ms", "-1");
/// assert_eq!(topic.name, "orders");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    /// Partition to replicas, the preferred leader first; instead of the two above.
    pub assignments: BTreeMap<i32, Vec<NodeId>>,
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: None,
            replication_factor: None,
            assignments: BTreeMap::new(),
            configs: Vec::new(),
        }
    }

    pub fn creatable(self) -> CreatableTopic {
        CreatableTopic {
            name: self.name,
            // The node that takes the request chooses it.
            topic_id: TopicId::ZERO,
            partition_count: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: self.assignments,
            configs: self.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        }
    }

    #[must_use]
    pub fn partitions(mut self, count: i32) -> Self {
        self.partitions = Some(count);
        self
    }

    #[must_use]
    pub fn replication_factor(mut self, factor: i16) -> Self {
        self.replication_factor = Some(factor);
        self
    }

    #[must_use]
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.push((key.into(), value.into()));
        self
    }
}

/// Changes and questions. What was answered is visible on every live broker.
#[derive(Debug, Clone)]
pub struct Admin {
    pub(super) cluster: Arc<Cluster>,
}

impl Admin {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster }
    }

    /// Brokers and all topics, as of now.
    pub async fn describe_cluster(&self) -> Result<ClusterView, Error> {
        Ok(self.cluster.fetch_confirmed(None).await?.into())
    }

    /// One topic, as of now.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicView, Error> {
        let mut reply = self.cluster.fetch_confirmed(Some(vec![name.to_owned()])).await?;
        match reply.topics.pop() {
            Some(topic) => Ok(topic),
            None => self.cluster.find_elsewhere(name).await,
        }
    }

    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        self.create(topic, false).await
    }

    /// What [`Admin::create_topic`] would do, without doing it.
    pub async fn check_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        self.create(topic, true).await
    }

    async fn create(&self, topic: NewTopic, validate_only: bool) -> Result<CreatedTopic, Error> {
        Ok(only(self.create_topics(&[topic], validate_only).await?)??)
    }

    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let topics = vec![TopicSelector::Name(name.to_owned())];
        let answer = self.submit(ControllerRequest::DeleteTopics { topics }).await?;
        let ControllerReply::DeleteTopics { results, .. } = answer.reply else {
            return Err(unexpected());
        };
        match only(results)? {
            Ok(_) => Ok(()),
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {
                if answer.is_uncertain {
                    return Ok(());
                }
                Err(self.cluster.unknown_topic(name).await)
            }
            Err(refusal) => Err(refusal.into()),
        }
    }

    /// Raises the number of a topic's partitions; only checks it when `validate_only`.
    pub async fn create_partitions(
        &self,
        name: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), Error> {
        let topics = vec![MorePartitions { name: name.to_owned(), count, assignments: None }];
        let request = ControllerRequest::CreatePartitions { topics, validate_only };
        let answer = self.submit(request).await?;
        let ControllerReply::CreatePartitions { results, .. } = answer.reply else {
            return Err(unexpected());
        };
        match only(results)? {
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {
                Err(self.cluster.unknown_topic(name).await)
            }
            // An attempt whose answer was lost may have been ours.
            Err(refusal) if refusal.code == ErrorCode::InvalidPartitions && answer.is_uncertain => {
                let view = self.describe_changed(name, count).await?;
                if i32::try_from(view.partitions.len()) == Ok(count) {
                    Ok(())
                } else {
                    Err(refusal.into())
                }
            }
            result => Ok(result?),
        }
    }

    /// Where partitions begin, end, or were at a time.
    pub async fn list_offsets(
        &self,
        topic: &str,
        partitions: &[i32],
        query: OffsetQuery,
    ) -> Result<BTreeMap<i32, ListedOffset>, Error> {
        self.cluster.list_offsets(topic, partitions, query).await
    }

    /// Deletes the records before the offset of each partition (-1: all that is committed). Returns where they start now,
    /// at every live replica.
    pub async fn delete_records(
        &self,
        topic: &str,
        offsets: &BTreeMap<i32, Offset>,
    ) -> Result<BTreeMap<i32, Offset>, Error> {
        self.cluster.delete_records(topic, offsets).await
    }

    /// Effective configs, defaults included.
    pub async fn describe_configs(
        &self,
        resource: ConfigResource,
    ) -> Result<Vec<ConfigView>, Error> {
        let question = DescribeConfigsRequest { resource };
        let answer: Result<Vec<ConfigView>, Refusal> = match &question.resource {
            // What a broker was started with, only it knows.
            ConfigResource::Broker(id) => {
                let brokers = self.cluster.fetch(Some(Vec::new())).await?.brokers;
                let broker = brokers.into_iter().find(|broker| broker.node_id == *id);
                let broker = broker.ok_or_else(|| {
                    Refusal::new(ErrorCode::InvalidRequest, format!("there is no broker {id}"))
                })?;
                self.ask_at(&broker.endpoints.client, Kind::ClientDescribeConfigs, &question)
                    .await?
            }
            _ => {
                self.cluster.ask_any(Kind::ClientDescribeConfigs, question.clone()).await?
            }
        };
        let answer = match (&answer, &question.resource) {
            (Err(refusal), ConfigResource::Topic(name))
                if refusal.code == ErrorCode::UnknownTopicOrPartition =>
            {
                self.cluster.find_elsewhere(name).await?;
                self.cluster.ask_any(Kind::ClientDescribeConfigs, question).await?
            }
            _ => answer,
        };
        Ok(answer?)
    }

    /// Changes configs of one resource, all or none; only checks them when `validate_only`.
    pub async fn alter_configs(
        &self,
        resource: ConfigResource,
        operations: Vec<(String, ConfigOperation)>,
        validate_only: bool,
    ) -> Result<(), Error> {
        // Only the broker concerned has the files and the current values to check these against.
        let is_local = |key: &str| key == IO_THREADS || is_listener_store(key);
        let mut through = None;
        if let ConfigResource::Broker(id) = resource
            && operations.iter().any(|(key, _)| is_local(key))
        {
            let mut brokers = self.cluster.fetch(Some(Vec::new())).await?.brokers.into_iter();
            through =
                brokers.find(|it| it.node_id == id && !it.fenced).map(|it| it.endpoints.client);
        }
        let changes = vec![ConfigChange { resource, operations }];
        let request = ControllerRequest::AlterConfigs { changes, validate_only };
        let answer = self.submit_through(through, request).await?;
        let ControllerReply::AlterConfigs { results, .. } = answer.reply else {
            return Err(unexpected());
        };
        Ok(only(results)??)
    }

    /// Returns when an active controller has confirmed with its quorum that it is one. The node that had this from it is
    /// asked first from then on, rather than one that is cut off.
    pub async fn check_quorum(&self) -> Result<(), Error> {
        self.cluster.check_quorum(Instant::now() + self.cluster.deadline).await
    }

    /// The quorum as the active controller sees it, or as any node does when there is none.
    pub async fn quorum_status(&self) -> Result<QuorumStatus, Error> {
        let status: QuorumStatus =
            self.cluster.ask_any(Kind::ClientQuorumStatus, QuorumStatusRequest).await?;
        let leader = status.leader_id.filter(|leader| *leader != status.node_id);
        if let Some(leader) = leader
            && let Some(better) = self.quorum_status_of_leader(leader).await
        {
            return Ok(better);
        }
        Ok(status)
    }

    async fn quorum_status_of_leader(&self, leader: NodeId) -> Option<QuorumStatus> {
        let brokers = self.cluster.fetch(Some(Vec::new())).await.ok()?.brokers;
        if let Some(broker) = brokers.iter().find(|broker| broker.node_id == leader) {
            let address = &broker.endpoints.client;
            return self.ask_at(address, Kind::ClientQuorumStatus, &QuorumStatusRequest).await.ok();
        }
        // A dedicated controller has no client listener, so a broker forwards the request.
        let forwarded = timeout(FORWARD_TIMEOUT, self.submit(ControllerRequest::DescribeQuorum));
        match forwarded.await.ok()?.ok()?.reply {
            ControllerReply::Quorum(status) => Some(status),
            _ => None,
        }
    }

    /// Moves every leadership away from a broker and keeps new ones away, until it registers again.
    pub async fn drain(&self, node_id: NodeId) -> Result<(), Error> {
        match self.submit(ControllerRequest::Drain { node_id }).await?.reply {
            ControllerReply::Drain { .. } => Ok(()),
            _ => Err(unexpected()),
        }
    }

    /// Why a partition is as it is; `None` when the topic has no such partition.
    pub async fn explain(&self, topic: &str, partition: i32) -> Result<Option<Explanation>, Error> {
        self.describe_topic(topic).await?;
        let request = ExplainRequest { topic: topic.to_owned(), partition };
        self.cluster.ask_any(Kind::ClientExplain, request).await
    }

    /// Gives partitions of a topic other replicas, or cancels what is under way. Returns when it is under way.
    pub async fn reassign(
        &self,
        topic: &str,
        moves: Vec<(i32, Option<Vec<NodeId>>)>,
    ) -> Result<(), Error> {
        let topic_id = self.describe_topic(topic).await?.topic_id;
        let partitions = moves.into_iter().map(|(partition, replicas)| Reassignment {
            partition: TopicIdPartition { topic_id, partition },
            replicas,
        });
        let request = ControllerRequest::Reassign { partitions: partitions.collect() };
        match self.submit(request).await?.reply {
            ControllerReply::Reassign { results, .. } => {
                Ok(results.into_iter().collect::<Result<(), _>>()?)
            }
            _ => Err(unexpected()),
        }
    }

    /// Adds or removes a voter, or moves the active controller; `request` says which. Returns when it is done, a
    /// transfer when it is under way.
    pub async fn change_quorum(&self, request: ControllerRequest) -> Result<(), Error> {
        match self.submit(request).await?.reply {
            ControllerReply::Done => Ok(()),
            _ => Err(unexpected()),
        }
    }

    /// Elects the first replicas of a topic's partitions, or of all topics. Returns how many leaders moved, and why
    /// others could not.
    pub async fn elect_preferred(
        &self,
        topic: Option<&str>,
    ) -> Result<(usize, Vec<Refusal>), Error> {
        let partitions = match topic {
            None => None,
            Some(name) => {
                let topic = self.describe_topic(name).await?;
                let id = |partition| TopicIdPartition { topic_id: topic.topic_id, partition };
                Some(topic.partitions.iter().map(|view| id(view.partition)).collect())
            }
        };
        match self.submit(ControllerRequest::ElectLeaders { partitions }).await?.reply {
            ControllerReply::ElectLeaders { results, .. } => {
                let moved = results.iter().filter(|(_, result)| result.is_ok()).count();
                let view = self.cluster.view();
                let names: BTreeMap<_, _> =
                    view.topics.values().map(|it| (it.topic_id, &it.name)).gather();
                let refusals = results.into_iter().filter_map(|(id, result)| {
                    let mut refusal = result.err()?;
                    if let Some(name) = names.get(&id.topic_id) {
                        refusal.message = format!("{name}-{}: {}", id.partition, refusal.message);
                    }
                    Some(refusal)
                });
                let needed = |refusal: &Refusal| refusal.code != ErrorCode::ElectionNotNeeded;
                Ok((moved, refusals.filter(needed).collect()))
            }
            _ => Err(unexpected()),
        }
    }

    /// As [`Admin::call_enveloped`], but asks each broker at most once: for checks that must not wait out an outage.
    pub async fn try_enveloped<R>(&self, call: &Sealed) -> Result<R, Error>
    where
        R: serde::de::DeserializeOwned + Send + 'static,
    {
        self.ask_enveloped_until(Instant::now(), call).await
    }

    async fn ask_enveloped_until<R>(&self, deadline: Instant, call: &Sealed) -> Result<R, Error>
    where
        R: serde::de::DeserializeOwned + Send + 'static,
    {
        let accept = |answer: Result<R, Refusal>| match answer {
            Err(refusal) if refusal.code == ErrorCode::NotCoordinator => Err(refusal.message),
            answer => Ok(answer),
        };
        Ok(self.cluster.ask_until(deadline, Kind::Message, call.clone(), accept).await??)
    }

    /// Asks one node after the other until one has an answer from the active controller.
    pub(super) async fn submit(&self, request: ControllerRequest) -> Result<Answer, Error> {
        self.submit_through(None, request).await
    }

    /// As [`Admin::submit`], asking only `node` if there is one.
    pub(super) fn submit_through(
        &self,
        node: Option<HostPort>,
        request: ControllerRequest,
    ) -> BoxFuture<'_, Result<Answer, Error>> {
        Box::pin(async move {
            // Who asks, the node that takes the call knows better than we do.
            let once = request.must_happen_once().then(random::uuid);
            let call = ControllerCall { once, ..ControllerCall::new("", request) };
            let body = bridge_8::write_call(&call, self.cluster.peers.form());
            let within = self.cluster.deadline;
            let deadline = Instant::now() + within;
            let mut retry = Retry::until(deadline);
            let mut is_uncertain = false;
            let mut is_there = false;
            loop {
                let tried = node.clone().map_or_else(|| self.cluster.candidates(), |it| vec![it]);
                let mut last_cause = "no broker is available".to_owned();
                let (mut refused_login, mut no_listener) = (None, false);
                for address in &tried {
                    let left = deadline.saturating_duration_since(Instant::now()).min(ANSWER_MAX);
                    let asked = self.cluster.peers.call::<_, Result<ControllerReply, Refusal>>(
                        address,
                        Kind::Controller,
                        &body,
                        Bytes::new(),
                        left,
                    );
                    let sent = Instant::now();
                    let replied = asked.await.map(|(reply, _)| bridge_8::read_reasons(reply));
                    match replied.map(|reply| bridge_8::read_reply(&call.request, reply)) {
                        Ok(Ok(reply)) => {
                            if once.is_some() {
                                self.cluster.follow_answer(address, sent.elapsed(), deadline).await;
                            }
                            // Copies of a change are one, where they can be told to be copies.
                            let is_uncertain = is_uncertain && !self.cluster.knows_copies;
                            return Ok(Answer { reply, is_uncertain });
                        }
                        Ok(Err(refusal)) if is_retriable(refusal.code) => {
                            is_there = true;
                            is_uncertain |= refusal.code != ErrorCode::NotController;
                            last_cause = Error::Refused(refusal).to_string();
                        }
                        Ok(Err(refusal)) => return Err(refusal.into()),
                        Err(error) => {
                            let refused = matches!(
                                error,
                                net::Error::Remote(WireError::NotReady(_) | WireError::Unexpected)
                            );
                            is_there |= matches!(error, net::Error::Remote(_));
                            is_uncertain |= !error.certainly_not_delivered() && !refused;
                            (last_cause, no_listener) = (cause(&error), error.found_no_listener());
                            refused_login = refused_login.or(login_failure(&error));
                        }
                    }
                }
                let may_have_changed = is_uncertain && !call.request.is_validate_only();
                if let Some(error) = refused_login.filter(|_| !is_there && !may_have_changed) {
                    return Err(error);
                }
                let is_there = is_there || is_uncertain || !self.cluster.view().brokers.is_empty();
                if !is_there {
                    return Err(Error::Unreachable { tried, cause: last_cause, no_listener });
                }
                if !retry.pause().await {
                    return Err(Error::Deadline { what: "the request", within, cause: last_cause });
                }
                self.cluster.find_returned_broker().await;
            }
        })
    }
}

#[doc(hidden)]
impl Admin {
    /// Reloads the broker addresses that calls to a single replica use.
    pub async fn refresh(&self) -> Result<Arc<ClusterView>, Error> {
        self.cluster.refresh(&self.cluster.view()).await
    }

    /// The result of the last [`Admin::refresh`].
    pub fn known_view(&self) -> Arc<ClusterView> {
        self.cluster.view()
    }

    /// Loads the leaders of all topics, now and at each refresh. Otherwise every topic that is used causes a refresh, which
    /// names all those before it.
    pub async fn follow_all_topics(&self) -> Result<(), Error> {
        self.cluster.wants_all.store(true, Ordering::Relaxed);
        self.refresh().await.map(drop)
    }

    /// One request, with a result for each topic.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<Result<CreatedTopic, Refusal>>, Error> {
        let creatable = topics.iter().cloned().map(NewTopic::creatable).collect();
        let answer = self
            .submit(ControllerRequest::CreateTopics { topics: creatable, validate_only })
            .await?;
        let ControllerReply::CreateTopics { mut results, .. } = answer.reply else {
            return Err(unexpected());
        };
        for (topic, result) in topics.iter().zip(&mut results) {
            // An attempt whose answer was lost may have been ours: Kafka's protocol cannot say that it was.
            if answer.is_uncertain
                && result.as_ref().is_err_and(|it| it.code == ErrorCode::TopicAlreadyExists)
            {
                let view = self.describe_changed(&topic.name, 1).await?;
                let count = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
                let replicas = view.partitions.first().map_or(0, |p| p.replicas.len());
                *result = Ok(CreatedTopic {
                    name: topic.name.clone(),
                    topic_id: view.topic_id,
                    partition_count: count(view.partitions.len()),
                    replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
                });
            }
        }
        Ok(results)
    }

    /// A topic that the controller knows, with so many partitions at least. The node that is asked may not have heard of it
    /// yet.
    pub async fn describe_changed(&self, name: &str, partitions: i32) -> Result<TopicView, Error> {
        let partitions = usize::try_from(partitions).unwrap_or(0);
        let within = self.cluster.deadline;
        let mut retry = Retry::until(Instant::now() + within);
        loop {
            let mut reply = self.cluster.fetch(Some(vec![name.to_owned()])).await?;
            let topic = reply.topics.pop();
            if let Some(topic) = topic.filter(|topic| topic.partitions.len() >= partitions) {
                return Ok(topic);
            }
            if !retry.pause().await {
                let cause = "the change is not visible on any queried broker yet".to_owned();
                return Err(Error::Deadline { what: "the topic", within, cause });
            }
        }
    }

    pub async fn metadata_log(
        &self,
        request: MetadataLogRequest,
    ) -> Result<MetadataLogPage, Error> {
        let page: Result<_, Refusal> =
            self.cluster.ask_any(Kind::ClientMetadataLog, request).await?;
        Ok(page?)
    }

    /// A client on the same connections.
    pub fn client(&self) -> super::Client {
        super::Client { cluster: self.cluster.clone() }
    }

    /// Sends a repeatable call to any broker that can answer it, such as a coordinator. Retries until the deadline.
    pub async fn call_enveloped<R>(&self, call: &impl Message) -> Result<R, Error>
    where
        R: serde::de::DeserializeOwned + Send + 'static,
    {
        let (call, deadline) = (Sealed::new(call), Instant::now() + self.cluster.deadline);
        match self.try_enveloped(&call).await {
            Err(error) if error.is_unreachable() => {}
            answer => return answer,
        }
        // Only a call at one broker tells a release without envelopes from an outage.
        if let Some(address) = self.cluster.candidates().first()
            && let Ok(Err(refusal)) = self.call_enveloped_at::<R>(address, &call).await
            && refusal.code == ErrorCode::UnsupportedVersion
        {
            return Err(refusal.into());
        }
        self.ask_enveloped_until(deadline, &call).await
    }

    /// As [`Admin::call_enveloped`], at one broker. A release without envelopes counts as refusing the call.
    pub async fn call_enveloped_at<R: serde::de::DeserializeOwned>(
        &self,
        address: &HostPort,
        call: &Sealed,
    ) -> Result<Result<R, Refusal>, Error> {
        self.call_enveloped_within(address, call, ANSWER_MAX).await
    }

    /// The same, for a call that may take longer.
    pub async fn call_enveloped_within<R: serde::de::DeserializeOwned>(
        &self,
        address: &HostPort,
        call: &Sealed,
        within: Duration,
    ) -> Result<Result<R, Refusal>, Error> {
        match self.cluster.peers.call(address, Kind::Message, call, Bytes::new(), within).await {
            Ok((answer, _)) => Ok(answer),
            Err(net::Error::Remote(WireError::Unexpected)) => {
                let message = "the cluster runs an older release than this program; upgrade it";
                Ok(Err(Refusal::new(ErrorCode::UnsupportedVersion, message)))
            }
            Err(error) => Err(failed_at(address, &error)),
        }
    }

    /// Returns when the broker at this address has answered a request that needs no permission and no other node.
    pub async fn ping(&self, address: &HostPort) -> Result<(), Error> {
        let question = MetadataRequest { topics: Some(Vec::new()) };
        self.ask_at::<_, MetadataReply>(address, Kind::ClientMetadata, &question).await.map(drop)
    }

    pub async fn ask_at<Q: serde::Serialize, R: serde::de::DeserializeOwned>(
        &self,
        address: &HostPort,
        kind: Kind,
        question: &Q,
    ) -> Result<R, Error> {
        let asked = self.cluster.peers.call(address, kind, question, Bytes::new(), ANSWER_MAX);
        let answer = asked.await.map_err(|error| failed_at(address, &error))?;
        Ok(answer.0)
    }
}

/// What the active controller said.
pub(super) struct Answer {
    pub(super) reply: ControllerReply,
    /// An earlier attempt may have been carried out.
    is_uncertain: bool,
}

pub fn unexpected() -> Error {
    Error::Protocol("the response does not match the request".to_owned())
}

pub(super) fn only<T>(mut results: Vec<T>) -> Result<T, Error> {
    match (results.pop(), results.pop()) {
        (Some(result), None) => Ok(result),
        _ => Err(Error::Protocol("expected one result per item".to_owned())),
    }
}
