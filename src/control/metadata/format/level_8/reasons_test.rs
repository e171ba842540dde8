//! Each reason has the sentence that 0.4.0 writes and reads, and comes back from it.

use super::reasons::{denial_in, refusal_as_error, refusal_reason};
use crate::metadata::reasons::{NoteReason, Repair, ReplicaFault};
use crate::protocol::native::WireError;
use crate::protocol::{Breach, ErrorCode, Refusal, RefusalReason};
use crate::types::{NodeId, TopicPartition};

const NODE: NodeId = NodeId(12);

#[test]
fn refusals() {
    use ErrorCode::{InvalidTopicException, PolicyViolation};
    let stops = |partitions, lagging| RefusalReason::DrainStopsWrites {
        node_id: NODE,
        partitions,
        lagging,
    };
    let breach = |it: &str| Breach { problem: format!("topic {it}, x; y"), easing: it.to_owned() };
    let cases = [
        (
            RefusalReason::NameCollision { name: "a_b".into(), existing: Some("a.b".into()) },
            InvalidTopicException,
            "a_b collides with existing topic a.b: metrics show '.' as '_'",
        ),
        (
            RefusalReason::LastInSyncReplica {
                node_id: NODE,
                partition: TopicPartition::parse("a-1-2"),
            },
            PolicyViolation,
            "node 12 is the only in-sync replica of a-1-2, which would have no leader; wait for another replica, \
             add one, or force the drain",
        ),
        (
            stops(1, None),
            PolicyViolation,
            "draining broker 12 would stop writes to 1 partition by leaving fewer than min.insync.replicas in sync; \
             raise their replication factor, or force the drain",
        ),
        (
            stops(7, Some(vec![NodeId(1), NodeId(3)])),
            PolicyViolation,
            "draining broker 12 would stop writes to 7 partitions by leaving fewer than min.insync.replicas in sync; \
             wait until broker 1,3 is undrained, running and in sync, or force the drain",
        ),
        (
            stops(2, Some(Vec::new())),
            PolicyViolation,
            "draining broker 12 would stop writes to 2 partitions by leaving fewer than min.insync.replicas in sync; \
             wait until broker - is undrained, running and in sync, or force the drain",
        ),
        (
            RefusalReason::OverLimits(vec![breach("a"), breach("b")]),
            PolicyViolation,
            "topic a, x; y, or have an administrator run `a`. Also, topic b, x; y, or have an administrator run `b`",
        ),
    ];
    for (reason, code, text) in cases {
        let refusal = Refusal::new(code, text);
        assert_eq!(
            crate::codec::encode(&Refusal::from(reason.clone())),
            crate::codec::encode(&(code, text))
        );
        assert_eq!(refusal_reason(&refusal), Some(reason));
        assert_eq!(refusal_reason(&Refusal::new(code, format!("{text}; see x-0"))), None);
        assert_eq!(refusal_reason(&Refusal::new(ErrorCode::InvalidRequest, text)), None);
    }
}

#[test]
fn replica_faults() {
    use ReplicaFault::{Damaged, NotCreated};
    for (fault, text) in [
        (NotCreated { cause: "a: b".to_owned() }, "its log cannot be created: a: b"),
        (Damaged(Repair::IsLeader), "its log is damaged"),
        (Damaged(Repair::NoLeader), "its log is damaged, and no leader can repair it"),
        (Damaged(Repair::FromLeader), "its log is damaged, and waits for repair from the leader"),
    ] {
        assert_eq!(fault.to_string(), text);
        assert_eq!(ReplicaFault::of(text), Some(fault));
    }
    assert_eq!(ReplicaFault::of("out of sync: may lack acknowledged records"), None);
}

#[test]
fn notes() {
    for (reason, text) in [
        (
            NoteReason::NotMirrored { cause: "the link is paused".to_owned() },
            "it is selected and has no mirror: the link is paused",
        ),
        (
            NoteReason::HasMembers,
            "it still has members at the source; what they commit after a cut-over is not copied",
        ),
        (
            NoteReason::FencesNotCopied(2),
            "not copied: 2 ACLs denying all users to write, which would stop producers after the cut-over",
        ),
    ] {
        assert_eq!(reason.to_string(), text);
        assert_eq!(NoteReason::of(text), reason);
    }
    let other = "not copied: 2 ACLs on the cluster";
    assert_eq!(NoteReason::of(other), NoteReason::Other(other.to_owned()));
}

#[test]
fn denials() {
    let denial = Refusal::new(ErrorCode::TopicAuthorizationFailed, "authorization failed: x");
    let sent = WireError::Failed("TopicAuthorizationFailed: authorization failed: x".to_owned());
    assert_eq!(refusal_as_error(&denial), sent);
    assert_eq!(denial_in(&sent), Some(denial.clone()));
    let quoting = Refusal::new(ErrorCode::InvalidRequest, denial.to_string());
    assert_eq!(denial_in(&refusal_as_error(&quoting)), None);
}
