//! Tests the versioned messages (envelopes) between brokers, on loopback. Uses two test-only messages: a request, and a
//! push from leader to follower.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::calls::PeerCall;
use super::stream::{Push, on_push, on_reply, post};
use crate::broker::testing::{Nodes, until};
use crate::broker::{Broker, NextStep, Outbox, Partition};
use crate::codec::encode;
use crate::codec::testing::Golden;
use crate::controller::Refusal;
use crate::metadata::Durability;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::testing::{Unfinalized, schema, unreadable};
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind, WireError};
use crate::types::{NodeId, Offset, TopicIdPartition};

const LONG: Duration = Duration::from_secs(120);

/// A test request between brokers that carries an arbitrary byte. The reply is that byte and the receiving broker's id.
#[derive(Serialize, Deserialize)]
pub(super) struct AskNodeId(u8);

impl Message for AskNodeId {
    const SCHEMA: Schema = schema("AskNodeId", 60_000);
}

impl PeerCall for AskNodeId {
    type Reply = (u8, NodeId);

    async fn serve(self, broker: &Broker) -> Result<(u8, NodeId), Refusal> {
        Ok((self.0, broker.node_id()))
    }
}

/// A test message from a leader that makes a follower note its log end offset. If it holds 0, it ends the follower's
/// replication of the partition instead.
#[derive(Serialize, Deserialize)]
pub(super) struct AskLogEnd(u8);

impl Message for AskLogEnd {
    const SCHEMA: Schema = schema("AskLogEnd", 60_000);
}

impl Push for AskLogEnd {
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep> {
        if self.0 == 0 {
            return Err(NextStep::SubscribeAgain);
        }
        let report = LogEndReport(self.0, partition.log().end_offset());
        RECEIVED.lock().push((partition.id(), slot, report));
        Ok(())
    }
}

/// The token of an [`AskLogEnd`], and the log end offset of the follower that received it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct LogEndReport(u8, Offset);

impl Message for LogEndReport {
    const SCHEMA: Schema = schema("LogEndReport", 60_000);
}

/// What followers noted, each with its partition and slot (the partition's number in the replication stream). All
/// tests share the list; random topic ids keep them apart.
static RECEIVED: Mutex<Vec<(TopicIdPartition, u32, LogEndReport)>> = Mutex::new(Vec::new());

impl PeerCall for Unfinalized {
    type Reply = ();

    async fn serve(self, _: &Broker) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Two brokers with one record in one partition.
struct Pair {
    nodes: Nodes,
    leader: Arc<Partition>,
    follower: Arc<Partition>,
    follower_id: NodeId,
}

impl Pair {
    async fn start() -> Self {
        let nodes = Nodes::start(2, Durability::PageCache).await;
        let topic_id = nodes.create_topic(NodeId(1), "t", 1, 2).await;
        let id = TopicIdPartition { topic_id, partition: 0 };
        nodes.produce_surely(id, "a").await;
        let leader_id = nodes.leader(id);
        let follower_id = NodeId(3 - leader_id.0);
        let [leader, follower] =
            [leader_id, follower_id].map(|node| nodes.broker(node).partition(id).unwrap());
        until("the follower has the record", || follower.log().end_offset() == 1).await;
        Self { nodes, leader, follower, follower_id }
    }

    fn slot(&self) -> Option<u32> {
        self.leader.stream_to_follower(self.follower_id).map(|(_, slot)| slot)
    }

    fn push(&self, token: u8) {
        let (outbox, slot) = self.leader.stream_to_follower(self.follower_id).unwrap();
        post(&outbox, slot, &Sealed::new(&AskLogEnd(token))).unwrap();
    }

    async fn until_received(&self, slot: u32, report: LogEndReport) {
        let expected = (self.leader.id(), slot, report);
        until("the follower has the push", || RECEIVED.lock().contains(&expected)).await;
    }

    /// Sends the encoded request `sealed` from broker 1 to broker 2, bypassing the sender's check that the cluster's
    /// format level allows it.
    async fn call(&self, sealed: &Sealed) -> Result<(u8, NodeId), Refusal> {
        let broker = self.nodes.broker(NodeId(1));
        broker.call_peer(NodeId(2), Kind::Message, sealed, LONG).await.unwrap().0
    }
}

#[tokio::test]
async fn a_call_is_answered_also_after_unreadable_ones() {
    let pair = Pair::start().await;
    for (sealed, words) in unreadable(AskNodeId::SCHEMA) {
        let refusal = pair.call(&sealed).await.unwrap_err();
        assert!(refusal.message.contains(&words), "{refusal}");
    }
    let reply = pair.nodes.broker(NodeId(1)).ask_peer(NodeId(2), &AskNodeId(7), LONG).await;
    assert_eq!(reply.unwrap(), Ok((7, NodeId(2))));
}

#[tokio::test]
async fn pushes_cross_a_replica_stream() {
    let pair = Pair::start().await;
    let slot = pair.slot().unwrap();
    pair.push(7);
    pair.until_received(slot, LogEndReport(7, 1)).await;

    pair.push(0);
    until("the follower subscribes again", || pair.slot().is_some_and(|it| it != slot)).await;
}

#[tokio::test]
async fn an_unreadable_envelope_gets_an_error_and_the_stream_survives() {
    let pair = Pair::start().await;
    let (to_follower, slot) = pair.leader.stream_to_follower(pair.follower_id).unwrap();
    let (to_leader, _) = pair.follower.stream_to_leader().unwrap();
    let replies = Outbox::default();
    let assert_error = |words: &str| {
        let frames = replies.take_posted();
        assert_eq!((frames.len(), frames[0].kind), (1, Kind::Error));
        assert_eq!(frames[0].request_id, u64::from(slot));
        let error = frames[0].body::<WireError>().unwrap().to_string();
        assert!(error.contains(words), "{error}");
    };
    let frame = |sealed: &Sealed| Frame::new(Kind::Message, slot.into(), sealed);
    for (sealed, words) in unreadable(AskLogEnd::SCHEMA) {
        on_push(&frame(&sealed), slot, &pair.follower, &replies);
        assert_error(&words);
    }
    let [(unknown, words), ..] = unreadable(AskLogEnd::SCHEMA);
    on_reply(&frame(&unknown), slot, &pair.leader, &replies);
    assert_error(&words);

    // A new connection would have a new slot. Each record is acknowledged behind the frames that were posted before.
    post(&to_follower, slot, &unknown).unwrap();
    post(&to_leader, slot, &unknown).unwrap();
    for token in 1..=3 {
        pair.push(token);
        pair.until_received(slot, LogEndReport(token, token.into())).await;
        pair.nodes.produce_surely(pair.leader.id(), "b").await;
    }
}

#[tokio::test]
async fn a_call_is_refused_until_its_level_is_finalised() {
    let pair = Pair::start().await;
    let broker = pair.nodes.broker(NodeId(1));
    let refusals = [
        broker.ask_peer(NodeId(2), &Unfinalized, LONG).await.unwrap().unwrap_err(),
        pair.call(&Sealed::new(&Unfinalized)).await.unwrap_err(),
    ];
    for refusal in refusals {
        assert_eq!(refusal.code, ErrorCode::UnsupportedVersion);
        assert!(refusal.message.contains("needs format level 32767"), "{refusal}");
    }
}

#[test]
fn an_unsent_message_is_replaced_by_the_next_of_its_kind_and_slot() {
    let outbox = Outbox::default();
    let sealed = |token| Sealed::new(&AskLogEnd(token));
    for (slot, token) in [(1, 1), (2, 2), (1, 3)] {
        post(&outbox, slot, &sealed(token)).unwrap();
    }
    let expected =
        [Frame::new(Kind::Message, 1, &sealed(3)), Frame::new(Kind::Message, 2, &sealed(2))];
    assert_eq!(outbox.take_posted(), expected);
    assert!(outbox.take_posted().is_empty());
}

#[test]
fn the_test_kinds_match_their_golden_bytes() {
    let golden = |golden: Golden, name, sealed: Sealed| {
        golden.with_bytes(name, "test kind 60000, token 7", &encode(&sealed))
    };
    let all = golden(Golden::new("envelope-broker"), "AskNodeId", Sealed::new(&AskNodeId(7)));
    let all = golden(all, "AskLogEnd", Sealed::new(&AskLogEnd(7)));
    golden(all, "LogEndReport", Sealed::new(&LogEndReport(7, 1))).check();
}
