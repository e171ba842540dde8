//! Who may commit and read the offsets of a group.

use super::heartbeat::unknown_member;
use super::{ConsumerGroup, Current};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::types::TopicIdPartition;

/// What the offsets of some partitions may be committed by, once its member has been let in.
#[derive(Debug, Clone, Copy)]
pub enum Committer<'a> {
    /// Everything: an admin client, or a member at its epoch.
    Anybody,
    /// What the member has had since an epoch that is not after this one.
    Earlier(i32, &'a Current),
}

impl Committer<'_> {
    pub fn may_commit(&self, partition: TopicIdPartition) -> bool {
        match self {
            Self::Anybody => true,
            Self::Earlier(epoch, current) => {
                let held = current.assigned.get(&partition);
                held.or_else(|| current.revoking.get(&partition))
                    .is_some_and(|since| since <= epoch)
            }
        }
    }
}

impl ConsumerGroup {
    /// Admits a commit, perhaps one of a transaction. A partition that may not be committed is answered with
    /// STALE_MEMBER_EPOCH.
    pub fn check_commit(
        &self,
        member: &str,
        epoch: i32,
        is_transactional: bool,
    ) -> Result<Committer<'_>, Refusal> {
        if epoch < 0 && (self.is_empty() || (is_transactional && member.is_empty())) {
            return Ok(Committer::Anybody);
        }
        let subscription = self.members.get(member).ok_or_else(|| unknown_member(member))?;
        let is_classic = subscription.classic.is_some();
        match self.currents.get(member) {
            Some(current) if (0..current.epoch).contains(&epoch) && !is_classic => {
                Ok(Committer::Earlier(epoch, current))
            }
            _ => self.check_epoch(member, epoch, is_classic).map(|()| Committer::Anybody),
        }
    }

    /// Whether this is a member that uses the consumer protocol, and not the classic one.
    pub(in crate::coordinator::group) fn has_modern_member(&self, member: &str) -> bool {
        self.members.get(member).is_some_and(|it| it.classic.is_none())
    }

    /// Admits a fetch of offsets.
    pub fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), Refusal> {
        let Some(member) = member.filter(|member| !member.is_empty() || epoch >= 0) else {
            return Ok(());
        };
        let subscription = self.members.get(member).ok_or_else(|| unknown_member(member))?;
        self.check_epoch(member, epoch, subscription.classic.is_some())
    }

    fn check_epoch(&self, member: &str, epoch: i32, is_classic: bool) -> Result<(), Refusal> {
        let known = self.current(member).epoch;
        if epoch == known {
            return Ok(());
        }
        let message =
            format!("Member epoch {epoch} does not match the epoch of {member}, {known}.");
        let code =
            if is_classic { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch };
        Err(Refusal::new(code, message))
    }

    /// Whether a member subscribes to the topic: its offsets are neither deleted nor do they expire.
    pub fn subscribes_to(&self, topic: &str) -> bool {
        let matched = |name: &std::sync::Arc<str>| **name == *topic;
        self.topics_named.contains_key(topic)
            || self.regexes.values().any(|regex| regex.topics.iter().any(matched))
    }
}
