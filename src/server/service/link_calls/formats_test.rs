//! Tests the bytes of the link calls and their replies, in the newest versions and in those of format level 8.

use super::bridge_8::{AskSourceV1, DescribeLinksV2, InspectSourceV1};
use super::*;
use crate::broker::link::bridge_8::layouts::{self, Layout};
use crate::broker::link::bridge_8::{AtLevel8, Bridged, LiveReply};
use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::questions::{Answer, WriteRules};
use crate::codec::testing::{Golden, samples};
use crate::codec::{decode, encode};

#[test]
fn the_calls_and_their_replies_match_their_golden_bytes() {
    Golden::new("link-calls")
        .with::<DescribeLinks>("DescribeLinks")
        .with::<layouts::LinkStatus>("LinkStatus")
        .with::<LinkStatus>("LinkStatusV4")
        .with_bytes_of::<InspectSourceV1>("InspectSource")
        .with::<layouts::Inspection>("Inspection")
        .with::<Inspection>("InspectionV3")
        .with::<crate::metadata::reasons::NoteReason>("NoteReason")
        .with::<AwaitSync>("AwaitSync")
        .with_bytes_of::<AskSourceV1>("AskSource")
        .with::<Answer>("SourceAnswer")
        .check();
    Golden::new("mirror-topics").with::<ListMirrorTopics>("ListMirrorTopics").check();
    Golden::new("link-added-calls")
        .with::<DescribeLinksV2>("DescribeLinksV2")
        .with::<layouts::AddedStatus>("AddedStatus")
        .with_bytes_of::<InspectSource>("InspectSourceV2")
        .with_bytes_of::<AskSource>("AskSourceV2")
        .with::<super::CheckWriters>("CheckWriters")
        .with::<ReadWriteRules>("ReadWriteRules")
        .with::<WriteRules>("WriteRules")
        .with::<CheckTruncation>("CheckTruncation")
        .with::<ReleaseGroup>("ReleaseGroup")
        .with::<ExportCredentials>("ExportCredentials")
        .check();
    Golden::new("link-role-calls")
        .with_bytes_of::<AtLevel8<DescribeLinks>>("DescribeLinksV3")
        .check();
}

#[test]
fn a_reply_keeps_every_field_and_reason_through_level_8() {
    fn check<C: Bridged + ClientCall<Reply = LiveReply<C>>>() {
        for sample in samples::<C::Reply>(C::SCHEMA.name) {
            let before = encode(&sample.value);
            let sent = encode(&C::OldReply::write(sample.value));
            let received: C::OldReply = decode("reply", &sent, u64::MAX).unwrap();
            assert_eq!(encode(&received.read()), before, "{}", sample.label);
        }
    }
    check::<DescribeLinks>();
    check::<InspectSource>();
    check::<AwaitSync>();
}
