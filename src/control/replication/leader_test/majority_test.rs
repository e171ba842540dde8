//! Leaders with `log.sync.replicas=majority`.

use super::*;
use crate::controller::sync_quorum::QuorumChange;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::test_support::nodes;

impl Case {
    /// All three replicas are in sync and have synced 10 records. The sync quorum has version 4.
    fn with_quorum() -> Self {
        let mut case = Self::new(&[1, 2, 3]);
        let _ = (case.subscribe(2, 10), case.subscribe(3, 10));
        assert_eq!(case.follow(Some((4, &[1, 2, 3])), true), NONE);
        case
    }

    /// As [`Case::with_quorum`], with 10 more records that are committed, and that broker 3 has not synced.
    fn with_lagging_sync() -> Self {
        let mut case = Self::with_quorum();
        let _ = (case.log(20, 20), case.ack(3, 20, 10));
        assert_eq!(case.ack(2, 20, 20), moved(20));
        case
    }

    fn follow(&mut self, stored: Option<(u64, &[i32])>, is_wanted: bool) -> Effects {
        let stored = stored.map(|(version, members)| SyncQuorum::new(nodes(members), version));
        self.event(|leader, context| leader.set_sync_quorum(stored, is_wanted, context))
    }

    fn follow_synced(&mut self, synced: &[i32]) -> Effects {
        let stored = SyncQuorum { synced: nodes(synced), ..SyncQuorum::new(nodes(&[1, 2, 3]), 4) };
        self.event(|leader, context| leader.set_sync_quorum(Some(stored), true, context))
    }

    fn change(&mut self) -> Option<(Option<u64>, Vec<NodeId>)> {
        let QuorumChange { leader_epoch, replaces, members } = self.leader.take_quorum_change()?;
        assert_eq!(leader_epoch, LeaderEpoch(5));
        Some((replaces, members))
    }

    fn install(&mut self, image: &PartitionImage) -> Effects {
        self.event(|leader, context| leader.update(image, context))
    }
}

#[test]
fn a_record_is_committed_when_all_have_appended_it_and_two_have_synced_it() {
    let mut case = Case::with_quorum();
    assert_eq!([case.log(20, 20), case.ack(2, 20, 20)], [NONE; 2], "3 has not appended it");
    assert_eq!(case.ack(3, 15, 10), moved(15));
    assert_eq!(case.ack(3, 20, 10), moved(20));

    assert_eq!([case.log(30, 20), case.ack(3, 30, 10), case.ack(2, 30, 30)], [NONE; 3]);
    assert_eq!(case.ack(3, 30, 25), moved(25), "the leader need not be among the two");
}

#[test]
fn min_insync_replicas_must_sync_if_that_is_more_than_a_majority() {
    let needed = |min_isr| Vec::from_iter((1..=5).map(|it| SyncQuorum::syncs_needed(it, min_isr)));
    assert_eq!([needed(1), needed(4)], [[1, 2, 2, 3, 3], [1, 2, 3, 4, 4]]);
    for count in 1..=7 {
        let quorum = SyncQuorum::new(Vec::from_iter((0..count).map(NodeId)), 0);
        let count = quorum.members.len();
        assert_eq!(SyncQuorum::syncs_needed(count, 1) + quorum.logs_needed(), count + 1);
    }
}

#[test]
fn all_must_sync_until_the_metadata_has_the_quorum() {
    let mut case = Case::new(&[1, 2, 3]);
    let _ = (case.subscribe(2, 10), case.subscribe(3, 10), case.follow(None, true));
    assert_eq!((case.leader.needs_tick(), case.change()), (false, None), "an idle partition");
    assert_eq!([case.log(20, 20), case.ack(2, 20, 20), case.ack(3, 20, 10)], [NONE; 3]);
    assert_eq!(case.change(), Some((None, nodes(&[1, 2, 3]))));
    assert_eq!(case.follow(Some((4, &[1, 2, 3])), true), moved(20));
    assert_eq!(case.change(), None);
}

#[test]
fn a_quorum_ends_only_when_all_have_synced_what_is_committed() {
    let moving = PartitionImage { removing: nodes(&[1, 2]), ..image(&[1, 2, 3], 8) };
    let causes: [&dyn Fn(&mut Case) -> Effects; 3] = [
        &|case| case.follow(Some((4, &[1, 2, 3])), false),
        &|case| case.install(&moving),
        &|case| case.install(&image(&[1, 3], 8)),
    ];
    for cause in causes {
        let mut case = Case::with_lagging_sync();
        let _ = cause(&mut case);
        assert_eq!([case.log(30, 30), case.ack(3, 30, 10)], [NONE; 2]);
        assert_eq!((case.ack(2, 30, 30).high_watermark, case.change()), (None, None));
        assert_eq!(case.ack(3, 30, 20).high_watermark, None);
        assert_eq!(case.change(), Some((Some(4), Vec::new())));
    }
}

#[test]
fn a_quorum_stays_while_an_eligible_leader_may_lack_syncs() {
    let mut case = Case::with_lagging_sync();
    let _ = case.install(&PartitionImage { elr: nodes(&[3]), ..image(&[1], 8) });
    assert_eq!(case.change(), Some((Some(4), Vec::new())), "the controller notes who has synced");
    let _ = case.follow_synced(&[1]);
    assert_eq!(case.change(), None);
    let leaving = |removing| PartitionImage { elr: nodes(&[3]), removing, ..image(&[1], 9) };
    let _ = case.install(&leaving(nodes(&[3])));
    assert_eq!(case.change(), None);
    let _ = case.install(&leaving(nodes(&[2, 3])));
    assert_eq!(case.change(), Some((Some(4), Vec::new())), "the end of the move removes it");
}

#[test]
fn no_leader_commits_on_a_quorum_that_names_synced_replicas() {
    let mut case = Case::with_quorum();
    let _ = case.follow_synced(&[2]);
    assert_eq!([case.log(20, 20), case.ack(2, 20, 10), case.ack(3, 20, 20)], [NONE; 3]);
    assert_eq!(case.change(), Some((Some(4), nodes(&[1, 2, 3]))));
}

#[test]
fn a_new_leader_keeps_the_quorum_until_its_whole_log_is_synced() {
    let mut case = Case::new(&[1, 2]);
    let _ = (case.follow(Some((4, &[1, 2, 3])), true), case.subscribe(2, 8));
    assert_eq!((case.leader.high_watermark(), case.change()), (8, None));
    let _ = case.ack(2, 10, 10);
    assert_eq!(case.change(), Some((Some(4), Vec::new())));
}

#[test]
fn a_quorum_is_never_used_after_its_removal_was_asked_for() {
    let mut case = Case::with_quorum();
    let _ = case.follow(Some((4, &[1, 2, 3])), false);
    assert_eq!(case.change(), Some((Some(4), Vec::new())));
    let _ = case.follow(Some((4, &[1, 2, 3])), true);
    assert_eq!([case.log(20, 20), case.ack(2, 20, 20), case.ack(3, 20, 10)], [NONE; 3]);
    assert_eq!(case.change(), Some((Some(4), nodes(&[1, 2, 3]))));
    assert_eq!(case.follow(Some((9, &[1, 2, 3])), true), moved(20));
}

#[test]
fn a_replica_that_stops_syncing_leaves_the_isr_without_holding_up_writes() {
    let mut case = Case::with_lagging_sync();
    for end in 21..=30 {
        assert_eq!(case.tick_after(1000), NONE);
        let _ = (case.log(end, end), case.ack(3, end, 10));
        assert_eq!(case.ack(2, end, end), moved(end));
    }
    assert_eq!(case.tick_after(1), PROPOSE);
    assert_eq!(case.proposed(), [(1, 10), (2, 20)]);
    let _ = (case.log(40, 40), case.ack(3, 40, 10));
    assert_eq!(case.ack(2, 40, 40), moved(40));
}

#[test]
fn a_member_outside_the_isr_holds_up_a_trim_and_keeps_its_log() {
    let mut case = Case::with_lagging_sync();
    case.leader.on_unsubscribe(NodeId(2), 1);
    let _ = case.install(&image(&[1, 3], 8));
    let started = LogEnds { start: 5, end: 20, durable: 10 };
    let _ = case.event(|leader, context| leader.on_ack(NodeId(3), 1, started, context));
    let observe = |case: &mut Case| {
        case.leader.judge_starts(&[NodeId(2)], true);
        (case.leader.low_watermark(5, |_| false), case.leader.remotes()[0].start_state())
    };
    assert_eq!(observe(&mut case), (0, StartState::Lacking));
    let _ = case.follow(None, true);
    assert_eq!(observe(&mut case), (5, StartState::Copying));
}
