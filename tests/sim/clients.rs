//! Producers, consumers and an administrator. What they are told goes to the truth.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_broker::broker::{Broker, FetchLimits, ProduceOutcome};
use kontiki_control::controller::{
    ControllerCall, ControllerReply, ControllerRequest, CreatableTopic, Reassignment, TopicSelector,
};
use kontiki_control::metadata::config::Durability;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::native::OffsetQuery;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_storage::storage::Admission;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{LeaderEpoch, NodeId, TopicIdPartition, time};
use tokio::sync::oneshot;

use crate::cluster::{Cluster, Moment, pause_up_to};
use crate::truth::{Written, read};

pub(crate) const TOPIC: &str = "log";
/// Its existence is the register of the administrator.
const REGISTER: &str = "register";

const LIMITS: FetchLimits = FetchLimits {
    bytes_max: 2000,
    at_least_one: true,
    committed_only: false,
    from_followers: false,
};

/// Clients are at no node.
pub(crate) const CLIENT: NodeId = NodeId(0);

fn spawn(client: impl Future<Output = ()> + Send + 'static) {
    with_world(|world| world.spawn_in(0, client));
}

pub(crate) fn start(cluster: &Cluster) {
    let cluster = cluster.clone();
    spawn(async move {
        let mut topic = creatable(TOPIC, cluster.plan.partitions, cluster.plan.replicas());
        if cluster.plan.spoils_disks() {
            // So that there are first and middle segments to lose.
            topic.configs.push(("segment.ms".to_owned(), Some("700".to_owned())));
        } else if random(|random| random.below(4)) > 0 {
            // So that the housekeeper overtakes flushes.
            let segment_ms = crate::nemesis::pick(&["1", "150", "300", "1200"]);
            topic.configs.push(("segment.ms".to_owned(), Some(segment_ms.to_owned())));
        }
        let topic_id = topic.topic_id;
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        loop {
            let answer = ask(&cluster, request.clone()).await;
            // It may be there since an answer that was lost.
            if !matches!(answer, None | Some(Err(_))) || cluster.has_topic() {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
        for partition in 0..cluster.plan.partitions {
            let id = TopicIdPartition { topic_id, partition };
            for producer in 0..2 {
                let producer = 2 * u32::try_from(partition).expect("small") + producer;
                spawn(produce(cluster.clone(), id, producer));
            }
            spawn(consume(cluster.clone(), id));
            spawn(trim(cluster.clone(), id));
            if cluster.plan.moves {
                spawn(reassign(cluster.clone(), id));
            }
        }
        if cluster.plan.syncs_majority {
            spawn(crate::majority::reconfigure(cluster.clone()));
        }
        spawn(administrate(cluster.clone()));
        // Registers have no records to lose.
        spawn(recover_single_replicas(cluster.clone(), REGISTER));
        spawn(allocate(cluster));
    });
}

pub(crate) fn creatable(name: &str, partition_count: i32, replicas: usize) -> CreatableTopic {
    CreatableTopic {
        name: name.to_owned(),
        topic_id: kontiki_protocol::types::random::uuid(),
        partition_count,
        replication_factor: i16::try_from(replicas).expect("a few"),
        assignments: BTreeMap::new(),
        configs: Vec::new(),
    }
}

impl Cluster {
    pub(crate) fn has_topic(&self) -> bool {
        self.latest_image().topic(TOPIC).is_some()
    }

    /// Where a client would look for the leader: any node's metadata, perhaps old.
    pub(crate) fn leader(&self, id: TopicIdPartition) -> Option<NodeId> {
        let brokers = self.brokers();
        let any = brokers.get(random(|random| random.below(brokers.len())))?;
        any.image().partition(id)?.leader.known()
    }

    /// Runs something at a broker, as it would at a request of a client. `None`: no answer.
    pub(crate) async fn at<R, F>(&self, node: NodeId, work: impl FnOnce(Arc<Broker>) -> F + Send) -> Option<R>
    where
        R: Send + 'static,
        F: Future<Output = R> + Send + 'static,
    {
        self.travel(CLIENT, node).await.then_some(())?;
        let broker = self.broker(node)?;
        let (sender, answer) = oneshot::channel();
        let group = self.group(node)?;
        let working = work(broker);
        let working = async move { _ = sender.send(working.await) };
        with_world(|world| world.spawn_in(group, working));
        let answer = answer.await.ok().filter(|_| !self.was_interrupted(group))?;
        self.travel(node, CLIENT).await.then_some(answer)
    }
}

/// One batch after the other, each until it is acknowledged: idempotent, so never twice.
async fn produce(cluster: Cluster, id: TopicIdPartition, producer: u32) {
    let mut number = 0;
    while !cluster.clients_stop() {
        let count = 1 + u32::try_from(random(|random| random.below(3))).expect("small");
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(i64::from(producer) + 1000, 0, i32::try_from(number).expect("small"));
        for number in number..number + count {
            let value = [producer.to_be_bytes(), number.to_be_bytes()].concat();
            batch.push(time::wall_ms(), None, Some(&value), &[]);
        }
        let batch = batch.build();
        loop {
            let Some(leader) = cluster.leader(id) else {
                pause_up_to(100).await;
                continue;
            };
            let bytes = BytesMut::from(&batch[..]);
            // Long enough, now and then, for a leader that was away to come back as something else.
            let patience = Duration::from_secs([1, 2, 8][random(|random| random.below(3))]);
            let sent = cluster.at(leader, move |broker| async move {
                let partition = broker.partition(id)?;
                let deadline = time::now() + patience;
                let outcome = partition.produce(bytes, -1, deadline, Admission::default(), None);
                match outcome {
                    ProduceOutcome::Done(result) => result.ok(),
                    ProduceOutcome::Wait(waiter) => waiter.await.ok(),
                }
            });
            let answer = timeout(patience + Duration::from_secs(1), sent).await;
            if let Ok(Some(Some(produced))) = answer {
                let mut truth = cluster.truth.lock();
                for n in 0..count {
                    let written = Written { producer, number: number + n };
                    truth.acknowledge(id, produced.base_offset + i64::from(n), written);
                }
                drop(truth);
                cluster.on_moment(Moment::Acknowledges, leader);
                break;
            }
            pause_up_to(40).await;
        }
        number += count;
        pause_up_to(25).await;
    }
}

/// One record with `acks=1`, which a leader below `min.insync.replicas` still takes. It may be lost.
pub(crate) async fn write_alone(cluster: &Cluster, leader: NodeId, producer: u32) -> Option<()> {
    let id =
        TopicIdPartition { topic_id: cluster.latest_image().topic(TOPIC)?.topic_id, partition: 0 };
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(time::wall_ms(), None, Some(&[producer.to_be_bytes(), [0; 4]].concat()), &[]);
    let bytes = BytesMut::from(&batch.build()[..]);
    let patience = Duration::from_secs(1);
    let sent = cluster.at(leader, move |broker| async move {
        drop(broker.partition(id)?.produce(bytes, 1, time::now() + patience, Admission::default(), None));
        Some(())
    });
    timeout(patience, sent).await.ok()??
}

/// Reads from the start, over and over, and asks for the end.
async fn consume(cluster: Cluster, id: TopicIdPartition) {
    let mut next = 0;
    while !cluster.clients_stop() {
        pause_up_to(60).await;
        let Some(leader) = cluster.leader(id) else { continue };
        let asked = cluster.at(leader, move |broker| async move {
            let partition = broker.partition(id)?;
            let next = partition.log().start_offset().max(next);
            let fetched =
                partition.fetch_read(next, LeaderEpoch::NONE, LeaderEpoch::NONE, LIMITS).ok()?;
            let end = fetched.slice.next_offset.max(next);
            let found = read(partition.log(), next, end);
            let latest = partition.list_offset(OffsetQuery::Latest, LeaderEpoch::NONE, false).ok();
            Some((next, found, latest.map(|it| (it.leader_epoch, it.offset))))
        });
        if let Ok(Some(Some((from, found, latest)))) = timeout(Duration::from_secs(1), asked).await
        {
            let truth = &mut *cluster.truth.lock();
            truth.consume(id, from, &found);
            if let Some((epoch, offset)) = latest {
                truth.answer_latest(id, epoch, offset);
            }
            next = from + i64::try_from(found.len()).expect("short");
            if random(|random| random.below(20)) == 0 {
                next = 0;
            }
        }
    }
}

/// Deletes now and then what is committed, all of it or some.
async fn trim(cluster: Cluster, id: TopicIdPartition) {
    while !cluster.clients_stop() {
        pause_up_to(4000).await;
        let Some(leader) = cluster.leader(id) else { continue };
        let observer = cluster.clone();
        let asked = cluster.at(leader, move |broker| async move {
            let partition = broker.partition(id)?;
            let half = partition.high_watermark() / 2;
            let up_to = (random(|random| random.below(2)) == 0).then_some(half);
            observer.truth.lock().allow_trim(id, up_to.unwrap_or(partition.high_watermark()));
            let trimmed = partition.trim(up_to, time::now() + Duration::from_secs(1)).ok()?;
            trimmed.await.ok()?.ok()
        });
        // Whether it was done does not matter: what is committed may be gone, and nothing else.
        let _ = timeout(Duration::from_secs(2), asked).await;
    }
}

/// Moves the replicas to and fro, one or more of them at a time, and often before the last move is complete. In page-cache
/// mode there are always as many as stand the loss of one.
async fn reassign(cluster: Cluster, id: TopicIdPartition) {
    let patience = random(|random| [400, 1500, 6000][random.below(3)]);
    while !cluster.nemesis_is_done() {
        pause_up_to(patience).await;
        let mut nodes: Vec<_> = cluster.plan.node_ids().collect();
        let most = cluster.plan.replicas();
        let count = match cluster.plan.durability {
            Durability::Fsync => 1 + random(|random| random.below(most)),
            Durability::PageCache => most,
        };
        let target =
            (0..count).map(|_| nodes.swap_remove(random(|random| random.below(nodes.len()))));
        let target: Vec<_> = target.collect();
        let request = match random(|random| random.below(8)) {
            0 => ControllerRequest::ElectLeaders { partitions: None },
            choice => {
                let replicas = (choice > 2).then_some(target);
                let partitions = vec![Reassignment { partition: id, replicas }];
                ControllerRequest::Reassign { partitions }
            }
        };
        // Many are refused, as nothing may be lost.
        let _ = ask(&cluster, request).await;
    }
}

fn any_node(cluster: &Cluster) -> NodeId {
    let nodes = usize::try_from(cluster.plan.nodes).expect("a few");
    let node = random(|random| random.below(nodes));
    NodeId(i32::try_from(node + 1).expect("a few"))
}

pub(crate) async fn ask(
    cluster: &Cluster,
    request: ControllerRequest,
) -> Option<Result<ControllerReply, ErrorCode>> {
    ask_at(cluster, any_node(cluster), request).await
}

/// Somebody asks that node now, and changes nothing. The answer must know of what others were told before (8).
pub(crate) fn look_at(cluster: &Cluster, node: NodeId) {
    let cluster = cluster.clone();
    spawn(async move {
        let topics = vec![creatable("unborn", 1, 1)];
        let request = ControllerRequest::CreateTopics { topics, validate_only: true };
        let _ = ask_at(&cluster, node, request).await;
    });
}

/// A broker that lives is taken for one that will not come back.
pub(crate) fn unregister(cluster: &Cluster, node_id: NodeId) {
    let cluster = cluster.clone();
    let unregistering = async move {
        let _ = ask(&cluster, ControllerRequest::UnregisterBroker { node_id }).await;
        recover_single_replicas(cluster, TOPIC).await;
    };
    with_world(|world| world.spawn_in(0, unregistering));
}

async fn ask_at(
    cluster: &Cluster,
    node: NodeId,
    request: ControllerRequest,
) -> Option<Result<ControllerReply, ErrorCode>> {
    cluster.travel(CLIENT, node).await.then_some(())?;
    // Nothing else of that life: it must not outlive its process here.
    let (group, quorum) = cluster.life(node).map(|(group, life)| (group, life.quorum().clone()))?;
    let (sender, answer) = oneshot::channel();
    let is_change = !matches!(request, ControllerRequest::CreateTopics { validate_only: true, .. });
    let call = ControllerCall::new("admin", request);
    let known = cluster.truth.lock().answered_index();
    let asking = async move {
        let answer = quorum.submit(call, Duration::from_secs(1)).await.ok();
        let _ = sender.send(answer);
    };
    with_world(|world| world.spawn_in(group, asking));
    let answer = timeout(Duration::from_secs(2), answer).await.ok()?.ok()??;
    if let Ok(
        ControllerReply::CreateTopics { index, .. } | ControllerReply::DeleteTopics { index, .. },
    ) = &answer
    {
        cluster.truth.lock().answer_index(known, *index);
        if let Some(controller) = cluster.controller().filter(|_| is_change) {
            cluster.on_moment(Moment::Decides, controller);
        }
    }
    Some(answer.map_err(|refusal| refusal.code))
}

/// A register with one writer (8): what was answered is what the next answer builds on.
async fn administrate(cluster: Cluster) {
    let mut generation = 0;
    let mut name = format!("{REGISTER}-0");
    let mut exists = false;
    while !cluster.clients_stop() {
        pause_up_to(120).await;
        let topics = vec![creatable(&name, 1, 1)];
        let action = random(|random| random.below(4));
        let request = match action {
            0 if exists => {
                let topics = vec![TopicSelector::Name(name.clone())];
                ControllerRequest::DeleteTopics { topics }
            }
            0 => ControllerRequest::CreateTopics { topics, validate_only: false },
            _ => ControllerRequest::CreateTopics { topics, validate_only: true },
        };
        let code = match ask(&cluster, request).await {
            Some(Ok(ControllerReply::CreateTopics { results, .. })) => {
                results.into_iter().next().expect("one").map(|_| ()).map_err(|it| it.code)
            }
            Some(Ok(ControllerReply::DeleteTopics { results, .. })) => {
                results.into_iter().next().expect("one").map(|_| ()).map_err(|it| it.code)
            }
            Some(other) => panic!("{other:?}"),
            // Whether it was done, or will be, nobody knows: go on with another register.
            None if action == 0 => {
                generation += 1;
                (name, exists) = (format!("{REGISTER}-{generation}"), false);
                continue;
            }
            None => continue,
        };
        let wanted = match (action, exists) {
            (0, _) => Ok(()),
            (_, true) => Err(ErrorCode::TopicAlreadyExists),
            (_, false) => Ok(()),
        };
        // Who cannot place it has not looked at whether it exists.
        if code == Err(ErrorCode::InvalidReplicationFactor) {
            continue;
        }
        assert_eq!(code, wanted, "{name} exists: {exists}, action {action} (INV-8)");
        if action == 0 {
            exists = !exists;
        }
    }
}

/// An operator elects the single replicas of these topics, and of deleted ones, once the controller doubts their disk.
async fn recover_single_replicas(cluster: Cluster, prefix: &'static str) {
    while !cluster.clients_stop() {
        sleep(Duration::from_secs(5)).await;
        let image = cluster.latest_image();
        let topics = image.topics.values();
        for topic in topics.filter(|topic| topic.name.starts_with(prefix) || topic.is_deleted()) {
            for (partition, state) in (0..).zip(&topic.partitions) {
                if state.replicas.len() == 1
                    && state.isr.is_empty()
                    && state.elr.is_empty()
                    && state.last_known_elr.is_empty()
                {
                    let partitions =
                        Some(vec![TopicIdPartition { topic_id: topic.topic_id, partition }]);
                    ask(&cluster, ControllerRequest::ElectUnclean { partitions, leader: None })
                        .await;
                }
            }
        }
    }
}

/// Blocks of producer ids, for the invariants of the control plane.
async fn allocate(cluster: Cluster) {
    while !cluster.clients_stop() {
        pause_up_to(300).await;
        let node_id = any_node(&cluster);
        let Some(identity) = cluster.life(node_id).map(|it| it.1.identity().clone()) else { continue };
        let broker_epoch = identity.broker_epoch();
        let request = ControllerRequest::AllocateProducerIds { node_id, broker_epoch };
        let asked = cluster.witness.asked();
        if let Some(Ok(ControllerReply::AllocateProducerIds { first, count })) =
            ask(&cluster, request).await
        {
            cluster.witness.answered(asked, first, count);
        }
    }
}
