//! Tests that controller calls keep the bytes of format level 8, and mean the same in both forms.

use super::*;
use crate::codec::encode;
use crate::codec::testing::Golden;
use crate::controller::envelope::Request;
use crate::controller::envelope::testing::PutNote;
use crate::controller::test_support::World;
use crate::controller::{ConfigChange, ConfigOperation};

fn subscribe() -> ControllerRequest {
    let operations = vec![("interval.ms".to_owned(), ConfigOperation::Set("500".to_owned()))];
    let resource = ConfigResource::ClientMetrics("all".into());
    let changes = vec![ConfigChange { resource, operations }];
    ControllerRequest::AlterConfigs { changes, validate_only: false }
}

#[test]
fn a_call_gets_the_same_reply_in_both_forms() {
    for request in [PutNote::new(1, "a").to_request(), ReadBarrier.to_request(), subscribe()] {
        let call = ControllerCall::new("", request);
        let [old, new] = [Form::Level8, Form::Current].map(|form| {
            let (mut world, sent) = (World::new(1), write_call(&call, form));
            assert_eq!(*sent == call, form == Form::Current, "{call:?}");
            let (received, form) = read_call(sent.into_owned());
            let reply = write_reply(world.call(received.request), form);
            (read_reply(&call.request, reply).unwrap(), world.image.configs)
        });
        assert_eq!(old, new);
    }
}

#[test]
fn both_forms_match_their_golden_bytes() {
    let call = ControllerCall::new("", PutNote::new(1, "a").to_request());
    let reply = Sealed::under(PutNote::SCHEMA, &None::<String>);
    let reply = ControllerReply::Numbered { reply, index: 7 };
    let carried = write_reply(Ok(reply.clone()), Form::Level8).unwrap();
    let carrier = &write_call(&call, Form::Level8).request;
    let (asked, answered) = ("test request PutNote, id 1, text a", "its reply None, at index 7");
    Golden::new("envelope-controller")
        .with_bytes("Request", asked, &encode(carrier))
        .with_bytes("Reply", answered, &encode(&carried))
        .with_bytes("Request/9", asked, &encode(&call.request))
        .with_bytes("Reply/9", answered, &encode(&reply))
        .with::<ReadBarrier>("ReadBarrier")
        .check();
}
