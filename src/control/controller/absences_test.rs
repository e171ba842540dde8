//! Tests that the reason of a broker's absence survives snapshots and the finalisation, and decides whether its disk
//! counts as rolled back.

use super::test_support::World;
use super::{ControllerRequest, brokers};
use crate::metadata::{AbsenceReason, FORMAT_FEATURE, MetadataImage};
use crate::types::{BrokerEpoch, NodeId};

/// Broker 1 has registered again, broker 2 is fenced, and broker 3 has registered after a crash. Also returns the image
/// before these three batches.
fn world_at(level: i16) -> (World, MetadataImage) {
    let mut world = World::new(3);
    world.image.features.insert(FORMAT_FEATURE.to_owned(), level);
    world.log.clear();
    let before = world.image.clone();
    world.register(1, 1, world.epoch(1)).unwrap();
    world.fence(2);
    world.register(3, 1, BrokerEpoch::NONE).unwrap();
    (world, before)
}

#[track_caller]
fn assert_reasons_hold(image: &MetadataImage) {
    use AbsenceReason::{Fenced, Registered};
    assert_eq!(
        Vec::from_iter(image.absences.values().map(|it| it.reason)),
        [Registered, Fenced, Registered]
    );
    assert_eq!(MetadataImage::from_snapshot(&image.to_snapshot()).as_ref(), Ok(image));
    // Only a broker that has served under its registration must name it.
    let is_rolled_back = |id| {
        let mut request = super::test_support::register_request(id, 2);
        request.previous_broker_epoch = BrokerEpoch(1);
        brokers::is_rolled_back(image, image.broker(NodeId(id)).unwrap(), &request)
    };
    assert_eq!([1, 2, 3].map(is_rolled_back), [false, true, false]);
}

#[test]
fn at_level_8_the_summary_has_the_old_words_and_its_reason_outlasts_the_finalisation() {
    let (mut world, _) = world_at(8);
    assert_eq!(
        Vec::from_iter(world.image.absences.values().map(|it| &it.because)),
        ["register broker 1", "fence broker 2: test", "register broker 3, not after a clean stop"]
    );
    assert_reasons_hold(&world.image);
    world.call(ControllerRequest::FinalizeFormat { level: 9, validate_only: false }).unwrap();
    assert_reasons_hold(&world.image);
}

#[test]
fn at_level_9_the_summary_decides_nothing() {
    let (world, mut image) = world_at(9);
    for (mut batch, words) in
        world.log.into_iter().zip(["", "register broker 2", "fence broker 3: x"])
    {
        batch.causes[0].request = words.to_owned();
        image.replay(image.index + 1, &batch).unwrap();
    }
    assert_reasons_hold(&image);
}
