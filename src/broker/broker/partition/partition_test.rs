//! Partitions of two or three brokers on real logs; the test carries the messages between them.

mod catch_up_test;
mod own_sync_test;
mod test_stream;
mod trim_test;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;

use self::test_stream::{Stream, stream, subscribe};
use super::catch_up::JoinSync;
use super::*;
use crate::broker::envelope::stream::on_push;
use crate::broker::purgatory::{FetchWaiter, ProduceResult, ProduceWaiter};
use crate::broker::streams::outbox::Outbox;
use crate::broker::testing::until;
use crate::broker::transactions::Demand;
use crate::controller::AlterPartitionRefusal;
use crate::metadata::LeaderRecovery;
use crate::metadata::config::Durability;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::protocol::ErrorCode;
use crate::protocol::native::{OffsetQuery, PushEvent, Subscription};
use crate::record::{BatchBuilder, Compression, EndMarker};
use crate::storage::{Admission, CompactionConfig, LogDirs, StorageConfig, TransactionMarker};
use crate::types::{BrokerEpoch, PartitionEpoch, Uuid};

const ALL: FetchLimits = FetchLimits {
    bytes_max: 1 << 20,
    at_least_one: true,
    committed_only: false,
    from_followers: false,
};
/// Generous: for what another thread does.
const SOON: Duration = Duration::from_secs(120);

/// Remembers what partitions ask for. Every broker is active, with epoch 10 times its id.
#[derive(Default)]
struct Asked {
    isr_changes: Mutex<usize>,
    ticks: Mutex<usize>,
    is_isolated: Mutex<bool>,
    offline: Mutex<Option<NodeId>>,
    unclean_epoch: Mutex<Option<LeaderEpoch>>,
    expects_trouble: Mutex<bool>,
    sync_quorum: Mutex<Option<SyncQuorum>>,
}

impl PartitionEvents for Asked {
    fn active_broker_epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        Some(epoch_of(node))
    }
    fn isr_change_wanted(&self, _: TopicIdPartition) {
        *self.isr_changes.lock() += 1;
    }
    fn can_serve(&self, node: NodeId, _: TopicIdPartition) -> bool {
        *self.offline.lock() != Some(node)
    }
    fn may_serve(&self, _: &[NodeId]) -> bool {
        !*self.is_isolated.lock()
    }
    fn unclean_epoch(&self, _: TopicIdPartition) -> Option<LeaderEpoch> {
        *self.unclean_epoch.lock()
    }
    fn sync_quorum(&self, _: TopicIdPartition) -> Option<SyncQuorum> {
        self.sync_quorum.lock().clone()
    }
    fn tick_wanted(&self, _: TopicIdPartition) {
        *self.ticks.lock() += 1;
    }
}

fn epoch_of(node: NodeId) -> BrokerEpoch {
    BrokerEpoch(i64::from(node.0) * 10)
}

struct Broker {
    id: NodeId,
    partition: Arc<Partition>,
    asked: Arc<Asked>,
    acks: Arc<Outbox>,
    slot: Mutex<u32>,
    dirs: LogDirs,
    temp: tempfile::TempDir,
}

impl Broker {
    fn new(id: i32, durability: Durability) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let asked = Arc::new(Asked::default());
        let told = asked.clone();
        let config = StorageConfig {
            on_trouble: Arc::new(move || {
                assert!(*told.expects_trouble.lock(), "trouble with a log directory");
            }),
            compaction: CompactionConfig { enabled: false, ..CompactionConfig::default() },
            ..StorageConfig::test_min(temp.path(), durability)
        };
        let registered: Arc<OnceLock<Arc<Partition>>> = Arc::default();
        let on_durable = {
            let registered = registered.clone();
            move |_: &PartitionLog| registered.get().into_iter().for_each(|it| it.on_durable())
        };
        let (dirs, _) = LogDirs::open(config, Arc::new(on_durable)).unwrap();
        let name = TopicPartition { topic: "orders".into(), partition: 0 };
        let log = dirs.create(&name, Uuid([5; 16]), Arc::default()).unwrap();
        let partition = Partition::new(NodeId(id), log, Timing::default(), asked.clone());
        assert!(registered.set(partition.clone()).is_ok());
        let (acks, slot) = (Arc::default(), Mutex::default());
        Self { id: NodeId(id), partition, asked, acks, slot, dirs, temp }
    }

    fn produce(&self, values: &[&str], acks: i16) -> ProduceOutcome {
        self.partition.produce(batch(values), acks, time::now() + SOON, Admission::default(), None)
    }

    fn wait(&self, values: &[&str]) -> ProduceWaiter {
        match self.produce(values, -1) {
            ProduceOutcome::Wait(waiter) => waiter,
            ProduceOutcome::Done(result) => panic!("done already: {result:?}"),
        }
    }

    fn refusal(&self, values: &[&str], acks: i16) -> ErrorCode {
        match self.produce(values, acks) {
            ProduceOutcome::Done(Err(error)) => error.code,
            other => panic!("{other:?}"),
        }
    }

    /// What a client reads from an offset on.
    fn fetch(&self, offset: Offset) -> Result<FetchedSlice, ErrorCode> {
        let none = LeaderEpoch::NONE;
        let fetched = self.partition.fetch_read(offset, none, none, ALL);
        fetched.map_err(|error| error.code)
    }

    /// Everything in the log, committed or not.
    fn log_bytes(&self) -> Vec<u8> {
        let (log, mut bytes) = (self.partition.log(), Vec::new());
        let slice = log.read(log.start_offset(), log.end_offset(), 1 << 20, true).unwrap();
        slice.read_into(&mut bytes).unwrap();
        bytes
    }

    fn next_subscription(&self) -> Subscription {
        let slot = {
            let mut slot = self.slot.lock();
            *slot += 1;
            *slot
        };
        let leader = self.partition.status().leader.expect("somebody to follow");
        self.partition.follower_subscription(leader, slot, &self.acks).expect("it follows")
    }
}

fn batch(values: &[&str]) -> BytesMut {
    batch_of(values, None)
}

fn batch_of(values: &[&str], sequence: Option<i32>) -> BytesMut {
    let mut builder = BatchBuilder::new(Compression::None);
    if let Some(sequence) = sequence {
        builder.set_producer(77, 0, sequence);
    }
    for value in values {
        builder.push(1_000, None, Some(value.as_bytes()), &[]);
    }
    BytesMut::from(&builder.build()[..])
}

fn image(isr: &[i32], leader: i32, leader_epoch: i32, partition_epoch: i32) -> PartitionImage {
    PartitionImage {
        replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
        isr: isr.iter().copied().map(NodeId).collect(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader: NodeId(leader),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        adding: Vec::new(),
        removing: Vec::new(),
        recovery: LeaderRecovery::Recovered,
    }
}

fn brokers<const N: usize>(durability: Durability, image: &PartitionImage) -> [Broker; N] {
    let mut id = 0;
    [(); N].map(|()| {
        id += 1;
        let broker = Broker::new(id, durability);
        broker.partition.apply_image(image);
        broker
    })
}

async fn answer(waiter: ProduceWaiter) -> ProduceResult {
    tokio::time::timeout(SOON, waiter).await.expect("an answer")
}

/// Whether a waiter has its answer already.
async fn is_done(waiter: &mut ProduceWaiter) -> bool {
    tokio::select! {
        biased;
        _ = waiter => true,
        () = std::future::ready(()) => false,
    }
}

#[tokio::test]
async fn acks_of_all_completes_and_consumers_read_once_every_member_has_it() {
    let [one, two, three] = brokers(Durability::PageCache, &image(&[1, 2, 3], 1, 0, 0));
    let (to_two, to_three) = (stream(&one, &two), stream(&one, &three));
    let mut waiter = one.wait(&["a", "b"]);
    to_two.catch_up();
    assert!(!is_done(&mut waiter).await);
    assert!(one.fetch(0).unwrap().slice.is_empty(), "not committed");
    to_three.catch_up();
    assert_eq!(answer(waiter).await.unwrap().base_offset, 0);
    assert_eq!(one.fetch(0).unwrap().slice.next_offset, 2);
    assert_eq!(one.fetch(3).unwrap_err(), ErrorCode::OffsetOutOfRange);

    // The followers learn the high watermark too, and have the same bytes.
    to_two.catch_up();
    to_three.catch_up();
    for follower in [&two, &three] {
        assert_eq!(follower.partition.high_watermark(), 2);
        assert_eq!(follower.log_bytes(), one.log_bytes());
        assert_eq!(follower.fetch(0).unwrap_err(), ErrorCode::NotLeaderOrFollower);
    }
}

#[tokio::test]
async fn below_the_minimum_isr_only_weaker_acks_are_taken() {
    let [one] = brokers(Durability::PageCache, &image(&[1], 1, 0, 0));
    assert_eq!(one.refusal(&["a"], -1), ErrorCode::NotEnoughReplicas);
    assert_eq!(one.partition.log().end_offset(), 0, "nothing was appended");
    assert!(matches!(one.produce(&["a"], 1), ProduceOutcome::Done(Ok(_))));
    assert!(matches!(one.produce(&["b"], 0), ProduceOutcome::Done(Ok(_))));
    assert_eq!(one.partition.high_watermark(), 0, "but it is not committed");
}

#[tokio::test]
async fn a_duplicate_counts_when_its_first_copy_does() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let produce = |sequence: i32| {
        let batch = batch_of(&["x"], Some(sequence));
        match one.partition.produce(batch, -1, time::now() + SOON, Admission::default(), None) {
            ProduceOutcome::Wait(waiter) => waiter,
            ProduceOutcome::Done(result) => panic!("done already: {result:?}"),
        }
    };
    let (first, second) = (produce(0), produce(1));
    let mut again = produce(0);
    assert!(!is_done(&mut again).await, "its first copy is not committed");
    assert_eq!(one.partition.log().end_offset(), 2);
    to_two.catch_up();
    for (waiter, base_offset) in [(first, 0), (second, 1), (again, 0)] {
        assert_eq!(answer(waiter).await.unwrap().base_offset, base_offset);
    }
    let last = one.partition.produce(batch_of(&["x"], Some(1)), -1, time::now() + SOON, Admission::default(), None);
    assert!(matches!(last, ProduceOutcome::Done(Ok(produced)) if produced.base_offset == 1));
}

#[tokio::test]
async fn whoever_waits_hears_of_a_lost_leadership_and_of_the_deadline() {
    let [one] = brokers(Durability::PageCache, &image(&[1, 2, 3], 1, 0, 0));
    let late = one.wait(&["a"]);
    assert_eq!(*one.asked.ticks.lock(), 1);
    assert!(one.partition.on_tick(time::now()));
    assert!(one.partition.on_tick(time::now() + SOON), "followers are still behind");
    assert_eq!(answer(late).await.unwrap_err().code, ErrorCode::RequestTimedOut);

    let lost = one.wait(&["b"]);
    one.partition.apply_image(&image(&[2, 3], 2, 1, 1));
    let error = answer(lost).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::NotLeaderOrFollower);
    assert_eq!(error.leader, Some((NodeId(2), LeaderEpoch(1))));
    assert_eq!(one.refusal(&["c"], 1), ErrorCode::NotLeaderOrFollower);
    assert!(!one.partition.on_tick(time::now()), "a follower needs no ticks");
}

#[tokio::test]
async fn whatever_is_under_way_hears_that_the_topic_of_a_withdrawn_replica_is_unknown() {
    let [one] = brokers(Durability::PageCache, &image(&[1, 2, 3], 1, 0, 0));
    let write = one.wait(&["a"]);
    one.partition.withdraw();
    let (error, unknown) = (answer(write).await.unwrap_err(), ErrorCode::UnknownTopicOrPartition);
    assert_eq!((error.code, error.leader), (unknown, None));
    assert_eq!(one.refusal(&["b"], 1), unknown);
    assert_eq!(one.fetch(0).err(), Some(unknown));
    let listed = one.partition.list_offset(OffsetQuery::Latest, LeaderEpoch::NONE, false);
    assert_eq!(listed.unwrap_err().code, unknown);
    assert_eq!(one.partition.trim(None, time::now()).unwrap_err().code, unknown);
}

#[tokio::test]
async fn a_leader_that_nobody_vouches_for_serves_no_clients_until_somebody_does() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let waiting = one.wait(&["a"]);
    let isolate = |yes: bool| {
        *one.asked.is_isolated.lock() = yes;
        one.partition.on_isolation();
    };
    isolate(true);
    assert_eq!(answer(waiting).await.unwrap_err().code, ErrorCode::NotLeaderOrFollower);
    assert_eq!(one.refusal(&["b"], 1), ErrorCode::NotLeaderOrFollower);
    assert_eq!(one.fetch(0).unwrap_err(), ErrorCode::NotLeaderOrFollower);
    // Nothing else has changed: what was appended may still be committed.
    to_two.catch_up();
    isolate(false);
    assert_eq!(one.fetch(0).unwrap().slice.next_offset, 1);
    let waiting = one.wait(&["b"]);
    to_two.catch_up();
    assert_eq!(answer(waiting).await.unwrap().base_offset, 1);

    // Isolated, it becomes leader anew: it does not begin to serve.
    *one.asked.is_isolated.lock() = true;
    one.partition.apply_image(&image(&[1, 2], 1, 1, 1));
    assert_eq!(one.refusal(&["c"], 1), ErrorCode::NotLeaderOrFollower);
}

#[tokio::test]
async fn committed_records_are_given_up_only_after_an_unclean_election() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let waiting = one.wait(&["a", "b"]);
    to_two.catch_up();
    answer(waiting).await.unwrap();
    to_two.catch_up();
    // Three has none of it, and leads.
    let three = Broker::new(3, Durability::PageCache);
    let unclean = image(&[3], 3, 1, 1);
    three.partition.apply_image(&unclean);
    two.partition.apply_image(&unclean);
    let diverge = || {
        let (slot, event) = subscribe(&three, &two).map(|_| ()).unwrap_err();
        let PushEvent::Diverging { epoch, end_offset } = event else { panic!("{event:?}") };
        two.partition.on_diverging(slot, epoch, end_offset)
    };
    assert_eq!(diverge().unwrap_err().next_step(), NextStep::AwaitImage);
    assert_eq!((two.partition.log().end_offset(), two.partition.high_watermark()), (2, 2));
    *two.asked.unclean_epoch.lock() = Some(LeaderEpoch(1));
    diverge().unwrap();
    assert_eq!((two.partition.log().end_offset(), two.partition.high_watermark()), (0, 0));
    assert!(matches!(three.produce(&["new"], 1), ProduceOutcome::Done(Ok(_))));
    stream(&three, &two).catch_up();
    assert_eq!(two.log_bytes(), three.log_bytes());
    // From here on what is committed is so again.
    assert!(!two.partition.is_of_before_unclean_election());
}

#[tokio::test]
async fn a_deposed_leader_gives_up_what_was_not_committed() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    drop(one.wait(&["committed"]));
    stream(&one, &two).catch_up();
    // One goes on alone for a while, and so does its successor.
    drop(one.wait(&["only", "here"]));
    two.partition.apply_image(&image(&[2], 2, 1, 1));
    assert!(matches!(two.produce(&["new"], 1), ProduceOutcome::Done(Ok(_))));
    one.partition.apply_image(&image(&[2], 2, 1, 1));
    assert_ne!(one.log_bytes(), two.log_bytes());

    let (slot, event) = subscribe(&two, &one).map(|_| ()).unwrap_err();
    let PushEvent::Diverging { epoch, end_offset } = event else { panic!("{event:?}") };
    assert_eq!((epoch, end_offset), (LeaderEpoch(0), 1));
    one.partition.on_diverging(slot, epoch, end_offset).unwrap();
    assert_eq!(one.partition.log().end_offset(), 1);
    stream(&two, &one).catch_up();
    assert_eq!(one.log_bytes(), two.log_bytes());
}

#[tokio::test]
async fn a_stream_of_another_leader_does_not_end_the_present_subscription() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    drop(one.wait(&["a"]));
    let present = stream(&one, &two);
    let late = two.partition.follower_subscription(NodeId(3), present.slot + 1, &two.acks);
    assert_eq!(late, None);
    present.catch_up();
    assert_eq!(one.log_bytes(), two.log_bytes());
}

#[tokio::test]
async fn a_leader_that_wrote_nothing_follows_its_successor() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    drop(one.wait(&["a"]));
    stream(&one, &two).catch_up();
    // Epoch 1 was one's, and left no record.
    one.partition.apply_image(&image(&[1, 2], 1, 1, 1));
    two.partition.apply_image(&image(&[1, 2], 2, 2, 2));
    one.partition.apply_image(&image(&[1, 2], 2, 2, 2));
    for _ in 0..3 {
        match subscribe(&two, &one) {
            Ok(stream) => {
                stream.catch_up();
                assert_eq!(one.log_bytes(), two.log_bytes());
                return;
            }
            Err((slot, PushEvent::Diverging { epoch, end_offset })) => {
                one.partition.on_diverging(slot, epoch, end_offset).unwrap();
            }
            Err((_, event)) => panic!("{event:?}"),
        }
    }
    panic!("it diverges for ever");
}

#[tokio::test]
async fn in_fsync_mode_records_count_when_they_are_on_disk() {
    let [one, two] = brokers(Durability::Fsync, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let mine = match one.produce(&["a"], 1) {
        ProduceOutcome::Wait(waiter) => answer(waiter).await,
        ProduceOutcome::Done(result) => result,
    };
    assert_eq!(mine.unwrap().base_offset, 0);
    assert!(one.partition.log().durable_end_offset() >= 1);

    let all = one.wait(&["b"]);
    to_two.catch_up();
    // Its flusher says when there is something to acknowledge.
    while two.partition.log().durable_end_offset() < 2 || one.partition.high_watermark() < 2 {
        let marked = tokio::time::timeout(SOON, two.acks.take_dirty()).await.expect("a mark");
        assert_eq!(marked, [to_two.slot]);
        let acked = two.partition.take_ack(to_two.slot).unwrap();
        one.partition.on_ack(two.id, &acked);
        if acked.durable_offset == 2 {
            break;
        }
    }
    assert_eq!(answer(all).await.unwrap().base_offset, 1);
}

#[tokio::test]
async fn appends_and_high_watermarks_mark_the_stream_once() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let slots = to_two.outbox.take_dirty().await;
    assert_eq!(slots, [to_two.slot], "a new subscription has something to hear");
    to_two.catch_up();
    for _ in 0..3 {
        drop(one.produce(&["a"], 1));
    }
    assert_eq!(to_two.outbox.take_dirty().await, [to_two.slot]);
    to_two.push();
    assert_eq!(one.partition.high_watermark(), 3);
    assert_eq!(two.partition.high_watermark(), 0);
    assert_eq!(to_two.outbox.take_dirty().await, [to_two.slot], "the news, alone");
    assert!(to_two.push());
    assert!(!to_two.push());
    assert_eq!(two.partition.high_watermark(), 3);

    // The second record comes while the news of the first one waits to be sent.
    for end in [4, 5] {
        drop(one.produce(&["a"], 1));
        assert_eq!(to_two.outbox.take_dirty().await, [to_two.slot]);
        to_two.push();
        assert_eq!(one.partition.high_watermark(), end);
    }
}

#[tokio::test]
async fn what_is_under_way_when_a_subscription_ends_is_dropped() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let first = stream(&one, &two);
    drop(one.produce(&["a"], 1));
    let second = stream(&one, &two);
    assert!(!first.push(), "the leader serves the later slot only");
    let late = two.partition.append_from_leader(first.slot, 0, &one.log_bytes(), 0, 0);
    assert_eq!(late.unwrap_err().next_step(), NextStep::Ignore);
    assert!(two.partition.take_ack(first.slot).is_none());
    let retry = two.partition.on_refused(second.slot, ErrorCode::UnknownLeaderEpoch, -1, -1);
    assert!(matches!(retry, Ok(NextStep::SubscribeAfter(_))));
    second.follower.partition.end_subscription(second.slot);
    stream(&one, &two).catch_up();
    assert_eq!(one.partition.high_watermark(), 1);

    // Foreign bytes are refused, whatever the slot.
    let last = stream(&one, &two);
    let garbage = two.partition.append_from_leader(last.slot, 1, &[0; 80], 0, 0);
    assert!(matches!(garbage, Err(FollowerError::Malformed(_))));
}

#[tokio::test]
async fn an_isr_grows_through_the_controller() {
    let [one, two, three] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    stream(&one, &two).catch_up();
    drop(one.produce(&["a"], 1));
    let to_three = stream(&one, &three);
    assert_eq!(*one.asked.isr_changes.lock(), 0, "it is behind");
    to_three.catch_up();
    assert_eq!(*one.asked.isr_changes.lock(), 1);
    let sent = one.partition.pending_alter().unwrap();
    let members: BTreeMap<_, _> = sent.isr.iter().copied().collect();
    assert_eq!(members, [1, 2, 3].map(|id| (NodeId(id), epoch_of(NodeId(id)))).into());

    one.partition.on_alter_reply(&sent, None);
    assert_eq!(*one.asked.isr_changes.lock(), 2, "lost, so it is sent again");
    one.partition.on_alter_reply(&sent, Some(Ok(image(&[1, 2, 3], 1, 0, 1))));
    assert_eq!(one.partition.status().leading.unwrap().isr, [1, 2, 3].map(NodeId));
    let refused = AlterPartitionRefusal { code: ErrorCode::IneligibleReplica, current: None };
    one.partition.on_alter_reply(&sent, Some(Err(refused)));
    assert_eq!(one.partition.status().leading.unwrap().isr.len(), 3, "a late answer");
    assert!(one.partition.pending_alter().is_none());
}

#[tokio::test]
async fn fetches_are_checked_against_the_leader_epoch() {
    let [one] = brokers(Durability::PageCache, &image(&[1, 2, 3], 1, 4, 0));
    drop(one.wait(&["a"]));
    let fetch = |offset, leader_epoch, last_fetched_epoch| {
        let (leader_epoch, last) = (LeaderEpoch(leader_epoch), LeaderEpoch(last_fetched_epoch));
        one.partition.fetch_read(offset, leader_epoch, last, ALL)
    };
    assert_eq!(fetch(0, 3, -1).unwrap_err().code, ErrorCode::FencedLeaderEpoch);
    assert_eq!(fetch(0, 5, -1).unwrap_err().code, ErrorCode::UnknownLeaderEpoch);
    assert_eq!(fetch(2, 4, -1).unwrap_err().code, ErrorCode::OffsetOutOfRange);
    let above = fetch(1, 4, 4).unwrap();
    assert!(above.slice.is_empty() && above.diverging.is_none(), "above the high watermark");
    assert_eq!(fetch(1, 4, 3).unwrap().diverging.map(|(_, end)| end), Some(0));
}

#[tokio::test]
async fn latest_has_no_answer_until_the_new_leader_knows_it() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    drop(one.wait(&["a"]));
    stream(&one, &two).push();
    assert_eq!((one.partition.high_watermark(), two.partition.high_watermark()), (1, 0));
    for broker in [&one, &two] {
        broker.partition.apply_image(&image(&[1, 2], 2, 1, 1));
    }
    let list = |query| two.partition.list_offset(query, LeaderEpoch::NONE, false);
    for query in [OffsetQuery::Latest, OffsetQuery::MaxTimestamp, OffsetQuery::Timestamp(9)] {
        assert_eq!(list(query).unwrap_err().code, ErrorCode::OffsetNotAvailable, "{query:?}");
    }
    assert_eq!(list(OffsetQuery::Earliest).unwrap().offset, 0);
    stream(&two, &one).catch_up();
    let latest = list(OffsetQuery::Latest).unwrap();
    assert_eq!((latest.offset, latest.leader_epoch), (1, LeaderEpoch(1)));
    let found = list(OffsetQuery::Timestamp(9)).unwrap();
    assert_eq!((found.offset, found.timestamp, found.leader_epoch), (0, 1_000, LeaderEpoch(0)));
    assert_eq!(list(OffsetQuery::Timestamp(2_000)).unwrap().offset, -1);
}

#[tokio::test]
async fn readers_of_committed_records_wait_for_a_marker_that_is_committed() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(77, 3, 0);
    builder.set_transactional(false);
    builder.push(1_000, None, Some(b"no"), &[]);
    let batch = BytesMut::from(&builder.build()[..]);
    let guard = one.partition.begin_verification((77, 3), 0, true).unwrap();
    let admission = Admission { guard, ..Admission::default() };
    drop(one.partition.produce(batch, -1, time::now() + SOON, admission, None));
    drop(one.produce(&["yes"], 1));
    to_two.catch_up();
    let seen = |broker: &Broker| {
        let none = LeaderEpoch::NONE;
        let limits = FetchLimits { committed_only: true, ..ALL };
        let fetched = broker.partition.fetch_read(0, none, none, limits).unwrap();
        let latest = broker.partition.list_offset(OffsetQuery::Latest, none, true).unwrap();
        assert_eq!(latest.offset, fetched.last_stable_offset);
        let aborted: Vec<_> =
            fetched.aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect();
        (fetched.last_stable_offset, fetched.slice.next_offset, aborted)
    };
    assert_eq!((one.partition.high_watermark(), seen(&one)), (2, (0, 0, vec![])));
    let marker = TransactionMarker {
        producer_id: 77,
        producer_epoch: 4,
        end: EndMarker { commits: false, coordinator_epoch: 9 },
        is_epoch_bumped: true,
    };
    let ProduceOutcome::Wait(written) =
        one.partition.write_marker(&marker, &Demand::lasting(), time::now() + SOON)
    else {
        panic!("it needs the other replica");
    };
    assert_eq!(seen(&one).0, 0, "the marker may yet be lost");
    to_two.catch_up();
    assert_eq!(answer(written).await.unwrap().base_offset, 2);
    // The records are so old that the marker is in another segment.
    assert_eq!(seen(&one), (3, 2, vec![(77, 0)]));
    let known = one.partition.describe_producers().unwrap();
    assert_eq!((known.len(), known[0].producer_epoch, known[0].coordinator_epoch), (1, 4, 9));
    assert!(two.partition.describe_producers().is_err(), "ask the leader");

    for broker in [&one, &two] {
        broker.partition.apply_image(&image(&[1, 2], 2, 1, 1));
    }
    stream(&two, &one).catch_up();
    assert_eq!(seen(&two), (3, 2, vec![(77, 0)]), "the next leader knows the same");
    assert_eq!(two.partition.describe_producers().unwrap(), known);
}

#[tokio::test]
async fn a_long_poll_wakes_when_there_is_something_to_read() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    let waiter = Arc::new(FetchWaiter::default());
    assert!(one.partition.register_fetch_waiter(&waiter, 0, false));
    drop(one.produce(&["a"], 1));
    to_two.catch_up();
    tokio::time::timeout(SOON, waiter.woken()).await.expect("a wake-up");
    assert!(!one.partition.register_fetch_waiter(&waiter, 0, false), "it has moved since");
    assert!(one.partition.register_fetch_waiter(&waiter, 1, false));
    one.partition.apply_image(&image(&[2], 2, 1, 1));
    tokio::time::timeout(SOON, waiter.woken()).await.expect("a wake-up");
    assert!(
        !one.partition.register_fetch_waiter(&waiter, 1, false),
        "there is nothing to wait for here"
    );
}

#[tokio::test]
async fn readers_leave_a_follower_that_hears_nothing() {
    let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
    let to_two = stream(&one, &two);
    drop(one.produce(&["a"], 1));
    to_two.catch_up();
    let limits = FetchLimits { from_followers: true, ..ALL };
    let read = |epoch| {
        let read = two.partition.fetch_read(0, LeaderEpoch(epoch), LeaderEpoch::NONE, limits);
        read.map(|read| read.slice.next_offset).map_err(|error| error.code)
    };
    assert_eq!(read(0), Ok(1));
    assert_eq!(read(1), Err(ErrorCode::UnknownLeaderEpoch));
    let waiter = Arc::new(FetchWaiter::default());
    assert!(two.partition.register_fetch_waiter(&waiter, 1, true));
    two.partition.end_subscription(to_two.slot);
    tokio::time::timeout(SOON, waiter.woken()).await.expect("a wake-up");
    assert_eq!(read(0), Err(ErrorCode::NotLeaderOrFollower));
}
