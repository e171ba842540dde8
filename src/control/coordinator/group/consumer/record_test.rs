//! Records against the bytes that Kafka 4.4 writes for the same facts.

use std::sync::Arc;

use super::super::ConsumerGroup;
use super::*;
use crate::coordinator::RecordView;
use crate::types::{TopicIdPartition, Uuid};

fn partition(partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: Uuid([1; 16]), partition }
}

fn facts() -> Vec<(ConsumerRecord, &'static str, &'static str)> {
    let member = Subscription {
        client_id: "c".into(),
        client_host: "/h".into(),
        rebalance_timeout_ms: 9,
        ..Default::default()
    };
    let classic = Subscription {
        instance_id: Some("i".into()),
        topics: ["t".into()].into(),
        regex: Some("r".into()),
        assignor: Some("range".into()),
        classic: Some(ClassicMember {
            session_timeout_ms: 8,
            protocols: vec![("p".into(), bytes::Bytes::from_static(&[1, 2]))],
        }),
        ..member.clone()
    };
    let current = Current {
        epoch: 5,
        previous_epoch: 4,
        state: MemberState::UnrevokedPartitions,
        assigned: [(partition(1), 3), (partition(2), 4)].into(),
        revoking: [(partition(3), 5)].into(),
    };
    let regex = ResolvedRegex { topics: vec!["ra".into(), "rb".into()], version: 12, time_ms: 13 };
    let target = [partition(1), partition(2)].into();
    vec![
        (
            ConsumerRecord::Epoch(Some(GroupEpoch { epoch: 5, metadata_hash: 7 })),
            "0003000167",
            "0000000000050100080000000000000007",
        ),
        (
            ConsumerRecord::Member("m".into(), Some(Arc::new(classic))),
            "000500016700016d",
            "00000269000263032f680202740272000000090672616e676501000d01000000080202700301020000",
        ),
        (
            ConsumerRecord::Member("m".into(), Some(Arc::new(member))),
            "000500016700016d",
            "000000000263032f680100000000090000",
        ),
        (
            ConsumerRecord::TargetEpoch(Some((5, 11))),
            "0006000167",
            "000000000005010008000000000000000b",
        ),
        (
            ConsumerRecord::Target("m".into(), Some(Arc::new(target))),
            "000700016700016d",
            "000002010101010101010101010101010101010300000001000000020000",
        ),
        (
            ConsumerRecord::Current("m".into(), Some(Arc::new(current))),
            "000800016700016d",
            "000000000005000000040102010101010101010101010101010101010300000001000000020100090300\
             0000030000000402010101010101010101010101010101010200000003010005020000000500",
        ),
        (
            ConsumerRecord::Regex("r.*".into(), Some(Arc::new(regex))),
            "00100001670003722e2a",
            "000003037261037262000000000000000c000000000000000d00",
        ),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn records_are_kafkas() {
    for (fact, key, value) in facts() {
        let record = fact.encode("g");
        let written = record.value.as_deref().expect("not a tombstone");
        assert_eq!((hex(&record.key), hex(written)), (key.to_owned(), value.to_owned()));
        assert_eq!(ConsumerRecord::decode(&record.view(None)), Ok(("g".into(), fact)));
    }
}

#[test]
fn tombstones_and_other_kinds_are_told_apart() {
    for (fact, ..) in facts() {
        let key = &*fact.encode("g").key;
        let gone = RecordView { key, value: None, transaction: None };
        let (_, read) = ConsumerRecord::decode(&gone).expect("well formed");
        assert_eq!(read.encode("g").value, None);
        let (version, rest) = key.split_first_chunk().expect("a version");
        assert!(ConsumerRecord::has_key_version(i16::from_be_bytes(*version)));
        let short = RecordView { key: &key[..key.len() - 1], value: None, transaction: None };
        assert!(ConsumerRecord::decode(&short).is_err(), "{rest:?}");
    }
    for other in [0, 1, 2, 9, 15, 17] {
        assert!(!ConsumerRecord::has_key_version(other));
    }
}

/// What a fact is about does not depend on the order in which compaction leaves facts, members last included.
#[test]
fn facts_may_come_in_any_order() {
    let facts: Vec<ConsumerRecord> = facts().into_iter().map(|(fact, ..)| fact).skip(2).collect();
    let mut forward = ConsumerGroup::default();
    let mut backward = ConsumerGroup::default();
    facts.iter().for_each(|fact| forward.replay(fact.clone()));
    facts.iter().rev().for_each(|fact| backward.replay(fact.clone()));
    assert_eq!(forward, backward);
    // Lone tombstones are no news.
    let before = forward.clone();
    for kind in ["x", "y"] {
        forward.replay(ConsumerRecord::Member(kind.into(), None));
        forward.replay(ConsumerRecord::Current(kind.into(), None));
        forward.replay(ConsumerRecord::Target(kind.into(), None));
        forward.replay(ConsumerRecord::Regex(kind.into(), None));
    }
    assert_eq!(forward, before);
}
