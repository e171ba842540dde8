//! The size of a classic group, as `max.broker.member.bytes` counts it.

use super::{Caller, Classic, Member, Phase, Turn};
use crate::coordinator::group::footprint::{MEMBER_SIZE, texts_size};
use crate::protocol::kafka::{
    GroupMetadataMember, GroupMetadataValue, JoinGroupProtocol, JoinGroupRequest, SyncGroupRequest,
};
use crate::types::quota::Asker;

/// The bytes counted for each protocol of a member and each pending member id, in addition to their contents.
const ENTRY_SIZE: usize = 128;
/// The bytes by which each member's metadata and assignment may grow in a rebalance, regardless of
/// `max.broker.member.bytes`.
const SLACK: usize = 4 << 10;

/// The bytes counted for a member's protocols. The largest counts twice, because a group description copies one
/// protocol.
fn protocols_size(protocols: &[JoinGroupProtocol]) -> usize {
    let sizes = protocols.iter().map(|it| ENTRY_SIZE + it.name.len() + it.metadata.len());
    sizes.clone().sum::<usize>() + sizes.max().unwrap_or(0)
}

fn member_size(id: &str, member: &Member) -> usize {
    let (client_id, client_host) = (&*member.client_id, &*member.client_host);
    MEMBER_SIZE
        + texts_size([Some(id), Some(client_id), Some(client_host), member.instance_id.as_deref()])
        + protocols_size(&member.protocols)
        + 2 * member.assignment.len()
}

impl Classic {
    pub(in crate::coordinator::group) fn footprint(&self) -> usize {
        self.members.iter().map(|(id, member)| member_size(id, member)).sum::<usize>()
            + self.pending.keys().map(|id| ENTRY_SIZE + id.len()).sum::<usize>()
    }

    /// Estimates the memory of the group that will be loaded from the `stored` group metadata.
    pub(in crate::coordinator::group) fn stored_footprint(stored: &GroupMetadataValue) -> usize {
        let size = |it: &GroupMetadataMember| it.subscription.len() + it.assignment.len();
        stored.members.iter().map(|member| MEMBER_SIZE + 2 * size(member)).sum()
    }

    /// The bytes that a JoinGroup request adds to the group, and whether its sender is a new member. `group` is `None`
    /// if the group does not exist yet.
    pub(in crate::coordinator::group) fn join_growth(
        group: Option<&Self>,
        request: &JoinGroupRequest,
        caller: &Caller,
    ) -> (usize, Asker) {
        let instance_id = request.group_instance_id.as_deref();
        let known = group.and_then(|group| {
            let owner = instance_id.and_then(|it| group.static_members.get(it));
            group.members.get(owner.map_or(&*request.member_id, |id| &**id))
        });
        let size = protocols_size(&request.protocols);
        match known {
            Some(member) => {
                (size.saturating_sub(protocols_size(&member.protocols) + SLACK), Asker::Admitted)
            }
            None => {
                let texts = texts_size([Some(&*caller.client_id), instance_id]);
                (MEMBER_SIZE + texts + size, Asker::Newcomer)
            }
        }
    }

    /// The bytes that the assignments in the group leader's SyncGroup request add to the group.
    pub(in crate::coordinator::group) fn sync_growth(&self, request: &SyncGroupRequest) -> usize {
        if self.phase != Phase::Completing || !self.is_leader(&request.member_id) {
            return 0;
        }
        let before: usize = self.members.values().map(|it| it.assignment.len() + SLACK).sum();
        let after: usize = request.assignments.iter().map(|it| it.assignment.len()).sum();
        2 * after.saturating_sub(before)
    }

    /// Removes the pending id of a new member that was refused after it got that id, so that the rebalance does not
    /// wait for it.
    pub(in crate::coordinator::group) fn withdraw(&mut self, id: &str, turn: &mut Turn<'_>) {
        if self.pending.remove(id).is_some() {
            self.rebalance_without(turn);
        }
    }
}
