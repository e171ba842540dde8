//! The format level of new and upgraded clusters.

use super::*;
use crate::controller::{
    ClusterDefaults, ControllerCall, DecisionContext, Liveness, LivenessConfig,
    RegisterBrokerRequest, Turn,
};
use crate::metadata::RegisterBrokerRecord;
use crate::metadata::test_support::registration;
use crate::types::{BrokerEpoch, Uuid};

const OLD: i16 = FORMAT_LEVEL_MIN;
const NEW: i16 = FORMAT_LEVEL_MAX;

/// A controller whose quorum consists of nodes 1, 2 and 3.
#[derive(Default)]
struct Controller {
    image: MetadataImage,
    last_batch_version: u16,
}

impl Controller {
    /// A new cluster at `level`, with nodes 1, 2, ... whose binaries support levels up to those in `nodes`.
    fn founded_at(level: i16, nodes: &[i16]) -> Self {
        let mut controller = Self::default();
        assert!(controller.start(&(level..=level)));
        for (id, newest) in (1..).zip(nodes) {
            controller.register(id, *newest).unwrap();
        }
        controller
    }

    fn upgraded() -> Self {
        Self::founded_at(OLD, &[NEW; 3])
    }

    /// Applies the first batch of a controller that supports `levels`. Returns false if it needs none.
    fn start(&mut self, levels: &RangeInclusive<i16>) -> bool {
        first_batch(&self.image, levels, 1, 0).map(|batch| self.apply(&batch)).is_some()
    }

    fn apply(&mut self, batch: &MetadataBatch) {
        self.last_batch_version = batch.version;
        self.image.replay(self.image.index + 1, batch).unwrap();
    }

    /// The level, the version of the last batch and that of a snapshot.
    fn versions(&self) -> (i16, u16, u8) {
        (self.image.format_level(), self.last_batch_version, self.image.to_snapshot()[5])
    }

    fn call(&mut self, request: ControllerRequest) -> Result<(), Refusal> {
        let liveness = &Liveness::new(LivenessConfig::default());
        let defaults = &ClusterDefaults {
            partition_count: 1,
            replication_factor: None,
            cluster_id: Uuid::ZERO,
        };
        let context = DecisionContext { now_ms: 0, seed: 0, liveness, defaults };
        let mut turn = Turn::begin(&self.image, context).with_members([1, 2, 3].map(NodeId).into());
        let reply = turn.decide(&DecisionRequest::Call(ControllerCall::new("test", request)));
        if let Some(batch) = turn.finish(1) {
            self.apply(&batch);
        }
        reply.settled_at(self.image.index).map(drop)
    }

    fn register(&mut self, id: i32, newest: i16) -> Result<(), Refusal> {
        let levels = [(FORMAT_FEATURE.to_owned(), (1, newest))].into();
        let features = crate::metadata::Features { levels, ..Default::default() };
        let incarnation = self.image.index.try_into().unwrap();
        self.call(ControllerRequest::RegisterBroker(RegisterBrokerRequest {
            cluster_id: Uuid::ZERO,
            registration: RegisterBrokerRecord { features, ..registration(id, incarnation) },
            previous_broker_epoch: BrokerEpoch::NONE,
            unread_dirs: 0,
            accepts_lost_dirs: false,
            supersede: true,
        }))
    }

    fn finalize(&mut self, level: i16) -> Result<(), Refusal> {
        self.call(ControllerRequest::FinalizeFormat { level, validate_only: false })
    }
}

#[test]
fn a_new_cluster_starts_at_the_newest_level() {
    let mut controller = Controller::default();
    assert!(controller.start(&(OLD..=NEW)));
    assert_eq!(controller.versions(), (9, 9, 12));
    assert!(!controller.start(&(OLD..=NEW)));
}

#[test]
fn an_old_cluster_is_migrated_to_the_oldest_level_despite_its_registrations() {
    for level in 2..OLD {
        let mut controller = Controller::founded_at(level, &[level; 3]);
        assert!(controller.start(&(OLD..=NEW)));
        assert_eq!(controller.versions(), (8, 8, 11));
        assert_eq!(controller.register(1, level).unwrap_err().code, ErrorCode::UnsupportedVersion);
    }
}

#[test]
fn a_cluster_never_finalizes_by_itself() {
    let mut controller = Controller::founded_at(OLD, &[OLD; 3]);
    for id in [1, 2, 3, 4, 1] {
        assert!(!controller.start(&(OLD..=NEW)));
        controller.register(id, NEW).unwrap();
        assert_eq!(controller.versions(), (8, 8, 11));
    }
    controller.register(2, OLD).expect("a node can go back");
}

#[test]
fn finalizing_names_old_nodes_and_unregistered_members() {
    let mut controller = Controller::founded_at(OLD, &[NEW, OLD]);
    let Refusal { code, message, .. } = controller.finalize(NEW).unwrap_err();
    assert_eq!(code, ErrorCode::InvalidUpdateVersion);
    assert!(message.contains("node 2 supports only up to level 8"), "{message}");
    assert!(message.contains("node 3 is a quorum member but is not registered"), "{message}");
    assert!(!message.contains("node 1"), "{message}");
    assert_eq!(controller.image.format_level(), OLD);
}

#[test]
fn a_dry_run_changes_nothing() {
    let mut controller = Controller::upgraded();
    let before = controller.image.clone();
    controller.call(ControllerRequest::FinalizeFormat { level: NEW, validate_only: true }).unwrap();
    assert_eq!(controller.image, before);
}

#[test]
fn a_finalized_level_is_permanent_and_shuts_old_binaries_out() {
    let mut controller = Controller::upgraded();
    controller.finalize(NEW).unwrap();
    assert_eq!(controller.versions(), (9, 9, 12));
    let image = controller.image.clone();

    controller.finalize(NEW).expect("repeating it is harmless");
    for level in [-1, 0, 1, OLD, NEW + 1] {
        assert_eq!(controller.finalize(level).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
    }
    assert_eq!(controller.register(1, OLD).unwrap_err().code, ErrorCode::UnsupportedVersion);
    assert_eq!(controller.image, image);
}

#[test]
fn what_needs_a_newer_level_is_refused_until_it_is_finalized() {
    let mut controller = Controller::upgraded();
    let Refusal { code, message, .. } = require_level(&controller.image, NEW).unwrap_err();
    assert_eq!(code, ErrorCode::UnsupportedVersion);
    assert!(message.contains("`kontiki cluster upgrade finalize`"), "{message}");
    controller.finalize(NEW).unwrap();
    require_level(&controller.image, NEW).unwrap();
}
