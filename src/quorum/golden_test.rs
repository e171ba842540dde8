//! Golden bytes of the Raft log, the snapshot file, the identity file and Raft's RPCs.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{Membership, raft as rpc};

use super::network::{Addressed, Ballot, SnapshotChunk};
use super::raft::{Entry, LogId, Member, SnapshotMeta, StoredMembership, TypeConfig, Vote};
use super::store::{directory, log_store, snapshot_store};
use super::wire::{self, Freeze, Frozen};
use crate::codec::testing::{Golden, samples};
use crate::codec::{decode, encode};
use crate::types::NodeId;

/// Builds snapshot metadata with a joint configuration and a learner. Generated memberships would be invalid:
/// their voters are not members.
fn snapshot_meta() -> SnapshotMeta {
    let member = |id: u8| {
        let peer = format!("host-{id}:9192").parse().unwrap();
        (u64::from(id), Member { node_id: NodeId(id.into()), peer })
    };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2])];
    let membership = Membership::new(voters, BTreeMap::from([1, 2, 3].map(member))).unwrap();
    SnapshotMeta {
        last_log_id: Some(LogId::new_term_index(5, 7)),
        last_membership: StoredMembership::new(Some(LogId::new_term_index(4, 6)), membership),
    }
}

#[test]
fn raft_types_match_their_golden_bytes() {
    let file = snapshot_store::Stored { meta: snapshot_meta(), image: vec![9] };
    let chunk = SnapshotChunk { vote: Vote::new(5, 1), meta: snapshot_meta(), offset: 8, size: 9 };
    Golden::new("quorum")
        .with::<directory::Stored>("Identity")
        .with::<log_store::Chunk>("Chunk")
        .with::<wire::SnapshotMeta>("SnapshotMeta")
        .with::<Addressed<wire::AppendRequest>>("AppendRequest")
        .with::<wire::AppendResponse>("AppendResponse")
        .with::<Addressed<Ballot>>("Ballot")
        .with::<wire::VoteResponse>("VoteResponse")
        .with::<Addressed<wire::TransferRequest>>("TransferRequest")
        .with::<Result<(), wire::TransferRefusal>>("TransferResponse")
        .with::<Frozen<Option<rpc::SnapshotResponse<TypeConfig>>>>("SnapshotResponse")
        .with_bytes("SnapshotFile", "Stored{meta image}", &encode(&file))
        .with_bytes("SnapshotChunk", "SnapshotChunk{vote meta offset size}", &encode(&chunk))
        .check();
}

/// Format level 1 was written with the serde layout of openraft 0.10.0-alpha.37. When a later openraft changes that
/// layout, drop the comparison with it and keep the golden bytes.
#[test]
fn conversions_keep_every_field_in_place() {
    fn check<T: Freeze + serde::Serialize>() {
        for sample in samples::<T::Wire>("sample") {
            let bytes = encode(&sample.value);
            match T::thaw(sample.value) {
                Ok(value) => {
                    assert_eq!(encode(&value.freeze()), bytes, "{}", sample.text);
                    assert_eq!(encode(&value), bytes, "{}", sample.text);
                }
                Err(reason) => assert!(reason.starts_with("invalid membership"), "{reason}"),
            }
        }
    }
    check::<Entry>();
    check::<rpc::AppendEntriesRequest<TypeConfig>>();
    check::<rpc::VoteResponse<TypeConfig>>();
    check::<rpc::SnapshotResponse<TypeConfig>>();
    check::<rpc::TransferLeaderRequest<TypeConfig>>();
    check::<rpc::TransferLeaderResponse<TypeConfig>>();
    for meta in [snapshot_meta(), SnapshotMeta::default()] {
        let bytes = encode(&meta.freeze());
        assert_eq!(bytes, encode(&meta));
        assert_eq!(decode::<Frozen<SnapshotMeta>>("meta", &bytes, 1000).unwrap().0, meta);
    }
}

#[test]
fn an_append_result_is_rebuilt_from_its_request() {
    let (previous, last) = (LogId::new_term_index(1, 4), LogId::new_term_index(2, 6));
    let conflict = rpc::AppendError::Conflict { log_id: previous, hint: None };
    for result in
        [Ok(Some(last)), Err(conflict), Err(rpc::AppendError::HigherVote(Vote::new(3, 9)))]
    {
        let sent = wire::AppendResponse::from(&result);
        assert_eq!(sent.thaw(Some(previous), Some(last)), Ok(result));
    }
    assert!(wire::AppendResponse::Conflict.thaw(None, Some(last)).is_err());
}

#[test]
fn a_delayed_transfer_does_not_override_the_lease_of_a_later_leader() {
    let (first, later) = (Vote::new_committed(4, 1), Vote::new_committed(5, 3));
    let plain = rpc::VoteRequest::new(Vote::new(5, 2), Some(LogId::new_term_index(4, 7)));
    let transfer = rpc::VoteRequest { leadership_transfer_from: Some(first), ..plain.clone() };
    let received = |request, own_vote| wire::VoteRequest::from(request).thaw(own_vote).unwrap();
    assert_eq!(received(&transfer, first), transfer);
    assert_eq!(received(&transfer, later), plain);
    assert_eq!(received(&plain, first), plain);
}
