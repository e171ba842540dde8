//! The format level of new and upgraded clusters.

use super::*;
use crate::codec::testing::{recorded, samples};
use crate::controller::{
    ClusterDefaults, ControllerCall, DecisionContext, Liveness, LivenessConfig,
    RegisterBrokerRequest, Turn,
};
use crate::metadata::MetadataBatch;
use crate::metadata::test_support::registration;
use crate::types::{BrokerEpoch, Uuid};

const OLD: i16 = 1;
const NEW: i16 = 2;

/// A controller whose quorum consists of nodes 1, 2 and 3.
#[derive(Default)]
struct Controller {
    image: MetadataImage,
    last_batch_version: u16,
}

impl Controller {
    /// Creates a controller and registers nodes 1, 2, ..., whose binaries support cluster format versions up to
    /// `levels`.
    fn founded_by(levels: &[i16]) -> Self {
        let mut controller = Self::default();
        for (id, level) in (1..).zip(levels) {
            assert_eq!(controller.image.format_level(), 1);
            controller.register(id, *level).unwrap();
        }
        controller
    }

    fn upgraded() -> Self {
        let mut controller = Self::founded_by(&[OLD; 3]);
        (1..=3).for_each(|id| controller.register(id, NEW).unwrap());
        controller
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
            self.last_batch_version = batch.version;
            self.image.replay(self.image.index + 1, &batch).unwrap();
        }
        reply.settled_at(self.image.index).map(drop)
    }

    fn register(&mut self, id: i32, newest: i16) -> Result<(), Refusal> {
        let features = [(FORMAT_FEATURE.to_owned(), (1, newest))].into();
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
    assert_eq!(Controller::founded_by(&[NEW; 3]).image.format_level(), 2);
}

#[test]
fn a_cluster_with_an_old_founder_never_finalizes_by_itself() {
    for founders in [[OLD; 3], [OLD, NEW, NEW], [NEW, OLD, NEW], [NEW, NEW, OLD]] {
        let mut controller = Controller::founded_by(&founders);
        for id in [1, 2, 3, 4, 1] {
            controller.register(id, NEW).unwrap();
            assert_eq!((controller.image.format_level(), controller.last_batch_version), (1, 1));
        }
        controller.register(2, OLD).expect("a node can go back");
    }
}

#[test]
fn a_formation_that_an_old_controller_completed_stays_at_level_1() {
    let mut controller = Controller::founded_by(&[NEW, NEW, OLD]);
    controller.image.features.insert(FORMAT_FEATURE.to_owned(), FORMING);
    for id in [3, 1, 2] {
        controller.register(id, NEW).unwrap();
        assert_eq!(controller.image.format_level(), 1);
    }
}

#[test]
fn finalizing_names_old_nodes_and_unregistered_members() {
    let mut controller = Controller::founded_by(&[NEW, OLD]);
    let Refusal { code, message } = controller.finalize(2).unwrap_err();
    assert_eq!(code, ErrorCode::InvalidUpdateVersion);
    assert!(message.contains("node 2 supports only up to level 1"), "{message}");
    assert!(message.contains("node 3 is a quorum member but is not registered"), "{message}");
    assert!(!message.contains("node 1"), "{message}");
    assert_eq!(controller.image.format_level(), 1);
}

#[test]
fn a_dry_run_changes_nothing() {
    let mut controller = Controller::upgraded();
    let before = controller.image.clone();
    controller.call(ControllerRequest::FinalizeFormat { level: 2, validate_only: true }).unwrap();
    assert_eq!(controller.image, before);
}

#[test]
fn a_finalized_level_is_permanent_and_shuts_old_binaries_out() {
    let mut controller = Controller::upgraded();
    assert_eq!(controller.image.to_snapshot()[4..6], [0, 4]);
    controller.finalize(2).unwrap();
    let image = controller.image.clone();
    assert_eq!((image.format_level(), controller.last_batch_version), (2, 2));
    assert_eq!(image.to_snapshot()[4..6], [0, 5]);

    controller.finalize(2).expect("repeating it is harmless");
    for level in [-1, 0, 1, 3] {
        assert_eq!(controller.finalize(level).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
    }
    assert_eq!(controller.register(1, OLD).unwrap_err().code, ErrorCode::UnsupportedVersion);
    assert_eq!(controller.image, image);
}

#[test]
fn requests_and_records_that_level_1_lacks_are_gated() {
    let level_1 = recorded("level-1", "controller");
    for sample in samples::<ControllerCall>("ControllerCall") {
        let request = sample.value.request;
        let is_allowed = level_1.contains_key(&sample.label)
            || matches!(request, ControllerRequest::FinalizeFormat { .. });
        assert_eq!(request.format_level() == 1, is_allowed, "{}", sample.label);
        if !is_allowed {
            let refusal = Controller::upgraded().call(request).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::UnsupportedVersion, "{}", sample.label);
        }
    }
    let level_1 = recorded("level-1", "metadata");
    for sample in samples::<MetadataBatch>("MetadataBatch") {
        let is_allowed =
            require_level(&MetadataImage::default(), sample.value.records[0].format_level())
                .is_ok();
        assert_eq!(is_allowed, level_1.contains_key(&sample.label), "{}", sample.label);
    }
}
