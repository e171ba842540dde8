//! Tests the permissions, errors and audit events of the versioned native-protocol calls (enveloped calls) and the
//! controller requests that a client sends.

use serde_json::{Value, json};

use super::*;
use crate::codec::encode;
use crate::codec::testing::Golden;
use crate::controller::envelope::Request as _;
use crate::controller::envelope::testing::PutNote;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::metadata::envelope::testing::Note;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::testing::{Unfinalized, unreadable};
use crate::protocol::envelope::{Message, Sealed};
use crate::protocol::native::{Frame, Kind, Purpose};
use crate::security::audit::{Audit, Destination, FileSettings};
use crate::service::AclOperation::{Alter, Describe};
use crate::service::envelope::testing::CountPartitions;

type Counted = Result<Option<usize>, Refusal>;
type Decided = Result<ControllerReply, Refusal>;

fn count() -> Sealed {
    Sealed::new(&CountPartitions("t".to_owned()))
}

async fn start() -> Fixture {
    let fixture = Fixture::start().await;
    fixture.topic("t").await;
    fixture
}

async fn submit(fixture: &Fixture, request: ControllerRequest) -> Decided {
    fixture.native(Kind::Controller, ControllerCall::new("", request), &[]).await.unwrap()
}

#[tokio::test]
async fn a_call_needs_its_permission() {
    let fixture = start().await;
    fixture.grant(&[(Describe, CLUSTER)]);
    let denied: Counted = fixture.native(Kind::Message, count(), &[]).await.unwrap();
    assert_eq!(denied.unwrap_err().code, ErrorCode::TopicAuthorizationFailed);
    fixture.grant(&[(Describe, TOPIC)]);
    assert_eq!(fixture.native::<Counted>(Kind::Message, count(), &[]).await.unwrap(), Ok(Some(1)));
}

#[tokio::test]
async fn a_controller_request_needs_its_permission() {
    let fixture = start().await;
    let put = |id| submit(&fixture, PutNote::new(id, "a").to_request());
    fixture.grant(&[(Describe, CLUSTER)]);
    assert_eq!(put(1).await.unwrap_err().code, ErrorCode::ClusterAuthorizationFailed);
    fixture.grant(&[(Alter, CLUSTER)]);
    assert!(put(0).await.unwrap_err().message.starts_with("only nodes"));
    assert!(fixture.broker().image().rows::<Note>().is_empty());
    assert_eq!(PutNote::read_reply(&put(1).await.unwrap()), Ok(None));
    let note = fixture.broker().image().rows::<Note>().get(&1);
    assert_eq!(note, Some(Note::new("a", Some("User:ANONYMOUS"))));
}

#[tokio::test]
async fn both_are_refused_before_their_level_is_finalised() {
    let fixture = start().await;
    let counted: Counted =
        fixture.native(Kind::Message, Sealed::new(&Unfinalized), &[]).await.unwrap();
    let decided = submit(&fixture, Unfinalized.to_request()).await;
    for refusal in [counted.unwrap_err(), decided.unwrap_err()] {
        assert!(refusal.message.contains("needs format level 32767"), "{refusal}");
    }
}

#[tokio::test]
async fn the_connection_survives_unreadable_envelopes() {
    let fixture = start().await;
    let opened = fixture.peers.open_stream(&fixture.address, Purpose::Client).await;
    let (mut reader, mut writer, _) = opened.unwrap();
    let mut ask = async |frame: Frame| {
        writer.write_frame(&frame).await.unwrap();
        tokio::time::timeout(DEADLINE, reader.read_frame()).await.unwrap().unwrap().unwrap()
    };
    for (sealed, words) in unreadable(CountPartitions::SCHEMA) {
        let reply = ask(Frame::new(Kind::Message, 1, &sealed)).await;
        let refusal = reply.body::<Counted>().unwrap().unwrap_err();
        assert!(refusal.message.contains(&words), "{refusal}");
    }
    for (sealed, words) in unreadable(PutNote::SCHEMA) {
        let call = ControllerCall::new("", ControllerRequest::Numbered(sealed.clone().into()));
        let reply = ask(Frame::new(Kind::Controller, 2, &call)).await;
        let refusal = reply.body::<Decided>().unwrap().unwrap_err();
        assert!(refusal.message.contains(&words), "{refusal}");
    }
    let reply = ask(Frame::new(Kind::Message, 3, &count())).await;
    assert_eq!(reply.body::<Counted>().unwrap(), Ok(Some(1)));
}

#[tokio::test]
async fn a_change_is_audited_and_a_dry_run_is_not() {
    let fixture = start().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = FileSettings { path: file.path().into(), size_max: None, rotated_max: 1 };
    let audit = Audit::start(NodeId(1), Destination::File(settings)).unwrap();
    let policy = Policy { audit: audit.clone(), ..Policy::default() };
    let service = BrokerService::new(fixture.nodes.broker(NodeId(1)).clone(), policy);
    let dry_run = PutNote { validate_only: true, ..PutNote::new(1, "a") };
    let context = RequestContext::for_test();
    for (put, is_ok) in
        [(dry_run, true), (PutNote::new(2, "a"), true), (PutNote::new(3, ""), false)]
    {
        assert_eq!(service.submit(&context, put.to_request(), DEADLINE).await.is_ok(), is_ok);
    }
    audit.flush();
    let text = std::fs::read_to_string(file.path()).unwrap();
    let events = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let found: Value = events
        .map(|it| json!([it["operation"], it["details"]["request"], it["outcome"]]))
        .collect();
    // A refused change has no details.
    assert_eq!(found, json!([["PutNote", "put note 2", "success"], ["PutNote", null, "failure"]]));
}

#[test]
fn a_call_matches_its_golden_bytes() {
    let description = "test kind 60000, topic t";
    Golden::new("envelope-client")
        .with_bytes("CountPartitions", description, &encode(&count()))
        .check();
}
