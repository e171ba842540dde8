//! Tests how the controller elects a leader after a partition's replicas have restarted, by comparing their logs.

mod majority_test;

use std::time::Duration;

use super::*;
use crate::controller::test_support::{CLUSTER, World};
use crate::controller::{ControllerRequest, RegisterBrokerRequest};
use crate::metadata::RECOVERY_TIMEOUT;
use crate::metadata::test_support::{nodes, registration, uuid};
use crate::types::{BrokerEpoch, ConfigResource, TopicIdPartition};

fn id() -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(7), partition: 0 }
}

fn log(epochs: &[(i32, i64)], high_watermark: i64, end_offset: i64) -> LogPosition {
    LogPosition {
        partition: id(),
        leader_epoch: LeaderEpoch::NONE,
        start_offset: 0,
        is_lost: false,
        high_watermark,
        end_offset,
        epochs: epochs.iter().map(|(epoch, first)| (LeaderEpoch(*epoch), *first)).collect(),
        provenance: Provenance { was_complete: true, ..Provenance::default() },
    }
}

/// A log with a single leader epoch and no high watermark checkpoint yet.
fn plain(end: i64) -> LogPosition {
    log(&[(0, 0)], 0, end)
}

/// A cluster in which all brokers are down. The brokers in `earlier` were fenced before the others died.
fn outage(replicas: &[i32], earlier: &[i32]) -> World {
    let mut world = World::new(3);
    world.create("t", 7, &[replicas]);
    earlier.iter().for_each(|node| world.fence(*node));
    world.liveness.on_elected(&world.image, Duration::ZERO);
    (1..=3).for_each(|node| world.fence(node));
    world
}

fn restart_with(world: &mut World, node: i32, change: impl FnOnce(&mut RegisterBrokerRequest)) {
    let mut registration = registration(node, 0);
    registration.incarnation = uuid(u8::try_from(100 + world.image.index).unwrap());
    let mut request = RegisterBrokerRequest {
        cluster_id: uuid(CLUSTER),
        registration,
        previous_broker_epoch: world.epoch(node),
        unread_dirs: 0,
        accepts_lost_dirs: true,
        supersede: true,
    };
    change(&mut request);
    world.call(ControllerRequest::RegisterBroker(request)).unwrap();
    world.unfence(node).unwrap();
}

/// Reports the log position of `node` to the controller, and returns the partition's leader afterwards.
fn report(world: &mut World, node: i32, mut log: LogPosition, seconds: u64) -> i32 {
    log.leader_epoch = world.partition(7, 0).leader_epoch;
    let request = ReportLogsRequest {
        node_id: NodeId(node),
        broker_epoch: world.epoch(node),
        logs: vec![log],
    };
    world.liveness.log_reports.on_report(&world.image, &request, Duration::from_secs(seconds));
    world.call(ControllerRequest::ReportLogs(request)).unwrap();
    world.partition(7, 0).leader.0
}

fn come_back(world: &mut World, node: i32, log: LogPosition) -> i32 {
    restart_with(world, node, |_| {});
    report(world, node, log, 0)
}

fn configure(world: &mut World, key: &str, value: &str) {
    let configs = world.image.configs.entry(ConfigResource::Cluster).or_default();
    configs.insert(key.to_owned(), value.to_owned());
}

#[test]
fn a_stale_replica_never_wins_in_any_start_order() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        for (stale, third_returns) in (1..=3).flat_map(|node| [(node, true), (node, false)]) {
            let of = |node| plain(if node == stale { 10 } else { 100 });
            let mut world = outage(&[1, 2, 3], &[]);
            let epoch = world.partition(7, 0).leader_epoch;
            assert_eq!(come_back(&mut world, order[0], of(order[0])), -1);
            assert_eq!(come_back(&mut world, order[1], of(order[1])), -1);
            let leader = match third_returns {
                true => come_back(&mut world, order[2], of(order[2])),
                false => report(&mut world, order[0], of(order[0]), 2),
            };
            assert!(leader > 0 && leader != stale, "{order:?}, stale {stale}: {leader}");
            assert_eq!(spans_epoch_gap(epoch, world.partition(7, 0).leader_epoch), !third_returns);
            assert!(world.image.unclean.is_empty());
        }
    }
}

#[test]
fn after_a_migration_a_later_log_start_wins_only_against_an_old_disk() {
    for (level, is_latest, leader) in [(8, true, 2), (8, false, 3), (9, true, 3)] {
        let mut world = outage(&[1, 2, 3], &[]);
        world.image.features.insert("metadata.version".to_owned(), level);
        for (node, start_offset) in [(3, 20), (2, 0), (1, 0)] {
            let mut log = LogPosition { start_offset, ..plain(20) };
            log.provenance.is_latest = is_latest || node == 3;
            restart_with(&mut world, node, |_| {});
            report(&mut world, node, log, 0);
        }
        assert_eq!(world.partition(7, 0).leader.0, leader, "level {level}, {is_latest}");
    }
}

#[test]
fn a_replica_that_stayed_up_leads_without_a_comparison() {
    let mut world = outage(&[1, 2, 3], &[]);
    world.unfence(3).unwrap();
    assert_eq!(world.partition(7, 0).leader, NodeId(3));
}

#[test]
fn one_uncorroborated_disk_waits_for_the_timeout() {
    for (timeout, leader) in [("20000", 2), ("-1", -1)] {
        let mut world = outage(&[1, 2, 3], &[1]);
        configure(&mut world, RECOVERY_TIMEOUT, timeout);
        come_back(&mut world, 1, plain(5));
        come_back(&mut world, 2, plain(10));
        assert_eq!(report(&mut world, 2, plain(10), 19), -1);
        let explained = world.image.explain("t", 0, &[]).unwrap();
        assert!(explained.waits_for[0].starts_with("node 3 to come back"), "{explained:?}");
        assert!(!explained.replicas[1].may_lead);
        assert_eq!(report(&mut world, 2, plain(10), 20), leader);
    }
}

#[test]
fn a_disk_proven_stale_waits_for_the_complete_replica() {
    let mut world = outage(&[1, 2, 3], &[1]);
    come_back(&mut world, 1, log(&[(0, 0)], 50, 50));
    come_back(&mut world, 2, plain(10));
    assert_eq!(report(&mut world, 2, plain(10), 3600), -1);
    assert_eq!(come_back(&mut world, 3, plain(100)), 3);
}

#[test]
fn a_later_epoch_outside_the_elr_does_not_win() {
    let mut world = outage(&[1, 2], &[1]);
    come_back(&mut world, 1, log(&[(0, 0), (1, 5)], 5, 20));
    assert_eq!(come_back(&mut world, 2, log(&[(0, 0)], 5, 10)), 2);
}

#[test]
fn committed_records_outside_the_elr_do() {
    let mut world = outage(&[1, 2], &[1]);
    come_back(&mut world, 1, log(&[(0, 0), (1, 5)], 8, 8));
    assert_eq!(come_back(&mut world, 2, log(&[(0, 0)], 5, 10)), 1);
}

#[test]
fn after_losing_all_page_caches_the_longest_log_leads() {
    let mut world = outage(&[1, 2, 3], &[]);
    for (node, end, leader) in [(3, 70, -1), (2, 90, -1), (1, 80, 2)] {
        restart_with(&mut world, node, |it| it.previous_broker_epoch = BrokerEpoch::NONE);
        assert_eq!(report(&mut world, node, plain(end), 0), leader);
    }
    assert!(world.image.unclean.contains_key(&id()));
}

#[test]
fn a_configured_unclean_election_takes_the_longest_log() {
    let mut world = outage(&[1, 2, 3], &[]);
    world.unfence(3).unwrap();
    configure(&mut world, "min.insync.replicas", "1");
    world.rejoin(id(), 1);
    world.unfence(1).unwrap();
    world.fence(1);
    world.fence(3);
    assert_eq!(world.partition(7, 0).elr, nodes(&[3]));
    come_back(&mut world, 1, plain(5));
    assert_eq!(come_back(&mut world, 2, plain(9)), -1);
    configure(&mut world, "unclean.leader.election.enable", "true");
    assert_eq!(report(&mut world, 1, plain(5), 0), 2);
}

#[test]
fn a_contested_leader_hands_over_to_the_longer_log() {
    let mut world = outage(&[1, 2, 3], &[]);
    come_back(&mut world, 1, plain(10));
    come_back(&mut world, 2, plain(10));
    assert_eq!(report(&mut world, 2, plain(10), 2), 2);
    restart_with(&mut world, 3, |_| {});
    assert_eq!(report(&mut world, 2, plain(10), 9), -1);
    for (node, end, leader) in [(1, 10, -1), (2, 10, -1), (3, 100, 3)] {
        assert_eq!(report(&mut world, node, plain(end), 9), leader);
    }
}

#[test]
fn a_single_replica_leads_only_from_its_current_disk() {
    let wiped = |it: &mut RegisterBrokerRequest| it.registration.directory_ids = vec![uuid(99)];
    let older = |it: &mut RegisterBrokerRequest| it.previous_broker_epoch.0 -= 1;
    for (damage, all_died) in [wiped, older].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut world = outage(&[2], &[2]);
        restart_with(&mut world, 2, |_| {});
        assert_eq!(world.partition(7, 0).leader, NodeId(2));
        if all_died {
            world.liveness.on_elected(&world.image, Duration::ZERO);
        }
        restart_with(&mut world, 2, damage);
        report(&mut world, 2, plain(3), 0);
        assert_eq!(report(&mut world, 2, plain(3), 3600), -1);
        let mut current = plain(10);
        current.provenance.is_latest = true;
        assert_eq!(come_back(&mut world, 2, current), 2);
    }
}

#[test]
fn removing_an_unreadable_directory_counts_as_its_loss() {
    let mut world = outage(&[2], &[2]);
    restart_with(&mut world, 2, |it| it.registration.directory_ids.push(uuid(99)));
    restart_with(&mut world, 2, |it| it.unread_dirs = 1);
    assert_eq!(world.partition(7, 0).leader, NodeId(2));
    restart_with(&mut world, 2, |_| {});
    assert_eq!(report(&mut world, 2, log(&[], 0, 0), 0), -1);
}

#[test]
fn an_added_replica_is_elected_uncleanly_once_the_original_counts_as_lost() {
    for (is_unclean, is_unregistered, elected_after) in
        [(true, false, Some(20)), (true, true, Some(2)), (false, true, None)]
    {
        let mut world = World::new(2);
        world.create("t", 7, &[&[1]]);
        configure(&mut world, "unclean.leader.election.enable", &is_unclean.to_string());
        world.fence(1);
        let partitions =
            vec![crate::controller::Reassignment { partition: id(), replicas: Some(nodes(&[2])) }];
        world.call(ControllerRequest::Reassign { partitions }).unwrap();
        if is_unregistered {
            world.call(ControllerRequest::UnregisterBroker { node_id: NodeId(1) }).unwrap();
        }
        let elected = (0..60).find(|seconds| report(&mut world, 2, log(&[], 0, 0), *seconds) == 2);
        assert_eq!(elected, elected_after);
        assert_eq!(world.partition(7, 0).is_moving(), elected.is_none());
    }
}

#[test]
fn a_new_replica_does_not_stand_in_for_one_that_was_deleted_empty() {
    let mut world = outage(&[1, 3], &[]);
    for node in [1, 3] {
        restart_with(&mut world, node, |request| request.previous_broker_epoch = BrokerEpoch::NONE);
        let offline =
            crate::metadata::OfflineImage { replicas: [id()].into(), ..Default::default() };
        world.image.offline.insert(NodeId(node), offline.into());
    }
    restart_with(&mut world, 2, |_| {});
    let partitions =
        vec![crate::controller::Reassignment { partition: id(), replicas: Some(nodes(&[2])) }];
    world.call(ControllerRequest::Reassign { partitions }).unwrap();
    for node in [1, 3] {
        report(&mut world, node, LogPosition { is_lost: true, ..log(&[], 0, 0) }, 0);
    }
    let mut new = log(&[], 0, 0);
    assert_eq!(report(&mut world, 2, new.clone(), 600), -1);
    new.provenance.is_latest = true;
    assert_eq!(report(&mut world, 2, new, 600), -1);
    assert_eq!(report(&mut world, 2, plain(25), 600), -1, "a partial copy of later records");
}

#[test]
fn a_replica_is_no_witness_of_an_outage_after_which_the_partition_was_served() {
    let mut world = outage(&[2], &[]);
    restart_with(&mut world, 2, |_| {});
    assert_eq!(world.partition(7, 0).leader, NodeId(2));
    restart_with(&mut world, 2, |it| it.registration.directory_ids = vec![uuid(99)]);
    report(&mut world, 2, log(&[], 0, 0), 0);
    assert_eq!(world.liveness.log_reports.isr_at_outage(&world.image, id()), []);
}
