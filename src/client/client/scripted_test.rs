//! The client against two brokers that misbehave on purpose, with seeds.
//!
//! The brokers share one partition log, keep Kafka's rules for idempotent producers, and do to each produce request one of
//! the things that brokers and networks do: append and answer; append and die before the answer; die before the append;
//! refuse for a while; move the leadership to the other; fall silent until the other leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::*;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::net::{FrameWriter, Identity, Limits, accept_hello, split};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    BrokerView, CLIENT_PREFACE, FetchReply, FetchRequest, Fetched, Frame, InitProducerIdReply,
    Kind, ListOffsetsReply, ListOffsetsRequest, MetadataReply, MetadataRequest, PartitionError,
    PartitionView, ProduceReply, ProduceRequest, Produced, Purpose,
};
use crate::record::{BatchHeader, assign_offset};
use crate::types::{
    Endpoints, HostPort, LeaderEpoch, NodeId, Offset, PartitionEpoch, Uuid, random,
};

pub(super) const TOPIC: &str = "t";

/// What both brokers see.
pub(super) struct World {
    pub(super) addresses: Vec<HostPort>,
    leader: i32,
    leader_epoch: i32,
    log: Vec<u8>,
    pub(super) end_offset: Offset,
    /// By producer id: the last five (first sequence, last sequence, base offset).
    pub(super) producers: BTreeMap<i64, Vec<(i32, i32, Offset)>>,
    next_producer_id: i64,
    random: u64,
    /// In a hundred produce requests, how many go wrong.
    faults: u64,
    /// Bytes of the largest batch that is taken.
    pub(super) batch_max: usize,
    /// So many batches with [`DOUBT`] are written without a promise.
    pub(super) doubts: usize,
    /// All share the log.
    pub(super) partitions: i32,
    /// So many answers do not have the topic.
    hidden: usize,
    /// Requests that were made of the controller.
    pub(super) changes: usize,
    /// This broker hears clients only, and believes that it leads. How often it was asked who does.
    pub(super) cut_off: Option<(i32, usize)>,
    /// This broker has not heard of the topic.
    pub(super) unaware: Option<i32>,
    /// So many requests for a producer id are not answered.
    pub(super) unidentified: usize,
    pub(super) script: exchange_test::Script,
    pub(super) restart: Option<restart_test::Restart>,
}

/// What becomes of a request.
pub(super) enum Answer {
    Reply(Frame),
    /// The connection breaks.
    Break,
    Silence,
}

impl World {
    /// A splitmix64 step: the same faults for the same seed and the same requests.
    fn roll(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }

    fn refusal(&self, code: ErrorCode) -> PartitionError {
        let leader = Some((NodeId(self.leader), LeaderEpoch(self.leader_epoch)));
        PartitionError { code, message: "scripted".to_owned(), leader, record_errors: Vec::new() }
    }

    fn move_leader(&mut self) {
        self.leader = 3 - self.leader;
        self.leader_epoch += 1;
    }

    /// As replication.md 3.7 has it.
    pub(super) fn append(&mut self, batch: &[u8]) -> Result<Produced, ErrorCode> {
        let header = BatchHeader::parse(batch).map_err(|_| ErrorCode::CorruptMessage)?;
        let produced =
            |base_offset| Ok(Produced { base_offset, log_append_time_ms: -1, log_start_offset: 0 });
        let sequences = (header.base_sequence, header.last_sequence());
        let seen = self.producers.entry(header.producer_id).or_default();
        if let Some(known) = seen.iter().find(|known| (known.0, known.1) == sequences) {
            return produced(known.2);
        }
        let expected = seen.last().map_or(sequences.0, |last| last.1 + 1);
        if sequences.0 != expected {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        seen.push((sequences.0, sequences.1, self.end_offset));
        let excess = seen.len().saturating_sub(5);
        seen.drain(..excess);
        let mut batch = batch.to_vec();
        assign_offset(&mut batch, self.end_offset, LeaderEpoch(self.leader_epoch));
        self.log.extend_from_slice(&batch);
        let base_offset = self.end_offset;
        self.end_offset += i64::from(header.record_count);
        produced(base_offset)
    }

    fn produce(&mut self, me: i32, frame: &Frame) -> Answer {
        let request: ProduceRequest = frame.body().expect("from our client");
        assert_eq!(request.entries.len(), 1);
        if let Some(answer) = self.interrupt(&frame.payload) {
            return answer;
        }
        if me != self.leader {
            return self.produced(frame, Err(self.refusal(ErrorCode::NotLeaderOrFollower)));
        }
        if holds(&frame.payload, POISON) {
            return self.produced(frame, Err(self.refusal(ErrorCode::InvalidRecord)));
        }
        if frame.payload.len() > self.batch_max {
            return self.produced(frame, Err(self.refusal(ErrorCode::MessageTooLarge)));
        }
        if self.doubts > 0 && holds(&frame.payload, DOUBT) {
            self.doubts -= 1;
            let _ = self.append(&frame.payload);
            let refusal = self.refusal(ErrorCode::NotEnoughReplicasAfterAppend);
            return self.produced(frame, Err(refusal));
        }
        let goes_wrong = self.roll(100) < self.faults;
        match if goes_wrong { self.roll(5) } else { 5 } {
            0 => return Answer::Break,
            1 => {
                let _ = self.append(&frame.payload);
                return Answer::Break;
            }
            2 => return self.produced(frame, Err(self.refusal(ErrorCode::NotEnoughReplicas))),
            3 => {
                let _ = self.append(&frame.payload);
                self.move_leader();
                return Answer::Silence;
            }
            4 => {
                self.move_leader();
                return self.produced(frame, Err(self.refusal(ErrorCode::NotLeaderOrFollower)));
            }
            _ => {}
        }
        let result = self.append(&frame.payload).map_err(|code| self.refusal(code));
        self.produced(frame, result)
    }

    fn produced(&self, frame: &Frame, result: Result<Produced, PartitionError>) -> Answer {
        reply(frame, &ProduceReply { results: vec![result] })
    }

    fn fetch(&mut self, me: i32, frame: &Frame) -> Answer {
        let request: FetchRequest = frame.body().expect("from our client");
        let (offset, last_epoch) =
            (request.entries[0].fetch_offset, request.entries[0].last_fetched_epoch);
        if me != self.leader || self.roll(100) < self.faults {
            self.move_leader();
            let refused = Err(self.refusal(ErrorCode::NotLeaderOrFollower));
            return reply(frame, &FetchReply { results: vec![refused] });
        }
        let fetched = Fetched {
            high_watermark: self.end_offset,
            log_start_offset: 0,
            size: 0,
            aborted: Vec::new(),
            diverging: self.fork(offset, last_epoch),
        };
        if fetched.diverging.is_some() {
            return reply(frame, &FetchReply { results: vec![Ok(fetched)] });
        }
        // One batch a fetch: the one that holds the offset.
        let found = crate::record::batches(&self.log)
            .map(|batch| batch.expect("ours"))
            .scan(0, |at, batch| {
                let from = *at;
                *at += batch.header.size;
                Some((batch.header.next_offset(), from..*at))
            })
            .find(|(next_offset, _)| *next_offset > offset);
        let payload = match found {
            Some((_, range)) => Bytes::copy_from_slice(&self.log[range]),
            None => return Answer::Silence,
        };
        let size = u32::try_from(payload.len()).expect("small");
        let results = vec![Ok(Fetched { size, ..fetched })];
        let body = &FetchReply { results };
        Answer::Reply(Frame::with_payload(frame.kind, frame.request_id, body, payload))
    }

    /// Where the log of a reader that has read up to `offset` parts from this one.
    fn fork(&self, offset: Offset, last_epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let batches = crate::record::batches(&self.log).map(|batch| batch.expect("ours").header);
        let known = batches.take_while(|batch| batch.leader_epoch <= last_epoch).last()?;
        let (epoch, end_offset) = (known.leader_epoch, known.next_offset());
        (epoch < last_epoch || end_offset < offset).then_some((epoch, end_offset))
    }

    /// The other broker leads, without what came from `offset` on.
    fn elect_unclean(&mut self, offset: Offset) {
        let kept = crate::record::batches(&self.log)
            .map(|batch| batch.expect("ours").header)
            .take_while(|batch| batch.base_offset < offset);
        let size = kept.map(|batch| batch.size).sum();
        self.log.truncate(size);
        self.end_offset = offset;
        self.producers.clear();
        self.move_leader();
    }

    fn metadata(&self) -> MetadataReply {
        let broker = |(node_id, address): (i32, &HostPort)| BrokerView {
            node_id: NodeId(node_id),
            endpoints: Endpoints {
                client: address.clone(),
                peer: address.clone(),
                admin: address.clone(),
            },
            rack: None,
            broker_epoch: 1,
            fenced: self.script.fenced == Some(node_id),
            in_controlled_shutdown: false,
            offline_directories: BTreeMap::new(),
            offline_replicas: 0,
        };
        let partition = |partition| PartitionView {
            partition,
            leader: NodeId(self.leader),
            leader_epoch: LeaderEpoch(self.leader_epoch),
            partition_epoch: PartitionEpoch(self.leader_epoch),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: vec![NodeId(1), NodeId(2)],
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let topic = TopicView {
            topic_id: Uuid([7; 16]),
            name: TOPIC.to_owned(),
            partitions: (0..self.partitions).map(partition).collect(),
            configs: BTreeMap::new(),
        };
        MetadataReply {
            cluster_id: Uuid([9; 16]),
            controller: Some(NodeId(1)),
            brokers: (1..).zip(&self.addresses).map(broker).collect(),
            topics: vec![topic],
            unknown: Vec::new(),
        }
    }

    /// The first attempt is carried out, and its answer lost. All others come too late.
    fn change(&mut self, frame: &Frame) -> Answer {
        self.changes += 1;
        if self.changes == 1 {
            return Answer::Break;
        }
        let call: ControllerCall = frame.body().expect("from our client");
        let refusal = |code| Refusal::new(code, "scripted");
        let answer = match call.request {
            ControllerRequest::CreateTopics { .. } => ControllerReply::CreateTopics {
                results: vec![Err(refusal(ErrorCode::TopicAlreadyExists))],
                index: 1,
            },
            ControllerRequest::CreatePartitions { .. } => ControllerReply::CreatePartitions {
                results: vec![Err(refusal(ErrorCode::InvalidPartitions))],
                index: 1,
            },
            ControllerRequest::AlterConfigs { .. } => {
                ControllerReply::AlterConfigs { results: Vec::new(), index: 1 }
            }
            other => panic!("{other:?} is not part of the script"),
        };
        reply(frame, &Ok::<_, Refusal>(answer))
    }

    fn answer(&mut self, me: i32, frame: &Frame) -> Answer {
        match frame.kind {
            Kind::ClientMetadata => {
                let request: MetadataRequest = frame.body().expect("from our client");
                let is_asked = request.topics.is_none_or(|names| names.contains(&TOPIC.to_owned()));
                let mut answer = self.metadata();
                answer.topics.retain(|_| is_asked && self.hidden == 0 && self.unaware != Some(me));
                self.hidden = self.hidden.saturating_sub(1);
                if let Some((_, asked)) = self.cut_off.as_mut().filter(|(node, _)| *node == me) {
                    *asked += 1;
                    for topic in &mut answer.topics {
                        let partition = &mut topic.partitions[0];
                        (partition.leader, partition.leader_epoch) = (NodeId(me), LeaderEpoch(0));
                    }
                }
                reply(frame, &answer)
            }
            Kind::Controller | Kind::ClientProduce
                if self.cut_off.is_some_and(|(node, _)| node == me) =>
            {
                Answer::Silence
            }
            // The only enveloped call here asks for the coordinators, of which there are none yet.
            Kind::Hello => {
                reply(frame, &Ok::<Vec<NodeId>, Refusal>(Vec::new()))
            }
            Kind::Controller => self.change(frame),
            Kind::ClientProduce => self.produce(me, frame),
            Kind::ClientFetch => self.fetch(me, frame),
            Kind::ClientInitProducerId if self.unidentified > 0 => {
                self.unidentified -= 1;
                Answer::Break
            }
            Kind::ClientInitProducerId => {
                self.next_producer_id += 1;
                let (producer_id, producer_epoch) = (self.next_producer_id, 0);
                let answer = InitProducerIdReply { producer_id, producer_epoch };
                reply(frame, &Ok::<_, Refusal>(answer))
            }
            Kind::ClientListOffsets => {
                let request: ListOffsetsRequest = frame.body().expect("from our client");
                let (_, _, query) = request.entries[0];
                let offset = if query == OffsetQuery::Latest { self.end_offset } else { 0 };
                let leader_epoch = LeaderEpoch(self.leader_epoch);
                let listed = ListedOffset { offset, timestamp: -1, leader_epoch };
                reply(frame, &ListOffsetsReply { results: vec![Ok(listed)] })
            }
            kind => panic!("{kind:?} is not part of the script"),
        }
    }
}

fn reply<T: serde::Serialize>(frame: &Frame, body: &T) -> Answer {
    Answer::Reply(Frame::new(frame.kind, frame.request_id, body))
}

/// Batches with this value are refused for good.
pub(super) const POISON: &str = "poison";
/// See [`World::doubts`].
pub(super) const DOUBT: &str = "doubt";

fn holds(batch: &[u8], value: &str) -> bool {
    batch.windows(value.len()).any(|window| window == value.as_bytes())
}

async fn serve(listener: TcpListener, me: i32, world: Arc<Mutex<World>>) {
    let identity = Arc::new(Identity::new(NodeId(me), Uuid([9; 16]), Some(Uuid([9; 16]))));
    while let Ok((mut stream, _)) = listener.accept().await {
        let (identity, world) = (identity.clone(), world.clone());
        tokio::spawn(async move {
            let mut preface = [0; 4];
            tokio::io::AsyncReadExt::read_exact(&mut stream, &mut preface).await.ok()?;
            if preface != CLIENT_PREFACE {
                exchange_test::serve(stream, preface, me, world).await;
                return None;
            }
            let (mut reader, mut writer) = split(stream, 1 << 20);
            let served = [Purpose::Client];
            accept_hello(&mut reader, &mut writer, &identity, &served, Limits::DEFAULT)
                .await
                .ok()??;
            while let Ok(Some(frame)) = reader.read_frame().await {
                let answer = world.lock().answer(me, &frame);
                match answer {
                    Answer::Reply(frame) => write(&mut writer, &frame).await?,
                    Answer::Break => return None,
                    Answer::Silence => {}
                }
            }
            Some(())
        });
    }
}

async fn write(writer: &mut FrameWriter, frame: &Frame) -> Option<()> {
    writer.write_frame(frame).await.ok()
}

pub(super) async fn brokers(seed: u64, faults: u64) -> (Arc<Mutex<World>>, Client) {
    let world = Arc::new(Mutex::new(World {
        addresses: Vec::new(),
        leader: 1,
        leader_epoch: 0,
        log: Vec::new(),
        end_offset: 0,
        producers: BTreeMap::new(),
        next_producer_id: 0,
        random: seed,
        faults,
        batch_max: usize::MAX,
        doubts: 0,
        partitions: 1,
        hidden: 0,
        changes: 0,
        cut_off: None,
        unaware: None,
        unidentified: 0,
        script: exchange_test::Script::default(),
        restart: None,
    }));
    for me in 1..=2 {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        world.lock().addresses.push(HostPort { host: "127.0.0.1".to_owned(), port });
        tokio::spawn(serve(listener, me, world.clone()));
    }
    let bootstrap: Vec<String> = world.lock().addresses.iter().map(ToString::to_string).collect();
    let client = Client::connect(&bootstrap).await.expect("both listen");
    (world, client)
}

/// What the log holds.
pub(super) fn values(world: &Mutex<World>) -> Vec<String> {
    let world = world.lock();
    let mut values = Vec::new();
    for batch in crate::record::batches(&world.log) {
        let batch = batch.expect("ours");
        for record in crate::record::records(&batch, 1 << 20).expect("ours").iter() {
            let value = record.expect("ours").value.expect("a value").to_vec();
            values.push(String::from_utf8(value).expect("text"));
        }
    }
    values
}

pub(super) fn tiny_batches() -> ProducerConfig {
    ProducerConfig { batch_bytes: 100, linger: Duration::ZERO, ..ProducerConfig::default() }
}

/// Numbers, at the offsets of the same number.
async fn write_300(producer: &Producer, seed: u64) {
    let mut deliveries = Vec::new();
    for number in 0..300 {
        let record = Record::to(TOPIC).value(number.to_string());
        deliveries.push(producer.send(record).await.expect("queued"));
    }
    for (number, delivery) in (0..).zip(deliveries) {
        let delivered = delivery.await.unwrap_or_else(|e| panic!("{number}: {e} (seed {seed})"));
        assert_eq!(delivered.offset, number, "seed {seed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_happens_every_record_is_written_once_in_order() {
    let seed = random::seed();
    println!("seed {seed}");
    let (world, client) = brokers(seed, 20).await;
    let producer = client.producer(tiny_batches());
    write_300(&producer, seed).await;
    let expected: Vec<String> = (0..300).map(|number| number.to_string()).collect();
    assert_eq!(values(&world), expected, "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_record_fails_alone_and_the_others_keep_their_order() {
    let seed = random::seed();
    println!("seed {seed}");
    let (world, client) = brokers(seed, 10).await;
    let producer = client.producer(tiny_batches());
    let mut deliveries = Vec::new();
    for number in 0..200 {
        let value = if number % 25 == 7 { POISON.to_owned() } else { format!("{number:070}") };
        // Longer than half of a batch: each travels alone.
        let record = Record::to(TOPIC).value(value.clone()).header("pad", "x".repeat(20));
        deliveries.push((value, producer.send(record).await.expect("queued")));
    }
    let mut expected = Vec::new();
    for (value, delivery) in deliveries {
        match delivery.await {
            Ok(_) => expected.push(value),
            Err(error) => {
                assert_eq!(error.code(), Some(ErrorCode::InvalidRecord), "{error} (seed {seed})");
                assert_eq!(value, POISON, "seed {seed}");
            }
        }
    }
    assert_eq!(expected.len(), 192, "seed {seed}");
    assert_eq!(values(&world), expected, "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_a_batch_that_is_too_large_travel_in_smaller_ones() {
    let seed = random::seed();
    println!("seed {seed}");
    let (world, client) = brokers(seed, 20).await;
    world.lock().batch_max = 500;
    let producer = client.producer(ProducerConfig::default());
    write_300(&producer, seed).await;
    let large = producer.send(Record::to(TOPIC).value("x".repeat(500))).await.expect("queued");
    assert_eq!(large.await.expect_err("alone").code(), Some(ErrorCode::MessageTooLarge));
    let expected: Vec<String> = (0..300).map(|number| number.to_string()).collect();
    assert_eq!(values(&world), expected, "seed {seed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_no_time_left_is_not_sent() {
    let (world, client) = brokers(1, 0).await;
    // Any other needs an identity first, for which there is no time either.
    let (acks, delivery_timeout) = (Acks::None, Duration::ZERO);
    let producer =
        client.producer(ProducerConfig { acks, delivery_timeout, ..ProducerConfig::default() });
    let delivery = producer.send(Record::to(TOPIC).value("late")).await.expect("queued");
    let error = delivery.await.expect_err("out of time");
    assert!(matches!(error, Error::Deadline { .. }), "{error}");
    assert!(values(&world).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_run_out_of_time_together() {
    let (world, client) = brokers(1, 0).await;
    let delivery_timeout = Duration::from_secs(1);
    let producer = client.producer(ProducerConfig { delivery_timeout, ..tiny_batches() });
    let send = async || producer.send(Record::to(TOPIC).value("x".repeat(70))).await;
    // Several are under way only when the broker knows the producer.
    while send().await.expect("queued").await.is_err() {}
    world.lock().cut_off = Some((1, 0));
    let started = Instant::now();
    let mut deliveries = Vec::new();
    for _ in 0..5 {
        deliveries.push(send().await.expect("queued"));
    }
    for delivery in deliveries {
        delivery.await.expect_err("nobody answers");
    }
    // Each waits six seconds for its answer.
    let took = started.elapsed();
    assert!(took < Duration::from_secs(20), "{took:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_that_are_added_are_found() {
    let (world, client) = brokers(1, 0).await;
    let producer = client.producer(tiny_batches());
    let send = async |partition: Option<i32>| {
        let record = Record { partition, ..Record::to(TOPIC).value("x") };
        producer.send(record).await?.await
    };
    let unknown = send(Some(1)).await.expect_err("there is one");
    assert!(matches!(unknown, Error::UnknownPartition { count: 1, .. }), "{unknown}");
    world.lock().partitions = 2;
    assert_eq!(send(Some(1)).await.expect("there are two").partition, 1);

    // Without asking for one, a while later.
    world.lock().partitions = 3;
    *client.cluster.viewed_at.lock() -= Duration::from_secs(3600);
    while client.cluster.view().partition(TOPIC, 2).is_none() {
        send(None).await.expect("written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_waits_for_a_partition_that_does_not_exist() {
    let (_world, client) = brokers(1, 0).await;
    let listed = client.admin().list_offsets(TOPIC, &[0, 99], OffsetQuery::Latest).await;
    let error = listed.expect_err("there is one partition");
    assert!(matches!(error, Error::UnknownPartition { partition: 99, .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_says_when_nobody_leads_for_too_long() {
    let (world, mut client) = brokers(1, 0).await;
    world.lock().leader = -1;
    Arc::get_mut(&mut client.cluster).expect("nobody else's").deadline = Duration::from_millis(100);
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TOPIC, 0, StartAt::Offset(0)).await.expect("it exists");
    let next = tokio::time::timeout(Duration::from_secs(60), consumer.next()).await;
    let error = next.expect("not silent").expect_err("nobody leads");
    assert!(error.to_string().contains("no leader"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_follows_the_leader_and_misses_nothing() {
    let seed = random::seed();
    println!("seed {seed}");
    let (world, client) = brokers(seed, 0).await;
    let producer = client.producer(tiny_batches());
    for number in 0..200 {
        producer.send(Record::to(TOPIC).value(number.to_string())).await.expect("queued");
    }
    producer.flush().await;
    world.lock().faults = 20;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TOPIC, 0, StartAt::Earliest).await.expect("it exists");
    let mut read = 0;
    while read < 200 {
        let chunk = consumer.next().await.unwrap_or_else(|e| panic!("{e} (seed {seed})"));
        for record in chunk.records {
            assert_eq!(record.offset, read, "seed {seed}");
            assert_eq!(record.value.as_deref(), Some(read.to_string().as_bytes()), "seed {seed}");
            read += 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_comes_back_is_read_on_though_others_gave_it_up() {
    let (world, client) = brokers(1, 0).await;
    let producer = client.producer(tiny_batches());
    let delivery = producer.send(Record::to(TOPIC).value("first")).await.expect("queued");
    delivery.await.expect("written");
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TOPIC, 0, StartAt::Earliest).await.expect("it exists");

    world.lock().hidden = usize::MAX;
    client.cluster.refresh(&client.cluster.view()).await.expect("answered");
    let gone = client.cluster.topic(TOPIC).await;
    assert!(matches!(gone, Err(Error::UnknownTopic { .. })), "{gone:?}");
    world.lock().hidden = 0;
    let next = tokio::time::timeout(Duration::from_secs(60), consumer.next()).await;
    assert_eq!(next.expect("found again").expect("read").next_offset, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_silent_is_not_asked_who_leads() {
    let (world, client) = brokers(1, 0).await;
    let producer = client.producer(tiny_batches());
    let write = async |value: &'static str| {
        let sent = producer.send(Record::to(TOPIC).value(value)).await;
        sent.expect("queued").await.expect("written")
    };
    write("first").await;
    world.lock().cut_off = Some((1, 0));
    world.lock().move_leader();
    write("second").await;
    assert_eq!(world.lock().cut_off, Some((1, 0)));
}

/// The answer of the attempt that made it was lost, and the nodes that are asked do not know of it yet. Our own protocol
/// tells copies from others' changes.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_seems_to_be_there_already_was_ours() {
    let (world, mut client) = brokers(1, 0).await;
    let refused = client.admin().create_topic(NewTopic::new(TOPIC)).await.expect_err("another's");
    assert_eq!(refused.code(), Some(ErrorCode::TopicAlreadyExists));

    Arc::get_mut(&mut client.cluster).expect("nobody else's").knows_copies = false;
    (world.lock().hidden, world.lock().changes) = (5, 0);
    let created = client.admin().create_topic(NewTopic::new(TOPIC)).await.expect("ours");
    assert_eq!((created.topic_id, created.partition_count), (Uuid([7; 16]), 1));

    (world.lock().hidden, world.lock().changes) = (5, 0);
    client.admin().create_partitions(TOPIC, 1, false).await.expect("ours");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_goes_back_to_where_an_unclean_election_cut_the_log() {
    let (world, client) = brokers(1, 0).await;
    let write = async |values: std::ops::Range<i64>| {
        // Another identity each time: the new leader does not know the one before.
        let producer = client.producer(tiny_batches());
        for value in values {
            let sent = producer.send(Record::to(TOPIC).value(value.to_string())).await;
            sent.expect("queued").await.expect("written");
        }
    };
    write(0..10).await;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign(TOPIC, 0, StartAt::Earliest).await.expect("it exists");
    let mut read = async |until: Offset| {
        let mut read = Vec::new();
        loop {
            let chunk = consumer.next().await.expect("read");
            read.extend(chunk.records.into_iter().map(|record| record.value.expect("a value")));
            if chunk.next_offset == until {
                return read;
            }
        }
    };
    assert_eq!(read(10).await.len(), 10);
    // The log is longer again than what was read, but with other records.
    world.lock().elect_unclean(4);
    write(100..110).await;
    let expected: Vec<Bytes> = (100..110).map(|value: i64| value.to_string().into()).collect();
    assert_eq!(read(14).await, expected);
}
