//! End-to-end controller tests of replica-moving operations and broker drains.

use super::advance::ACTIVE_MAX;
use super::{DiskUsage, NewOperation, OperationRequest};
use crate::controller::test_support::{World, creatable, register_request};
use crate::controller::{
    AlterPartition, AlterPartitionRequest, ControllerReply, ControllerRequest, Reassignment,
    Refusal, TopicSelector,
};
use crate::metadata::MetadataImage;
use crate::metadata::operations::{Operation, OperationGoal, OperationState};
use crate::metadata::test_support::{nodes, uuid};
use crate::metadata::wanted_factor::WantedFactor;
use crate::protocol::ErrorCode;
use crate::types::{BrokerEpoch, ConfigResource, NodeId, TopicIdPartition};

fn world(brokers: i32, replicas: &[&[i32]]) -> World {
    let mut world = World::new(brokers);
    world.create("a", 1, replicas);
    world
}

fn id(partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(1), partition }
}

impl World {
    fn operate(&mut self, request: OperationRequest) -> Result<ControllerReply, Refusal> {
        self.call(ControllerRequest::Operation(request))
    }

    fn start(
        &mut self,
        goal: OperationGoal,
        throttle: Option<u64>,
    ) -> Result<ControllerReply, Refusal> {
        let (assignments, usage) = (Vec::new(), DiskUsage::default());
        self.operate(OperationRequest::Start(NewOperation {
            goal,
            assignments,
            usage,
            throttle,
            validate_only: false,
        }))
    }

    fn decommission(&mut self, broker: i32, throttle: Option<u64>) {
        self.start(OperationGoal::Decommission { brokers: nodes(&[broker]) }, throttle).unwrap();
    }

    /// Advances the running operation after reloading the metadata from a snapshot, as a new controller would.
    fn advance(&mut self, voters: &[i32], members: &[i32]) -> Operation {
        self.image = MetadataImage::from_snapshot(&self.image.to_snapshot()).unwrap();
        let [voters, members] = [voters, members].map(|it| nodes(it).into_iter().collect());
        self.operate(OperationRequest::Advance { voters, members }).unwrap();
        self.image.operations().remove(0)
    }

    /// Makes the leaders report that the new replicas on active brokers are in sync.
    fn catch_up(&mut self) {
        for (partition, state) in (0..).zip(self.image.topic("a").unwrap().partitions.clone()) {
            let is_joining = |it: &&NodeId| self.image.is_active(**it) && !state.isr.contains(it);
            let joining: Vec<_> = state.adding.iter().filter(is_joining).copied().collect();
            if joining.is_empty() {
                continue;
            }
            let proposal = AlterPartition {
                partition: id(partition),
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                isr: state.isr.iter().chain(&joining).map(|it| (*it, BrokerEpoch::NONE)).collect(),
                recovered: true,
            };
            let request = AlterPartitionRequest {
                node_id: state.leader,
                broker_epoch: self.epoch(state.leader.0),
                sequence: self.image.index,
                partitions: vec![proposal],
            };
            self.call(ControllerRequest::AlterPartition(request)).unwrap();
        }
    }

    fn throttles(&self) -> Vec<String> {
        let image = self.image.without_security();
        let configs = image.configs.values().flatten().filter(|it| it.0 != "min.insync.replicas");
        configs.map(|(_, value)| value.clone()).collect()
    }
}

#[test]
fn a_decommission_moves_in_waves_and_ends_when_the_node_has_left_the_quorum() {
    let mut world = world(4, &[&[1, 2, 3][..]; ACTIVE_MAX + 2]);
    world.decommission(1, None);
    assert_eq!(
        world.start(OperationGoal::Balance, None).unwrap_err().code,
        ErrorCode::DuplicateResource
    );
    assert_eq!(world.advance(&[1], &[1]).active.len(), ACTIVE_MAX);
    let batches = world.log.len();
    world.advance(&[1], &[1]);
    assert_eq!(world.log.len(), batches, "waiting writes nothing");
    world.catch_up();
    let operation = world.advance(&[1], &[1]);
    assert_eq!((operation.moves_done, operation.active.len()), (ACTIVE_MAX, 2));
    world.catch_up();
    world.advance(&[1], &[1]);
    assert!(world.image.broker(NodeId(1)).is_some(), "it still votes");
    assert!(
        world.image.topic("a").unwrap().partitions.iter().all(|it| it.leader == it.replicas[0])
    );
    assert_eq!(world.advance(&[], &[1]).state, OperationState::Running);
    assert!(world.image.broker(NodeId(1)).is_none());
    assert_eq!(world.advance(&[], &[]).state, OperationState::Done);

    let mut request = register_request(1, 1);
    assert_eq!(
        world.refused(ControllerRequest::RegisterBroker(request.clone())),
        ErrorCode::InvalidRegistration
    );
    request.registration.raft_node_id += 1;
    world.call(ControllerRequest::RegisterBroker(request)).unwrap();
    assert!(world.image.removed_brokers().is_empty());
}

#[test]
fn a_leaving_broker_gets_no_new_replicas_until_the_operation_is_cancelled() {
    let mut world = world(4, &[&[1, 2, 3], &[2, 3, 4]]);
    world.decommission(1, None);
    let topic = crate::controller::CreatableTopic { partition_count: 20, ..creatable("b", 2) };
    world
        .call(ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false })
        .unwrap();
    assert!(
        world
            .image
            .topic("b")
            .unwrap()
            .partitions
            .iter()
            .all(|it| !it.replicas.contains(&NodeId(1)))
    );
    let onto_it = ControllerRequest::Reassign {
        partitions: vec![Reassignment { partition: id(1), replicas: Some(nodes(&[1, 3, 4])) }],
    };
    assert!(
        format!("{:?}", world.call(onto_it.clone())).contains("broker 1 is being decommissioned")
    );
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    world.call(onto_it).unwrap();
    assert_eq!(world.partition(1, 1).adding, nodes(&[1]));
}

#[test]
fn a_topic_remembers_the_factor_that_a_decommission_has_cost_it_until_it_is_purged() {
    let wanted = Some(WantedFactor(3));
    let mut world = world(3, &[&[1]]);
    world.decommission(1, None);
    let topics = vec![creatable("b", 2)];
    world.call(ControllerRequest::CreateTopics { topics, validate_only: false }).unwrap();
    assert_eq!(world.image.topic("b").unwrap().replication_factor(), 2);
    assert_eq!(world.image.rows::<WantedFactor>().get(&uuid(2)), wanted);
    let topics = vec![TopicSelector::Id(uuid(2))];
    world.call(ControllerRequest::DeleteTopics { topics }).unwrap();
    assert_eq!(world.image.rows::<WantedFactor>().get(&uuid(2)), wanted);
    let purge = crate::controller::deleted::PurgeTopic {
        topic_id: uuid(2),
        former_name: "b".into(),
        is_dry_run: false,
    };
    world.call(crate::controller::envelope::Request::to_request(&purge)).unwrap();
    assert!(world.image.rows::<WantedFactor>().is_empty());
}

#[test]
fn throttles_follow_the_operation_and_a_cancel_restores_the_replicas() {
    let mut world = world(4, &[&[1, 2, 3]]);
    world.decommission(1, Some(1000));
    world.advance(&[], &[]);
    let expected = |rate: &str| {
        [vec!["0:4".to_owned(), "0:1,0:2,0:3".to_owned()], vec![rate.to_owned(); 8]].concat()
    };
    let sorted = |mut values: Vec<String>| {
        values.sort();
        values
    };
    assert_eq!(sorted(world.throttles()), sorted(expected("1000")));
    world
        .operate(OperationRequest::SetThrottle { id: 1, throttle: Some(7), validate_only: false })
        .unwrap();
    assert_eq!(sorted(world.throttles()), sorted(expected("7")));
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    assert_eq!(
        (&world.partition(1, 0).replicas, world.throttles()),
        (&nodes(&[1, 2, 3]), Vec::new())
    );
    assert_eq!(world.advance(&[], &[]).state, OperationState::Cancelled);
    let again = world.operate(OperationRequest::Cancel { id: 1, validate_only: false });
    assert_eq!(again.unwrap_err().message, "operation 1 has ended");
}

#[test]
fn a_move_that_another_request_cancels_is_planned_again() {
    let mut world = world(3, &[&[1]]);
    world.start(OperationGoal::ReplicationFactor { topic_id: uuid(1), factor: 3 }, None).unwrap();
    world.advance(&[], &[]);
    world
        .call(ControllerRequest::Reassign {
            partitions: vec![Reassignment { partition: id(0), replicas: None }],
        })
        .unwrap();
    assert_eq!(world.advance(&[], &[]).moves_skipped, 1);
    world.advance(&[], &[]);
    world.catch_up();
    assert_eq!(world.advance(&[], &[]).state, OperationState::Done);
    assert_eq!(world.partition(1, 0).isr.len(), 3);
}

#[test]
fn the_only_copy_on_a_dead_broker_is_never_given_up() {
    let mut world = world(2, &[&[1]]);
    world.fence(1);
    world.decommission(1, None);
    for _ in 0..3 {
        assert_eq!(world.advance(&[], &[]).state, OperationState::Running);
    }
    let state = world.partition(1, 0);
    assert_eq!((state.leader, &state.replicas), (NodeId::NONE, &nodes(&[2, 1])));
}

impl World {
    fn reassign(&mut self, partition: i32, target: &[i32]) {
        let partitions =
            vec![Reassignment { partition: id(partition), replicas: Some(nodes(target)) }];
        let reply = self.call(ControllerRequest::Reassign { partitions });
        assert!(
            matches!(&reply, Ok(ControllerReply::Reassign { results, .. }) if results[0].is_ok())
        );
    }

    /// Runs the operation to its end, and returns the sorted replicas of the first partition.
    fn finish(&mut self) -> Vec<i32> {
        for _ in 0..5 {
            self.advance(&[], &[]);
            self.catch_up();
        }
        let state = self.partition(1, 0);
        assert_eq!(self.image.operations()[0].state, OperationState::Done, "{state:?}");
        assert!(!state.is_moving(), "{state:?}");
        let mut replicas: Vec<_> = state.replicas.iter().map(|it| it.0).collect();
        replicas.sort_unstable();
        replicas
    }
}

/// Sets `min.insync.replicas=3`, so that a move also waits for the replicas that it keeps.
fn require_three(world: &mut World) {
    let configs = world.image.configs.entry(ConfigResource::Topic("a".into())).or_default();
    configs.insert("min.insync.replicas".to_owned(), "3".to_owned());
}

/// A cluster whose only partition has the replicas `[1, 4, 5]`, with brokers 4 and 5 fenced. A cancelled decommission
/// of broker 4 has left a reassignment that cannot end without broker 5.
fn with_doomed_move() -> World {
    let mut world = world(5, &[&[1, 4, 5]]);
    world.fence(4);
    world.fence(5);
    require_three(&mut world);
    world.decommission(4, Some(100));
    world.advance(&[], &[]);
    world.catch_up();
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    assert!(world.partition(1, 0).is_moving());
    world
}

#[test]
fn a_cancel_lists_the_moves_that_go_on() {
    let cancelled = with_doomed_move().image.operations().remove(0);
    assert_eq!((cancelled.state, cancelled.active.len()), (OperationState::Cancelled, 1));
}

impl World {
    fn set_throttle(&mut self, id: u64, throttle: Option<u64>) -> Result<(), Refusal> {
        self.operate(OperationRequest::SetThrottle { id, throttle, validate_only: false }).map(drop)
    }

    fn rate(&self, broker: i32) -> Option<&str> {
        let configs = self.image.configs.get(&ConfigResource::Broker(NodeId(broker)))?;
        configs.get("leader.replication.throttled.rate").map(String::as_str)
    }
}

#[test]
fn a_new_throttle_reaches_the_move_that_has_replaced_one_of_the_operation() {
    let mut world = world(4, &[&[1], &[2]]);
    let new = NewOperation {
        goal: OperationGoal::Reassignment,
        assignments: vec![(id(0), nodes(&[3])), (id(1), nodes(&[3]))],
        usage: DiskUsage::default(),
        throttle: Some(100),
        validate_only: false,
    };
    world.operate(OperationRequest::Start(new)).unwrap();
    world.advance(&[], &[]);
    world.reassign(0, &[4]);
    assert_eq!(world.advance(&[], &[]).active.len(), 1);
    world.set_throttle(1, Some(7)).unwrap();
    assert_eq!([1, 2].map(|it| world.rate(it)), [Some("7"); 2]);
    world.set_throttle(1, None).unwrap();
    assert_eq!([1, 2, 3, 4].map(|it| world.rate(it)), [None; 4]);
}

#[test]
fn a_move_that_goes_on_after_a_cancel_takes_a_new_throttle() {
    let mut world = world(5, &[&[1, 4, 5]]);
    world.fence(4);
    world.fence(5);
    let new = NewOperation {
        goal: OperationGoal::Reassignment,
        assignments: vec![(id(0), nodes(&[1, 2, 3]))],
        usage: DiskUsage::default(),
        throttle: Some(100),
        validate_only: false,
    };
    world.operate(OperationRequest::Start(new)).unwrap();
    world.advance(&[], &[]);
    world.fence(3);
    world.catch_up();
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    world.set_throttle(1, Some(7)).unwrap();
    assert_eq!((world.rate(1), world.image.operations()[0].throttle), (Some("7"), Some(7)));

    world.decommission(4, None);
    world.set_throttle(1, None).unwrap();
    assert_eq!(world.rate(1), None);
    assert_eq!(world.image.running_operation().unwrap().id, 2);
    world.unfence(3).unwrap();
    world.catch_up();
    assert_eq!(world.set_throttle(1, None).unwrap_err().message, "operation 1 has ended");
}

#[test]
fn every_goal_takes_over_a_move_that_waits_for_a_lost_broker() {
    let mut world = with_doomed_move();
    world.start(OperationGoal::Decommission { brokers: nodes(&[4, 5]) }, None).unwrap();
    world.advance(&[], &[]);
    assert_eq!(world.throttles(), [""; 0], "the throttle of the replaced move is lifted");
    assert_eq!(world.finish(), [1, 2, 3]);

    let mut world = with_doomed_move();
    world.start(OperationGoal::ReplicationFactor { topic_id: uuid(1), factor: 2 }, None).unwrap();
    assert_eq!(world.finish(), [1, 2]);

    let mut world = with_doomed_move();
    let new = NewOperation {
        goal: OperationGoal::Reassignment,
        assignments: vec![(id(0), nodes(&[3, 2, 1]))],
        usage: DiskUsage::default(),
        throttle: None,
        validate_only: false,
    };
    world.operate(OperationRequest::Start(new)).unwrap();
    assert_eq!(world.finish(), [1, 2, 3]);
}

#[test]
fn a_decommission_takes_over_a_move_to_the_leaving_broker_and_a_cancel_restores_the_original() {
    let mut world = world(4, &[&[1, 2]]);
    world.reassign(0, &[3, 4]);
    world.fence(4);
    world.decommission(4, None);
    world.advance(&[], &[]);
    assert!(!world.partition(1, 0).replicas.contains(&NodeId(4)));
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    let state = world.partition(1, 0);
    assert_eq!((&state.replicas, state.is_moving()), (&nodes(&[1, 2]), false));
}

#[test]
fn a_move_that_can_end_is_left_to_its_operator() {
    let mut world = world(4, &[&[1, 2]]);
    world.reassign(0, &[2, 3]);
    world.decommission(1, None);
    assert_eq!(world.advance(&[], &[]).moves_total, 0);
    assert_eq!(world.finish(), [2, 3]);
}

#[test]
fn a_needed_copy_on_a_leaving_broker_stays_until_it_is_replaced() {
    let mut world = world(5, &[&[1]]);
    world.reassign(0, &[4, 5]);
    world.fence(5);
    world.catch_up();
    world.fence(1);
    world.start(OperationGoal::Decommission { brokers: nodes(&[4, 5]) }, None).unwrap();
    world.advance(&[], &[]);
    assert_eq!(world.partition(1, 0).isr, nodes(&[4]));
    assert_eq!(world.finish(), [2, 3]);
}

#[test]
fn cancelling_a_move_that_replaced_another_keeps_the_replication_factor() {
    let mut world = world(6, &[&[1, 2, 3]]);
    world.reassign(0, &[4, 5, 2]);
    world.fence(5);
    world.catch_up();
    world.fence(1);
    world.fence(3);
    world.start(OperationGoal::Decommission { brokers: nodes(&[4]) }, None).unwrap();
    world.advance(&[], &[]);
    assert_eq!(world.partition(1, 0).removing.len(), 2, "the move is taken over");
    world.operate(OperationRequest::Cancel { id: 1, validate_only: false }).unwrap();
    let state = world.partition(1, 0);
    assert_eq!((state.replicas.len(), state.is_moving()), (3, false), "{state:?}");
    assert_eq!(state.isr, nodes(&[2, 4]));
}

#[test]
fn replicas_on_an_unregistered_broker_are_replaced_too() {
    for is_under_way in [false, true] {
        let mut world = world(5, &[&[1, 4, 5]]);
        require_three(&mut world);
        world.fence(5);
        world.decommission(4, None);
        if is_under_way {
            world.advance(&[], &[]);
        }
        world.call(ControllerRequest::UnregisterBroker { node_id: NodeId(5) }).unwrap();
        assert_eq!(world.finish(), [1, 2, 3]);
    }
}

#[test]
fn an_unclean_election_completes_the_move_off_a_lost_broker() {
    let mut world = world(2, &[&[1]]);
    world.fence(1);
    world.decommission(1, None);
    world.advance(&[], &[]);
    world.call(ControllerRequest::ElectUnclean { partitions: None, leader: None }).unwrap();
    assert_eq!(world.advance(&[], &[]).state, OperationState::Done);
}

#[test]
fn a_second_drain_is_refused_unless_forced_and_can_be_undone() {
    let mut world = world(3, &[&[1, 2, 3]]);
    world.call(ControllerRequest::Drain { node_id: NodeId(3) }).unwrap();
    let refusal = world.call(ControllerRequest::Drain { node_id: NodeId(2) }).unwrap_err();
    assert!(
        refusal.message.contains("stop writes to 1 partition")
            && refusal.message.contains("broker 3"),
        "{refusal}"
    );
    world
        .call(ControllerRequest::CreateTopics {
            topics: vec![creatable("b", 2)],
            validate_only: false,
        })
        .unwrap();
    assert_eq!((world.partition(2, 0).replicas.len(), world.partition(2, 0).isr.len()), (3, 2));

    for (node, validate_only, isr) in [(2, true, 2), (2, false, 1), (1, false, 0)] {
        world
            .operate(OperationRequest::Drain { node_id: NodeId(node), force: true, validate_only })
            .unwrap();
        assert_eq!(world.partition(1, 0).isr.len(), isr);
    }
    world.operate(OperationRequest::Undrain { node_id: NodeId(1), validate_only: false }).unwrap();
    assert_eq!(world.partition(1, 0).leader, NodeId(1));
}
