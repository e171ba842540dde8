//! Elections of partitions that have a sync quorum.

use super::*;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::test_support::apply;

const LATE: u64 = 3600;

/// A power loss of all brokers. They are fenced in the order 1, 2, 3, so the ELR is 2 and 3.
fn power_loss() -> World {
    let mut world = outage(&[1, 2, 3], &[]);
    let quorum = SyncQuorum::new(nodes(&[1, 2, 3]), 1);
    apply(&mut world.image, vec![MetadataRecord::put_row(&id(), &quorum)]);
    world
}

fn restart(world: &mut World, node: i32, log: LogPosition) {
    restart_with(world, node, |_| {});
    report(world, node, log, 0);
}

#[test]
fn one_log_is_never_enough_and_any_two_are() {
    for (first, second) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        for lagging in [first, second] {
            let of = |node| if node == lagging { plain(10) } else { log(&[(0, 0)], 90, 100) };
            let mut world = power_loss();
            restart(&mut world, first, of(first));
            assert_eq!(report(&mut world, first, of(first), LATE), -1);
            restart(&mut world, second, of(second));
            let leader = report(&mut world, second, of(second), LATE);
            assert_eq!(leader, first + second - lagging, "{first}, then {second}");
            assert!(world.image.unclean.is_empty());
        }
    }
}

#[test]
fn the_explanation_names_the_awaited_replicas() {
    let mut world = power_loss();
    let waits = world.image.explain("t", 0, &[]).unwrap().waits_for;
    assert!(waits[0].starts_with("2 of nodes 1, 2, 3 to come back"), "{waits:?}");
    restart(&mut world, 3, plain(10));
    let found = world.image.explain("t", 0, &[]).unwrap();
    assert!(found.waits_for[0].starts_with("1 of nodes 1, 2 to come back"), "{found:?}");
    assert!(found.advice[0].ends_with("the election then compares its log"), "{found:?}");
}

#[test]
fn a_later_log_start_does_not_outweigh_synced_records() {
    let mut world = power_loss();
    restart(&mut world, 3, LogPosition { start_offset: 5, ..plain(10) });
    restart(&mut world, 1, plain(100));
    assert_eq!(report(&mut world, 1, plain(100), LATE), 1);
}

#[test]
fn a_log_that_ends_at_its_start_is_continued_by_any_longer_one() {
    let mut world = power_loss();
    restart(&mut world, 3, LogPosition { start_offset: 10, ..log(&[], 10, 10) });
    restart(&mut world, 1, plain(100));
    assert_eq!(report(&mut world, 1, plain(100), LATE), 1);
}

#[test]
fn replicas_that_have_replaced_members_are_awaited() {
    let mut world = power_loss();
    let quorum = SyncQuorum::new(nodes(&[3, 4, 5]), 2);
    apply(&mut world.image, vec![MetadataRecord::put_row(&id(), &quorum)]);
    restart(&mut world, 3, plain(10));
    assert_eq!(report(&mut world, 3, plain(10), LATE), -1);
    restart(&mut world, 1, plain(100));
    restart(&mut world, 2, plain(100));
    assert_eq!(world.partition(7, 0).leader, NodeId(2));
}

#[test]
fn an_empty_disk_does_not_count_as_a_compared_log() {
    let empty = || LogPosition { provenance: Provenance::default(), ..log(&[], 0, 0) };
    let mut world = power_loss();
    restart(&mut world, 3, plain(10));
    restart(&mut world, 1, empty());
    assert_eq!(report(&mut world, 1, empty(), LATE), -1);
    let waits = world.image.explain("t", 0, &[]).unwrap().waits_for;
    assert!(
        waits[0].starts_with("node 2 to come back") && waits[0].ends_with("can have no limit"),
        "{waits:?}"
    );
    restart(&mut world, 2, plain(100));
    assert_eq!(world.partition(7, 0).leader, NodeId(2));
}

#[test]
fn an_election_without_enough_logs_is_allowed_only_as_an_unclean_one() {
    let mut world = power_loss();
    configure(&mut world, "unclean.leader.election.enable", "true");
    restart(&mut world, 3, plain(10));
    assert_eq!(report(&mut world, 3, plain(10), 19), -1);
    assert_eq!(report(&mut world, 3, plain(10), 20), 3);
    assert!(world.image.unclean.contains_key(&id()));
}

#[test]
fn the_config_stands_in_for_a_row_that_older_metadata_lacks() {
    for (key, value, earlier, leader) in [
        ("min.insync.replicas", "2", &[][..], -1),
        ("min.insync.replicas", "2", &[1], 3),
        ("min.insync.replicas", "3", &[], 3),
        ("log.durability", "page-cache", &[], 3),
    ] {
        let mut world = outage(&[1, 2, 3], earlier);
        configure(&mut world, "log.sync.replicas", "majority");
        configure(&mut world, key, value);
        restart(&mut world, 3, plain(10));
        assert_eq!(report(&mut world, 3, plain(10), LATE), leader, "{key}={value}, {earlier:?}");
        if leader == -1 {
            restart(&mut world, 1, plain(100));
            assert_eq!(report(&mut world, 1, plain(100), LATE), 1);
        }
    }
}

#[test]
fn an_eligible_leader_that_was_shut_down_cleanly_needs_no_second_log() {
    for (node, leader) in [(3, 3), (1, -1)] {
        let mut clean = plain(100);
        clean.provenance.stopped_cleanly = true;
        let mut world = power_loss();
        restart(&mut world, node, clean.clone());
        assert_eq!(report(&mut world, node, clean, 2), leader);
        assert!(world.image.unclean.is_empty());
    }
}

#[test]
fn an_eligible_leader_that_has_synced_everything_needs_no_second_log() {
    for (node, leader) in [(3, 3), (2, -1)] {
        let mut world = power_loss();
        let quorum = SyncQuorum { synced: nodes(&[3]), ..SyncQuorum::new(nodes(&[1, 2, 3]), 1) };
        apply(&mut world.image, vec![MetadataRecord::put_row(&id(), &quorum)]);
        restart(&mut world, node, plain(100));
        assert_eq!(report(&mut world, node, plain(100), LATE), leader);
    }
}

#[test]
fn the_advice_prefers_a_stopped_member_to_a_damaged_one() {
    let mut world = power_loss();
    restart(&mut world, 3, plain(10));
    let mut offline = crate::metadata::OfflineImage::default();
    offline.replicas.insert(id());
    world.image.offline.insert(NodeId(2), offline.into());
    let found = world.image.explain("t", 0, &[]).unwrap();
    assert!(found.advice[0].starts_with("start node 1"), "{found:?}");
    assert!(found.replicas[0].reasons[1].starts_with("may have the only synced copy"), "{found:?}");
}
