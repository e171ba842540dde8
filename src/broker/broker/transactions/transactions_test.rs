//! Transactions on real brokers, whose coordinators and leaders die at every step (reliability.md G).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::{Instant, sleep};

use super::completions::CONCURRENT_WAIT_MAX;
use super::{Enlist, EnlistRequest, Marker, TransactionProtocol, WriteMarkersRequest};
use crate::broker::testing::{Nodes, until};
use crate::broker::{Broker, Enlisting, ProduceQuery};
use crate::coordinator::transaction::{EPOCH_BUMP_FROM, State};
use crate::coordinator::{InternalTopic, Producer};
use crate::metadata::config::Durability;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup,
    OffsetFetchTopics,
};
use crate::record::{self, BatchBuilder, Compression, end_marker};
use crate::types::{NodeId, TopicId, TopicIdPartition, TopicPartition, Uuid, random, time};

pub(super) const LONG: Duration = Duration::from_secs(120);
const PARTITIONS: i32 = 2;

/// A producer that tries again what a client would try again.
pub(super) struct Client {
    id: Arc<str>,
    topic_id: TopicId,
    version: i16,
    pub(super) producer: Producer,
    sequences: BTreeMap<i32, i32>,
}

pub(super) async fn cluster() -> (Nodes, TopicId) {
    let nodes = Nodes::start(3, Durability::PageCache).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", PARTITIONS, 3).await;
    (nodes, topic_id)
}

pub(super) async fn coordinator(nodes: &Nodes, id: &str) -> Result<NodeId, ErrorCode> {
    let any = nodes.brokers().next().expect("one lives");
    let found = any.find_coordinator(InternalTopic::TransactionState, id).await;
    found.map_err(|refusal| refusal.code)
}

fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::RequestTimedOut
    )
}

/// Until there is an answer that is not to be tried again.
pub(super) async fn surely<R>(
    mut ask: impl AsyncFnMut() -> Result<R, ErrorCode>,
) -> Result<R, ErrorCode> {
    let deadline = Instant::now() + LONG;
    loop {
        match ask().await {
            Err(code) if is_retriable(code) => {
                assert!(Instant::now() < deadline, "still {code:?}");
                sleep(Duration::from_millis(5)).await;
            }
            answer => return answer,
        }
    }
}

fn enlisted(entries: Vec<(TopicIdPartition, BytesMut)>, enlisting: Enlisting) -> ProduceQuery<'static> {
    ProduceQuery { enlisting: Some(enlisting), ..ProduceQuery::new(entries, -1, LONG) }
}

/// Whoever was asked where it is may not have heard that it died.
fn living(nodes: &Nodes, node: NodeId) -> Result<&Arc<Broker>, ErrorCode> {
    let lives = |broker: &&Arc<Broker>| broker.node_id() == node;
    nodes.brokers().find(lives).ok_or(ErrorCode::NotLeaderOrFollower)
}

/// Asks the coordinator of the id, wherever it is by then.
pub(super) async fn ask<R>(
    nodes: &Nodes,
    id: &Arc<str>,
    ask: impl AsyncFn(&Arc<Broker>) -> Result<R, ErrorCode>,
) -> Result<R, ErrorCode> {
    surely(async || ask(living(nodes, coordinator(nodes, id).await?)?).await).await
}

impl Client {
    pub(super) async fn begin(nodes: &Nodes, topic_id: TopicId, id: &str, version: i16) -> Self {
        Self::with_timeout(nodes, topic_id, id, version, 60_000).await
    }

    async fn with_timeout(
        nodes: &Nodes,
        topic_id: TopicId,
        id: &str,
        version: i16,
        timeout_ms: i32,
    ) -> Self {
        let id: Arc<str> = id.into();
        let begun = ask(nodes, &id, async |broker| {
            broker.init_transactional_producer(id.clone(), timeout_ms, None).await
        });
        let producer = begun.await.expect("it may begin");
        Self { id: id.clone(), topic_id, version, producer, sequences: BTreeMap::new() }
    }

    fn protocol(&self) -> TransactionProtocol {
        match self.version {
            EPOCH_BUMP_FROM.. => TransactionProtocol::Implicit,
            _ => TransactionProtocol::Abortable,
        }
    }

    fn at(&self, partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition }
    }

    fn batch(&self, partition: i32, value: &str) -> BytesMut {
        let mut builder = BatchBuilder::new(Compression::None);
        let sequence = self.sequences.get(&partition).copied().unwrap_or_default();
        builder.set_producer(self.producer.id, self.producer.epoch, sequence);
        builder.set_transactional(false);
        builder.push(time::wall_ms(), None, Some(value.as_bytes()), &[]);
        builder.build().as_slice().into()
    }

    pub(super) async fn write(&mut self, nodes: &Nodes, value: &str) -> Result<(), ErrorCode> {
        for partition in 0..PARTITIONS {
            if self.version < EPOCH_BUMP_FROM {
                let partitions = vec![TopicPartition { topic: "t".into(), partition }];
                ask(nodes, &self.id, async |broker| {
                    let (id, partitions) = (self.id.clone(), partitions.clone());
                    broker.add_to_transaction(id, self.producer, partitions, self.version).await
                })
                .await?;
            }
            surely(async || self.write_once(nodes, partition, value).await).await?;
            *self.sequences.entry(partition).or_default() += 1;
        }
        Ok(())
    }

    pub(super) async fn write_once(
        &self,
        nodes: &Nodes,
        partition: i32,
        value: &str,
    ) -> Result<(), ErrorCode> {
        let leader =
            nodes.leader(self.at(partition)).known().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let broker = living(nodes, leader)?;
        let entries = vec![(self.at(partition), self.batch(partition, value))];
        let mut results = match broker.enlist(self.id.clone(), &entries, self.protocol()) {
            None => broker.produce(ProduceQuery::new(entries, -1, LONG)).await,
            Some(enlisting) => {
                let enlisting = enlisting.await;
                broker.produce(enlisted(entries, enlisting)).await
            }
        };
        results.pop().expect("one").map(|_| ()).map_err(|error| error.code)
    }

    pub(super) async fn end(&mut self, nodes: &Nodes, commit: bool) -> Result<(), ErrorCode> {
        let next = ask(nodes, &self.id, async |broker| {
            broker.end_transaction(self.id.clone(), self.producer, commit, self.version).await
        });
        let next = next.await?;
        if next != self.producer {
            self.sequences.clear();
        }
        self.producer = next;
        Ok(())
    }

    async fn state(&self, nodes: &Nodes) -> State {
        let found = ask(nodes, &self.id, async |broker| {
            broker.look(self.id.clone(), |all, id| all.find(id).map(|it| it.state)).await
        });
        found.await.expect("it answers").expect("it is known")
    }

    async fn completes(&self, nodes: &Nodes) {
        let deadline = Instant::now() + LONG;
        while self.state(nodes).await.is_open() {
            assert!(Instant::now() < deadline, "{:?}", self.state(nodes).await);
            sleep(Duration::from_millis(5)).await;
        }
    }
}

/// What a reader of committed records sees, and how many transactions are open.
fn committed(nodes: &Nodes, id: TopicIdPartition) -> (Vec<String>, usize) {
    let partition = nodes.broker(nodes.leader(id)).partition(id).expect("the leader has it");
    let log = partition.log();
    let (mut bytes, mut next) = (Vec::new(), log.start_offset());
    while next < log.end_offset() {
        let slice = log.read(next, log.end_offset(), 1 << 20, true).expect("readable");
        let mut part = Vec::new();
        slice.read_into(&mut part).expect("readable");
        bytes.extend(part);
        next = slice.next_offset;
    }
    let (mut seen, mut open) = (Vec::new(), BTreeMap::<i64, Vec<String>>::new());
    for batch in record::batches(&bytes) {
        let batch = batch.expect("whole");
        let producer_id = batch.header.producer_id;
        if let Some(marker) = end_marker(&batch).expect("whole") {
            seen.extend(open.remove(&producer_id).filter(|_| marker.commits).into_iter().flatten());
            continue;
        }
        for record in record::records(&batch, 1 << 20).expect("not compressed").iter() {
            let value = record.expect("whole").value.expect("it has one").to_vec();
            let value = String::from_utf8(value).expect("text");
            open.entry(producer_id).or_default().push(value);
        }
    }
    (seen, open.len())
}

async fn in_sync(nodes: &Nodes) {
    until("everything is in sync", || {
        let image = nodes.controller.image();
        let topics = image.topics.values();
        topics.flat_map(|topic| &topic.partitions).all(|it| it.isr.len() == it.replicas.len())
    })
    .await;
}

#[tokio::test]
async fn a_batch_that_arrives_just_before_leadership_gets_a_retriable_error() {
    let (nodes, topic_id) = cluster().await;
    let client = Client::begin(&nodes, topic_id, "early", EPOCH_BUMP_FROM).await;
    let leader = nodes.leader(client.at(0));
    let follower = nodes.brokers().find(|it| it.node_id() != leader).expect("there are three");
    let entries = vec![(client.at(0), client.batch(0, "a"))];
    let enlisting = follower.enlist(client.id.clone(), &entries, client.protocol());
    let enlisting = enlisting.expect("it must not be appended unverified").await;
    let leader = living(&nodes, leader).expect("it runs");
    let results = leader.produce(enlisted(entries, enlisting)).await;
    assert_eq!(results[0].as_ref().expect_err("refused").code, ErrorCode::NotLeaderOrFollower);
}

/// G10, G11, G12: one death at each step of a transaction, of its coordinator and of a leader.
#[tokio::test]
async fn a_death_at_any_step_leaves_all_or_nothing() {
    let (mut nodes, topic_id) = cluster().await;
    let (mut expected, mut number) = (Vec::new(), 0);
    for version in [0, EPOCH_BUMP_FROM] {
        for step in 0..4 {
            let id = format!("version-{version}-step-{step}");
            let mut client = Client::begin(&nodes, topic_id, &id, version).await;
            let victim = match step {
                3 => nodes.leader(client.at(1)),
                _ => coordinator(&nodes, &id).await.expect("it has answered"),
            };
            for commit in [true, false] {
                let values = [format!("{id}-{number}-a"), format!("{id}-{number}-b")];
                number += 1;
                let dies = |at: i32| commit && (step == at || (step == 3 && at == 1));
                if dies(0) {
                    nodes.kill(victim);
                }
                client.write(&nodes, &values[0]).await.expect("written");
                if dies(1) {
                    nodes.kill(victim);
                }
                client.write(&nodes, &values[1]).await.expect("written");
                client.end(&nodes, commit).await.expect("ended");
                if dies(2) {
                    nodes.kill(victim);
                }
                client.completes(&nodes).await;
                if commit {
                    expected.extend(values);
                    nodes.restart(victim).await;
                    in_sync(&nodes).await;
                }
            }
        }
    }
    for partition in 0..PARTITIONS {
        let at = TopicIdPartition { topic_id, partition };
        assert_eq!(committed(&nodes, at), (expected.clone(), 0), "partition {partition}");
        let leader = nodes.broker(nodes.leader(at)).partition(at).expect("it has it");
        assert_eq!(leader.last_stable_offset(), leader.log().end_offset());
    }
}

/// G7, G8, G9: what comes late is part of no transaction, and ends none.
/// Its first batches are there while the markers of the last one are still on their way.
#[tokio::test]
async fn a_transaction_that_follows_at_once_is_none_of_the_last_one_s_business() {
    let (nodes, topic_id) = cluster().await;
    let mut client = Client::begin(&nodes, topic_id, "quick", EPOCH_BUMP_FROM).await;
    for round in 0..200 {
        let written = client.write(&nodes, &round.to_string()).await;
        written.unwrap_or_else(|code| panic!("round {round}: {code:?}"));
        client.end(&nodes, round % 2 == 0).await.expect("it ends");
    }
    client.completes(&nodes).await;
    let (values, _) = committed(&nodes, client.at(0));
    let expected: Vec<_> = (0..200).step_by(2).map(|round| round.to_string()).collect();
    assert_eq!(values, expected);
}

/// The end of the last transaction may get to a partition while the coordinator of the next one is asked, however long
/// that takes.
#[tokio::test]
async fn a_transaction_outlives_a_marker_that_comes_while_its_coordinator_is_slow() {
    let (nodes, topic_id) = cluster().await;
    let client = Client::begin(&nodes, topic_id, "slow", EPOCH_BUMP_FROM).await;
    let slow = nodes.broker(coordinator(&nodes, "slow").await.expect("it has answered"));
    let (goes_on, waits) = std::sync::mpsc::sync_channel::<()>(1);
    let held = slow.coordinators().transactions.read("slow", move |_, _| waits.recv());

    let broker = nodes.broker(nodes.leader(client.at(0)));
    let entries = vec![(client.at(0), client.batch(0, "next"))];
    let enlisting = broker.enlist(client.id.clone(), &entries, client.protocol());
    let last = Marker {
        partition: client.at(0),
        producer_id: client.producer.id,
        producer_epoch: client.producer.epoch,
        commit: true,
        coordinator_epoch: 0,
        is_epoch_bumped: true,
    };
    let late = async {
        sleep(2 * CONCURRENT_WAIT_MAX).await;
        drop(goes_on);
        // Nobody here has heard of the coordinator yet.
        broker.write_markers(vec![last]).await
    };
    let (enlisting, written) = tokio::join!(enlisting.expect("it is new here"), late);
    assert_eq!(written, [ErrorCode::None]);
    let produced = broker.produce(enlisted(entries, enlisting)).await;
    assert!(produced[0].is_ok(), "{produced:?}");
    drop(held);
}

#[tokio::test]
async fn what_comes_late_is_refused() {
    let (nodes, topic_id) = cluster().await;
    for version in [0, EPOCH_BUMP_FROM] {
        let id = format!("late-{version}");
        let mut client = Client::begin(&nodes, topic_id, &id, version).await;
        client.write(&nodes, "first").await.expect("written");
        client.end(&nodes, true).await.expect("ended");
        client.completes(&nodes).await;
        let (before, broker) = (client.producer, nodes.broker(nodes.leader(client.at(0))).clone());

        // A batch of a transaction that its coordinator has confirmed, and that is aborted before the batch is appended.
        let add = vec![TopicPartition { topic: "t".into(), partition: 0 }];
        ask(&nodes, &client.id, async |broker| {
            broker.add_to_transaction(client.id.clone(), before, add.clone(), version).await
        })
        .await
        .expect("added");
        let entries = vec![(client.at(0), client.batch(0, "late"))];
        let enlisting = broker.enlist(client.id.clone(), &entries, client.protocol());
        let enlisting = enlisting.expect("the transaction is new here").await;
        assert!(matches!(enlisting[..], [Ok(Some(_))]), "{enlisting:?}");
        client.end(&nodes, false).await.expect("ended");
        client.completes(&nodes).await;
        let late = broker.produce(enlisted(entries, enlisting)).await;
        let code = late[0].as_ref().expect_err("its transaction is over").code;
        let is_refused =
            matches!(code, ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerEpoch);
        assert!(is_refused, "{code:?}");

        // The end of the last transaction, once more, while the next one is open.
        client.write(&nodes, "second").await.expect("written");
        if version >= EPOCH_BUMP_FROM {
            let again = ask(&nodes, &client.id, async |broker| {
                broker.end_transaction(client.id.clone(), before, false, version).await
            });
            assert_eq!(again.await, Err(ErrorCode::ProducerFenced));
        }
        client.end(&nodes, true).await.expect("ended");
        client.completes(&nodes).await;
    }
    let (seen, open) = committed(&nodes, TopicIdPartition { topic_id, partition: 0 });
    assert_eq!(
        (seen, open),
        (["first", "second"].repeat(2).iter().map(ToString::to_string).collect(), 0)
    );
}

/// G7: of a producer that keeps its epoch, only the request tells which transaction a marker is to end.
#[tokio::test]
async fn markers_that_came_again_end_no_later_transaction() {
    let (nodes, topic_id) = cluster().await;
    let mut client = Client::begin(&nodes, topic_id, "again", 0).await;
    client.write(&nodes, "first").await.expect("written");
    client.end(&nodes, true).await.expect("ended");
    client.completes(&nodes).await;
    client.write(&nodes, "second").await.expect("written");
    let at = client.at(0);
    let marker = Marker {
        partition: at,
        producer_id: client.producer.id,
        producer_epoch: client.producer.epoch,
        commit: false,
        coordinator_epoch: 0,
        is_epoch_bumped: false,
    };
    let present = nodes.broker(NodeId(1)).identity.incarnation;
    let write = async |sender, number, given_up, markers| {
        let request = WriteMarkersRequest { sender, number, given_up, markers };
        nodes.broker(nodes.leader(at)).write_markers_of(request).await
    };
    assert!(write(present, 2, 1, Vec::new()).await.is_empty());
    let refused = [ErrorCode::RequestTimedOut];
    assert_eq!(write(present, 1, 0, vec![marker]).await, refused);
    let earlier = Uuid([9; 16]);
    assert_eq!(write(earlier, 3, 0, vec![marker]).await, refused, "of an earlier life");
    let broker = nodes.broker(nodes.leader(at));
    let demand =
        |number, given_up| broker.marker_demands.add((NodeId(1), present), number, given_up);
    let (hung, _next) = (demand(3, 1), demand(4, 3));
    assert_eq!(broker.write_demanded(vec![marker], &hung).await, refused, "given up meanwhile");
    client.end(&nodes, true).await.expect("ended");
    client.completes(&nodes).await;
    assert_eq!(committed(&nodes, at).0, ["first", "second"]);
}

/// One that is frozen keeps its connections, and never answers.
#[tokio::test]
async fn nobody_waits_for_a_broker_that_leads_no_more() {
    let (nodes, topic_id) = cluster().await;
    let asked_about = [TopicIdPartition { topic_id, partition: 0 }];
    let leader = nodes.leader(asked_about[0]);
    let other = nodes.brokers().find(|it| it.node_id() != leader).expect("there are three");
    assert_eq!(other.while_led(leader, &asked_about, async { 7 }).await, Some(7));
    let never = other.while_led(leader, &asked_about, std::future::pending::<()>());
    let (answer, ()) = tokio::join!(never, async { nodes.controller.fence(leader) });
    assert_eq!(answer, None);
}

#[tokio::test]
async fn a_partition_that_its_coordinator_has_not_heard_of_is_not_enlisted_yet() {
    let (nodes, topic_id) = cluster().await;
    let client = Client::begin(&nodes, topic_id, "early", EPOCH_BUMP_FROM).await;
    let broker = nodes.broker(coordinator(&nodes, "early").await.expect("it has answered"));
    let enlist = |topic: &str, topic_id: Option<_>, partition| {
        let request = EnlistRequest {
            transactional_id: "early".to_owned(),
            producer_id: client.producer.id,
            producer_epoch: client.producer.epoch,
            partitions: vec![TopicPartition { topic: topic.into(), partition }],
            verify_only: false,
        };
        broker.enlist_here(Enlist { request, topic_ids: topic_id.map(|id| (topic.into(), id)).into_iter().collect() })
    };
    let successor = Some(crate::types::Uuid([9; 16]));
    for (topic, id, partition) in [("unborn", None, 0), ("t", None, PARTITIONS), ("t", successor, 0)] {
        let refused = enlist(topic, id, partition).await;
        assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable), "{topic}-{partition}");
    }
    assert_eq!(enlist("t", Some(topic_id), 0).await, Ok(vec![ErrorCode::None]));
}

#[test]
fn the_leaders_call_matches_its_golden_bytes() {
    crate::codec::testing::Golden::new("enlist").with::<Enlist>("Enlist").check();
}

/// The time by which data may expire is then that of the wall clock, before the start of the transaction.
#[tokio::test]
async fn a_wall_clock_that_steps_back_aborts_no_transaction() {
    let (nodes, topic_id) = cluster().await;
    let mut open = Client::begin(&nodes, topic_id, "open", EPOCH_BUMP_FROM).await;
    let broker = nodes.broker(coordinator(&nodes, "open").await.expect("it has answered"));
    let shards = &broker.coordinators.transactions;
    let partition = shards.partition_of("open").expect("it exists");
    let (states, _) = InternalTopic::TransactionState.find(&broker.image()).expect("it exists");
    let shard = broker.partition(TopicIdPartition { topic_id: states, partition }).expect("led");
    shard.log().with_clock(|it| it.set_agreed_time(crate::types::time::wall_ms() + 7_200_000, false));
    open.write(&nodes, "kept").await.expect("written");
    let mut ids = (0..).map(|it| format!("left-{it}"));
    let id = ids.find(|it| shards.partition_of(it) == Some(partition)).expect("one is");
    let mut left = Client::with_timeout(&nodes, topic_id, &id, EPOCH_BUMP_FROM, 1).await;
    left.write(&nodes, "nothing").await.expect("written");
    left.completes(&nodes).await;
    assert_eq!(open.state(&nodes).await, State::Ongoing);
}

/// G18, G20: time aborts a transaction; so does an operator, by a marker.
#[tokio::test]
async fn transactions_that_are_left_open_are_ended() {
    let (nodes, topic_id) = cluster().await;
    let mut left = Client::with_timeout(&nodes, topic_id, "left", EPOCH_BUMP_FROM, 1).await;
    left.write(&nodes, "nothing").await.expect("written");
    left.completes(&nodes).await;
    assert_eq!(left.state(&nodes).await, State::CompleteAbort);
    assert_eq!(left.end(&nodes, true).await, Err(ErrorCode::InvalidTxnState));

    let mut hanging = Client::begin(&nodes, topic_id, "hanging", EPOCH_BUMP_FROM).await;
    hanging.write(&nodes, "neither").await.expect("written");
    for partition in 0..PARTITIONS {
        let at = hanging.at(partition);
        let broker = nodes.broker(nodes.leader(at));
        let found = broker.describe_producers(at).expect("described");
        let found = found.iter().find(|it| it.producer_id == hanging.producer.id);
        assert!(found.expect("it has written").transaction_first_offset >= 0);
        let marker = Marker {
            partition: at,
            producer_id: hanging.producer.id,
            producer_epoch: hanging.producer.epoch,
            commit: false,
            coordinator_epoch: 0,
            is_epoch_bumped: false,
        };
        assert_eq!(broker.write_markers(vec![marker]).await, [ErrorCode::None]);
        assert_eq!(committed(&nodes, at), (vec![], 0));
    }
}

/// Only the first use of an id needs one, and the rare end that uses up the epochs of another.
#[tokio::test]
async fn known_producers_go_on_without_new_producer_ids() {
    let (nodes, topic_id) = cluster().await;
    let mut client = Client::begin(&nodes, topic_id, "known", EPOCH_BUMP_FROM).await;
    client.write(&nodes, "value").await.expect("written");
    let broker = nodes.broker(coordinator(&nodes, "known").await.expect("it has answered"));
    nodes.controller.lose_id_requests(u32::MAX);
    while broker.producer_ids.take().is_some() {}
    let ended = broker.end_transaction(client.id.clone(), client.producer, true, client.version);
    client.producer = ended.await.expect("it needs no id");
    client.completes(&nodes).await;
    let next = broker.init_transactional_producer(client.id.clone(), 1_000, None).await;
    assert_eq!(next.map(|next| next.id), Ok(client.producer.id));
    let unknown = loop {
        let id: Arc<str> = random::uuid().to_string().into();
        if coordinator(&nodes, &id).await == Ok(broker.node_id()) {
            break id;
        }
    };
    let refused = broker.init_transactional_producer(unknown, 1_000, None).await;
    assert_eq!(refused, Err(ErrorCode::CoordinatorLoadInProgress));
}

/// Asks the coordinator of the id something, and from within that the next thing: it is never without work.
fn keep_busy(broker: &Arc<Broker>, id: &Arc<str>, is_over: &Arc<AtomicBool>) {
    let (next, key, over) = (broker.clone(), id.clone(), is_over.clone());
    let asked = broker.coordinators().transactions.read(id, move |_, _| {
        if !over.load(Ordering::Relaxed) {
            keep_busy(&next, &key, &over);
        }
    });
    // It is asked all the same.
    drop(asked);
}

#[tokio::test]
async fn a_coordinator_that_never_rests_ends_transactions_in_time() {
    let (nodes, topic_id) = cluster().await;
    let left = Client::with_timeout(&nodes, topic_id, "busy", 0, 1).await;
    let busy = nodes.broker(coordinator(&nodes, &left.id).await.expect("it has answered"));
    let is_over = Arc::new(AtomicBool::new(false));
    keep_busy(busy, &left.id, &is_over);
    let partitions = vec![TopicPartition { topic: "t".into(), partition: 0 }];
    let added = ask(&nodes, &left.id, async |broker| {
        broker.add_to_transaction(left.id.clone(), left.producer, partitions.clone(), 0).await
    });
    added.await.expect("added");
    left.completes(&nodes).await;
    is_over.store(true, Ordering::Relaxed);
    assert_eq!(left.state(&nodes).await, State::CompleteAbort);
}

/// G14: offsets are pending until the transaction of their producer ends, and follow its outcome.
#[tokio::test]
async fn offsets_follow_the_outcome_of_their_transaction() {
    let (mut nodes, topic_id) = cluster().await;
    let any = nodes.brokers().next().expect("one lives").clone();
    surely(async || {
        let found = any.find_coordinator(InternalTopic::ConsumerOffsets, "g").await;
        found.map_err(|refusal| refusal.code)
    })
    .await
    .expect("made");
    let mut before = -1;
    for (offset, commit) in [(3, true), (7, false), (9, true)] {
        let mut client = Client::begin(&nodes, topic_id, "offsets", EPOCH_BUMP_FROM).await;
        surely(async || commit_offset(&nodes, &client, offset).await).await.expect("taken");
        let late = late_marker_of_offsets(&nodes, client.producer).await;
        assert_eq!(late, [ErrorCode::RequestTimedOut]);
        assert_eq!(stable_offset(&nodes).await, Err(ErrorCode::UnstableOffsetCommit));
        if offset == 9 {
            let victim = group_coordinator(&nodes).await.expect("it has answered");
            nodes.kill(victim);
        }
        client.end(&nodes, commit).await.expect("ended");
        client.completes(&nodes).await;
        before = if commit { offset } else { before };
        assert_eq!(stable_offset(&nodes).await, Ok(before));
    }
}

async fn group_coordinator(nodes: &Nodes) -> Result<NodeId, ErrorCode> {
    let any = nodes.brokers().next().expect("one lives");
    let found = any.find_coordinator(InternalTopic::ConsumerOffsets, "g").await;
    found.map_err(|refusal| refusal.code)
}

async fn commit_offset(nodes: &Nodes, client: &Client, offset: i64) -> Result<(), ErrorCode> {
    let broker = nodes.broker(group_coordinator(nodes).await?);
    let partition = broker.coordinators().groups.partition_of("g").expect("made");
    let (id, protocol) = (client.id.clone(), client.protocol());
    let guard = broker.enlist_offsets(id, client.producer, partition, protocol).await?;
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![OffsetCommitTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitPartition {
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    let groups = &broker.coordinators().groups;
    let producer = client.producer;
    let done = groups.run_in_transaction("g", guard, move |shard, context| {
        shard.commit_offsets(&request, Some(producer), None, context)
    });
    match done.await?.topics[0].partitions[0].error_code {
        0 => Ok(()),
        code => Err(ErrorCode::from_code(code)),
    }
}

/// Of a request that was given up while its markers were written.
async fn late_marker_of_offsets(nodes: &Nodes, producer: Producer) -> Vec<ErrorCode> {
    let broker = nodes.broker(group_coordinator(nodes).await.expect("it has answered"));
    let (topic_id, _) = InternalTopic::ConsumerOffsets.find(&broker.image()).expect("made");
    let partition = broker.coordinators().groups.partition_of("g").expect("made");
    let marker = Marker {
        partition: TopicIdPartition { topic_id, partition },
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        commit: true,
        coordinator_epoch: 0,
        is_epoch_bumped: false,
    };
    let sender = (broker.node_id(), random::uuid());
    let late = broker.marker_demands.add(sender, 1, 0);
    broker.marker_demands.add(sender, 2, 1);
    broker.write_demanded(vec![marker], &late).await
}

async fn stable_offset(nodes: &Nodes) -> Result<i64, ErrorCode> {
    let fetched = surely(async || {
        let broker = nodes.broker(group_coordinator(nodes).await?);
        let fetch = OffsetFetchGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchTopics {
                name: "t".into(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        };
        let groups = &broker.coordinators().groups;
        groups.read("g", move |shard, context| shard.fetch_offsets(&fetch, true, context)).await
    });
    let found = fetched.await?.topics[0].partitions[0].clone();
    match found.error_code {
        0 => Ok(found.committed_offset),
        code => Err(ErrorCode::from_code(code)),
    }
}
