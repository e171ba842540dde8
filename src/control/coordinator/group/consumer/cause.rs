//! Derives why a consumer group has a new epoch from the group before and after a decision.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use super::{ConsumerGroup, Timer};
use crate::coordinator::group::rebalance::{Cause, Culprit, Rebalance};

impl ConsumerGroup {
    /// The rebalance that leads from this state of the group to `after`. `None` if the group epoch is unchanged.
    /// `expired` lists the member timeouts that caused the change.
    pub(in crate::coordinator::group) fn rebalance_to(
        &self,
        after: &Self,
        expired: &[(Arc<str>, Timer)],
    ) -> Option<Rebalance> {
        if after.epoch.epoch <= self.epoch.epoch {
            return None;
        }
        let departure = |id: &Arc<str>| match expired.iter().find(|(member, _)| member == id) {
            None => Cause::MemberLeft,
            Some((_, Timer::Session)) => Cause::SessionTimeout,
            Some(_) => Cause::RebalanceTimeout,
        };
        let mut changes = self.members.diff(&after.members).filter_map(|change| match change {
            DiffItem::Add(id, member) => Some((Cause::MemberJoined, id, member)),
            DiffItem::Remove(id, member) => {
                // A static member that returns under a new id has joined, not left.
                let instance = member.instance_id.as_ref();
                let is_replaced = instance.is_some_and(|it| after.instances.contains_key(it));
                (!is_replaced).then(|| (departure(id), id, member))
            }
            DiffItem::Update { new: (id, member), .. } => {
                Some((Cause::SubscriptionChanged, id, member))
            }
        });
        let first = changes.next();
        Some(Rebalance {
            cause: first.map_or(Cause::TopicsChanged, |(cause, ..)| cause),
            protocol: "consumer",
            generation: self.epoch.epoch,
            member: first.map(|(_, id, it)| Culprit::new(id, &it.client_id, &it.client_host)),
            client_reason: None,
        })
    }
}
