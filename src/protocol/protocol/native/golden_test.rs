//! Golden bytes of the native protocol: frame headers, error codes and message bodies.

use super::*;
use crate::codec::testing::Golden;
use crate::protocol::ErrorCode;

#[test]
fn frames_match_their_golden_bytes() {
    let mut golden = Golden::new("frames").with_bytes("Preface", "clients port", &CLIENT_PREFACE);
    for kind in (0..=u16::MAX).filter_map(Kind::from_number) {
        let head = Frame::with_payload(kind, 7, &1_u8, "xyz".into()).encode_head();
        golden =
            golden.with_bytes(&format!("{kind:?}"), "request 7, body 1, 3 bytes of payload", &head);
    }
    golden.check();
}

#[test]
fn error_codes_match_their_golden_bytes() {
    Golden::new("error-codes").with::<ErrorCode>("ErrorCode").check();
}

#[test]
fn peer_messages_match_their_golden_bytes() {
    Golden::new("peer")
        .with::<Hello>("Hello")
        .with::<HelloReply>("HelloReply")
        .with::<WireError>("WireError")
        .with::<WhoAmI>("WhoAmI")
        .with::<WhoAmIReply>("WhoAmIReply")
        .with::<FormRequest>("FormRequest")
        .with::<FormReply>("FormReply")
        .with::<JoinRequest>("JoinRequest")
        .with::<JoinReply>("JoinReply")
        .with::<WaitAppliedRequest>("WaitAppliedRequest")
        .with::<WaitAppliedReply>("WaitAppliedReply")
        .with::<ReplicaSubscribe>("ReplicaSubscribe")
        .with::<ReplicaAck>("ReplicaAck")
        .with::<ReplicaPush>("ReplicaPush")
        .with::<EnlistRequest>("EnlistRequest")
        .with::<EnlistReply>("EnlistReply")
        .with::<WriteMarkersRequest>("WriteMarkersRequest")
        .with::<WriteMarkersReply>("WriteMarkersReply")
        .check();
}

#[test]
fn sasl_messages_match_their_golden_bytes() {
    Golden::new("sasl").with::<SaslRequest>("SaslRequest").with::<SaslReply>("SaslReply").check();
}

#[test]
fn client_messages_match_their_golden_bytes() {
    Golden::new("client")
        .with::<MetadataRequest>("MetadataRequest")
        .with::<MetadataReply>("MetadataReply")
        .with::<ExplainRequest>("ExplainRequest")
        .with::<ProduceRequest>("ProduceRequest")
        .with::<ProduceReply>("ProduceReply")
        .with::<FetchRequest>("FetchRequest")
        .with::<FetchReply>("FetchReply")
        .with::<ListOffsetsRequest>("ListOffsetsRequest")
        .with::<ListOffsetsReply>("ListOffsetsReply")
        .with::<DeleteRecordsRequest>("DeleteRecordsRequest")
        .with::<DeleteRecordsReply>("DeleteRecordsReply")
        .with::<InitProducerIdRequest>("InitProducerIdRequest")
        .with::<InitProducerIdReply>("InitProducerIdReply")
        .with::<QuorumStatusRequest>("QuorumStatusRequest")
        .with::<QuorumStatus>("QuorumStatus")
        .with::<DescribeConfigsRequest>("DescribeConfigsRequest")
        .with::<ConfigView>("ConfigView")
        .with::<ImportRequest>("ImportRequest")
        .with::<ImportReply>("ImportReply")
        .with::<ReadReplicaRequest>("ReadReplicaRequest")
        .with::<ReadReplicaReply>("ReadReplicaReply")
        .with::<DescribeReplicaRequest>("DescribeReplicaRequest")
        .with::<ReplicaState>("ReplicaState")
        .with::<MetadataLogRequest>("MetadataLogRequest")
        .with::<MetadataLogPage>("MetadataLogPage")
        .check();
}
