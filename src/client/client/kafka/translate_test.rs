//! What brokers of different ages are asked, and what their answers become.

use std::sync::Arc;

use bytes::BytesMut;

use super::*;
use crate::protocol::kafka::Wire;
use crate::types::Uuid;

const ID: TopicId = Uuid([7; 16]);

fn translator(api: wire::Api, max_version: i16) -> Translator {
    let api_keys = vec![wire::ApiVersionRange { api_key: api.key(), min_version: 0, max_version }];
    let answer = wire::ApiVersionsResponse { api_keys, ..Default::default() };
    let topics = Arc::new(Topics::default());
    topics.lock().insert(ID, "orders".to_owned());
    Translator { versions: Versions::of(&answer), topics }
}

fn fetch() -> Frame {
    let entry = FetchEntry {
        topic_id: ID,
        partition: 4,
        leader_epoch: LeaderEpoch(2),
        last_fetched_epoch: LeaderEpoch(1),
        fetch_offset: 9,
        bytes_max: 100,
    };
    let request = FetchRequest {
        wait_ms: 1,
        bytes_min: 1,
        bytes_max: 100,
        committed_only: true,
        entries: vec![entry],
    };
    Frame::new(Kind::ClientFetch, 1, &request)
}

/// A batch whose content nobody looks at, and the beginning of the next.
fn batches() -> (Vec<u8>, Vec<u8>) {
    let mut whole = vec![0; 12 + 5];
    whole[11] = 5;
    let cut = [&whole[..], &whole[..14]].concat();
    (whole, cut)
}

#[test]
fn a_fetch_is_answered_by_name_or_by_id_and_whole() {
    for version in [12, 13, 18] {
        let (asked, read) = translator(wire::Api::Fetch, version).translate(&fetch(), 3).unwrap();
        let mut asked = wire::Reader::new(BytesMut::from(&asked.bytes[..]));
        wire::RequestHeader::read(&mut asked).unwrap();
        let asked = wire::FetchRequest::read(&mut asked).unwrap();
        assert_eq!(asked.topics[0].partitions[0].last_fetched_epoch, 1);
        let (whole, cut) = batches();
        let partition = wire::FetchPartitionResponse {
            partition_index: 4,
            high_watermark: 10,
            diverging_epoch: wire::DivergingEpoch { epoch: 0, end_offset: 5 },
            aborted_transactions: Some(vec![wire::AbortedTransaction {
                producer_id: 6,
                first_offset: 8,
            }]),
            records: Records::Bytes(BytesMut::from(&cut[..])),
            ..Default::default()
        };
        let other = wire::FetchPartitionResponse { partition_index: 5, ..Default::default() };
        let topic = wire::FetchTopicResponse {
            topic: "orders".into(),
            topic_id: ID,
            partitions: vec![other, partition],
        };
        let response = wire::FetchResponse { responses: vec![topic], ..Default::default() };
        let answer = wire::encode_response::<wire::FetchRequest>(version, 3, &response).unwrap();
        let (correlation_id, (body, payload)) = read(BytesMut::from(&answer.bytes[..])).unwrap();
        let frame = Frame { kind: Kind::ClientFetch, request_id: 1, body, payload };
        let reply: FetchReply = frame.body().unwrap();
        let fetched = reply.results[0].clone().unwrap();
        assert_eq!((correlation_id, fetched.high_watermark), (3, 10), "version {version}");
        assert_eq!(fetched.aborted, [(6, 8)]);
        assert_eq!(fetched.diverging, Some((LeaderEpoch(0), 5)));
        assert_eq!((fetched.size as usize, &frame.payload[..]), (whole.len(), &whole[..]));
    }
}

#[test]
fn an_error_of_a_partition_says_who_leads() {
    let (_, read) = translator(wire::Api::Fetch, 18).translate(&fetch(), 0).unwrap();
    let partition = wire::FetchPartitionResponse {
        partition_index: 4,
        error_code: ErrorCode::NotLeaderOrFollower.code(),
        current_leader: wire::LeaderIdAndEpoch { leader_id: 3, leader_epoch: 8 },
        ..Default::default()
    };
    let topic = wire::FetchTopicResponse {
        topic_id: ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let response = wire::FetchResponse { responses: vec![topic], ..Default::default() };
    let answer = wire::encode_response::<wire::FetchRequest>(18, 0, &response).unwrap();
    let (_, (body, payload)) = read(BytesMut::from(&answer.bytes[..])).unwrap();
    let frame = Frame { kind: Kind::ClientFetch, request_id: 1, body, payload };
    let error = frame.body::<FetchReply>().unwrap().results[0].clone().unwrap_err();
    assert_eq!(error.leader, Some((NodeId(3), LeaderEpoch(8))));
    assert_eq!(error.code, ErrorCode::NotLeaderOrFollower);
    assert_eq!(error.message, "the broker refused the request");
}

#[test]
fn what_cannot_be_asked_is_refused() {
    let asked = MetadataRequest { topics: None };
    let metadata = Frame::new(Kind::ClientMetadata, 1, &asked);
    let old = translator(wire::Api::Metadata, METADATA_MIN - 1);
    assert!(old.translate(&metadata, 0).is_err());
    assert!(translator(wire::Api::Metadata, METADATA_MIN).translate(&metadata, 0).is_ok());
    assert!(translator(wire::Api::Fetch, 18).translate(&metadata, 0).is_err());
    let explain = Frame::new(Kind::ClientExplain, 1, &0_u8);
    assert!(translator(wire::Api::Fetch, 18).translate(&explain, 0).is_err());
}

#[test]
fn produce_results_follow_the_order_of_the_request() {
    for version in [9, 13] {
        let entry = |partition| ProduceEntry { topic_id: ID, partition, size: 3 };
        let request =
            ProduceRequest { acks: -1, timeout_ms: 1, entries: [1, 2, 3].map(entry).into() };
        let (asked, read) = translator(wire::Api::Produce, version).produce(request, 0).unwrap();
        assert_eq!(asked.gaps.len(), 3);
        let answer = |index: i32| wire::ProducePartitionResponse {
            index,
            base_offset: i64::from(index) * 10,
            ..Default::default()
        };
        let topic = wire::ProduceTopicResponse {
            name: "orders".into(),
            topic_id: ID,
            partition_responses: vec![answer(3), answer(1)],
        };
        let response = wire::ProduceResponse { responses: vec![topic], ..Default::default() };
        let answer = wire::encode_response::<wire::ProduceRequest>(version, 0, &response).unwrap();
        let (_, (body, payload)) = read(BytesMut::from(&answer.bytes[..])).unwrap();
        let frame = Frame { kind: Kind::ClientProduce, request_id: 1, body, payload };
        let results = frame.body::<ProduceReply>().unwrap().results;
        let offsets: Vec<_> = results.into_iter().map(|it| Some(it.ok()?.base_offset)).collect();
        assert_eq!(offsets, [Some(10), None, Some(30)], "version {version}");
    }
}
