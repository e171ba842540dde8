//! Tests when a starting node may use its address and may vote in the quorum, given scripted answers from its peers.

use std::collections::BTreeMap;

use super::survey::{Found, Peer, Position, Report, Round, Seat};
use super::*;
use crate::membership::members::GONE_AFTER;

fn address(port: u16) -> HostPort {
    HostPort { host: "node".to_owned(), port }
}

fn at(index: u64) -> Option<Position> {
    Some(Position { term: 1, index })
}

/// Builds a voter's answer to a starting node's query of its peers. Its membership lists nodes 1 to 3 at ports 1 to 3.
fn report(last_index: u64) -> Report {
    let seat = |id: u16| Seat { node_id: NodeId(id.into()), peer: address(id), is_voter: true };
    let seats = (1..=3).map(|id| (id.into(), seat(id))).collect();
    Report { last: at(last_index), seats, follows: true, ..Report::default() }
}

struct Scene {
    address: HostPort,
    seeds: BTreeMap<NodeId, HostPort>,
    own: Report,
    round: Round,
    start: Instant,
}

impl Scene {
    /// Sets up node 1 with 10 log entries. `seeds` are the ports of the configured peers; a port that ends in the digit
    /// N is node N's. Ports 1 to 3, which the Raft membership lists, refuse connections.
    fn new(seeds: [u16; 3]) -> Self {
        Self {
            address: address(seeds[0]),
            seeds: seeds.map(|port| (NodeId((port % 10).into()), address(port))).into(),
            own: report(10),
            round: (1..=3).map(|port| (address(port), Found::Vacant)).collect(),
            start: time::now(),
        }
    }

    fn with(mut self, port: u16, report: Report) -> Self {
        let (node_id, disk) = (NodeId((port % 10).into()), (port % 10).into());
        let report = Report { is_moving: port > 10, ..report };
        self.round.insert(address(port), Found::Peer(Box::new(Peer { node_id, disk, report })));
        self
    }

    fn view(&self, after: Duration) -> View<'_> {
        let Self { address, seeds, own, round, start } = self;
        View { node_id: NodeId(1), disk: 1, address, seeds, own, round, asked_at: *start + after }
    }

    fn voting(&self, check: &mut VotingCheck, after: Duration) -> Voting {
        check.decide(&self.view(after), false, self.start + after)
    }

    /// Returns whether node 1 may use its address, having queried its peers once at the start and again `after` that.
    fn verdict(&self, after: Duration) -> Verdict {
        let mut check = AddressCheck::new(false, self.start);
        check.decide(&self.view(AT_ONCE), self.start);
        check.decide(&self.view(after), self.start + after)
    }

    fn waits_because(&self, after: Duration, words: &str) {
        let verdict = self.verdict(after);
        assert!(matches!(&verdict, Verdict::Waits(why) if why.contains(words)), "{verdict:?}");
    }
}

const AT_ONCE: Duration = Duration::ZERO;

#[test]
fn with_all_voters_present_the_longest_log_wins_without_a_grace() {
    let scene = Scene::new([1, 2, 3]).with(2, report(10)).with(3, report(20));
    let voting = scene.voting(&mut VotingCheck::default(), AT_ONCE);
    assert_eq!(voting, Voting::Votes { floor: at(20), absent: vec![] });
}

#[test]
fn the_grace_of_a_cold_start_begins_with_the_majority() {
    let (scene, check) = (Scene::new([1, 2, 3]), &mut VotingCheck::default());
    assert_eq!(scene.voting(check, AT_ONCE), Voting::Abstains);
    let (scene, absent) = (scene.with(2, report(12)), vec![NodeId(3)]);
    assert_eq!(scene.voting(check, 2 * GRACE), Voting::Awaits { absent: absent.clone() });
    assert_eq!(scene.voting(check, 3 * GRACE), Voting::Votes { floor: at(12), absent });
}

#[test]
fn a_peer_that_stayed_up_spares_the_grace_unless_this_log_is_known_to_be_stale() {
    for (stored, votes) in [(10, true), (11, false)] {
        let peer = Report { stayed_up: true, asker_stored: Some(stored), ..report(12) };
        let voting =
            Scene::new([1, 2, 3]).with(2, peer).voting(&mut VotingCheck::default(), AT_ONCE);
        assert_eq!(matches!(voting, Voting::Votes { .. }), votes, "{voting:?}");
    }
}

#[test]
fn a_log_that_is_known_to_be_stale_votes_only_with_all_voters() {
    let (check, absent) = (&mut VotingCheck::default(), vec![NodeId(3)]);
    let scene = Scene::new([1, 2, 3]).with(2, Report { asker_stored: Some(11), ..report(12) });
    for after in [AT_ONCE, 100 * GRACE] {
        assert_eq!(scene.voting(check, after), Voting::Stale { absent: absent.clone() });
    }
    let scene = Scene::new([1, 2, 3]).with(2, report(12));
    assert_eq!(scene.voting(check, 200 * GRACE), Voting::Stale { absent });
    let voting = scene.with(3, report(20)).voting(check, 200 * GRACE);
    assert_eq!(voting, Voting::Votes { floor: at(20), absent: vec![] });
}

#[test]
fn a_committed_entry_binds_after_its_reporter_is_gone() {
    let leader = Report { has_lease: true, committed: at(20), ..report(21) };
    let check = &mut VotingCheck::default();
    assert_eq!(Scene::new([1, 2, 3]).with(3, leader).voting(check, AT_ONCE), Voting::Abstains);
    let scene = Scene::new([1, 2, 3]).with(2, Report { stayed_up: true, ..report(10) });
    assert_eq!(
        scene.voting(check, AT_ONCE),
        Voting::Votes { floor: at(20), absent: vec![NodeId(3)] }
    );
}

#[test]
fn a_node_moves_only_when_the_holder_of_its_address_is_gone() {
    let mut scene = Scene::new([11, 2, 3]).with(2, report(12));
    scene.waits_because(AT_ONCE, "in case it restarts");
    assert_eq!(scene.verdict(GRACE), Verdict::Admitted);
    scene.round.insert(address(1), Found::Silent);
    scene.waits_because(GONE_AFTER / 2, "neither answers nor refuses");
    assert_eq!(scene.verdict(GONE_AFTER), Verdict::Admitted);
    scene.round.insert(address(1), Found::Rival);
    assert!(matches!(scene.verdict(AT_ONCE), Verdict::Copy(_)));
}

#[test]
fn heartbeats_of_the_holder_outrank_its_refusing_address() {
    let scene = Scene::new([11, 2, 3]).with(2, Report { rival_silence_ms: Some(50), ..report(10) });
    scene.waits_because(AT_ONCE, "still sends heartbeats");
    assert!(matches!(scene.verdict(GRACE), Verdict::Copy(_)));
}

#[test]
fn a_copy_stays_out_while_its_original_is_down() {
    let outdated = Report { asker_stored: Some(11), ..report(12) };
    Scene::new([11, 2, 3]).with(2, outdated).waits_because(GONE_AFTER, "the original ran after");
    let beside = Scene::new([11, 12, 13]).with(2, report(10)).with(13, report(10));
    beside.waits_because(GONE_AFTER, "--peers does not name");
    let copy = Report { is_copy: true, ..report(10) };
    let mixed = Scene::new([11, 2, 13]).with(2, report(10)).with(13, copy);
    mixed.waits_because(GONE_AFTER, "--peers names a copy");
}

#[test]
fn a_cluster_that_moves_gives_up_the_addresses_of_absent_members_too() {
    Scene::new([11, 12, 13]).waits_because(GONE_AFTER, "majority");
    let scene = Scene::new([11, 12, 13]).with(12, report(10));
    assert_eq!(scene.verdict(AT_ONCE), Verdict::Admitted);
    assert_eq!(address::relocations(&scene.view(AT_ONCE))[&3], (address(3), address(13)));
}

#[test]
fn only_voters_that_answer_from_new_disks_count_as_a_lost_majority() {
    let mut scene = Scene::new([1, 2, 3]);
    for port in [2_u16, 3] {
        assert_eq!(scene.view(AT_ONCE).wiped_majority(), None);
        let peer = Peer {
            node_id: NodeId(port.into()),
            disk: (port + 10).into(),
            report: Report::default(),
        };
        scene.round.insert(address(port), Found::Peer(Box::new(peer)));
    }
    assert_eq!(scene.view(AT_ONCE).wiped_majority(), Some(vec![NodeId(2), NodeId(3)]));
}
