//! What a leader's stream sends, in which order, and what it does with messages that come before their image.

use std::sync::Arc;

use bytes::BytesMut;

use super::outbox::STAGED_SIZE_MAX;
use super::stream_leader::{Push, Stream};
use super::throttle::Throttle;
use crate::broker::metrics::Metrics;
use crate::broker::partition::{Partition, PartitionEvents};
use crate::broker::publication::Publication;
use crate::broker::registry::Registry;
use crate::metadata::config::{Durability, TopicConfig};
use crate::metadata::{LeaderRecovery, PartitionImage};
use crate::protocol::native::{
    AckedPartition, NodeHello, PushEntry, PushEvent, ReplicaSubscribe, Subscription,
};
use crate::record::{BatchBuilder, Compression, EndMarker, batches};
use crate::replication::Timing;
use crate::storage::{Admission, LogDirs, StorageConfig, TransactionMarker};
use crate::types::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, TopicIdPartition, TopicPartition, Uuid, time,
};

/// Both brokers are active.
struct Events;

impl PartitionEvents for Events {
    fn active_broker_epoch(&self, _: NodeId) -> Option<BrokerEpoch> {
        Some(BrokerEpoch(1))
    }
    fn can_serve(&self, _: NodeId, _: TopicIdPartition) -> bool {
        true
    }
    fn isr_change_wanted(&self, _: TopicIdPartition) {}
    fn may_serve(&self, _: &[NodeId]) -> bool {
        true
    }
    fn unclean_epoch(&self, _: TopicIdPartition) -> Option<LeaderEpoch> {
        None
    }
    fn tick_wanted(&self, _: TopicIdPartition) {}
}

fn image(leader: i32, leader_epoch: i32) -> PartitionImage {
    PartitionImage {
        replicas: vec![NodeId(1), NodeId(2)],
        isr: vec![NodeId(1), NodeId(2)],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader: NodeId(leader),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(leader_epoch),
        adding: Vec::new(),
        removing: Vec::new(),
        recovery: LeaderRecovery::Recovered,
    }
}

/// Partitions of broker 1, as many as asked for, and its stream to broker 2.
struct Fixture {
    partitions: Vec<Arc<Partition>>,
    stream: Stream,
    _temp: tempfile::TempDir,
}

impl Fixture {
    fn new(count: u8) -> Self {
        let temp = tempfile::tempdir().expect("a directory");
        let config = StorageConfig::test_min(temp.path(), Durability::PageCache);
        let (dirs, _) = LogDirs::open(config, Arc::new(|_| {})).expect("it opens");
        let lead = |number: u8| {
            let name = TopicPartition { topic: format!("orders{number}").into(), partition: 0 };
            let log = dirs.create(&name, Uuid([number; 16]), Arc::default()).expect("a log");
            let partition = Partition::new(NodeId(1), log, Timing::default(), Arc::new(Events));
            partition.apply_image(&image(1, 0));
            partition
        };
        let partitions: Vec<_> = (1..=count).map(lead).collect();
        let (registry, publication) = (Arc::<Registry>::default(), Arc::new(Publication::new()));
        registry.update(|all| all.extend(partitions.iter().map(|it| (it.id(), it.clone()))));
        let follower = NodeHello {
            node_id: NodeId(2),
            directory_id: Uuid([2; 16]),
            incarnation: Uuid([3; 16]),
            broker_epoch: BrokerEpoch(1),
        };
        let throttle = Arc::new(Throttle::new(NodeId(1), publication.clone()));
        let stream = Stream::new(registry, publication, Metrics::default(), throttle, follower);
        Self { partitions, stream, _temp: temp }
    }
}

fn produce(partition: &Partition, value: &[u8]) {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(1_000, None, Some(value), &[]);
    let batch = BytesMut::from(&batch.build()[..]);
    drop(partition.produce(batch, 1, time::now(), Admission::default(), None));
}

/// By a follower that has nothing yet.
fn subscribe(stream: &Stream, slot: u32, partition: &Partition) {
    let subscription = Subscription {
        slot,
        partition: partition.id(),
        leader_epoch: partition.leader_epoch(),
        fetch_offset: 0,
        durable_offset: 0,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start_offset: 0,
    };
    stream.on_subscribe(&ReplicaSubscribe { add: vec![subscription], drop: Vec::new() });
}

/// A follower that hears of a new leader first says once what it has on disk. If that were forgotten, nothing would ever
/// be acknowledged again: it has nothing more to say, and clients wait for what they have sent.
#[test]
fn what_a_follower_synced_before_its_leader_knew_of_the_election_counts() {
    let Fixture { partitions, stream, _temp } = Fixture::new(1);
    let partition = &partitions[0];
    produce(partition, b"a");
    partition.apply_image(&image(2, 1));

    let subscription = Subscription {
        slot: 7,
        partition: partition.id(),
        leader_epoch: LeaderEpoch(2),
        fetch_offset: 1,
        durable_offset: 0,
        last_fetched_epoch: LeaderEpoch(0),
        log_start_offset: 0,
    };
    stream.on_subscribe(&ReplicaSubscribe { add: vec![subscription], drop: Vec::new() });
    stream.on_ack(&AckedPartition {
        slot: 7,
        end_offset: 1,
        durable_offset: 1,
        log_start_offset: 0,
    });
    partition.apply_image(&image(1, 2));
    stream.admit_early();
    assert_eq!(partition.high_watermark(), 1);
}

/// Were each to fill a frame, a write to one partition would wait for a megabyte of every other that catches up.
#[test]
fn partitions_that_catch_up_share_a_frame() {
    let Fixture { partitions, stream, _temp } = Fixture::new(4);
    let mut push = Push::default();
    for (slot, partition) in (0..).zip(&partitions) {
        (0..60).for_each(|_| produce(partition, &[7; 30_000]));
        subscribe(&stream, slot, partition);
        push.dirty.push_back(slot);
    }
    let batches = |push: &mut Push| -> Vec<_> {
        assert!(stream.gather(push));
        let batches = |entry: PushEntry| match entry.event {
            PushEvent::Batches { size, .. } => (entry.slot, size / 30_000),
            event => panic!("{event:?}"),
        };
        std::mem::take(&mut push.entries).into_iter().map(batches).collect()
    };
    assert_eq!(
        batches(&mut push),
        [(0, 8), (1, 8), (2, 9), (3, 9)],
        "what one leaves, the next may use"
    );
    push.dirty.push_back(3);
    assert_eq!(batches(&mut push), [(3, 34)], "alone, it gets all of it");
}

/// A follower in sync whose records waited for all that catch up would be out of the ISR by then.
#[test]
fn partitions_in_sync_come_before_those_that_catch_up() {
    let Fixture { partitions, stream, _temp } = Fixture::new(4);
    for partition in &partitions[1..] {
        partition.apply_image(&image(2, 1));
        partition.apply_image(&PartitionImage { isr: vec![NodeId(1)], ..image(1, 2) });
    }
    for (slot, partition) in (0..).zip(&partitions) {
        produce(partition, b"a");
        subscribe(&stream, slot, partition);
    }
    let mut push = Push::default();
    push.dirty.extend([1, 2]);
    stream.line_up(vec![3, 0], &mut push);
    assert!(stream.gather(&mut push));
    let slots = |push: &Push| push.entries.iter().map(|entry| entry.slot).collect::<Vec<_>>();
    assert_eq!(slots(&push), [0, 1, 2, 3]);

    // One of them joins the ISR while it is in line.
    let ack = AckedPartition { slot: 2, end_offset: 1, durable_offset: 1, log_start_offset: 0 };
    stream.on_ack(&ack);
    partitions.iter().for_each(|partition| produce(partition, &vec![7; STAGED_SIZE_MAX]));
    push.dirty.extend([1, 2]);
    stream.line_up((100..200).collect(), &mut push);
    assert!(stream.gather(&mut push));
    assert_eq!(slots(&push), [2, 1]);
}

/// What a follower has received on one slot.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Received {
    bytes: Vec<u8>,
    end: i64,
    high_watermark: i64,
}

/// Takes one frame, and checks as a follower does that each entry continues its slot. `false` if none is due.
fn receive(stream: &Stream, push: &mut Push, slots: &mut [Received]) -> bool {
    if !stream.next_frame(push) {
        return false;
    }
    let payload = push.payloads().concat();
    let mut rest = &payload[..];
    for PushEntry { slot, event } in &push.entries {
        let PushEvent::Batches { fetch_offset, size, high_watermark, .. } = *event else {
            panic!("{event:?}")
        };
        let (received, bytes) = (&mut slots[*slot as usize], &rest[..size as usize]);
        assert_eq!(fetch_offset, received.end, "slot {slot}");
        for batch in batches(bytes) {
            let header = batch.expect("a whole batch").header;
            assert_eq!(header.base_offset, received.end);
            received.end = header.next_offset();
        }
        received.bytes.extend_from_slice(bytes);
        received.high_watermark = high_watermark;
        rest = &rest[bytes.len()..];
    }
    assert!(rest.is_empty());
    true
}

fn acknowledge(stream: &Stream, slot: u32, end: i64) {
    stream.on_ack(&AckedPartition {
        slot,
        end_offset: end,
        durable_offset: end,
        log_start_offset: 0,
    });
}

fn stored(partition: &Partition) -> Vec<u8> {
    let (log, mut bytes, mut from) = (partition.log(), Vec::new(), 0);
    while from < log.end_offset() {
        let slice = log.read(from, log.end_offset(), 1 << 20, true).expect("readable");
        slice.read_into(&mut bytes).expect("readable");
        from = slice.next_offset;
    }
    bytes
}

#[test]
fn markers_and_the_records_of_coordinators_are_served_from_memory() {
    let Fixture { partitions, stream, _temp } = Fixture::new(1);
    let (partition, mut push) = (&partitions[0], Push::default());
    let (mut slots, epochs) = ([Received::default()], LeaderEpoch(0)..=LeaderEpoch(0));
    produce(partition, b"a");
    subscribe(&stream, 0, partition);
    assert!(receive(&stream, &mut push, &mut slots));
    let batch = BytesMut::from(&stored(partition)[..]);
    drop(partition.append_under(&epochs, batch, time::now(), Admission::default()));
    let end = EndMarker { commits: true, coordinator_epoch: 0 };
    let marker =
        TransactionMarker { producer_id: 1, producer_epoch: 0, end, is_epoch_bumped: false };
    drop(partition.write_marker_under(&epochs, &marker, time::now()));
    assert!(receive(&stream, &mut push, &mut slots));
    assert_eq!(push.payloads().map(|it| !it.is_empty()), [true, false]);
    assert_eq!((slots[0].end, &slots[0].bytes), (3, &stored(partition)));
}

#[test]
fn only_a_follower_in_sync_is_served_from_memory() {
    for (isr, is_staged) in [(vec![NodeId(1), NodeId(2)], true), (vec![NodeId(1)], false)] {
        let Fixture { partitions, stream, _temp } = Fixture::new(1);
        let (partition, mut push) = (&partitions[0], Push::default());
        let mut slots = [Received::default()];
        produce(partition, b"a");
        partition.apply_image(&image(2, 1));
        partition.apply_image(&PartitionImage { isr, ..image(1, 2) });
        subscribe(&stream, 0, partition);
        assert!(receive(&stream, &mut push, &mut slots));
        produce(partition, b"b");
        assert!(receive(&stream, &mut push, &mut slots));
        assert_eq!(push.payloads().map(|it| !it.is_empty()), [is_staged, !is_staged]);
        assert_eq!(slots[0].bytes, stored(partition));
    }
}

#[test]
fn a_recompressed_batch_is_staged_as_it_was_stored() {
    let Fixture { partitions, stream, _temp } = Fixture::new(1);
    let (partition, mut push) = (&partitions[0], Push::default());
    let mut slots = [Received::default()];
    let config = TopicConfig { compression_type: Some(Compression::Gzip), ..Default::default() };
    partition.update_config(Arc::new(config));
    subscribe(&stream, 0, partition);
    assert!(receive(&stream, &mut push, &mut slots));
    produce(partition, &[7; 10_000]);
    assert!(receive(&stream, &mut push, &mut slots));
    assert!((1..1000).contains(&push.payloads()[0].len()));
    assert_eq!(slots[0].bytes, stored(partition));
}

#[test]
fn staged_batches_of_an_earlier_leadership_never_reach_a_later_subscription() {
    let Fixture { partitions, stream, _temp } = Fixture::new(1);
    let (partition, mut push) = (&partitions[0], Push::default());
    let mut slots = [Received::default(), Received::default()];
    subscribe(&stream, 0, partition);
    assert!(receive(&stream, &mut push, &mut slots));
    produce(partition, b"lost");
    let lost = stored(partition);
    partition.apply_image(&image(2, 1));
    partition.log().truncate_to(0).expect("truncated");
    partition.apply_image(&image(1, 2));
    subscribe(&stream, 1, partition);
    produce(partition, b"kept");
    while receive(&stream, &mut push, &mut slots) {}
    assert_eq!([&slots[0].bytes, &slots[1].bytes], [&lost, &stored(partition)]);
    acknowledge(&stream, 0, 1);
    assert_eq!(partition.high_watermark(), 0, "the old slot commits nothing");
    acknowledge(&stream, 1, 1);
    assert_eq!(partition.high_watermark(), 1);
}

/// Batches that are too large to stage switch a slot between both paths, while its high watermark moves.
#[test]
fn staged_and_read_batches_arrive_in_log_order_beside_concurrent_appends() {
    let Fixture { partitions, stream, _temp } = Fixture::new(2);
    let (mut push, mut slots) = (Push::default(), [Received::default(), Received::default()]);
    (0..).zip(&partitions).for_each(|(slot, partition)| subscribe(&stream, slot, partition));
    let large = vec![7; STAGED_SIZE_MAX];
    std::thread::scope(|scope| {
        let write = |partition| {
            for number in 0..2000 {
                produce(partition, &large[..if number % 100 == 7 { large.len() } else { number }]);
            }
        };
        let writers: Vec<_> = partitions.iter().map(|it| scope.spawn(move || write(it))).collect();
        while !writers.iter().all(|writer| writer.is_finished()) {
            receive(&stream, &mut push, &mut slots);
            (0..).zip(&slots).for_each(|(slot, received)| acknowledge(&stream, slot, received.end));
            std::thread::yield_now();
        }
    });
    while receive(&stream, &mut push, &mut slots) {}
    for ((slot, received), partition) in (0..).zip(&slots).zip(&partitions) {
        assert!(received.end == 2000 && received.bytes == stored(partition));
        acknowledge(&stream, slot, received.end);
    }
    // An urgent entry takes the pending high watermarks along.
    produce(&partitions[0], b"a");
    while receive(&stream, &mut push, &mut slots) {}
    assert_eq!(slots.map(|received| received.high_watermark), [2000, 2000]);
}
