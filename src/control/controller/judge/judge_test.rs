//! Tests the controller's partial failure detector (`Judge`) with synthetic reports, in time steps of 100 ms.

use super::*;
use crate::codec::testing::Golden;
use crate::metadata::demotion::AUTO_DEMOTION;
use crate::metadata::incomplete::IncompleteReplicas;
use crate::metadata::test_support::{apply, image_with_topic, nodes, partition, topic_records};
use crate::metadata::{FORMAT_FEATURE, MetadataRecord, PartitionChangeRecord, PartitionImage};
use crate::types::ConfigResource;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Three brokers. Node 1 leads the only partition, and node 3 is the active controller.
struct World {
    image: MetadataImage,
    judge: Judge,
    now: Duration,
    /// The broken replica streams, as (follower, leader) pairs.
    cuts: Vec<(i32, i32)>,
    sync_ms: [u64; 3],
    disk_stall_ms: [u64; 3],
    stalls: [usize; 3],
    contacts: [Contact; 3],
    buckets: [Option<BucketChecks>; 3],
    clocks_ahead_ms: [i64; 3],
    outcomes: [BrokerOutcomes; 3],
    permits: [Option<Permit>; 3],
}

impl World {
    fn new() -> Self {
        let mut image = image_with_topic("t", 1);
        image.features.insert(FORMAT_FEATURE.to_owned(), 8);
        let (now, cuts, disk_stall_ms, stalls, contacts, buckets) = Default::default();
        let (clocks_ahead_ms, outcomes, permits) = Default::default();
        let judge = Judge::new(NodeId(3), ms(700));
        Self {
            image,
            judge,
            now,
            cuts,
            sync_ms: [2; 3],
            disk_stall_ms,
            stalls,
            contacts,
            buckets,
            clocks_ahead_ms,
            outcomes,
            permits,
        }
    }

    fn configure(&mut self, key: &str, value: &str) {
        let (key, value) = (key.to_owned(), Some(value.to_owned()));
        apply(
            &mut self.image,
            vec![MetadataRecord::Config { resource: ConfigResource::Cluster, key, value }],
        );
    }

    fn partition(&self) -> &PartitionImage {
        &self.image.topic("t").unwrap().partitions[0]
    }

    fn shrink(&mut self, isr: &[i32], elr: &[i32]) {
        let old = self.partition().clone();
        let state = PartitionImage {
            isr: nodes(isr),
            elr: nodes(elr),
            partition_epoch: old.partition_epoch.next(),
            ..old
        };
        let topic_id = self.image.topic("t").unwrap().topic_id;
        let change = PartitionChangeRecord { topic_id, partition: 0, state: state.into() };
        apply(&mut self.image, vec![MetadataRecord::PartitionChange(change)]);
    }

    fn run(&mut self, length_ms: u64) -> Verdict {
        let mut verdict = Verdict::default();
        for step in 0..length_ms / 100 {
            self.now += ms(100);
            for (index, node) in nodes(&[1, 2, 3]).into_iter().enumerate() {
                let failure =
                    StreamFailure { length: ms(1400 + 100 * step), error: "timed out".to_owned() };
                let cuts = self.cuts.iter().filter(|it| it.0 == node.0);
                let work = BrokerWork {
                    broker_epoch: self.image.broker(node).unwrap().broker_epoch,
                    failing_streams: cuts.map(|it| (NodeId(it.1), failure.clone())).collect(),
                    sync_time: Some((ms(self.sync_ms[index]), "/logs".to_owned())),
                    disk_stall: ms(self.disk_stall_ms[index]),
                    bucket: self.buckets[index],
                };
                let stalls = vec![Stall { age: ms(0), length: ms(1000) }; self.stalls[index]];
                let Contact { since_call, since_answer } = self.contacts[index];
                let applied_index = if since_answer.is_zero() { self.image.index } else { 0 };
                if since_call.is_zero() {
                    let wall_ms =
                        i64::try_from(self.now.as_millis()).unwrap() + self.clocks_ahead_ms[index];
                    let report = WorkReport {
                        applied_index,
                        stalls,
                        broker: Some(work),
                        callers: BTreeSet::new(),
                        wall_ms,
                        outcomes: self.outcomes[index].clone(),
                    };
                    self.permits[index] =
                        Some(self.judge.on_report(&self.image, node, report, self.now));
                }
            }
            let contacts = (1..).map(NodeId).zip(self.contacts).collect();
            verdict = self.judge.judge(&self.image, &contacts, self.now);
            if let Some(records) = verdict.ruling.as_ref().map(|it| it.records(&self.image)) {
                apply(&mut self.image, records);
            }
        }
        verdict
    }

    #[track_caller]
    fn expect(&self, leader: i32, isr: &[i32], demoted: &[i32]) {
        let found = (
            self.partition().leader.0,
            self.partition().isr.clone(),
            Vec::from_iter(self.image.demotions().into_keys()),
        );
        assert_eq!(found, (leader, nodes(isr), nodes(demoted)));
    }

    fn findings(&self) -> Vec<(i32, Symptom, bool)> {
        self.judge.findings().iter().map(|it| (it.node.0, it.symptom, it.is_blamed)).collect()
    }
}

#[test]
fn a_leader_that_has_evicted_its_followers_is_replaced_by_a_complete_one() {
    let mut world = World::new();
    world.shrink(&[1], &[3]);
    world.cuts = vec![(2, 1), (3, 1)];
    world.run(600);
    world.expect(1, &[1], &[]);
    world.run(400);
    world.expect(3, &[3], &[1]);
    assert_eq!(world.partition().elr, nodes(&[1]));
    assert_eq!(world.findings(), [(1, Symptom::Unreachable, true)]);
}

#[test]
fn a_follower_that_receives_nothing_leaves_the_isr_before_a_write_waits_for_it() {
    for cuts in [vec![(2, 1), (2, 3)], vec![(2, 1), (2, 3), (1, 2), (3, 2)]] {
        let mut world = World { cuts, ..World::new() };
        world.run(1200);
        world.expect(1, &[1, 3], &[2]);
    }
}

#[test]
fn a_demoted_broker_keeps_what_no_other_has() {
    let mut world = World::new();
    world.configure("min.insync.replicas", "1");
    world.shrink(&[1], &[]);
    world.cuts = vec![(2, 1), (3, 1)];
    world.run(5000);
    world.expect(1, &[1], &[1]);
}

#[test]
fn one_broken_link_blames_no_node_and_moves_only_a_blocked_partition() {
    let mut world = World::new();
    world.cuts = vec![(2, 1)];
    world.run(5000);
    world.expect(1, &[1, 2, 3], &[]);
    assert_eq!(world.findings(), [(2, Symptom::BrokenLink, false)]);
    world.configure("min.insync.replicas", "3");
    world.run(5000);
    world.expect(2, &[1, 2, 3], &[]);
    assert!(!world.judge.trusts(NodeId(1), ms(0), world.now));
}

#[test]
fn what_all_nodes_suffer_is_only_reported() {
    let mut world = World::new();
    world.cuts = vec![(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
    (world.sync_ms, world.stalls) = ([900, 400, 300], [5, 4, 3]);
    let verdict = world.run(20_000);
    assert_eq!(verdict, Verdict { patience: ms(1350), ..Verdict::default() });
    world.expect(1, &[1, 2, 3], &[]);
    assert_eq!(world.findings().iter().map(|it| it.2).collect::<Vec<_>>(), [false; 9]);
}

#[test]
fn a_slow_broker_leaves_only_an_isr_that_can_spare_it() {
    for (min_isr, before, after) in
        [("2", &[1, 2, 3][..], &[2, 3][..]), ("3", &[1, 2, 3], &[1, 2, 3]), ("1", &[1, 2], &[1, 2])]
    {
        let mut world = World::new();
        world.configure("min.insync.replicas", min_isr);
        world.shrink(before, &[]);
        world.sync_ms[0] = 400;
        world.run(5000);
        world.expect(1, before, &[]);
        world.run(2000);
        world.expect(2, after, &[1]);
        world.sync_ms[1] = 150;
        world.run(5000);
        world.expect(2, after, &[1]);
    }
}

#[test]
fn a_second_broker_is_demoted_only_for_a_stalled_disk() {
    let mut world = World::new();
    world.cuts = vec![(2, 1), (3, 1)];
    world.run(1000);
    world.stalls[1] = 3;
    world.run(5000);
    world.expect(2, &[2, 3], &[1]);
    world.disk_stall_ms[1] = 3000;
    world.run(500);
    world.expect(3, &[2, 3], &[1, 2]);
}

#[test]
fn a_slow_disk_leads_in_place_of_a_stalled_one_unless_it_hangs_too() {
    for (own_stall_ms, leader) in [(0, 1), (3000, 2)] {
        let mut world = World::new();
        world.configure("min.insync.replicas", "1");
        world.shrink(&[1, 2], &[]);
        world.sync_ms[0] = 400;
        world.run(7000);
        world.disk_stall_ms = [own_stall_ms, 3000, 0];
        world.run(500);
        world.expect(leader, &[1, 2], &[1, 2]);
    }
}

#[test]
fn a_new_controller_names_a_demoted_broker_before_it_has_judged() {
    let mut world = World::new();
    world.sync_ms[0] = 400;
    world.run(7000);
    world.judge = Judge::taking_over(NodeId(2), ms(700), &world.image);
    assert_eq!(world.findings(), [(1, Symptom::SlowDisk, true)]);
}

#[test]
fn each_relapse_doubles_the_probation() {
    let mut world = World::new();
    for probation in [2100, 4200, 8400, 16_800, 16_800] {
        world.stalls[0] = 3;
        world.run(1000);
        world.stalls[0] = 0;
        world.run(probation - 100);
        assert_eq!(world.findings(), [(1, Symptom::Stalls, true)]);
        world.run(200);
        world.expect(2, &[2, 3], &[]);
        assert_eq!(world.findings(), []);
    }
}

#[test]
fn a_broker_without_metadata_is_told_what_it_still_leads() {
    let mut world = World::new();
    world.contacts[0].since_answer = ms(1500);
    world.run(1200);
    world.expect(2, &[2, 3], &[1]);
    assert_eq!(world.judge.still_led(&world.image, NodeId(1)), Some(BTreeSet::new()));
    assert_eq!(world.judge.still_led(&world.image, NodeId(2)), None);
}

#[test]
fn a_controller_that_most_nodes_cannot_call_hands_over() {
    let mut world = World::new();
    world.contacts[0].since_call = ms(2000);
    assert_eq!(world.run(1000), Verdict::default());
    assert_eq!(world.findings(), [(1, Symptom::CannotConnect, true)]);
    world.contacts[1] = Contact { since_call: ms(600), since_answer: ms(300) };
    assert_eq!(world.run(100), Verdict { unheard: nodes(&[1, 2]), ..Verdict::default() });
    assert!(world.run(900).hands_over);
    assert_eq!(world.findings(), [(3, Symptom::Unreachable, true)]);
}

/// Runs the failure detector on seven nodes with node 1 as the active controller. The `mute` nodes do not call node 1,
/// the `deaf` nodes do not answer it, and the reporting nodes get calls from `callers`. Returns whether node 1 gives up
/// the controller role, and the detected symptoms.
fn judge_calls(mute: &[i32], deaf: &[i32], callers: &[i32]) -> (bool, Vec<(i32, Symptom, bool)>) {
    let mut world = World { judge: Judge::new(NodeId(1), ms(700)), ..World::new() };
    let since = |all: &[i32], id| if all.contains(&id) { ms(2000) } else { ms(0) };
    let contact = |id| Contact { since_call: since(mute, id), since_answer: since(deaf, id) };
    let contacts = (1..=7).map(|id| (NodeId(id), contact(id))).collect();
    let verdicts = [ms(0), ms(700)].map(|now| {
        for id in (2..=7).filter(|it| !mute.contains(it)) {
            let report = WorkReport {
                callers: nodes(callers).into_iter().collect(),
                wall_ms: now.as_millis().try_into().unwrap(),
                ..WorkReport::default()
            };
            world.judge.on_report(&world.image, NodeId(id), report, now);
        }
        world.judge.judge(&world.image, &contacts, now)
    });
    (verdicts[1].hands_over, world.findings())
}

#[test]
fn a_controller_hands_over_if_two_nodes_reach_only_other_voters() {
    let at_fault = (true, vec![(1, Symptom::Unreachable, true)]);
    assert_eq!(judge_calls(&[4, 5], &[], &[4, 5]), at_fault);
    assert_eq!(judge_calls(&[4, 5], &[4, 5], &[4, 5]), at_fault);
    assert_eq!(judge_calls(&[4, 5], &[4, 5], &[]), (false, vec![]));
    let both = [4, 5].map(|id| (id, Symptom::CannotConnect, true));
    assert_eq!(judge_calls(&[4, 5], &[], &[]), (false, both.into()));
}

#[test]
fn a_node_that_cannot_call_the_controller_is_not_blamed_without_evidence() {
    let link = (false, vec![(2, Symptom::BrokenLink, false)]);
    assert_eq!(judge_calls(&[2], &[], &[2]), link);
    assert_eq!(judge_calls(&[2, 3, 4, 5, 6, 7], &[3, 4, 5, 6, 7], &[]), link);
}

#[test]
fn a_transaction_coordinator_leaves_both_ends_of_a_broken_link() {
    for cut in [(1, 2), (2, 1)] {
        let mut world = World { cuts: vec![cut], ..World::new() };
        let name = "__transaction_state";
        apply(&mut world.image, topic_records(name, 2, vec![partition(&[1, 2, 3])]));
        world.run(2000);
        assert_eq!(world.image.topic(name).unwrap().partitions[0].leader, NodeId(3));
        world.expect(1, &[1, 2, 3], &[]);
    }
}

#[test]
fn a_transaction_coordinator_does_not_leave_its_isr_to_a_dead_broker() {
    let mut world = World { cuts: vec![(1, 3)], ..World::new() };
    let name = "__transaction_state";
    apply(&mut world.image, topic_records(name, 2, vec![partition(&[1, 2, 3])]));
    world.contacts[2] = Contact { since_call: ms(45_000), since_answer: ms(45_000) };
    world.run(2000);
    let state = &world.image.topic(name).unwrap().partitions[0];
    assert_eq!((state.leader, state.isr.clone()), (NodeId(1), nodes(&[1, 2, 3])));
}

#[test]
fn the_setting_ends_demotions_and_keeps_the_findings() {
    let mut world = World::new();
    world.sync_ms[2] = 400;
    assert!(world.run(7000).hands_over);
    world.expect(1, &[1, 2], &[3]);
    world.configure(AUTO_DEMOTION, "false");
    assert_eq!(world.run(7000), Verdict::default());
    world.expect(1, &[1, 2], &[]);
    assert_eq!(world.findings(), [(3, Symptom::SlowDisk, true)]);
}

impl World {
    fn tier(&mut self) {
        let resource = ConfigResource::Topic("t".into());
        let (key, value) = (crate::metadata::tier::ENABLE.to_owned(), Some("true".to_owned()));
        apply(&mut self.image, vec![MetadataRecord::Config { resource, key, value }]);
    }

    /// Runs the judge with each broker's bucket checks: whether they passed, and the ages of the first and the last in
    /// seconds. Returns the brokers that are unfit for tiered storage.
    fn check_buckets(&mut self, checks: [(bool, u64, u64); 3]) -> Vec<NodeId> {
        self.buckets = checks.map(|(passed, first, last)| {
            Some(BucketChecks { passed, first_age: ms(first * 1000), last_age: ms(last * 1000) })
        });
        self.run(1000);
        Vec::from_iter(self.image.unfit_for_tiers())
    }
}

#[test]
fn an_outage_of_the_bucket_moves_nothing_however_late_brokers_notice_its_start_and_end() {
    let mut world = World::new();
    world.tier();
    for checks in [
        [(false, 25, 0), (true, 900, 26), (true, 900, 29)],
        [(false, 90, 0), (false, 65, 0), (false, 62, 0)],
        [(false, 120, 0), (true, 15, 15), (false, 92, 0)],
    ] {
        assert_eq!(world.check_buckets(checks), []);
        world.expect(1, &[1, 2, 3], &[]);
    }
}

#[test]
fn brokers_without_the_bucket_give_up_only_tiered_partitions_until_it_has_worked_for_a_while() {
    let mut world = World::new();
    let (failing, passing) = ((false, 20, 0), (true, 900, 10));
    assert_eq!(world.check_buckets([failing, failing, passing]), nodes(&[1, 2]));
    world.expect(1, &[1, 2, 3], &[]);
    world.tier();
    assert_eq!(world.check_buckets([(true, 9, 9), failing, passing]), nodes(&[1, 2]));
    world.expect(3, &[1, 2, 3], &[]);
    let misplaced = |world: &World| {
        crate::controller::preferred::misplaced(&world.image, &[NodeId(1)].into(), 9).len()
    };
    assert_eq!(misplaced(&world), 0);
    assert_eq!(world.check_buckets([(true, 30, 0), failing, passing]), nodes(&[2]));
    assert_eq!(misplaced(&world), 1);
}

fn full_disk() -> BrokerOutcomes {
    BrokerOutcomes {
        full_directories: vec!["/logs".to_owned()],
        are_all_full: true,
        ..Default::default()
    }
}

#[test]
fn a_wrong_clock_gets_no_permit_at_once_and_is_demoted_when_it_lasts() {
    let mut world = World::new();
    let verdicts = |world: &World| world.permits.map(|it| it.unwrap().clock);
    world.run(200);
    assert_eq!(verdicts(&world), [ClockVerdict::Agrees; 3]);
    world.clocks_ahead_ms[0] = 8 * 86_400_000;
    world.run(100);
    assert_eq!(verdicts(&world)[..2], [ClockVerdict::Unsettled, ClockVerdict::Agrees]);
    world.run(1200);
    assert_eq!(
        world.permits[0].map(|it| (it.clock, it.agreed_time_ms)),
        Some((ClockVerdict::Wrong, Some(1500)))
    );
    assert_eq!(world.findings(), [(1, Symptom::ClockSkew, true)]);
    world.expect(2, &[2, 3], &[1]);
    world.clocks_ahead_ms = [8 * 86_400_000; 3];
    world.run(3000);
    assert_eq!(verdicts(&world), [ClockVerdict::Agrees; 3]);
    world.expect(2, &[2, 3], &[]);
}

#[test]
fn the_broker_with_room_leads_and_nothing_moves_if_none_has_any() {
    let mut world = World::new();
    world.outcomes = [full_disk(), full_disk(), full_disk()];
    world.run(2000);
    world.expect(1, &[1, 2, 3], &[]);
    world.outcomes[2] = BrokerOutcomes::default();
    world.run(1200);
    assert_eq!(world.partition().leader, NodeId(3));
    assert_eq!(world.findings(), [(1, Symptom::FullDisk, true), (2, Symptom::FullDisk, true)]);
}

#[test]
fn a_full_broker_leaves_the_isr_only_once_it_cannot_replicate() {
    let mut world = World::new();
    world.outcomes[1] = full_disk();
    world.run(1000);
    world.expect(1, &[1, 2, 3], &[2]);
    world.outcomes[1].refuses_replication = true;
    world.run(1200);
    world.expect(1, &[1, 3], &[2]);
    world.outcomes[1] = BrokerOutcomes::default();
    world.run(3000);
    world.expect(1, &[1, 3], &[]);
}

#[test]
fn an_election_passes_over_a_demoted_broker_unless_it_is_the_last() {
    let mut world = World::new();
    world.outcomes[1] = full_disk();
    world.run(1000);
    world.expect(1, &[1, 2, 3], &[2]);
    for (fenced, leader) in [(1, 3), (3, 2)] {
        let epoch = world.image.broker(NodeId(fenced)).unwrap().broker_epoch;
        let records =
            crate::controller::brokers::fence(&world.image, NodeId(fenced), epoch).records;
        apply(&mut world.image, records);
        assert_eq!(world.partition().leader, NodeId(leader));
    }
}

#[test]
fn a_failing_partition_tries_each_replica_once_and_demotes_no_broker() {
    let mut world = World::new();
    let id = world.image.topic("t").unwrap().partition_ids().next().unwrap();
    for (failing, leader) in [(0, 2), (1, 3), (2, 3)] {
        world.outcomes[failing].failing.insert(id);
        world.run(300);
        world.shrink(&[1, 2, 3], &[]);
        world.expect(leader, &[1, 2, 3], &[]);
    }
    assert!(!world.judge.trusts(NodeId(1), ms(1000), world.now));
    world.outcomes[0].failing.clear();
    world.run(60_000);
    world.expect(3, &[1, 2, 3], &[]);
}

#[test]
fn a_replica_that_lacks_records_is_passed_over_even_for_a_demoted_one() {
    let mut world = World::new();
    let id = world.image.topic("t").unwrap().partition_ids().next().unwrap();
    let fence = |world: &mut World, node| {
        let epoch = world.image.broker(NodeId(node)).unwrap().broker_epoch;
        let records = crate::controller::brokers::fence(&world.image, NodeId(node), epoch).records;
        apply(&mut world.image, records);
    };
    for leader in [0, 2] {
        world.outcomes[leader].incomplete.insert(id, IncompleteReplicas([NodeId(2)].into()));
    }
    world.clocks_ahead_ms[2] = 7_200_000;
    world.run(1500);
    fence(&mut world, 1);
    world.run(1500);
    world.expect(3, &[2, 3], &[3]);
    world.outcomes[2].incomplete.clear();
    world.run(300);
    assert_eq!(world.partition().leader, NodeId(2));
    assert!(world.image.rows::<IncompleteReplicas>().is_empty());
}

#[test]
fn without_demotions_a_broker_without_metadata_still_learns_what_it_leads() {
    let mut world = World::new();
    world.configure(AUTO_DEMOTION, "false");
    world.contacts[1].since_answer = ms(2000);
    world.run(1500);
    world.expect(1, &[1, 2, 3], &[]);
    assert_eq!(world.judge.still_led(&world.image, NodeId(2)), Some(BTreeSet::new()));
}

#[test]
fn reports_and_rulings_match_their_golden_bytes() {
    Golden::new("judge")
        .retired("WorkReport")
        .with::<Option<Standing>>("Standing")
        .with_bytes_of::<WorkReport>("WorkReportV2")
        .with::<Option<(Standing, Option<Permit>)>>("StandingV2")
        .with::<IncompleteReplicas>("IncompleteReplicas")
        .with::<ListFindings>("ListFindings")
        .with::<Option<Vec<Finding>>>("Findings")
        .with::<Ruling>("Ruling")
        .check();
}
