//! Tests that a refusal's reason arrives at both format levels, and does not depend on its sentence at level 9.

use super::*;
use crate::controller::test_support::{World, creatable};
use crate::controller::{ControllerCall, ControllerRequest, DecisionRequest};
use crate::metadata::FORMAT_FEATURE;
use crate::metadata::test_support::uuid;
use crate::protocol::ErrorCode;

fn collision() -> Refusal {
    RefusalReason::NameCollision { name: "a_b".into(), existing: Some("a.b".into()) }.into()
}

/// Every kind of reply that can have a reason, with `refusal` behind other items.
fn replies(refusal: &Refusal) -> [Reply; 5] {
    let other = Refusal::new(ErrorCode::InvalidRequest, "no reason");
    let (results, index) = (vec![Ok(()), Err(other.clone()), Err(refusal.clone())], 7);
    [
        Err(refusal.clone()),
        Ok(ControllerReply::CreateTopics {
            results: vec![Err(other), Err(refusal.clone())],
            index,
        }),
        Ok(ControllerReply::CreatePartitions { results: results.clone(), index }),
        Ok(ControllerReply::AlterConfigs { results: results.clone(), index }),
        Ok(ControllerReply::Reassign { results, index }),
    ]
}

#[track_caller]
fn assert_arrives(refusal: &Refusal, form: Form) {
    for reply in replies(refusal) {
        let mut sent = reply.clone();
        let reasons = detach(&mut sent, form);
        let received = codec::decode("reply", &codec::encode(&sent), u64::MAX).unwrap();
        assert_eq!(attach(received, &reasons), Ok(reply.clone()));
        assert_eq!(read_answer(&write_answer(reply.clone(), form)), Ok(reply));
    }
}

#[test]
fn at_level_9_the_sentence_decides_nothing() {
    assert_arrives(&Refusal { message: "other words".to_owned(), ..collision() }, Form::Current);
    assert_arrives(&Refusal { reason: None, ..collision() }, Form::Current);
}

#[test]
fn at_level_8_only_the_sentence_is_sent_and_stored() {
    assert_arrives(&collision(), Form::Level8);
    let plain = replies(&Refusal { reason: None, ..collision() });
    for (mut reply, plain) in replies(&collision()).into_iter().zip(plain) {
        assert_eq!(write_answer(reply.clone(), Form::Level8), codec::encode(&plain));
        assert_eq!(detach(&mut reply, Form::Level8), [0_u8; 0]);
    }
}

#[test]
fn damaged_reasons_are_an_error() {
    assert!(attach(Err(collision()), &[1]).is_err());
    let stored = write_answer(Err(collision()), Form::Current);
    assert!(read_answer(&stored[..stored.len() - 1]).is_err());
}

#[test]
fn a_retry_gets_its_reason_across_the_finalisation() {
    let mut world = World::new(1);
    world.image.features.insert(FORMAT_FEATURE.to_owned(), 8);
    world.create("a.b", 1, &[&[1]]);
    let create = |world: &mut World, id| {
        let topics = vec![creatable("a_b", 2)];
        let request = ControllerRequest::CreateTopics { topics, validate_only: false };
        let call = ControllerCall { once: Some(uuid(id)), ..ControllerCall::new("", request) };
        let mut reply = world.run(DecisionRequest::Call(call));
        assert_eq!(refusals(&mut reply), [&mut collision()]);
        world.image.answers.len()
    };
    let has_reasons =
        |world: &World| stored_reply::<Reply>(&world.image.answers[0].1, u64::MAX).is_err();
    assert_eq!((create(&mut world, 10), has_reasons(&world)), (1, false));
    world.call(ControllerRequest::FinalizeFormat { level: 9, validate_only: false }).unwrap();
    assert_eq!((create(&mut world, 11), has_reasons(&world)), (2, true));
    assert_eq!([create(&mut world, 10), create(&mut world, 11)], [2, 2]);
}
