//! Brokers together: real logs and sockets, and the real decisions on metadata in memory.

use std::path::PathBuf;
use std::time::Duration;

use rustix::io::Errno;
use tokio::time::timeout;

use super::testing::{Nodes, batch, rack, until};
use super::{Broker, FetchPartition, FetchQuery, FetchedSlice};
use crate::broker::ProduceQuery;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Reassignment, TopicSelector};
use crate::metadata::config::Durability;
use crate::protocol::ErrorCode;
use crate::storage::tape::{Fault, Kind, Tape};
use crate::types::{LeaderEpoch, NodeId, Offset, TopicId, TopicIdPartition, time};

const LONG: Duration = Duration::from_secs(120);

fn first_of(topic_id: TopicId) -> TopicIdPartition {
    TopicIdPartition { topic_id, partition: 0 }
}

async fn replicates(durability: Durability) {
    let nodes = Nodes::start(3, durability).await;
    let topic_id = nodes.create_topic(NodeId(2), "t", 3, 3).await;
    for partition in 0..3 {
        let id = TopicIdPartition { topic_id, partition };
        for broker in nodes.brokers() {
            assert!(broker.partition(id).is_some(), "visible everywhere once it is answered");
        }
        for (number, acks) in [-1, 1, 0, -1].into_iter().enumerate() {
            let produced = nodes.produce(id, &format!("{partition}-{number}"), acks).await;
            assert_eq!(produced.expect("acknowledged").base_offset, number as i64);
        }
        let expected: Vec<_> = (0..4).map(|number| format!("{partition}-{number}")).collect();
        assert_eq!(nodes.values(id).await, expected);
        for broker in nodes.brokers() {
            let replica = broker.partition(id).expect("held");
            until("every replica has it all, and knows that it is committed", || {
                replica.log().end_offset() == 4 && replica.high_watermark() == 4
            })
            .await;
        }
    }
}

#[tokio::test]
async fn records_reach_every_replica_with_fsync() {
    replicates(Durability::Fsync).await;
}

#[tokio::test]
async fn records_reach_every_replica_through_the_page_cache() {
    replicates(Durability::PageCache).await;
}

#[tokio::test]
async fn after_a_leader_dies_its_acknowledged_records_are_there_and_more_follow() {
    let mut nodes = Nodes::start(3, Durability::Fsync).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    for number in 0..20 {
        nodes.produce(id, &number.to_string(), -1).await.expect("acknowledged");
    }
    let old_leader = nodes.leader(id);
    let killed_at = time::now();
    nodes.kill(old_leader);
    assert_ne!(nodes.leader(id), old_leader);
    nodes.produce_surely(id, "after").await;
    let gap = time::now().duration_since(killed_at);
    assert!(gap < Duration::from_secs(5), "the next acknowledgement came after {gap:?}");
    let values = nodes.values(id).await;
    let before: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    assert_eq!(values[..20], before);
    assert!(values[20..].iter().all(|value| value == "after") && values.len() > 20);
}

#[tokio::test]
async fn two_followers_that_die_leave_the_partition_read_only() {
    let mut nodes = Nodes::start(3, Durability::PageCache).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    nodes.produce(id, "a", -1).await.expect("acknowledged");
    let leader = nodes.leader(id);
    for follower in (1..=3).map(NodeId).filter(|node| *node != leader) {
        nodes.kill(follower);
    }
    until("the leader knows that it is alone", || {
        let partition = nodes.broker(leader).partition(id).expect("held");
        partition.status().leading.is_some_and(|leading| leading.isr == [leader])
    })
    .await;
    let refused = nodes.produce(id, "b", -1).await.expect_err("one replica is not enough");
    assert_eq!(refused.code, ErrorCode::NotEnoughReplicas);
    assert_eq!(nodes.values(id).await, ["a"]);
}

#[tokio::test]
async fn a_silent_follower_leaves_the_isr_though_answers_are_lost() {
    let mut nodes = Nodes::start(3, Durability::PageCache).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    nodes.produce(id, "a", -1).await.expect("acknowledged");
    let leader = nodes.leader(id);
    let silent = (1..=3).map(NodeId).find(|node| *node != leader).expect("three brokers");
    nodes.controller.lose_answers(2);
    nodes.silence(silent);
    // Acknowledged once the ISR has shrunk: the record waits for that.
    nodes.produce(id, "b", -1).await.expect("acknowledged");
    let isr = nodes.partition(id).isr.clone();
    assert!(isr.len() == 2 && !isr.contains(&silent), "{isr:?}");
    // The image may tell the leader sooner than the answer; it asks on until there is one.
    until("it was answered, under its number", || nodes.controller.sequences() == [1, 1, 1]).await;
}

#[tokio::test]
async fn a_shutdown_moves_the_leaderships_first() {
    let mut nodes = Nodes::start(3, Durability::Fsync).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", 6, 3).await;
    let ids: Vec<_> = (0..6).map(|partition| TopicIdPartition { topic_id, partition }).collect();
    for id in &ids {
        nodes.produce(*id, "before", -1).await.expect("acknowledged");
    }
    let stopped = NodeId(2);
    let started = time::now();
    nodes.broker(stopped).shut_down().await;
    let took = time::now().duration_since(started);
    assert!(took < LONG / 2, "{took:?}");
    assert!(ids.iter().all(|id| nodes.leader(*id) != stopped));
    assert!(nodes.broker(stopped).readiness().is_err());
    for id in &ids {
        nodes.produce_surely(*id, "after").await;
        let values = nodes.values(*id).await;
        assert_eq!(values[0], "before");
    }
    let refused = nodes.broker(stopped).produce(ProduceQuery::new(vec![(ids[0], batch("late"))], 1, LONG)).await;
    let refused = refused[0].as_ref().expect_err("nothing is served after the end");
    assert_eq!(refused.code, ErrorCode::NotLeaderOrFollower);
    nodes.kill(stopped);
}

#[tokio::test]
async fn a_thousand_partitions_are_there_at_once_and_add_no_connection() {
    let nodes = Nodes::start(3, Durability::Fsync).await;
    let before = open_sockets();
    let started = time::now();
    let topic_id = nodes.create_topic(NodeId(1), "wide", 1000, 3).await;
    let took = time::now().duration_since(started);
    assert!(took < Duration::from_secs(5), "{took:?}");
    let id = TopicIdPartition { topic_id, partition: 999 };
    nodes.produce(id, "x", -1).await.expect("acknowledged");
    // Tests run side by side in this process, so this is only a bound.
    assert!(open_sockets() < before + 500);
    assert!(nodes.brokers().all(|broker| broker.partition(id).is_some()));
}

fn open_sockets() -> usize {
    let descriptors = std::fs::read_dir("/proc/self/fd").into_iter().flatten();
    let is_socket = |entry: std::io::Result<std::fs::DirEntry>| {
        let target = entry.ok().and_then(|entry| std::fs::read_link(entry.path()).ok());
        target.is_some_and(|target| target.to_string_lossy().starts_with("socket:"))
    };
    descriptors.map(is_socket).filter(|is_socket| *is_socket).count()
}

#[tokio::test]
async fn a_deleted_topic_is_gone_everywhere() {
    let nodes = Nodes::start(2, Durability::PageCache).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 2).await);
    nodes.produce(id, "x", -1).await.expect("acknowledged");
    let topics = vec![TopicSelector::Name("t".to_owned())];
    let request = ControllerRequest::DeleteTopics { topics };
    let reply = nodes.broker(NodeId(2)).admin(ControllerCall::new("test", request), LONG).await.expect("decided");
    assert!(matches!(reply, ControllerReply::DeleteTopics { results, .. } if results[0].is_ok()));
    for broker in nodes.brokers() {
        assert!(broker.partition(id).is_none() && broker.image().topic("t").is_none());
        let refused = broker.produce(ProduceQuery::new(vec![(id, batch("late"))], -1, LONG)).await;
        let refused = refused[0].as_ref().expect_err("it is gone");
        assert_eq!(refused.code, ErrorCode::UnknownTopicId);
    }
    // The name is free at once.
    let again = first_of(nodes.create_topic(NodeId(1), "t", 1, 2).await);
    nodes.produce(again, "y", -1).await.expect("acknowledged");
    assert_eq!(nodes.values(again).await, ["y"]);
}

fn read_from(partition: TopicIdPartition, fetch_offset: Offset) -> FetchQuery {
    FetchQuery {
        wait: LONG,
        bytes_min: 1,
        bytes_max: 1 << 20,
        entries: vec![FetchPartition {
            partition,
            leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            fetch_offset,
            bytes_max: 1 << 20,
        }],
        ..Default::default()
    }
}

async fn fetch_one(broker: &Broker, query: FetchQuery) -> Result<FetchedSlice, ErrorCode> {
    let result = broker.fetch(&query, &|_| true).await.pop().expect("one result");
    result.map_err(|error| error.code)
}

#[tokio::test]
async fn readers_are_sent_to_the_replica_in_their_rack() {
    let nodes = Nodes::start(3, Durability::PageCache).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    nodes.produce(id, "x", -1).await.expect("acknowledged");
    let leader = nodes.leader(id);
    let near = (1..=3).map(NodeId).find(|node| *node != leader).expect("a follower");
    let of_rack = |rack: String, offset| FetchQuery {
        from_followers: true,
        rack: Some(rack),
        ..read_from(id, offset)
    };
    let ask = |node, query| fetch_one(nodes.broker(node), query);

    let named = ask(leader, of_rack(rack(near), 0)).await.expect("an answer at once");
    assert_eq!((named.nearest_replica, named.slice.size), (Some(near), 0));
    // It waits there for the high watermark, if need be, and for what comes next.
    let read = ask(near, of_rack(rack(near), 0)).await.expect("readable");
    assert_eq!((read.nearest_replica, read.slice.next_offset), (None, 1));
    let (waited, produced) =
        tokio::join!(ask(near, of_rack(rack(near), 1)), nodes.produce(id, "y", -1),);
    produced.expect("acknowledged");
    assert_eq!(waited.expect("readable").slice.next_offset, 2);

    for rack in [rack(leader), "elsewhere".to_owned()] {
        let read = ask(leader, of_rack(rack, 0)).await.expect("readable");
        assert_eq!((read.nearest_replica, read.slice.next_offset), (None, 2));
    }
    // Who does not say where it is would not look for the leader again.
    let refused = ask(near, read_from(id, 0)).await.expect_err("a follower");
    assert_eq!(refused, ErrorCode::NotLeaderOrFollower);
    // Only the leader knows for certain what there is not.
    let beyond = |node| ask(node, of_rack(rack(node), 9));
    assert_eq!(beyond(near).await.expect_err("not there"), ErrorCode::OffsetNotAvailable);
    assert_eq!(beyond(leader).await.expect_err("nowhere"), ErrorCode::OffsetOutOfRange);
}

/// What it never heard of may be all that is left, as after `kontiki quorum recover`.
#[tokio::test]
async fn a_broker_deletes_what_it_knew_to_be_its_own_and_sets_aside_what_it_did_not() {
    let mut nodes = Nodes::start(2, Durability::Fsync).await;
    nodes.keep_no_deleted_topics().await;
    let away = NodeId(2);
    for (topic, knows, becomes) in [("known", true, "-delete"), ("unknown", false, "-stray")] {
        until("it can be in sync", || nodes.broker(away).readiness().is_ok()).await;
        let id = first_of(nodes.create_topic(NodeId(1), topic, 1, 2).await);
        nodes.produce(id, "value", -1).await.expect("acknowledged");
        let log_dirs = ["a", "b"].map(|dir| nodes.log_dir(away, dir));
        let names = || {
            let entries = log_dirs.iter().flat_map(|dir| std::fs::read_dir(dir).expect("there"));
            let names = entries.flatten().map(|entry| entry.file_name().into_string().unwrap());
            names.filter(|name| name.starts_with(&format!("{topic}-0"))).collect::<Vec<_>>()
        };
        // It may have been out of sync for a moment.
        let replica = || nodes.broker(away).partition(id);
        until("it has the record", || replica().is_some_and(|it| it.log().end_offset() == 1)).await;
        nodes.kill(away);
        if !knows {
            nodes.lose_metadata(away);
        }
        let topics = vec![TopicSelector::Name(topic.to_owned())];
        let delete = ControllerRequest::DeleteTopics { topics };
        nodes.broker(NodeId(1)).admin(ControllerCall::new("test", delete), LONG).await.expect("decided");
        nodes.restart(away).await;
        until("the directory is put away", || names().iter().any(|it| it.ends_with(becomes))).await;
        assert_eq!(names().len(), 1, "{:?}", names());
    }
}

#[tokio::test]
async fn a_topic_that_was_made_anew_while_a_broker_was_away_has_its_replica_there() {
    let mut nodes = Nodes::start(3, Durability::PageCache).await;
    let old = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    nodes.produce(old, "old", -1).await.expect("acknowledged");
    let away = NodeId(3);
    nodes.kill(away);
    let topics = vec![TopicSelector::Name("t".to_owned())];
    let delete = ControllerRequest::DeleteTopics { topics };
    nodes.broker(NodeId(1)).admin(ControllerCall::new("test", delete), LONG).await.expect("decided");
    let new = first_of(nodes.create_topic(NodeId(1), "t", 1, 2).await);
    let replicas = Some([1, 2, 3].map(NodeId).to_vec());
    let partitions = vec![Reassignment { partition: new, replicas }];
    let extend = ControllerRequest::Reassign { partitions };
    nodes.broker(NodeId(1)).admin(ControllerCall::new("test", extend), LONG).await.expect("decided");

    nodes.restart(away).await;
    until("it is in sync", || nodes.partition(new).isr.contains(&away)).await;
    nodes.produce_surely(new, "new").await;
    assert!(nodes.values(new).await.iter().all(|value| value == "new"));
}

#[tokio::test]
async fn a_fetch_waits_for_the_next_record() {
    let nodes = Nodes::start(3, Durability::Fsync).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    let query = read_from(id, 0);
    let leader = nodes.broker(nodes.leader(id)).clone();
    let waiting = tokio::spawn(async move { leader.fetch(&query, &|_| true).await });
    nodes.produce(id, "x", -1).await.expect("acknowledged");
    let fetched = waiting.await.expect("no panic").pop().expect("one result").expect("readable");
    assert_eq!((fetched.high_watermark, fetched.slice.next_offset), (1, 1));
}

/// A limit on bytes holds back what there is, and would again after the wait.
#[tokio::test]
async fn a_fetch_that_may_not_read_more_does_not_wait_for_more() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 1).await);
    nodes.produce(id, "x", -1).await.expect("acknowledged");
    nodes.produce(id, "y", -1).await.expect("acknowledged");
    let mut query = FetchQuery { bytes_min: 1 << 20, ..read_from(id, 0) };
    query.entries[0].bytes_max = 1;
    let fetched = timeout(LONG / 4, nodes.broker(NodeId(1)).fetch(&query, &|_| true)).await;
    let fetched = fetched.expect("at once").pop().expect("one result").expect("readable");
    assert_eq!((fetched.high_watermark, fetched.slice.next_offset), (2, 1));
}

/// One busy partition wakes a fetch again and again, and the idle ones beside it must not remember each time.
#[tokio::test]
async fn a_fetch_that_is_woken_often_waits_once_at_each_partition() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", 2, 1).await;
    let [busy, idle] = [0, 1].map(|partition| TopicIdPartition { topic_id, partition });
    let mut query = FetchQuery { bytes_min: 1 << 20, ..read_from(busy, 0) };
    query.entries.extend(read_from(idle, 0).entries);
    let broker = nodes.broker(NodeId(1)).clone();
    let waiting = tokio::spawn({
        let broker = broker.clone();
        async move { broker.fetch(&query, &|_| true).await }
    });
    for _ in 0..100 {
        nodes.produce(busy, "x", -1).await.expect("acknowledged");
        tokio::task::yield_now().await;
    }
    let remembered = broker.partition(idle).expect("held here").waiting_fetches();
    waiting.abort();
    assert!(remembered < 20, "{remembered} registrations of one fetch");
}

#[tokio::test]
async fn producer_ids_are_unique_over_brokers() {
    let nodes = Nodes::start(3, Durability::PageCache).await;
    let mut ids = Vec::new();
    for broker in nodes.brokers() {
        for _ in 0..3 {
            ids.push(broker.init_producer_id().await.expect("a block").0);
        }
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 9);
}

#[tokio::test]
async fn a_reserve_of_producer_ids_is_asked_for_until_it_is_there() {
    let mut nodes = Nodes::start(2, Durability::PageCache).await;
    let node = NodeId(2);
    nodes.kill(node);
    nodes.controller.lose_id_requests(1);
    nodes.restart(node).await;
    until("it has a reserve, though nobody used an id", || {
        nodes.controller.id_requests_to_lose() == 0
            && !nodes.broker(node).producer_ids.wants_block()
    })
    .await;
}

/// The partitions of a topic that a broker holds in one of its directories.
fn lying_in(nodes: &Nodes, broker: NodeId, topic_id: TopicId, count: i32, dir: &str) -> Vec<i32> {
    let prefix = nodes.log_dir(broker, dir);
    let lies_there = |partition: &i32| {
        let id = TopicIdPartition { topic_id, partition: *partition };
        prefix.join(format!("t-{partition}")).exists()
            && nodes.broker(broker).partition(id).is_some()
    };
    (0..count).filter(lies_there).collect()
}

#[tokio::test]
async fn an_offline_directory_takes_its_replicas_out_of_service_and_no_others() {
    const PARTITIONS: i32 = 4;
    let broken = NodeId(1);
    let mut nodes = Nodes::start(3, Durability::Fsync).await;
    let topic_id = nodes.create_topic(NodeId(2), "t", PARTITIONS, 3).await;
    let id = |partition| TopicIdPartition { topic_id, partition };
    for partition in 0..PARTITIONS {
        nodes.produce_surely(id(partition), "before").await;
    }
    let in_sync = |nodes: &Nodes, partition| nodes.partition(id(partition)).isr.contains(&broken);
    until("all are in sync", || (0..PARTITIONS).all(|p| in_sync(&nodes, p))).await;
    let [in_a, in_b] = ["a", "b"].map(|dir| lying_in(&nodes, broken, topic_id, PARTITIONS, dir));
    assert_eq!((in_a.len(), in_b.len()), (2, 2), "placed evenly");

    // A file where a directory was: not even a restart can use it.
    let (dir, away) = (nodes.log_dir(broken, "a"), nodes.log_dir(broken, "away"));
    std::fs::rename(&dir, &away).expect("renamed");
    std::fs::write(&dir, "").expect("written");
    let other = nodes.create_topic(NodeId(2), "u", 2, 3).await;
    for partition in 0..2 {
        // The first record makes a directory, so one of the two notices.
        nodes.produce_surely(TopicIdPartition { topic_id: other, partition }, "u").await;
    }
    let served = |nodes: &Nodes| {
        in_a.iter().all(|p| !in_sync(nodes, *p) && nodes.leader(id(*p)).known().is_some())
            && in_b.iter().all(|p| in_sync(nodes, *p))
    };
    until("what lies in it is served by others", || served(&nodes)).await;
    for partition in 0..PARTITIONS {
        nodes.produce_surely(id(partition), "after").await;
        let values = nodes.values(id(partition)).await;
        assert!(values.starts_with(&["before".to_owned(), "after".to_owned()]), "{values:?}");
    }
    let image = nodes.controller.image();
    let offline = image.offline.get(&broken).expect("reported");
    assert!(in_a.iter().all(|p| offline.replicas.contains(&id(*p))));
    assert_eq!(offline.directories.len(), 1);
    assert!(nodes.broker(broken).readiness().is_ok());

    nodes.kill(broken);
    nodes.restart(broken).await;
    until("it runs with the other one", || nodes.broker(broken).readiness().is_ok()).await;
    until("what lies there is in sync again", || served(&nodes)).await;
    for partition in &in_a {
        assert!(nodes.broker(broken).partition(id(*partition)).is_none());
        assert!(
            !nodes.log_dir(broken, "b").join(format!("t-{partition}")).exists(),
            "no second home"
        );
    }

    nodes.kill(broken);
    std::fs::remove_file(&dir).expect("removed");
    std::fs::rename(&away, &dir).expect("renamed");
    nodes.restart(broken).await;
    until("all are in sync", || (0..PARTITIONS).all(|p| in_sync(&nodes, p))).await;
    assert!(nodes.controller.image().offline.is_empty());
}

#[tokio::test]
async fn deleted_records_stay_deleted_when_the_leader_dies() {
    let mut nodes = Nodes::start(3, Durability::Fsync).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    for number in 0..5 {
        nodes.produce(id, &number.to_string(), -1).await.expect("acknowledged");
    }
    let old_leader = nodes.leader(id);
    let trimmed = nodes.broker(old_leader).delete_records(vec![(id, 3)], LONG).await;
    assert_eq!(trimmed, [Ok(3)]);
    for broker in nodes.brokers() {
        assert_eq!(broker.partition(id).expect("held").log().durable_start_offset(), 3);
    }
    nodes.kill(old_leader);
    let leader = nodes.leader(id);
    assert_ne!(leader, old_leader);
    nodes.produce_surely(id, "after").await;
    let partition = nodes.broker(leader).partition(id).expect("held");
    assert_eq!(partition.log().start_offset(), 3);
    // Who is dead is not waited for.
    let trimmed = nodes.broker(leader).delete_records(vec![(id, 5), (id, 99)], LONG).await;
    assert_eq!(trimmed[0], Ok(5));
    assert_eq!(trimmed[1].as_ref().unwrap_err().code, ErrorCode::OffsetOutOfRange);
}

/// Everything in the log of a replica.
fn bytes_of(nodes: &Nodes, broker: NodeId, id: TopicIdPartition) -> Vec<u8> {
    let replica = nodes.broker(broker).partition(id).expect("held");
    let (mut bytes, mut next) = (Vec::new(), 0);
    while next < replica.log().end_offset() {
        let slice = replica.log().read(next, i64::MAX, 1 << 20, true).expect("readable");
        slice.read_into(&mut bytes).expect("readable");
        next = slice.next_offset;
    }
    bytes
}

/// The log directory in which a broker has its replica of `t-0`.
fn home(nodes: &Nodes, broker: NodeId) -> PathBuf {
    let dirs = ["a", "b"].map(|name| nodes.log_dir(broker, name));
    dirs.into_iter().find(|dir| dir.join("t-0").exists()).expect("held")
}

/// Kills the leader of a topic of 20 records, and damages the log that it leaves. Its node, and where its log lies.
async fn kill_and_damage(nodes: &mut Nodes, id: TopicIdPartition) -> (NodeId, PathBuf) {
    for number in 0..20 {
        nodes.produce(id, &number.to_string(), -1).await.expect("acknowledged");
    }
    let damaged = nodes.leader(id);
    nodes.kill(damaged);
    until("another one leads", || nodes.leader(id) != damaged).await;
    let dir = home(nodes, damaged);
    let path = dir.join("t-0/00000000000000000000.log");
    let mut content = std::fs::read(&path).expect("readable");
    let batches = crate::record::batches(&content).map(|batch| batch.expect("whole"));
    let at: usize = batches.take(9).map(|batch| batch.bytes.len()).sum();
    // No checksum covers the base offset.
    content[at + 7] ^= 4;
    std::fs::write(&path, &content).expect("writable");
    std::fs::write(dir.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 20\n")
        .expect("writable");
    (damaged, dir.join("t-0"))
}

/// The next time that a file is made, there is no free descriptor.
const STARVED: Fault =
    Fault { kind: Kind::Create, after: 0, errno: Errno::MFILE, is_partial: false };

#[tokio::test]
async fn a_damaged_replica_is_repaired_from_the_leader() {
    let mut nodes = Nodes::start_without_journal(3).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    let (damaged, path) = kill_and_damage(&mut nodes, id).await;
    let tape = Tape::record(&path);
    tape.fail(STARVED);
    nodes.restart(damaged).await;
    until("it is repaired and in sync", || {
        nodes.broker(damaged).logs.damages().found_and_repaired() == (1, 1)
            && nodes.partition(id).isr.contains(&damaged)
    })
    .await;
    nodes.produce_surely(id, "after").await;
    let replica = nodes.broker(damaged).partition(id).expect("held");
    until("it has it all", || replica.log().end_offset() == 21).await;
    let leader = nodes.leader(id);
    assert!(bytes_of(&nodes, damaged, id) == bytes_of(&nodes, leader, id));
    until("nothing is reported", || nodes.controller.image().offline.is_empty()).await;
}

/// It may be when the leader changes that there is no room, or no free descriptor.
#[tokio::test]
async fn a_repair_that_a_failed_cut_has_interrupted_is_taken_up_again() {
    let mut nodes = Nodes::start_without_journal(3).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 2).await);
    let (damaged, path) = kill_and_damage(&mut nodes, id).await;
    // The repair has a leader, and does not come to its end.
    nodes.silence(nodes.leader(id));
    nodes.restart(damaged).await;
    let broker = nodes.broker(damaged);
    until("it is being repaired", || {
        broker.partition(id).is_some_and(|replica| replica.log().takes_batches())
    })
    .await;
    let log = broker.partition(id).expect("held").log().clone();
    assert!(log.is_damaged());
    let tape = Tape::record(&path);
    tape.fail(STARVED);
    log.truncate_fully(5).expect_err("there is no free descriptor");
    until("it is being repaired again", || log.takes_batches()).await;
}

/// It may have been the last one that was complete.
#[tokio::test]
async fn a_replica_that_does_not_say_whose_it_is_any_more_leaves_no_empty_leader_behind() {
    let mut nodes = Nodes::start(2, Durability::Fsync).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 1).await);
    nodes.produce(id, "value", -1).await.expect("acknowledged");
    let node = nodes.leader(id);
    nodes.kill(node);
    let dir = home(&nodes, node);
    std::fs::write(dir.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 1\n").expect("written");
    std::fs::write(dir.join("t-0/partition.metadata"), "?").expect("written");
    if !super::membership::previous_life::kept_page_cache(std::slice::from_ref(&dir)) {
        // This system cannot rule out a power loss, so the journal of the new log restores the file.
        nodes.restart(node).await;
        until("it is ready", || nodes.broker(node).readiness().is_ok()).await;
        assert_eq!(nodes.values(id).await, ["value"]);
        return;
    }
    for _ in 0..2 {
        nodes.restart(node).await;
        until("it serves what it can", || nodes.broker(node).readiness().is_ok()).await;
        let image = nodes.controller.image();
        assert!(image.offline.get(&node).is_some_and(|it| it.replicas.contains(&id)));
        assert_eq!(nodes.leader(id).known(), None);
        nodes.kill(node);
    }

    // The way back.
    let names = std::fs::read_dir(&dir).expect("readable").map(|entry| entry.expect("one").path());
    let strays: Vec<_> = names.filter(|path| path.to_string_lossy().ends_with("-stray")).collect();
    let [stray] = strays.as_slice() else { panic!("{strays:?}") };
    std::fs::remove_file(stray.join("partition.metadata")).expect("removed");
    for entry in std::fs::read_dir(stray).expect("readable").flatten() {
        std::fs::rename(entry.path(), dir.join("t-0").join(entry.file_name())).expect("renamed");
    }
    nodes.restart(node).await;
    until("it serves again", || nodes.controller.image().offline.is_empty()).await;
    until("it is ready", || nodes.broker(node).readiness().is_ok()).await;
    let request = ControllerRequest::ElectUnclean { partitions: Some(vec![id]), leader: None };
    nodes.broker(node).admin(ControllerCall::new("test", request), LONG).await.expect("decided");
    assert_eq!(nodes.values(id).await, ["value"]);
}

#[tokio::test]
async fn a_replica_that_is_gone_or_does_not_say_whose_it_is_is_repaired() {
    let mut nodes = Nodes::start(3, Durability::Fsync).await;
    let id = first_of(nodes.create_topic(NodeId(1), "t", 1, 3).await);
    for is_gone in [false, true] {
        nodes.produce_surely(id, "value").await;
        let node = nodes.leader(id);
        nodes.broker(node).shut_down().await;
        nodes.kill(node);
        let replica = home(&nodes, node).join("t-0");
        if is_gone {
            std::fs::remove_dir_all(replica).expect("removed");
        } else {
            std::fs::write(replica.join("partition.metadata"), "?").expect("written");
        }
        nodes.restart(node).await;
        until("it is repaired and in sync", || {
            nodes.broker(node).logs.damages().found_and_repaired() == (1, 1)
                && nodes.partition(id).isr.contains(&node)
        })
        .await;
        assert!(bytes_of(&nodes, node, id) == bytes_of(&nodes, nodes.leader(id), id));
    }
}
