//! The one function of every partition change, case by case.

use super::*;
use crate::metadata::test_support::{nodes, partition};
use crate::types::{LeaderEpoch, PartitionEpoch};

/// `leader isr elr last_known`, of replicas 1, 2, 3.
fn state(leader: i32, isr: &[i32], elr: &[i32], last_known: &[i32]) -> PartitionImage {
    PartitionImage {
        leader: NodeId(leader),
        isr: nodes(isr),
        elr: nodes(elr),
        last_known_elr: nodes(last_known),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(7),
        ..partition(&[1, 2, 3])
    }
}

struct Case<'a> {
    old: PartitionImage,
    wanted_isr: &'a [i32],
    acceptable: &'a [i32],
    unclean: Option<i32>,
    min_isr: u32,
    /// Without its epochs; `None`: no change.
    expected: Option<PartitionImage>,
    leader_epoch_grows: bool,
}

fn check(name: &str, case: Case<'_>) {
    let acceptable = nodes(case.acceptable);
    let rules = Rules {
        holds_move: false,
        acceptable: &|node| acceptable.contains(&node),
        unclean_shutdown: case.unclean.map(NodeId),
        lost_disk: None,
        restarted: None,
        prefers_first: false,
        min_isr: MinIsr(Some(case.min_isr)),
        is_unclean: false,
    };
    let wanted = PartitionImage { isr: nodes(case.wanted_isr), ..case.old.clone() };
    let found = partition_change(&case.old, wanted, &rules);
    let expected = case.expected.map(|state| PartitionImage {
        leader_epoch: LeaderEpoch(5 + i32::from(case.leader_epoch_grows)),
        partition_epoch: PartitionEpoch(8),
        ..state
    });
    assert_eq!(found, expected, "{name}");
    if let Some(state) = found {
        assert_eq!(state.check_follows(&case.old), Ok(()), "{name}");
    }
}

#[test]
fn a_follower_leaves_the_isr() {
    check(
        "the minimum holds: only the partition epoch grows",
        Case {
            old: state(1, &[1, 2, 3], &[], &[]),
            wanted_isr: &[1, 2],
            acceptable: &[1, 2],
            unclean: None,
            min_isr: 2,
            expected: Some(state(1, &[1, 2], &[], &[])),
            leader_epoch_grows: false,
        },
    );
    check(
        "below the minimum it stays an eligible leader",
        Case {
            old: state(1, &[1, 2], &[], &[]),
            wanted_isr: &[1],
            acceptable: &[1],
            unclean: None,
            min_isr: 2,
            expected: Some(state(1, &[1], &[2], &[])),
            leader_epoch_grows: false,
        },
    );
    check(
        "unless it may have lost something",
        Case {
            old: state(1, &[1, 2], &[], &[]),
            wanted_isr: &[1],
            acceptable: &[1],
            unclean: Some(2),
            min_isr: 2,
            expected: Some(state(1, &[1], &[], &[2])),
            leader_epoch_grows: false,
        },
    );
}

#[test]
fn the_leader_leaves() {
    check(
        "the first of the replicas that is in sync leads",
        Case {
            old: state(1, &[3, 1, 2], &[], &[]),
            wanted_isr: &[3, 2],
            acceptable: &[2, 3],
            unclean: None,
            min_isr: 2,
            expected: Some(state(2, &[3, 2], &[], &[])),
            leader_epoch_grows: true,
        },
    );
    check(
        "nobody is left: all who were complete are eligible",
        Case {
            old: state(1, &[1], &[2], &[]),
            wanted_isr: &[],
            acceptable: &[3],
            unclean: None,
            min_isr: 2,
            expected: Some(state(-1, &[], &[2, 1], &[])),
            leader_epoch_grows: true,
        },
    );
    check(
        "an eligible replica that lives takes over at once",
        Case {
            old: state(1, &[1], &[2], &[]),
            wanted_isr: &[],
            acceptable: &[2, 3],
            unclean: None,
            min_isr: 2,
            expected: Some(state(2, &[2], &[1], &[])),
            leader_epoch_grows: true,
        },
    );
    check(
        "a replica that is not complete never does",
        Case {
            old: state(1, &[1], &[], &[]),
            wanted_isr: &[],
            acceptable: &[2, 3],
            unclean: Some(1),
            min_isr: 2,
            expected: Some(state(-1, &[], &[], &[1])),
            leader_epoch_grows: true,
        },
    );
}

#[test]
fn a_broker_comes_back_to_a_leaderless_partition() {
    check(
        "eligible: it leads, the others stay eligible while the high watermark is frozen",
        Case {
            old: state(-1, &[], &[2, 1], &[]),
            wanted_isr: &[],
            acceptable: &[2],
            unclean: None,
            min_isr: 2,
            expected: Some(state(2, &[2], &[1], &[])),
            leader_epoch_grows: true,
        },
    );
    check(
        "it commits alone, so nobody else is eligible any more",
        Case {
            old: state(-1, &[], &[2, 1], &[]),
            wanted_isr: &[],
            acceptable: &[2],
            unclean: None,
            min_isr: 1,
            expected: Some(state(2, &[2], &[], &[])),
            leader_epoch_grows: true,
        },
    );
    check(
        "not eligible: nothing happens",
        Case {
            old: state(-1, &[], &[2, 1], &[]),
            wanted_isr: &[],
            acceptable: &[3],
            unclean: None,
            min_isr: 2,
            expected: None,
            leader_epoch_grows: false,
        },
    );
    check(
        "nobody is eligible, and it has restarted: it waits for the comparison of logs",
        Case {
            old: state(-1, &[], &[], &[3]),
            wanted_isr: &[],
            acceptable: &[2, 3],
            unclean: None,
            min_isr: 2,
            expected: None,
            leader_epoch_grows: false,
        },
    );
    check(
        "somebody who is away is eligible: who has restarted waits for it",
        Case {
            old: state(-1, &[], &[1], &[3]),
            wanted_isr: &[],
            acceptable: &[2, 3],
            unclean: None,
            min_isr: 2,
            expected: None,
            leader_epoch_grows: false,
        },
    );
    check(
        "who has restarted is no replica any more: nobody waits for it",
        Case {
            old: state(-1, &[], &[], &[4]),
            wanted_isr: &[],
            acceptable: &[1, 2, 4],
            unclean: None,
            min_isr: 2,
            expected: Some(state(-1, &[], &[], &[])),
            leader_epoch_grows: false,
        },
    );
}

#[test]
fn the_leader_stays_where_it_can() {
    let expected = state(2, &[2, 1], &[], &[]);
    check(
        "an ISR that grows moves no leader, and nobody else is eligible any more",
        Case {
            old: state(2, &[2], &[1], &[]),
            wanted_isr: &[2, 1],
            acceptable: &[1, 2, 3],
            unclean: None,
            min_isr: 2,
            expected: Some(expected),
            leader_epoch_grows: false,
        },
    );
}

#[test]
fn a_reassignment_completes_when_enough_of_the_wanted_are_in_sync() {
    let rules = Rules {
        holds_move: false,
        acceptable: &|_| true,
        unclean_shutdown: None,
        lost_disk: None,
        restarted: None,
        prefers_first: false,
        min_isr: MinIsr(Some(2)),
        is_unclean: false,
    };
    let old = PartitionImage {
        replicas: nodes(&[3, 4, 1]),
        adding: nodes(&[3, 4]),
        removing: nodes(&[1]),
        isr: nodes(&[1, 3]),
        ..state(1, &[], &[], &[])
    };
    let grown = |isr: &[i32]| PartitionImage { isr: nodes(isr), ..old.clone() };
    let early = partition_change(&old, grown(&[1, 3]), &rules);
    assert_eq!(early, None);
    let done = partition_change(&old, grown(&[1, 3, 4]), &rules).unwrap();
    assert_eq!((done.replicas, done.isr), (nodes(&[3, 4]), nodes(&[3, 4])));
    assert_eq!((done.leader, done.leader_epoch), (NodeId(3), LeaderEpoch(6)));
    assert!(done.adding.is_empty() && done.removing.is_empty());
}

/// Where an operator accepts that records are lost.
fn change_uncleanly(
    old: &PartitionImage,
    wanted: PartitionImage,
    acceptable: &[i32],
) -> Option<PartitionImage> {
    let acceptable = nodes(acceptable);
    let rules = Rules {
        holds_move: false,
        acceptable: &|node| acceptable.contains(&node),
        unclean_shutdown: None,
        lost_disk: None,
        restarted: None,
        prefers_first: false,
        min_isr: MinIsr(Some(2)),
        is_unclean: true,
    };
    partition_change(old, wanted, &rules)
}

#[test]
fn where_records_may_be_lost_the_first_that_is_there_leads_rather_than_nobody() {
    let leads = |old: PartitionImage, acceptable: &[i32]| {
        let next = change_uncleanly(&old, old.clone(), acceptable)?;
        assert_eq!(next.check_follows(&old), Ok(()));
        Some((next.leader.0, next.isr, next.elr, next.recovery))
    };
    let lost = Some((3, nodes(&[3]), vec![], LeaderRecovery::Recovering));
    assert_eq!(leads(state(-1, &[], &[2, 1], &[]), &[3]), lost, "who is eligible is away");
    assert_eq!(leads(state(-1, &[1], &[2], &[]), &[3]), lost, "who is in sync is away");
    let clean = Some((2, nodes(&[2]), nodes(&[1]), LeaderRecovery::Recovered));
    assert_eq!(leads(state(-1, &[], &[2, 1], &[]), &[2, 3]), clean, "nothing needs to be lost");
    assert_eq!(leads(state(-1, &[], &[2, 1], &[]), &[]), None);
    assert_eq!(leads(state(1, &[1], &[], &[]), &[1, 3]), None, "somebody leads");
}

#[test]
fn a_replica_that_is_being_added_is_the_last_choice_of_an_unclean_election() {
    let old = PartitionImage {
        replicas: nodes(&[4, 1, 2]),
        adding: nodes(&[4]),
        ..state(1, &[1], &[], &[])
    };
    let leader = |acceptable: &[i32]| {
        let wanted = PartitionImage { isr: vec![], ..old.clone() };
        change_uncleanly(&old, wanted, acceptable).unwrap().leader
    };
    assert_eq!(leader(&[4, 2]), NodeId(2), "it has more");
    assert_eq!(leader(&[4]), NodeId(4));
}
