//! What the client knows of the cluster, and how it learns more.
//!
//! A view is immutable and shared. It is refreshed when it is old, or something that was learnt from it turns out wrong:
//! callers name the view they saw, so that many who fail at once ask once. Leader epochs never go back in it, whichever
//! node answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::error::{cause, login_failure, topic_denied};
use super::kafka::KafkaDialect;
use super::retry::{Retry, first_answer};
use super::{ClientConfig, Error, Protocol};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal, bridge_8};
use crate::metadata::format::level_8::reasons::denial_in;
use crate::net::{self, BoxFuture, Connector, Limits, Peers};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    BrokerView, Kind, MetadataReply, MetadataRequest, PartitionError, PartitionView, TopicView,
};
use crate::types::tasks::boxed;
use crate::types::{ClusterId, HostPort, NodeId, TopicId, nearest, random};

/// How long a request may be out before it is asked whether its partition has moved.
const MOVED_CHECK: Duration = Duration::from_millis(300);
/// After so long a view is renewed although nothing was wrong with it: topics may have more partitions.
const VIEW_AGE_MAX: Duration = Duration::from_secs(300);
/// How long one round over all nodes may take.
const ROUND_MAX: Duration = Duration::from_secs(3);

/// The cluster as one of its nodes described it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// `None` before any node was asked.
    pub cluster_id: Option<ClusterId>,
    pub controller: Option<NodeId>,
    pub brokers: BTreeMap<NodeId, BrokerView>,
    /// By name.
    pub topics: BTreeMap<String, Arc<TopicView>>,
}

/// The leader of a partition, and what a request to it needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) topic_id: TopicId,
    pub(super) address: HostPort,
    pub(super) partition: PartitionView,
}

/// Shared by everything that one client makes.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) peers: Peers,
    pub(super) connector: Connector,
    pub(super) protocol: Protocol,
    /// Two attempts at one change are made once. Kafka's protocol has nothing for that.
    pub(super) knows_copies: bool,
    bootstrap: Vec<HostPort>,
    pub(super) deadline: Duration,
    view: ArcSwap<ClusterView>,
    pub(super) viewed_at: Mutex<Instant>,
    /// Topics that refreshes ask for.
    wanted: Mutex<BTreeSet<String>>,
    /// Refreshes ask for all topics instead.
    pub(super) wants_all: AtomicBool,
    refreshing: tokio::sync::Mutex<()>,
    /// Who answered last.
    preferred: Mutex<Option<HostPort>>,
    /// The node that has just reached the active controller.
    confirmed: Mutex<Option<HostPort>>,
}

impl ClusterView {
    /// The partition as this view has it.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&PartitionView> {
        self.topics.get(topic)?.partition(partition)
    }

    pub(super) fn leader(&self, topic: &str, partition: i32) -> Option<Leader> {
        let topic = self.topics.get(topic)?;
        let partition = topic.partition(partition)?;
        let broker = self.brokers.get(&partition.leader)?;
        let address = broker.endpoints.client.clone();
        Some(Leader { topic_id: topic.topic_id, address, partition: partition.clone() })
    }

    /// Where brokers serve clients. One that is fenced is down, or on its way.
    pub(super) fn serving(&self) -> Result<Vec<HostPort>, Error> {
        let serving = self.brokers.values().filter(|broker| !broker.fenced);
        let serving: Vec<_> = serving.map(|broker| broker.endpoints.client.clone()).collect();
        if serving.is_empty() {
            let (code, message) = (ErrorCode::CoordinatorNotAvailable, "no broker is available");
            return Err(Refusal::new(code, message).into());
        }
        Ok(serving)
    }
}

impl Cluster {
    pub(super) fn new(config: ClientConfig) -> Self {
        Self::over(config, Connector::of_client())
    }

    pub(super) fn over(config: ClientConfig, connector: Connector) -> Self {
        Self {
            peers: match config.protocol {
                Protocol::Native => Peers::over(connector.clone(), None, Limits::DEFAULT),
                Protocol::Kafka => Peers::in_dialect(
                    Arc::new(KafkaDialect::new(connector.clone())),
                    Limits::DEFAULT,
                ),
            },
            connector,
            protocol: config.protocol,
            knows_copies: config.protocol == Protocol::Native,
            bootstrap: config.bootstrap,
            deadline: config.deadline,
            view: ArcSwap::default(),
            viewed_at: Mutex::new(Instant::now()),
            wanted: Mutex::default(),
            wants_all: AtomicBool::new(false),
            refreshing: tokio::sync::Mutex::default(),
            preferred: Mutex::default(),
            confirmed: Mutex::default(),
        }
    }

    pub(super) fn view(&self) -> Arc<ClusterView> {
        self.view.load_full()
    }

    /// A topic, from the view or from the cluster.
    pub(super) async fn topic(&self, name: &str) -> Result<Arc<TopicView>, Error> {
        let seen = self.view();
        if let Some(topic) = seen.topics.get(name) {
            return Ok(topic.clone());
        }
        self.want(name);
        let view = self.refresh(&seen).await?;
        match view.topics.get(name) {
            Some(topic) => Ok(topic.clone()),
            // The refresh may have been somebody else's, who did not ask for this topic.
            None => match self.refresh(&view).await?.topics.get(name) {
                Some(topic) => Ok(topic.clone()),
                None => self.find_elsewhere(name).await.map(Arc::new),
            },
        }
    }

    /// A topic as it is now, with partitions that were added.
    pub(super) async fn topic_now(&self, name: &str) -> Result<Arc<TopicView>, Error> {
        self.want(name);
        self.refresh(&self.view()).await?;
        self.topic(name).await
    }

    /// A topic, which has this partition.
    pub(super) async fn topic_with(
        &self,
        name: &str,
        partition: i32,
    ) -> Result<Arc<TopicView>, Error> {
        let mut topic = self.topic(name).await?;
        // It may have been added since. The first refresh may be somebody else's, who asked before.
        for _ in 0..2 {
            if topic.partition(partition).is_some() {
                return Ok(topic);
            }
            self.refresh(&self.view()).await?;
            topic = self.topic(name).await?;
        }
        if topic.partition(partition).is_none() {
            let (topic, count) = (name.to_owned(), topic.partitions.len());
            return Err(Error::UnknownPartition { topic, partition, count });
        }
        Ok(topic)
    }

    /// Has an old view renewed, without waiting for it.
    pub(super) fn keep_fresh(self: &Arc<Self>) {
        let mut viewed_at = self.viewed_at.lock();
        if viewed_at.elapsed() < VIEW_AGE_MAX {
            return;
        }
        *viewed_at = Instant::now();
        let cluster = self.clone();
        tokio::spawn(boxed(async move {
            // Without an answer the old view is as good as any.
            let _ = cluster.refresh(&cluster.view()).await;
        }));
    }

    /// Has refreshes ask for a topic that the view does not have. Whoever goes on using one says so: somebody else, who
    /// met it while it was gone, may have given it up.
    pub(super) fn want(&self, topic: &str) {
        self.wanted.lock().insert(topic.to_owned());
    }

    /// A topic that the node which was asked does not have, from one in touch with the active controller: who is cut off
    /// has heard neither of new topics nor of those that are gone. That node is asked first from then on.
    pub(super) fn find_elsewhere<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<TopicView, Error>> {
        Box::pin(async move {
            // Kafka's protocol cannot tell who is in touch: whoever has the topic is believed.
            let is_decisive = self.knows_copies;
            if is_decisive {
                // A second round: in the first, everybody may have asked a controller that has just died.
                let within = (2 * ROUND_MAX).min(self.deadline);
                let checked = self.check_quorum(Instant::now() + within).await;
                checked.map_err(|error| match error {
                    Error::Unreachable { cause, .. } => {
                        Error::Deadline { what: "the controller request", within, cause }
                    }
                    other => other,
                })?;
            }
            let mut asked = self.candidates();
            if is_decisive {
                // Who had the confirmation.
                asked.truncate(1);
            }
            let question = MetadataRequest { topics: Some(vec![name.to_owned()]) };
            let found = move |mut reply: MetadataReply| match reply.topics.pop() {
                None if reply.has_denial() => Ok(Err(topic_denied(&reply.unknown[0]))),
                None if !is_decisive => Err("the broker does not know the topic".to_owned()),
                topic => Ok(Ok(topic)),
            };
            match self.ask_each(&asked, Kind::ClientMetadata, &question, found).await {
                Ok(Ok(Some(topic))) => Ok(topic),
                Ok(Err(denial)) => {
                    self.wanted.lock().remove(name);
                    Err(denial.into())
                }
                Err(Failure { login: Some(error), .. }) => Err(error),
                Err(Failure { cause, answered, no_listener, .. }) if is_decisive || !answered => {
                    Err(Error::Unreachable { tried: asked, cause, no_listener })
                }
                Ok(Ok(None)) | Err(_) => Err(self.unknown_topic(name).await),
            }
        })
    }

    /// Returns when an active controller has confirmed with its quorum that it is one. The node that had this from it
    /// is the first candidate then.
    pub(super) async fn check_quorum(&self, deadline: Instant) -> Result<(), Error> {
        let call = ControllerCall::new("", ControllerRequest::read_barrier());
        let call = bridge_8::write_call(&call, self.peers.form()).into_owned();
        let confirmed = |answer: Result<ControllerReply, Refusal>| {
            answer.map(drop).map_err(|refusal| Error::Refused(refusal).to_string())
        };
        self.ask_until(deadline, Kind::Controller, call, confirmed).await?;
        let answered = self.preferred.lock().clone();
        *self.confirmed.lock() = answered;
        Ok(())
    }

    /// Sends the next read to a node that has applied what `address` has just answered, after `took`.
    pub(super) async fn follow_answer(&self, address: &HostPort, took: Duration, deadline: Instant) {
        if took < ROUND_MAX {
            *self.preferred.lock() = Some(address.clone());
            *self.confirmed.lock() = Some(address.clone());
        } else if self.knows_copies {
            // A broker that gets no metadata answers when it gives up waiting for it, which takes longer than a round.
            // The change is made, whether or not a better node is found.
            let _ = timeout_at(deadline, Box::pin(self.check_quorum(Instant::now() + ROUND_MAX))).await;
        }
    }

    /// After [`Cluster::check_quorum`] or a change, from the node that answered it: an isolated node may answer faster.
    pub(super) async fn fetch_confirmed(&self, topics: Option<Vec<String>>) -> Result<MetadataReply, Error> {
        let (confirmed, question) = (self.confirmed.lock().take(), MetadataRequest { topics });
        if let Some(address) = confirmed
            && let Ok(reply) = self.ask_each(&[address], Kind::ClientMetadata, &question, Ok).await
        {
            return Ok(reply);
        }
        self.fetch(question.topics).await
    }

    /// The error for a topic that does not exist, with the nearest that does.
    pub(super) async fn unknown_topic(&self, name: &str) -> Error {
        self.wanted.lock().remove(name);
        let all = self.fetch(None).await.map(|reply| reply.topics).unwrap_or_default();
        let names = all.iter().map(|topic| topic.name.as_str());
        let nearest = nearest(name, names).map(str::to_owned);
        Error::UnknownTopic { name: name.to_owned(), nearest }
    }

    /// A view newer than `seen`.
    pub(super) fn refresh<'a>(&'a self, seen: &'a Arc<ClusterView>) -> BoxFuture<'a, Result<Arc<ClusterView>, Error>> {
        Box::pin(async move {
            // Also for those who wait while somebody else asks in vain.
            let deadline = Instant::now() + self.deadline;
            let Ok(_refreshing) = timeout_at(deadline, self.refreshing.lock()).await else {
                return Err(Error::no_answer(self.candidates()));
            };
            let current = self.view();
            if !Arc::ptr_eq(&current, seen) {
                return Ok(current);
            }
            let wanted = || self.wanted.lock().iter().cloned().collect();
            let topics = (!self.wants_all.load(Ordering::Relaxed)).then(wanted);
            let question = MetadataRequest { topics };
            let reply: MetadataReply =
                self.ask_until(deadline, Kind::ClientMetadata, question, Ok).await?;
            let mut view = ClusterView::from(reply);
            for (name, topic) in &mut view.topics {
                if let Some(known) = current.topics.get(name) {
                    keep_newer_leaders(topic, known);
                }
            }
            let mut partitions = view.topics.values().flat_map(|topic| &topic.partitions);
            if view == *current || partitions.any(|partition| partition.leader.known().is_none()) {
                // Nothing new, or no leader: this node may be cut off from the others. Somebody else is asked next time.
                *self.preferred.lock() = None;
            }
            let view = Arc::new(view);
            self.view.store(view.clone());
            *self.viewed_at.lock() = Instant::now();
            Ok(view)
        })
    }

    /// Uses what a refusal says about the leader. False when it says nothing new.
    pub(super) fn learn_leader(&self, topic: &str, partition: i32, error: &PartitionError) -> bool {
        let Some((leader, leader_epoch)) = error.leader else { return false };
        let current = self.view();
        let newer = current.brokers.contains_key(&leader)
            && current.partition(topic, partition).is_some_and(|p| p.leader_epoch < leader_epoch);
        if newer {
            let mut view = ClusterView::clone(&current);
            if let Some(topic) = view.topics.get_mut(topic)
                && let Ok(index) = usize::try_from(partition)
                && let Some(partition) = Arc::make_mut(topic).partitions.get_mut(index)
            {
                (partition.leader, partition.leader_epoch) = (leader, leader_epoch);
            }
            // A refresh that got in between knows more.
            self.view.compare_and_swap(&current, Arc::new(view));
        }
        newer
    }

    /// Completes when somebody else than `leader` leads the partition, so that a request to it will not be answered well,
    /// if at all. Asks every now and then, the first time [`MOVED_CHECK`] after `since`.
    pub(super) async fn moved(&self, topic: &str, leader: &Leader, since: Instant) {
        let mut next_check = since + MOVED_CHECK;
        loop {
            sleep_until(next_check).await;
            let seen = self.view();
            let (id, known) = (leader.partition.partition, &leader.partition);
            let view = match seen.partition(topic, id) {
                Some(now) if now.leader_epoch > known.leader_epoch => return,
                _ => {
                    self.turn_from(known.leader);
                    self.refresh(&seen).await.unwrap_or(seen)
                }
            };
            let now = view.partition(topic, id);
            if now.is_some_and(|now| now.leader_epoch > known.leader_epoch) {
                return;
            }
            next_check = Instant::now() + MOVED_CHECK;
        }
    }

    /// Somebody else is asked next: a leader that is cut off from the others does not know who leads now.
    fn turn_from(&self, leader: NodeId) {
        let view = self.view();
        let others = view.brokers.iter().filter(|(node_id, it)| **node_id != leader && !it.fenced);
        let others: Vec<_> = others.map(|(_, broker)| &broker.endpoints.client).collect();
        if !others.is_empty() {
            let drawn = usize::try_from(random::seed() & 0xff).expect("8 bits") % others.len();
            *self.preferred.lock() = Some(others[drawn].clone());
        }
    }

    /// Metadata of these topics, or of all, from any node.
    pub(super) async fn fetch(&self, topics: Option<Vec<String>>) -> Result<MetadataReply, Error> {
        self.ask_any(Kind::ClientMetadata, MetadataRequest { topics }).await
    }

    /// A question that any node can answer and that may be asked twice. Nodes are asked one after the other, without
    /// waiting long for one that is silent, until the deadline.
    pub(super) async fn ask_any<Q, R>(&self, kind: Kind, question: Q) -> Result<R, Error>
    where
        Q: Serialize + Clone + Send + Sync + 'static,
        R: DeserializeOwned + Send + 'static,
    {
        self.ask_until(Instant::now() + self.deadline, kind, question, Ok).await
    }

    /// As [`Cluster::ask_any`], until an answer is good enough. `accept` says why one is not.
    pub(super) async fn ask_until<Q, R, T>(
        &self,
        deadline: Instant,
        kind: Kind,
        question: Q,
        accept: impl Fn(R) -> Result<T, String> + Copy + Send + 'static,
    ) -> Result<T, Error>
    where
        Q: Serialize + Clone + Send + Sync + 'static,
        R: DeserializeOwned + Send + 'static,
        T: Send + 'static,
    {
        let mut retry = Retry::until(deadline);
        let first_contact_end = Instant::now() + ROUND_MAX;
        loop {
            let tried = self.candidates();
            match self.ask_each(&tried, kind, &question, accept).await {
                Ok(answer) => return Ok(answer),
                Err(Failure { login: Some(error), answered: false, .. }) => return Err(error),
                Err(Failure { denial: Some(denial), .. }) => return Err(denial.into()),
                Err(Failure { cause, answered, no_listener, .. }) => {
                    *self.preferred.lock() = None;
                    let exists = answered || !self.view().brokers.is_empty();
                    // Nodes that start refuse connections. A cluster that was not reached for longer than that takes is
                    // most likely not there at all.
                    let may_start = Instant::now() < first_contact_end;
                    if !(exists || may_start) || !retry.pause().await {
                        return Err(Error::Unreachable { tried, cause, no_listener });
                    }
                    self.find_returned_broker().await;
                }
            }
        }
    }

    /// Prefers a fenced broker that is back. Its address is not used unchecked: in a clone, it may lead to the original.
    pub(super) async fn find_returned_broker(&self) {
        let (view, known) = (self.view(), self.candidates());
        let all = view.brokers.values().map(|broker| broker.endpoints.client.clone());
        let fenced: Vec<HostPort> = all.filter(|address| !known.contains(address)).collect();
        if fenced.is_empty() {
            return;
        }
        let (cluster_id, question) =
            (view.cluster_id, MetadataRequest { topics: Some(Vec::new()) });
        let is_ours = move |reply: MetadataReply| match Some(reply.cluster_id) == cluster_id {
            true => Ok(()),
            false => Err("it belongs to another cluster".to_owned()),
        };
        // The caller retries either way.
        let _ = self.ask_each(&fenced, Kind::ClientMetadata, &question, is_ours).await;
    }

    async fn ask_each<Q, R, T>(
        &self,
        addresses: &[HostPort],
        kind: Kind,
        question: &Q,
        accept: impl Fn(R) -> Result<T, String> + Copy + Send + 'static,
    ) -> Result<T, Failure>
    where
        Q: Serialize + Clone + Send + Sync + 'static,
        R: DeserializeOwned + Send + 'static,
        T: Send + 'static,
    {
        let deadline = Instant::now() + ROUND_MAX;
        let asks = addresses.iter().map(|address| {
            let (peers, address, question) =
                (self.peers.clone(), address.clone(), question.clone());
            async move {
                let left = deadline.saturating_duration_since(Instant::now());
                let asked = peers.call(&address, kind, &question, Bytes::new(), left).await;
                let (answer, _) = asked.map_err(|error| Failure {
                    cause: cause(&error),
                    login: login_failure(&error),
                    answered: matches!(error, net::Error::Remote(_)),
                    no_listener: error.found_no_listener(),
                    denial: if let net::Error::Remote(it) = &error { denial_in(it) } else { None },
                })?;
                let accepted =
                    accept(answer).map_err(|cause| Failure { cause, answered: true, ..Failure::default() });
                accepted.map(|answer| (address, answer))
            }
        });
        match first_answer(asks).await {
            Ok((address, answer)) => {
                *self.preferred.lock() = Some(address);
                Ok(answer)
            }
            Err(mut failures) => Err(Failure {
                answered: failures.iter().any(|failure| failure.answered),
                login: failures.iter_mut().find_map(|failure| failure.login.take()),
                ..(failures.into_iter())
                    .max_by_key(|it| (it.denial.is_some(), !it.no_listener))
                    .unwrap_or_else(|| Failure { cause: "no answer".to_owned(), ..Failure::default() })
            }),
        }
    }

    /// Whom to ask, best first: who answered last, then brokers, then the bootstrap addresses.
    pub(super) fn candidates(&self) -> Vec<HostPort> {
        let view = self.view();
        let preferred = self.preferred.lock().clone();
        let brokers = view.serving().unwrap_or_default().into_iter();
        let mut others: Vec<HostPort> = brokers.chain(self.bootstrap.iter().cloned()).collect();
        if preferred.is_none() && !others.is_empty() {
            let shift = usize::try_from(random::seed() & 0xff).expect("8 bits");
            let shift = shift % others.len();
            others.rotate_left(shift);
        }
        let mut candidates: Vec<HostPort> = Vec::new();
        for address in preferred.into_iter().chain(others) {
            if !candidates.contains(&address) {
                candidates.push(address);
            }
        }
        candidates
    }
}

impl From<MetadataReply> for ClusterView {
    fn from(reply: MetadataReply) -> Self {
        Self {
            cluster_id: Some(reply.cluster_id),
            controller: reply.controller,
            brokers: reply.brokers.into_iter().map(|broker| (broker.node_id, broker)).collect(),
            topics: (reply.topics.into_iter())
                .map(|topic| (topic.name.clone(), Arc::new(topic)))
                .collect(),
        }
    }
}

/// A node, or a round over all of them, without an answer.
#[derive(Default)]
struct Failure {
    /// Set if a node refused the login.
    login: Option<Error>,
    cause: String,
    /// Somebody is there, but cannot answer yet.
    answered: bool,
    /// No connection was accepted.
    no_listener: bool,
    /// Set if a node refused for want of a permission.
    denial: Option<Refusal>,
}

/// Takes over partitions that `known` has in a later epoch: the answer came from a node that lags.
fn keep_newer_leaders(topic: &mut Arc<TopicView>, known: &TopicView) {
    if topic.topic_id != known.topic_id {
        return;
    }
    for (index, known) in known.partitions.iter().enumerate() {
        let lags = |p: &PartitionView| p.leader_epoch < known.leader_epoch;
        if topic.partitions.get(index).is_some_and(lags) {
            Arc::make_mut(topic).partitions[index] = known.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn nobody_waits_longer_because_somebody_else_asks() {
        let mut config = ClientConfig::new(&["127.0.0.1:1"]).expect("an address");
        config.deadline = Duration::from_millis(1);
        let cluster = Cluster::new(config);
        let _asking = cluster.refreshing.lock().await;
        let refreshed = timeout(Duration::from_secs(60), cluster.refresh(&cluster.view())).await;
        assert!(refreshed.expect("in time").expect_err("no answer").is_unreachable());
    }

    #[tokio::test]
    async fn the_address_of_a_fenced_broker_is_no_candidate() {
        let address = |port| HostPort { host: "127.0.0.1".to_owned(), port };
        let cluster = Cluster::new(ClientConfig::new(&["127.0.0.1:1"]).expect("an address"));
        let broker = |port: u16, fenced| BrokerView {
            node_id: NodeId(port.into()),
            endpoints: crate::types::Endpoints {
                client: address(port),
                peer: address(port),
                admin: address(port),
            },
            rack: None,
            broker_epoch: 1,
            fenced,
            in_controlled_shutdown: false,
            offline_directories: BTreeMap::new(),
            offline_replicas: 0,
        };
        let brokers = [broker(1, false), broker(2, true)].map(|it| (it.node_id, it)).into();
        cluster.view.store(Arc::new(ClusterView { brokers, ..ClusterView::default() }));
        cluster.turn_from(NodeId(1));
        assert_eq!(cluster.candidates(), [address(1)]);
    }

    #[tokio::test]
    async fn a_cluster_that_may_be_starting_is_asked_again() {
        let mut config = ClientConfig::new(&["127.0.0.1:1"]).expect("an address");
        config.deadline = Duration::from_millis(100);
        let cluster = Cluster::new(config);
        let started = Instant::now();
        let refreshed = cluster.refresh(&cluster.view()).await;
        assert!(refreshed.expect_err("nobody is there").is_unreachable());
        // The pauses before the last attempt, at their shortest.
        assert!(started.elapsed() >= Duration::from_millis(35));
    }
}
