//! Plans for balancing, decommissioning and replication factors.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::plan::{MOVES_MAX, plan};
use super::{BrokerLoad, DiskUsage, OperationPlan};
use crate::controller::Refusal;
use crate::metadata::operations::OperationGoal;
use crate::metadata::test_support::{
    apply, nodes, partition, registration, topic_records, unfenced, uuid,
};
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::types::random::Seeded;
use crate::types::{BrokerEpoch, NodeId};

const MB: u64 = 1 << 20;

/// A test cluster with one topic, and one broker for each rack letter in `racks`. Broker ids start at 1.
struct Site {
    racks: &'static str,
    replicas: Vec<Vec<i32>>,
    sizes: Vec<u64>,
}

impl Site {
    /// A cluster that has grown from three brokers: the partitions are striped over brokers 1 to 3 only.
    fn grown(racks: &'static str, sizes: Vec<u64>) -> Self {
        let striped = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].into_iter().cycle();
        Self { racks, replicas: striped.take(sizes.len()).map(Vec::from).collect(), sizes }
    }

    fn image(&self) -> MetadataImage {
        let mut image = MetadataImage::default();
        for (id, rack) in (1..).zip(self.racks.chars()) {
            let mut registration = registration(id, 0);
            registration.rack = (rack != '-').then(|| rack.to_string());
            let index = apply(&mut image, vec![MetadataRecord::RegisterBroker(registration)]);
            apply(&mut image, vec![unfenced(id, BrokerEpoch(index.try_into().unwrap()))]);
        }
        apply(
            &mut image,
            topic_records("t", 1, self.replicas.iter().map(|it| partition(it)).collect()),
        );
        image
    }

    fn plan_with(&self, goal: &OperationGoal, free: Option<u64>) -> Result<OperationPlan, Refusal> {
        let image = self.image();
        let sizes = [("t".to_owned(), (0..).zip(self.sizes.iter().copied()).collect())].into();
        let free = image.brokers.keys().filter_map(|id| Some((*id, free?))).collect();
        plan(&image, goal, &[], &DiskUsage { sizes, free })
    }

    fn reach(&mut self, goal: &OperationGoal) -> OperationPlan {
        let plan = self.plan_with(goal, None).unwrap();
        for planned in &plan.moves {
            assert_eq!(BTreeSet::from_iter(&planned.to).len(), planned.to.len(), "{planned:?}");
            let index = usize::try_from(planned.partition.partition).unwrap();
            self.replicas[index] = planned.to.iter().map(|it| it.0).collect();
        }
        plan
    }

    fn racks_of(&self, replicas: &[i32]) -> usize {
        let rack = |id: &i32| self.racks.chars().nth(usize::try_from(id - 1).unwrap());
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }
}

fn range(plan: &OperationPlan, of: fn(&BrokerLoad) -> u64) -> (u64, u64) {
    let loads = || plan.brokers.iter().map(|it| of(&it.after));
    (loads().min().unwrap(), loads().max().unwrap())
}

fn copies(plan: &OperationPlan) -> usize {
    plan.moves.iter().map(|it| it.adding().count()).sum()
}

#[test]
fn equal_partitions_are_spread_with_the_fewest_copies() {
    for size in [0, 100 * MB] {
        let mut site = Site::grown("-----", vec![size; 100]);
        let plan = site.reach(&OperationGoal::Balance);
        assert_eq!((range(&plan, |it| it.replicas), copies(&plan)), ((60, 60), 120));
        let (fewest, most) = range(&plan, |it| it.leaders);
        assert!(fewest >= 19 && most <= 21, "{fewest} to {most} leaders");
        assert_eq!(site.reach(&OperationGoal::Balance).moves, []);
    }
}

#[test]
fn uneven_partitions_end_within_ten_percent_and_stay_there() {
    for seed in 0..60 {
        let mut random = Seeded(seed);
        let size = |index| match seed % 3 {
            0 => random.number() % (1000 * MB),
            1 if index % 4 == 0 => 500 * MB + random.number() % (100 * MB),
            1 => random.number() % 1000,
            _ => MB << (random.number() % 9),
        };
        let mut site = Site::grown("-----", (0..120).map(size).collect());
        let plan = site.reach(&OperationGoal::Balance);
        let (least, most) = range(&plan, |it| it.bytes);
        assert!(most - least <= most / 10, "seed {seed}: {least} to {most} bytes");
        let (fewest, most) = range(&plan, |it| it.replicas);
        assert!(most - fewest <= 7, "seed {seed}: {fewest} to {most} replicas");
        assert!(copies(&plan) <= 160, "seed {seed}: {} copies where 144 are needed", copies(&plan));
        assert_eq!(site.reach(&OperationGoal::Balance).moves, [], "seed {seed}");
    }
}

#[test]
fn repeated_balancing_comes_to_rest_where_evenness_is_impossible() {
    for seed in 0..100 {
        let mut random = Seeded(seed);
        let racks = ["-----", "abca", "aabbc", "----"][random.below(4)];
        let sizes = (0..=random.below(12)).map(|_| MB << (random.number() % 16)).collect();
        let mut site = Site::grown(racks, sizes);
        let rounds = (0..6).take_while(|_| !site.reach(&OperationGoal::Balance).moves.is_empty());
        assert!(rounds.count() <= 3, "seed {seed}");
    }
}

/// Balances topics that are striped over brokers 1 to 3. Returns the plan, and the image after it.
fn balance_topics(
    image: &MetadataImage,
    sizes: &[u64],
    room: &[u64],
) -> (OperationPlan, MetadataImage) {
    let size_of = |topic: &TopicImage| sizes[topic.name.parse::<usize>().unwrap()];
    let mut usage = DiskUsage {
        free: (1..).map(NodeId).zip(room.iter().copied()).collect(),
        ..DiskUsage::default()
    };
    for topic in image.topics.values() {
        let all = (0..).zip(&topic.partitions).map(|(number, _)| (number, size_of(topic)));
        usage.sizes.insert(topic.name.to_string(), all.collect());
        for node in topic.partitions.iter().flat_map(|it| &it.replicas) {
            usage.free.entry(*node).and_modify(|free| *free -= size_of(topic));
        }
    }
    let plan = plan(image, &OperationGoal::Balance, &[], &usage).unwrap();
    let mut after = image.clone();
    for planned in &plan.moves {
        let topic = Arc::make_mut(after.topics.get_mut(&planned.partition.topic_id).unwrap());
        let ids: Vec<_> = planned.to.iter().map(|it| it.0).collect();
        topic.partitions[usize::try_from(planned.partition.partition).unwrap()] =
            Arc::new(partition(&ids));
    }
    (plan, after)
}

fn striped_topics(brokers: i32, topics: u8, partitions: usize, factor: usize) -> MetadataImage {
    let mut image = crate::metadata::test_support::image_with_brokers(brokers);
    for topic in 0..topics {
        let striped = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].into_iter().cycle().take(partitions);
        let states = striped.map(|it| partition(&it[..factor])).collect();
        apply(&mut image, topic_records(&topic.to_string(), topic + 1, states));
    }
    image
}

#[test]
fn each_topic_is_spread_evenly() {
    let sizes = [[300_000; 4], [0; 4], [100 * MB; 4], [MB, 10 * MB, 100 * MB, 1000 * MB]];
    for (factor, sizes) in [1, 2, 3].into_iter().flat_map(|it| sizes.map(|sizes| (it, sizes))) {
        let (plan, after) = balance_topics(&striped_topics(4, 4, 12, factor), &sizes, &[]);
        for topic in after.topics.values() {
            let of = |count: usize| {
                let held = |node| {
                    topic
                        .partitions
                        .iter()
                        .filter(|it| it.replicas[..count].contains(&node))
                        .count()
                };
                [1, 2, 3, 4].map(NodeId).map(held)
            };
            assert_eq!(of(factor), [3 * factor; 4], "replicas of {factor} {sizes:?}");
            assert!(of(1).iter().all(|it| (2..=4).contains(it)), "{factor} {sizes:?}: {:?}", of(1));
        }
        // Partitions of one size need no copy beyond those to the new broker.
        let copies_max = if sizes[0] == sizes[3] { 12 * factor } else { 18 * factor };
        assert!(copies(&plan) <= copies_max, "{factor} {sizes:?}: {}", copies(&plan));
        assert_eq!(balance_topics(&after, &sizes, &[]).0.moves, [], "{factor} {sizes:?}");
    }
}

#[test]
fn topics_of_different_shapes_and_sizes_are_spread_evenly() {
    for seed in 0..50 {
        let mut random = Seeded(seed);
        let mut image = striped_topics(4, 4, 12, 3);
        for (topic, partitions, factor) in [(4_u8, 8, 1), (5, 4, 2), (6, 8, 2)] {
            let striped = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].into_iter().cycle();
            let states =
                striped.skip(random.below(3)).take(partitions).map(|it| partition(&it[..factor]));
            apply(&mut image, topic_records(&topic.to_string(), topic + 1, states.collect()));
        }
        let sizes = [1, 1, 1, 1, 8, 25, 0].map(|it| it * (MB + random.number() % MB));
        let (plan, after) = balance_topics(&image, &sizes, &[]);
        for topic in after.topics.values() {
            let held =
                |node| topic.partitions.iter().filter(|it| it.replicas.contains(&node)).count();
            let held = [1, 2, 3, 4].map(NodeId).map(held);
            assert_eq!(held, [held[0]; 4], "seed {seed}, topic {}", topic.name);
        }
        assert_eq!(plan.warnings, [""; 0], "seed {seed}");
        assert_eq!(balance_topics(&after, &sizes, &[]).0.moves, [], "seed {seed}");
    }
}

#[test]
fn disks_of_different_sizes_fill_to_the_same_share() {
    let (sizes, room) = ([100 * MB; 2], [1, 1, 2, 4].map(|it| it * 10_000 * MB));
    let (plan, after) = balance_topics(&striped_topics(4, 2, 40, 1), &sizes, &room);
    assert_eq!(
        Vec::from_iter(plan.brokers.iter().map(|it| it.after.bytes / (100 * MB))),
        [10, 10, 20, 40]
    );
    assert_eq!(plan.warnings, [""; 0]);
    assert_eq!(balance_topics(&after, &sizes, &room).0.moves, []);
}

#[test]
fn a_reassignment_into_one_rack_gets_the_warning_of_a_decommission() {
    let mut image = Site { racks: "aba", replicas: vec![vec![1, 2]], sizes: vec![0] }.image();
    apply(&mut image, topic_records("u", 2, vec![partition(&[1, 3])]));
    let id = |topic| crate::types::TopicIdPartition { topic_id: uuid(topic), partition: 0 };
    let wanted = [(id(1), nodes(&[1, 3])), (id(2), nodes(&[3, 1]))];
    let plan = plan(&image, &OperationGoal::Reassignment, &wanted, &DiskUsage::default());
    assert_eq!(plan.unwrap().warnings, ["1 partition will span fewer racks"]);
}

#[test]
fn racks_come_before_bytes() {
    let mut site = Site::grown("aaabc", vec![100 * MB; 30]);
    let plan = site.reach(&OperationGoal::Balance);
    assert!(site.replicas.iter().all(|it| site.racks_of(it) == 3), "{:?}", site.replicas);
    assert_eq!(
        Vec::from_iter(plan.brokers.iter().map(|it| it.after.replicas)),
        [10, 10, 10, 30, 30]
    );
    assert!(plan.warnings[0].contains("more than 10%"), "{:?}", plan.warnings);
}

#[test]
fn a_decommission_replaces_only_the_leaving_replicas_within_their_racks() {
    let mut site = Site::grown("abccc", vec![100 * MB; 30]);
    let plan = site.reach(&OperationGoal::Decommission { brokers: nodes(&[3]) });
    assert_eq!(
        Vec::from_iter(plan.brokers.iter().map(|it| it.after.replicas)),
        [30, 30, 0, 15, 15]
    );
    assert_eq!((copies(&plan), plan.warnings.len()), (30, 0));
    let plan = site.reach(&OperationGoal::Decommission { brokers: nodes(&[1]) });
    assert_eq!(plan.warnings, ["30 partitions will span fewer racks"]);
}

#[test]
fn impossible_goals_are_refused() {
    let site = Site::grown("----", vec![100 * MB; 3]);
    let refusal = |goal, free| site.plan_with(&goal, free).unwrap_err();
    let leave = |ids| OperationGoal::Decommission { brokers: nodes(ids) };
    assert!(refusal(leave(&[1, 2]), None).message.contains("2 brokers would remain"));
    assert!(refusal(leave(&[1]), Some(299 * MB)).message.starts_with("broker 4 would gain"));
    assert_eq!(refusal(leave(&[1, 1]), None).code, ErrorCode::InvalidRequest);
    for factor in [0, 5] {
        let goal = OperationGoal::ReplicationFactor { topic_id: uuid(1), factor };
        assert_eq!(refusal(goal, None).code, ErrorCode::InvalidReplicationFactor);
    }
}

#[test]
fn a_swap_needs_room_for_both_copies_and_a_full_broker_is_passed_over() {
    let mut image = crate::metadata::test_support::image_with_brokers(3);
    apply(&mut image, topic_records("t", 1, vec![partition(&[1]), partition(&[2])]));
    let usage = |free: [u64; 3]| DiskUsage {
        sizes: [("t".to_owned(), [(0, 100 * MB), (1, 100 * MB)].into())].into(),
        free: (1..).map(NodeId).zip(free.map(|it| it * MB)).collect(),
    };
    let id = |partition| crate::types::TopicIdPartition { topic_id: uuid(1), partition };
    let swap = [(id(0), nodes(&[2])), (id(1), nodes(&[1]))];
    let swapped = |free| plan(&image, &OperationGoal::Reassignment, &swap, &usage(free));
    assert!(swapped([100, 99, 0]).unwrap_err().message.starts_with("broker 2 would gain"));
    assert_eq!(swapped([100, 100, 0]).unwrap().moves.len(), 2);
    let leave = OperationGoal::Decommission { brokers: nodes(&[1]) };
    assert_eq!(plan(&image, &leave, &[], &usage([0, 100, 99])).unwrap().moves[0].to, nodes(&[2]));
}

#[test]
fn a_new_replication_factor_keeps_leaders_and_spreads_over_racks() {
    let mut site = Site::grown("aabc", vec![MB; 12]);
    for (factor, racks, warnings) in [(2, 2, 1), (3, 3, 0), (1, 1, 1)] {
        let plan = site.reach(&OperationGoal::ReplicationFactor { topic_id: uuid(1), factor });
        assert!(plan.moves.iter().all(|it| it.from[0] == it.to[0]));
        for replicas in &site.replicas {
            assert_eq!((replicas.len(), site.racks_of(replicas)), (factor.into(), racks));
        }
        assert_eq!(plan.warnings.len(), warnings, "{:?}", plan.warnings);
    }
}

#[test]
fn a_plan_is_cut_to_its_limit() {
    let site = Site::grown("----", vec![0; MOVES_MAX + 5]);
    let plan =
        site.plan_with(&OperationGoal::Decommission { brokers: vec![NodeId(1)] }, None).unwrap();
    assert_eq!(
        (plan.moves.len(), plan.brokers[0].after.replicas, plan.warnings.len()),
        (MOVES_MAX, 5, 1)
    );
}
