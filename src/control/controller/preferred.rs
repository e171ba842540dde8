//! Elections on request. Preferred: a partition is led by its first replica again, once that may (replication.md 2.10).
//! Unclean: rather than by nobody it is led by a replica that lacks records.
//!
//! Placement spreads first replicas evenly, so leaders are spread evenly when each is where it should be.

use std::collections::BTreeSet;

use super::request::refuse;
use super::sweep::Sweep;
use super::{ControllerReply, Decision, Refusal};
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage, TopicImage};
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;
use crate::types::{NodeId, TopicIdPartition};

/// Partitions that a broker of `settled` should lead, and may, and does not; at most `count_max`.
pub fn misplaced(
    image: &MetadataImage,
    settled: &BTreeSet<NodeId>,
    count_max: usize,
) -> Vec<TopicIdPartition> {
    let unfit = image.unfit_for_tiers();
    let is_misplaced = |id: TopicIdPartition, topic: &TopicImage, partition: &PartitionImage| {
        partition.replicas.first().is_some_and(|first| {
            partition.leader != *first
                && settled.contains(first)
                && partition.isr.contains(first)
                && image.can_serve(*first, id)
                && !image.is_incomplete(*first, id)
                && !(unfit.contains(first) && image.is_tiered(&topic.name))
        })
    };
    let all =
        all_partitions(image).filter(|(id, topic, partition)| is_misplaced(*id, topic, partition));
    all.map(|(id, ..)| id).take(count_max).collect()
}

/// Elects the first replicas of these partitions, or of all.
pub(super) fn elect(image: &MetadataImage, asked: Option<&[TopicIdPartition]>) -> Decision {
    let acceptable = |node| image.is_active(node);
    let (demoted, unfit) = (image.demotions(), image.unfit_for_tiers());
    let sweep = Sweep { prefers_first: true, ..Sweep::new(image, &acceptable) };
    elect_each(image, asked, |id, topic, old| {
        let first = old.replicas.first().copied().unwrap_or(NodeId::NONE);
        if old.leader == first {
            let sentence = format!("the preferred replica {first} is already the leader");
            return refuse(ErrorCode::ElectionNotNeeded, sentence);
        }
        if let Some(demotion) = demoted.get(&first) {
            let sentence = format!("the preferred replica {first} is demoted: {}", demotion.cause);
            return refuse(ErrorCode::PreferredLeaderNotAvailable, sentence);
        }
        if image.is_incomplete(first, id) {
            let sentence = format!("the preferred replica {first} lacks the leader's first records");
            return refuse(ErrorCode::PreferredLeaderNotAvailable, sentence);
        }
        if unfit.contains(&first) && image.is_tiered(&topic.name) {
            let sentence = format!("the preferred replica {first} cannot use the bucket");
            return refuse(ErrorCode::PreferredLeaderNotAvailable, sentence);
        }
        let changed = sweep.change(id, old, old.clone(), image.min_isr(&topic.name));
        let Some(changed) =
            changed.filter(|_| old.isr.contains(&first) && image.can_serve(first, id))
        else {
            let sentence = format!("the preferred replica {first} is offline or not in sync");
            return refuse(ErrorCode::PreferredLeaderNotAvailable, sentence);
        };
        Ok(changed)
    })
}

/// Elects whoever is there, or only `leader`, where nobody leads.
pub(super) fn elect_unclean(
    image: &MetadataImage,
    asked: Option<&[TopicIdPartition]>,
    leader: Option<NodeId>,
) -> Decision {
    let acceptable = |node| image.is_active(node) && leader.is_none_or(|leader| leader == node);
    // A replica that the operator names may be damaged: its broker then gives up the unreadable records.
    let mut eligible = image.clone();
    if let Some(leader) = leader.filter(|leader| asked.is_some() && can_salvage(image, *leader)) {
        eligible.offline.remove(&leader);
    }
    let sweep = Sweep { is_unclean: true, ..Sweep::new(&eligible, &acceptable) };
    elect_each(image, asked, |id, topic, old| {
        if let Some(leader) = old.leader.known() {
            return refuse(
                ErrorCode::ElectionNotNeeded,
                format!("node {leader} is already the leader"),
            );
        }
        let changed = sweep.change(id, old, old.clone(), image.min_isr(&topic.name));
        changed.map_or_else(
            || refuse(ErrorCode::EligibleLeadersNotAvailable, "no eligible replica is available"),
            Ok,
        )
    })
}

/// Not a broker whose replica may be offline because its directory is.
fn can_salvage(image: &MetadataImage, node: NodeId) -> bool {
    image.offline.get(&node).is_some_and(|offline| offline.directories.is_empty())
}

fn elect_each(
    image: &MetadataImage,
    asked: Option<&[TopicIdPartition]>,
    elect: impl Fn(TopicIdPartition, &TopicImage, &PartitionImage) -> Result<MetadataRecord, Refusal>,
) -> Decision {
    let mut records = Vec::new();
    let mut results = Vec::new();
    let mut elect_one = |id: TopicIdPartition, topic: &TopicImage, old: &PartitionImage| {
        elect(id, topic, old).map(|record| records.push(record))
    };
    match asked {
        None => {
            for (id, topic, partition) in all_partitions(image) {
                let result = elect_one(id, topic, partition);
                let is_needless = |refusal: &Refusal| refusal.code == ErrorCode::ElectionNotNeeded;
                if !result.as_ref().is_err_and(is_needless) {
                    results.push((id, result));
                }
            }
        }
        Some(asked) => {
            for &id in asked.iter().gather::<BTreeSet<_>>() {
                let result = match image.topic_and_partition(id) {
                    Some((topic, partition)) => elect_one(id, topic, partition),
                    None => {
                        let message = format!("partition {} does not exist", id.partition);
                        refuse(ErrorCode::UnknownTopicOrPartition, message)
                    }
                };
                results.push((id, result));
            }
        }
    }
    let reply = Ok(ControllerReply::ElectLeaders { results, index: image.index });
    Decision { records, reply }
}

fn all_partitions(
    image: &MetadataImage,
) -> impl Iterator<Item = (TopicIdPartition, &TopicImage, &PartitionImage)> {
    image.topics.values().flat_map(|topic| {
        (0..).zip(&topic.partitions).map(|(partition, state)| {
            (TopicIdPartition { topic_id: topic.topic_id, partition }, &**topic, &**state)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::test_support::World;
    use crate::controller::{
        ConfigChange, ConfigOperation, ControllerCall, ControllerRequest, DecisionRequest,
        TopicSelector,
    };
    use crate::metadata::test_support::uuid;
    use crate::types::{BrokerEpoch, ConfigResource};

    fn id(partition: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: uuid(7), partition }
    }

    fn leaders(world: &World) -> Vec<i32> {
        let topic = world.image.topic_by_id(uuid(7)).unwrap();
        topic.partitions.iter().map(|partition| partition.leader.0).collect()
    }

    /// Broker 1 was away, and is back in the ISR of partition 0 only.
    fn after_a_restart() -> World {
        let mut world = World::new(3);
        world.create("t", 7, &[&[1, 2, 3], &[1, 3, 2], &[2, 1, 3]]);
        world.fence(1);
        world.unfence(1).unwrap();
        world.rejoin(id(0), 1);
        assert_eq!(leaders(&world), [2, 3, 2]);
        world
    }

    fn elect(
        world: &mut World,
        partitions: Option<Vec<TopicIdPartition>>,
    ) -> Vec<(i32, ErrorCode)> {
        match world.call(ControllerRequest::ElectLeaders { partitions }).unwrap() {
            ControllerReply::ElectLeaders { results, .. } => {
                let code = |result: Result<(), Refusal>| {
                    result.map_or_else(|refusal| refusal.code, |()| ErrorCode::None)
                };
                results.into_iter().map(|(id, result)| (id.partition, code(result))).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_first_replica_leads_again_where_it_is_in_sync() {
        let mut world = after_a_restart();
        let settled = |ids: &[i32]| ids.iter().map(|id| NodeId(*id)).collect::<BTreeSet<_>>();
        assert_eq!(misplaced(&world.image, &settled(&[1, 2, 3]), 10), [id(0)]);
        assert_eq!(misplaced(&world.image, &settled(&[2, 3]), 10), []);
        assert_eq!(misplaced(&world.image, &settled(&[1]), 0), []);

        assert_eq!(
            elect(&mut world, None),
            [(0, ErrorCode::None), (1, ErrorCode::PreferredLeaderNotAvailable)]
        );
        assert_eq!(leaders(&world), [1, 3, 2]);
        assert_eq!(misplaced(&world.image, &settled(&[1, 2, 3]), 10), []);
    }

    #[test]
    fn each_partition_that_is_named_gets_its_answer() {
        let mut world = after_a_restart();
        let unknown = TopicIdPartition { topic_id: uuid(99), partition: 9 };
        let asked = vec![id(0), id(0), id(1), id(2), unknown];
        assert_eq!(
            elect(&mut world, Some(asked)),
            [
                (0, ErrorCode::None),
                (1, ErrorCode::PreferredLeaderNotAvailable),
                (2, ErrorCode::ElectionNotNeeded),
                (9, ErrorCode::UnknownTopicOrPartition),
            ]
        );
        assert_eq!(leaders(&world), [1, 3, 2]);
    }

    /// An answer that is remembered for copies of its request has a limit.
    #[test]
    fn an_answer_about_all_partitions_may_be_long() {
        let mut world = World::new(1);
        let partitions = Some((0..80_000).map(id).collect());
        let request = ControllerRequest::ElectLeaders { partitions };
        let once = request.must_happen_once().then_some(uuid(1));
        let call = ControllerCall { once, ..ControllerCall::new("test", request) };
        let reply = world.run(DecisionRequest::Call(call));
        assert!(matches!(reply, Ok(ControllerReply::ElectLeaders { .. })));
    }

    #[test]
    fn unclean_elections_are_made_on_request_and_where_configured_and_are_remembered() {
        let mut world = World::new(3);
        world.create("t", 7, &[&[1, 2, 3], &[1, 2, 3]]);
        for away in [3, 2] {
            world.fence(away);
        }
        world.register(2, 1, BrokerEpoch::NONE).unwrap();
        world.fence(1);
        world.unfence(2).unwrap();
        assert_eq!(leaders(&world), [-1, -1], "2 may have lost records, 1 is away");

        let unclean = |world: &mut World, leader: i32| {
            let (partitions, leader) = (Some(vec![id(0)]), Some(NodeId(leader)));
            match world.call(ControllerRequest::ElectUnclean { partitions, leader }).unwrap() {
                ControllerReply::ElectLeaders { mut results, .. } => results.remove(0).1,
                other => panic!("{other:?}"),
            }
        };
        let refused = |result: Result<(), Refusal>| result.unwrap_err().code;
        assert_eq!(refused(unclean(&mut world, 3)), ErrorCode::EligibleLeadersNotAvailable);
        assert_eq!(unclean(&mut world, 2), Ok(()));
        assert_eq!(refused(unclean(&mut world, 2)), ErrorCode::ElectionNotNeeded);
        assert_eq!(leaders(&world), [2, -1]);
        let epoch = world.partition(7, 0).leader_epoch;
        assert_eq!(world.image.unclean.get(&id(0)), Some(&epoch));

        let changes = vec![ConfigChange {
            resource: ConfigResource::Topic("t".into()),
            operations: vec![(
                "unclean.leader.election.enable".to_owned(),
                ConfigOperation::Set("true".to_owned()),
            )],
        }];
        world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap();
        world.report_log(2, (7, 1), 5);
        assert_eq!(leaders(&world), [2, 2], "as soon as it has reported its log");
        // And likewise from then on, but never because somebody leaves in good order.
        world.unfence(3).unwrap();
        let (node_id, broker_epoch) = (NodeId(2), world.epoch(2));
        world.run(DecisionRequest::BeginControlledShutdown { node_id, broker_epoch }).unwrap();
        assert_eq!(leaders(&world), [-1, -1]);
        world.fence(2);
        (0..2).for_each(|partition| world.report_log(3, (7, partition), 3));
        assert_eq!(leaders(&world), [3, 3]);

        world.keep_no_deleted_topics();
        let topics = vec![TopicSelector::Name("t".to_owned())];
        world.call(ControllerRequest::DeleteTopics { topics }).unwrap();
        assert!(world.image.unclean.is_empty());
    }
}
