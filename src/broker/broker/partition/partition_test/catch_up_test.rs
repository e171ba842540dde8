//! Tests followers that catch up with a leader which has meanwhile compacted or trimmed its log, or otherwise dropped
//! state that they lack.

use super::*;
use crate::broker::partition::producer_state;
use crate::broker::testing::Nodes;
use crate::metadata::config::CleanupPolicy;
use crate::metadata::tier::{self, ObjectId, Part, Tier};
use crate::record;
use crate::storage::TierState;
use crate::storage::tape::{Kind, Tape};

const DAY_MS: i64 = 86_400_000;

fn alone(leader: i32, epoch: i32) -> PartitionImage {
    image(&[leader], leader, epoch, epoch)
}

/// Creates three replicas of a partition with `min.insync.replicas=1`, led by broker 1.
fn cluster(isr: &[i32], compact: bool) -> [Broker; 3] {
    let brokers = brokers(Durability::PageCache, &image(isr, 1, 0, 0));
    let config = Arc::new(TopicConfig {
        cleanup_policy: CleanupPolicy { compact, delete: !compact },
        min_insync_replicas: Some(1),
        retention_ms: -1,
        delete_retention_ms: 10,
        ..TopicConfig::default()
    });
    brokers.iter().for_each(|broker| broker.partition.update_config(config.clone()));
    brokers
}

fn apply(brokers: &[&Broker], image: &PartitionImage) {
    for broker in brokers {
        broker.partition.apply_image(image);
    }
}

impl Broker {
    /// Produces one record and returns its offset. `producer` is a producer id and a sequence; ids from
    /// 100 on are transactional.
    fn put(&self, producer: Option<(i64, i32)>, key: &str, value: Option<&str>) -> Offset {
        let mut builder = BatchBuilder::new(Compression::None);
        let mut admission = Admission::default();
        if let Some((id, sequence)) = producer {
            builder.set_producer(id, 0, sequence);
            if id >= 100 {
                builder.set_transactional(false);
                admission.guard =
                    self.partition.begin_verification((id, 0), sequence, false).unwrap();
            }
        }
        builder.push(1_000, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        let batch = BytesMut::from(&builder.build()[..]);
        match self.partition.produce(batch, 1, time::now() + SOON, admission, None) {
            ProduceOutcome::Done(Ok(produced)) => produced.base_offset,
            other => panic!("{other:?}"),
        }
    }

    fn end_transaction(&self, producer_id: i64, commits: bool) {
        let end = EndMarker { commits, coordinator_epoch: 0 };
        let marker =
            TransactionMarker { producer_id, producer_epoch: 0, end, is_epoch_bumped: false };
        drop(self.partition.write_marker(&marker, &Demand::lasting(), time::now() + SOON));
    }

    /// Compacts the log until every removable tombstone and transaction marker is gone.
    fn compact(&self) {
        for pass in 1..=4 {
            self.partition.log().compact_at(pass * DAY_MS);
        }
    }

    /// Returns the base offsets of the log's non-empty batches, including transaction markers.
    fn offsets(&self) -> Vec<Offset> {
        let log = self.partition.log();
        let (mut next, mut bytes) = (log.start_offset(), Vec::new());
        while next < log.end_offset() {
            let slice = log.read(next, log.end_offset(), 1 << 20, true).unwrap();
            let mut part = Vec::new();
            slice.read_into(&mut part).unwrap();
            bytes.extend(part);
            next = slice.next_offset;
        }
        let headers = record::batches(&bytes).map(|batch| batch.unwrap().header);
        headers.filter(|header| header.record_count > 0).map(|header| header.base_offset).collect()
    }

    fn producer_ids(&self) -> Vec<i64> {
        self.partition.log().producers().iter().map(|it| it.producer_id).collect()
    }

    fn last_stable_offset(&self) -> Offset {
        self.partition.log().last_stable_offset(self.partition.high_watermark())
    }

    fn trim(&self, offset: Offset) {
        drop(self.partition.trim(Some(offset), time::now() + SOON).unwrap());
    }
}

/// Simulates that the first of `brokers` has uploaded its whole log to tiered storage and evicted it locally.
fn tier_and_evict(brokers: &[&Broker]) {
    let (log, id) = (brokers[0].partition.log(), Uuid([1; 16]));
    let root = Part {
        id: ObjectId {
            generation: 1,
            random: 1,
            kind: tier::Kind::Root,
            cluster_id: id,
            topic_id: id,
            is_restored: false,
        },
        base: 0,
        end: log.end_offset(),
        epochs: [0, log.end_offset() - 1].map(|offset| log.epoch_of(offset).unwrap()),
        size: log.size(),
        count: 1,
        max_timestamp_ms: 0,
        age_base_ms: 0,
        index_size: 0,
        index_crc: 0,
    };
    let row = Tier { generation: 1, root: Some(root), ..Tier::default() };
    for broker in brokers {
        broker.partition.log().set_tier(Some(TierState { is_enabled: true, row }));
    }
    brokers[0].partition.evict(root.end).unwrap();
}

/// Replicates from `leader` until `follower` has every record. Returns the number of subscriptions. The sync before an ISR
/// join is not reported: no controller answers here, so a pending join would hold the high watermark.
fn follow(leader: &Broker, follower: &Broker) -> usize {
    'subscribe: for subscriptions in 1..=5 {
        match subscribe(leader, follower) {
            Ok(stream) => loop {
                let (partition, flushed) =
                    (&follower.partition, follower.partition.log().flushed_offset());
                let is_member = partition.state.lock().is_complete;
                match stream.try_push_vouching(if is_member { Offset::MAX } else { flushed }) {
                    Ok(true) => {}
                    Ok(false) => return subscriptions,
                    Err(error) => {
                        assert!(matches!(error.next_step(), NextStep::SubscribeAfter(_)));
                        continue 'subscribe;
                    }
                }
            },
            Err((slot, PushEvent::Diverging { epoch, end_offset })) => {
                follower.partition.on_diverging(slot, epoch, end_offset).unwrap();
            }
            Err((slot, PushEvent::Refused { code, log_start_offset, end_offset })) => {
                follower.partition.on_refused(slot, code, log_start_offset, end_offset).unwrap();
            }
            Err((_, event)) => panic!("{event:?}"),
        }
    }
    panic!("the follower does not catch up");
}

/// Commits (`Some(true)`), aborts (`Some(false)`) or tombstones (`None`) the record at offset 0, then writes more records.
fn end_and_go_on(leader: &Broker, ending: Option<bool>) {
    match ending {
        Some(commits) => leader.end_transaction(100, commits),
        None => drop(leader.put(None, "k", None)),
    }
    if ending == Some(true) {
        leader.put(None, "k", Some("new"));
    }
    leader.put(Some((100, i32::from(ending.is_some()))), "other", Some("committed"));
    leader.end_transaction(100, true);
    leader.put(None, "last", Some("active segment"));
}

const ENDINGS: [Option<bool>; 3] = [Some(false), Some(true), None];

#[test]
fn a_replica_that_missed_a_compacted_marker_or_tombstone_copies_the_log_again() {
    for ending in ENDINGS {
        let [one, two, three] = cluster(&[1], true);
        one.put(ending.map(|_| (100, 0)), "k", Some("old"));
        follow(&one, &two);
        follow(&one, &three);
        apply(&[&one, &two, &three], &alone(2, 1));
        end_and_go_on(&two, ending);
        two.compact();
        assert!(two.offsets()[0] > 1, "{ending:?}: the record and its ending are gone");

        follow(&two, &three);
        assert_eq!(three.offsets(), two.offsets(), "{ending:?}");
        assert_eq!(three.last_stable_offset(), two.partition.log().end_offset());

        // The copy shows what is missing, too.
        apply(&[&one, &three], &alone(3, 2));
        three.compact();
        follow(&three, &one);
        assert_eq!(one.offsets(), three.offsets(), "{ending:?}");
    }
}

#[test]
fn a_leader_keeps_markers_and_tombstones_until_a_slow_follower_has_them() {
    for ending in ENDINGS {
        let [one, two, _] = cluster(&[1], true);
        one.put(ending.map(|_| (100, 0)), "k", Some("old"));
        follow(&one, &two);
        end_and_go_on(&one, ending);
        assert_eq!(one.partition.high_watermark(), one.partition.log().end_offset());
        one.compact();
        assert_eq!(one.offsets()[0], 1, "{ending:?}: only the record is gone");

        assert_eq!(follow(&one, &two), 1, "the copy goes on where it was");
        assert_eq!(two.offsets()[..2], [0, 1]);
        one.compact();
        assert!(one.offsets()[0] > 1, "{ending:?}: {:?}", one.offsets());
    }
}

#[test]
fn a_replaced_tombstone_makes_no_replica_start_again() {
    let [one, two, three] = cluster(&[1], true);
    one.put(None, "first", Some("kept"));
    follow(&one, &two);
    follow(&one, &three);
    apply(&[&two, &three], &alone(2, 1));
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(1_000, Some(b"k"), None, &[]);
    builder.push(1_001, Some(b"beside"), Some(b"kept"), &[]);
    let batch = BytesMut::from(&builder.build()[..]);
    drop(two.partition.produce(batch, 1, time::now() + SOON, Admission::default(), None));
    two.put(None, "filler", Some("v"));
    two.partition.log().compact_at(DAY_MS);
    two.put(None, "k", Some("again"));
    two.put(None, "last", Some("active segment"));
    two.compact();
    assert_eq!(follow(&two, &three), 1);
    assert_eq!(three.offsets(), [0, 1, 3, 4, 5]);
}

#[test]
fn a_dead_leaders_tail_goes_when_the_log_start_divides_a_batch() {
    let [one, two, _] = cluster(&[1, 2], false);
    drop(one.produce(&["committed"; 10], 1));
    follow(&one, &two);
    for _ in 0..5 {
        drop(one.produce(&["tail"], 1));
    }
    apply(&[&one, &two], &alone(2, 1));
    drop(two.produce(&["new"; 10], 1));
    two.trim(12);
    follow(&two, &one);
    assert_eq!(one.log_bytes(), two.log_bytes());
    assert_eq!((one.partition.log().start_offset(), one.partition.high_watermark()), (12, 20));
}

#[test]
fn a_dead_leaders_transaction_goes_when_the_log_start_has_passed_it() {
    let [one, two, _] = cluster(&[1, 2], false);
    drop(one.produce(&["committed"; 10], 1));
    follow(&one, &two);
    one.put(Some((100, 0)), "k", Some("tail"));
    // One has not heard that it left the ISR.
    apply(&[&one], &image(&[1, 2], 2, 1, 1));
    apply(&[&two], &image(&[2], 2, 1, 2));
    two.end_transaction(100, false);
    two.trim(11);
    follow(&two, &one);
    drop(two.produce(&["later"], 1));
    follow(&two, &one);
    assert_eq!(one.last_stable_offset(), 12);
}

/// Without a new subscription, the follower would join the ISR on the offsets that it reported for the dropped log.
#[test]
fn a_follower_that_drops_its_tail_subscribes_again() {
    let [one, two, _] = cluster(&[1, 2], false);
    drop(one.produce(&["committed"; 10], 1));
    follow(&one, &two);
    one.put(None, "k", Some("tail"));
    apply(&[&one, &two], &alone(2, 1));
    two.put(Some((7, 0)), "k", Some("v"));
    two.trim(11);
    let first = stream(&two, &one);
    assert!(first.try_push().is_err_and(|error| error.is_gap()));
    assert!(one.partition.log().is_blank() && one.partition.take_ack(first.slot).is_none());
    assert_eq!(two.partition.pending_alter(), None);
    assert_eq!(follow(&two, &one), 1);
    assert!(one.producer_ids().contains(&7));
}

#[test]
fn a_dead_leaders_tail_goes_when_the_new_leader_has_evicted_its_epochs() {
    let [one, two, _] = cluster(&[1, 2], false);
    drop(one.produce(&["committed"; 10], 1));
    follow(&one, &two);
    one.put(None, "k", Some("tail"));
    // One has not heard that it left the ISR.
    apply(&[&one], &image(&[1, 2], 2, 1, 1));
    apply(&[&two], &image(&[2], 2, 1, 2));
    two.put(None, "k", Some("tiered"));
    tier_and_evict(&[&two, &one]);
    follow(&two, &one);
    two.put(None, "k", Some("later"));
    follow(&two, &one);
    assert_eq!(one.offsets(), [11], "offset 10 is another record in the bucket");

    apply(&[&one], &image(&[1], 1, 2, 3));
    assert_eq!(one.offsets(), [11], "its log continues the tier");
}

#[test]
fn a_follower_with_only_evicted_records_joins_once_it_has_evicted_them_too() {
    let [one, two, _] = cluster(&[1], false);
    drop(one.produce(&["committed"; 10], 1));
    follow(&one, &two);
    apply(&[&one, &two], &alone(1, 1));
    tier_and_evict(&[&one, &two]);
    let stream = stream(&one, &two);
    stream.catch_up();
    assert_eq!(two.partition.log().start_offset(), 10);
    let deadline = time::now() + SOON;
    while one.partition.pending_alter().is_none() {
        assert!(time::now() < deadline, "it never joins");
        one.partition.on_ack(two.id, &two.partition.take_ack(stream.slot).unwrap());
        std::thread::yield_now();
    }
}

#[test]
fn a_member_of_the_isr_keeps_its_log_when_it_ends_at_the_log_start() {
    // In the second ISR, three has not heard yet that it has joined.
    for known_isr in [&[2, 3][..], &[2]] {
        let [one, two, three] = cluster(&[1, 2, 3], false);
        let (to_two, to_three) = (stream(&one, &two), stream(&one, &three));
        one.put(Some((7, 0)), "k", Some("v"));
        to_three.push();
        to_two.catch_up();
        one.trim(1);
        to_two.catch_up();
        assert_eq!((two.partition.log().start_offset(), three.partition.high_watermark()), (1, 0));
        apply(&[&two], &image(&[2, 3], 2, 1, 2));
        apply(&[&three], &image(known_isr, 2, 1, 1));
        follow(&two, &three);
        assert!(three.partition.log().size() > 0, "{known_isr:?}");
        assert_eq!((three.partition.log().start_offset(), three.producer_ids()), (1, vec![7]));
    }
}

#[test]
fn a_follower_that_starts_at_the_log_start_knows_a_retry() {
    // The log start is at the end, between two batches, and inside one.
    for start in [5, 2, 3] {
        let [one, two, _] = cluster(&[1], false);
        one.put(Some((7, 0)), "k", Some("first"));
        one.put(Some((7, 1)), "k", Some("second"));
        drop(one.produce(&["a", "b", "c"], 1));
        one.trim(start);
        follow(&one, &two);
        apply(&[&two], &alone(2, 1));
        let retries = [0, 1].map(|sequence| two.put(Some((7, sequence)), "k", Some("again")));
        assert_eq!((retries, two.partition.log().end_offset()), ([0, 1], 5), "from {start}");
    }
}

#[test]
fn a_copy_has_the_leaders_producers_and_none_that_expired() {
    let [one, two, _] = cluster(&[1], false);
    one.put(Some((1, 0)), "k", Some("v"));
    // As after a replay, the follower counts this one as fresh.
    stream(&one, &two).catch_up();
    // A new epoch ends its pending join, which would keep the next batches uncommitted, and so new.
    apply(&[&one, &two], &alone(1, 1));
    one.put(Some((2, 0)), "k", Some("v"));
    one.dirs.set_producer_expiration(0);
    assert_eq!(one.partition.log().try_count_producers(), Some(0));
    one.dirs.set_producer_expiration(DAY_MS);
    // Its timestamp is as old as the others'.
    one.put(Some((3, 0)), "k", Some("v"));
    follow(&one, &two);
    assert_eq!(two.producer_ids(), [3]);
}

#[test]
fn producers_that_come_and_expire_during_a_slow_copy_stay_expired() {
    let [one, two, _] = cluster(&[1], false);
    one.put(Some((1, 0)), "k", Some("v"));
    one.put(None, "k", Some("v"));
    let to_two = stream(&one, &two);
    // Only the first batch, so that it stays out of the ISR.
    let read = one.partition.read_for_follower(two.id, to_two.slot, 1).unwrap().unwrap();
    let mut batches = Vec::new();
    read.slice.read_into(&mut batches).unwrap();
    two.partition.append_from_leader(to_two.slot, 0, &batches, 2, 0).unwrap();
    one.put(Some((2, 0)), "k", Some("v"));
    one.dirs.set_producer_expiration(0);
    assert_eq!(one.partition.log().try_count_producers(), Some(0));
    one.dirs.set_producer_expiration(DAY_MS);
    one.put(Some((3, 0)), "k", Some("v"));
    one.partition.state.lock().streams[0].ages_told.1 -= producer_state::AGES_VALID_FOR;
    to_two.catch_up();
    assert_eq!(two.producer_ids(), [3]);
}

#[test]
fn a_replica_does_not_lead_in_an_epoch_that_its_log_has_passed() {
    let [one, ..] = cluster(&[1], false);
    apply(&[&one], &alone(1, 9));
    one.put(None, "k", Some("v"));
    // As after a restart with older metadata.
    let (log, asked) = (one.partition.log().clone(), one.asked.clone());
    let restarted = Partition::new(one.id, log, Timing::default(), asked);
    assert_eq!(restarted.apply_image(&alone(1, 4)), RoleChange::NoLeader);
    let position = restarted.log_position().unwrap();
    assert_eq!((position.leader_epoch, position.last_epoch()), (LeaderEpoch(4), LeaderEpoch(9)));
    restarted.apply_image(&alone(1, 10));
    assert!(restarted.is_leader());
}

#[test]
fn imported_producers_expire_by_their_timestamps_on_every_replica() {
    let [one, two, _] = cluster(&[1, 2], false);
    let to_two = stream(&one, &two);
    to_two.catch_up();
    let mut batches = BytesMut::new();
    for (id, timestamp_ms) in [(0, 1_000), (1, time::wall_ms())] {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(id, 0, 0);
        builder.push(timestamp_ms, None, Some(b"v"), &[]);
        let mut batch = builder.build();
        record::assign_offset(&mut batch, id, LeaderEpoch(0));
        batches.extend_from_slice(&batch);
    }
    drop(one.partition.import(batches, 0, time::now() + SOON));
    to_two.catch_up();
    assert_eq!((one.producer_ids(), two.producer_ids()), (vec![1], vec![1]));
}

#[test]
fn a_replica_joins_the_isr_only_with_a_synced_copy() {
    let [one, two, _] = cluster(&[1], false);
    drop(one.produce(&["a", "b"], 1));
    let to_two = stream(&one, &two);
    to_two.catch_up();
    assert!(one.partition.pending_alter().is_some());
    assert_eq!(two.partition.log().flushed_offset(), 2);

    // From then on the page cache is enough.
    drop(one.produce(&["c"], 1));
    to_two.catch_up();
    assert_eq!((one.partition.high_watermark(), two.partition.log().flushed_offset()), (3, 2));
}

#[tokio::test]
async fn a_trim_waits_for_a_stopped_replica_that_can_be_elected() {
    for is_verified in [true, false] {
        let [one, two] = brokers(Durability::PageCache, &image(&[1, 2], 1, 0, 0));
        drop(one.produce(&["a", "b"], 1));
        follow(&one, &two);
        let mut shrunk = image(&[1], 1, 0, 1);
        shrunk.replicas.truncate(2);
        let eligible = if is_verified { &mut shrunk.elr } else { &mut shrunk.last_known_elr };
        eligible.push(two.id);
        one.partition.apply_image(&shrunk);
        *one.asked.offline.lock() = Some(two.id);
        let trimmed = one.partition.trim(Some(1), time::now() + SOON).unwrap();
        until("the log start is on disk", || one.partition.log().durable_start_offset() == 1).await;
        one.partition.on_tick(time::now() + 2 * SOON);
        assert_eq!(trimmed.await.unwrap().unwrap_err().code, ErrorCode::RequestTimedOut);
    }
}

#[test]
fn a_follower_that_cannot_append_takes_the_log_start() {
    let [one, two, _] = cluster(&[1], false);
    drop(one.produce(&["a", "b"], 1));
    follow(&one, &two);
    let slot = stream(&one, &two).slot;
    let mut unwritable = one.log_bytes();
    *unwritable.last_mut().unwrap() ^= 1;
    assert!(two.partition.append_from_leader(slot, 2, &unwritable, 4, 1).is_err());
    assert_eq!(two.partition.log().start_offset(), 1);
    let later = two.partition.append_from_leader(slot, 2, &[], 4, 1).unwrap_err();
    assert_eq!(later.next_step(), NextStep::Ignore, "the subscription is over");
}

#[test]
fn a_log_that_is_emptied_on_a_full_disk_takes_its_high_watermark_along() {
    let [one, two, _] = cluster(&[1], false);
    one.put(None, "k", Some("v"));
    follow(&one, &two);
    (0..3).for_each(|_| _ = one.put(None, "k", Some("v")));
    one.trim(3);
    let Err((slot, PushEvent::Refused { code, log_start_offset, end_offset })) =
        subscribe(&one, &two)
    else {
        panic!("the follower is below the log start");
    };
    *two.asked.expects_trouble.lock() = true;
    let tape = Tape::record(two.temp.path());
    tape.fill(&[Kind::Write]);
    assert!(two.partition.on_refused(slot, code, log_start_offset, end_offset).is_err());
    assert_eq!((two.partition.log().start_offset(), two.partition.high_watermark()), (3, 3));
}

#[tokio::test]
async fn producer_state_crosses_a_real_stream_before_the_batches() {
    let mut nodes = Nodes::start(2, Durability::PageCache).await;
    let id =
        TopicIdPartition { topic_id: nodes.create_topic(NodeId(1), "t", 1, 2).await, partition: 0 };
    nodes.produce_surely(id, "a").await;
    let (leader_id, deadline) = (nodes.leader(id), time::now() + SOON);
    let (leader, follower_id) =
        (nodes.broker(leader_id).partition(id).unwrap(), NodeId(3 - leader_id.0));
    nodes.kill(follower_id);
    drop(leader.produce(batch_of(&["deleted"], Some(0)), 1, deadline, Admission::default(), None));
    drop(leader.produce(batch(&["kept"]), 1, deadline, Admission::default(), None));
    until("the leader commits alone", || leader.high_watermark() == 3).await;
    drop(leader.trim(Some(2), deadline).unwrap());

    nodes.restart(follower_id).await;
    let follower = || nodes.broker(follower_id).partition(id);
    until("the follower catches up", || follower().is_some_and(|it| it.high_watermark() == 3))
        .await;
    assert_eq!(follower().unwrap().log().producers(), leader.log().producers());
    assert_eq!(leader.log().producers().len(), 1);
}

#[test]
fn a_follower_at_the_log_start_joins_only_with_the_producers() {
    let [one, two, _] = cluster(&[1], false);
    one.put(Some((7, 0)), "k", Some("v"));
    one.trim(1);
    let log = two.partition.log();
    log.truncate_fully(1).unwrap();
    log.flush_soon();
    let deadline = time::now() + SOON;
    while log.durable_start_offset() < 1 || log.flushed_offset() < 1 {
        assert!(time::now() < deadline, "the empty log is never on disk");
        std::thread::yield_now();
    }
    let to_two = stream(&one, &two);
    assert_eq!(one.partition.pending_alter(), None);
    to_two.catch_up();
    assert!(one.partition.pending_alter().is_some());
    assert_eq!(two.producer_ids(), [7]);
}

#[test]
fn a_follower_cannot_pass_a_removed_tombstone_and_go_on_at_another_leader() {
    let [one, two, three] = cluster(&[1], true);
    one.put(None, "k", Some("old"));
    follow(&one, &three);
    apply(&[&one, &two, &three], &alone(1, 1));
    one.put(None, "first of the epoch", Some("v"));
    one.put(None, "k", None);
    let kept = one.put(None, "kept", Some("v"));
    one.put(None, "other", None);
    one.put(None, "last", Some("v"));
    follow(&one, &two);
    one.compact();

    // One batch at a time, until it is past the first tombstone or has started again.
    let slot = stream(&one, &three).slot;
    while (1..=kept).contains(&three.partition.log().end_offset()) {
        let read = one.partition.read_for_follower(three.id, slot, 1).unwrap().unwrap();
        let mut batches = Vec::new();
        read.slice.read_into(&mut batches).unwrap();
        let (from, high_watermark) = (read.fetch_offset, read.high_watermark);
        drop(three.partition.append_from_leader(slot, from, &batches, high_watermark, 0));
    }
    apply(&[&two, &three], &alone(2, 2));
    follow(&two, &three);
    assert_eq!(three.offsets(), two.offsets());
}

#[test]
fn a_repair_takes_the_high_watermark_back_to_the_end_of_the_log() {
    let [one, two, _] = cluster(&[1], false);
    one.put(None, "k", Some("v"));
    follow(&one, &two);
    assert_eq!(two.partition.high_watermark(), 1);
    let log = two.partition.log();
    *two.asked.expects_trouble.lock() = true;
    std::fs::write(two.temp.path().join("orders-0/00000000000000000000.log"), [7; 70]).unwrap();
    log.look_again_from(0);
    assert!(log.read(0, 1, 1 << 20, true).is_err() && log.is_damaged());
    log.begin_repair().unwrap();
    let stream = stream(&one, &two);
    assert_eq!((log.end_offset(), two.partition.high_watermark()), (0, 0));
    stream.catch_up();
    assert_eq!((two.offsets(), two.partition.high_watermark()), (vec![0], 1));
}

#[test]
fn an_empty_follower_gets_the_producers_from_a_leader_whose_log_starts_earlier() {
    let [one, two, _] = cluster(&[1], false);
    one.put(Some((7, 0)), "k", Some("v"));
    one.put(None, "k", Some("v"));
    two.partition.log().truncate_fully(1).unwrap();
    follow(&one, &two);
    assert_eq!((two.offsets(), two.producer_ids()), (vec![1], vec![7]));
}
