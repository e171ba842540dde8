//! Tests of enveloped requests, which send a test-only request through the controller.

use super::testing::PutNote;
use super::*;
use crate::controller::test_support::World;
use crate::controller::{ControllerCall, DecisionRequest};
use crate::metadata::envelope::testing::Note;
use crate::metadata::test_support::uuid;
use crate::protocol::envelope::testing::{Unfinalized, unreadable};

fn put(world: &mut World, request: &PutNote) -> Result<Option<String>, Refusal> {
    PutNote::read_reply(&world.call(request.to_request())?)
}

#[test]
fn a_request_writes_its_row_and_gets_its_reply() {
    let mut world = World::new(1);
    assert_eq!(put(&mut world, &PutNote::new(1, "a")), Ok(None));
    let reply = world.call(PutNote::new(1, "b").to_request()).unwrap();
    assert_eq!(PutNote::read_reply(&reply), Ok(Some("a".to_owned())));
    let settled = world.image.index;
    assert!(matches!(reply, ControllerReply::Numbered { index, .. } if index == settled));
    assert_eq!(world.image.rows::<Note>().get(&1), Some(Note::new("b", Some("test"))));
    assert_eq!(world.log.last().unwrap().causes[0].request, "put note 1");
    assert!(PutNote::read_reply(&ControllerReply::Done).is_err());
}

#[test]
fn a_dry_run_and_a_refused_request_write_nothing() {
    let mut world = World::new(1);
    let before = world.image.clone();
    let dry_run = PutNote { validate_only: true, ..PutNote::new(1, "a") };
    assert!(dry_run.to_request().is_validate_only() && !dry_run.to_request().must_happen_once());
    assert_eq!(put(&mut world, &dry_run), Ok(None));
    assert_eq!(put(&mut world, &PutNote::new(1, "")).unwrap_err().message, "a note needs a text");
    assert_eq!(world.image, before);
}

#[test]
fn a_repeated_change_gets_its_first_reply() {
    let mut world = World::new(1);
    let request = PutNote::new(1, "a").to_request();
    assert!(request.must_happen_once());
    let call = ControllerCall { once: Some(uuid(1)), ..ControllerCall::new("test", request) };
    world.run(DecisionRequest::Call(call.clone())).unwrap();
    put(&mut world, &PutNote::new(1, "b")).unwrap();
    let repeated = world.run(DecisionRequest::Call(call)).unwrap();
    assert_eq!(PutNote::read_reply(&repeated), Ok(None));
    assert_eq!(world.image.rows::<Note>().get(&1).unwrap().text, "b");
}

#[test]
fn a_request_needs_its_format_level() {
    let refusal = World::new(1).call(Unfinalized.to_request()).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::UnsupportedVersion);
    assert!(refusal.message.contains("needs format level 32767"), "{refusal}");
}

#[test]
fn an_unreadable_request_is_refused() {
    use ErrorCode::{InvalidRequest, UnsupportedVersion};
    let mut world = World::new(1);
    let codes = [UnsupportedVersion, UnsupportedVersion, InvalidRequest];
    for ((sealed, words), code) in unreadable(PutNote::SCHEMA).into_iter().zip(codes) {
        let refusal = world.call(ControllerRequest::Numbered(sealed.into())).unwrap_err();
        assert!(refusal.code == code && refusal.message.contains(&words), "{refusal}");
    }
}
