//! The group configs that the leader of a share-partition applies.

use crate::broker::Broker;
use crate::coordinator::group::share::window::Limits;

#[derive(Debug, Clone, Copy)]
pub struct ShareConfig {
    pub limits: Limits,
    pub may_renew: bool,
    pub(super) committed_only: bool,
}

impl Broker {
    pub fn share_config(&self, group: &str) -> ShareConfig {
        let resolved = self.group_settings(group);
        let share = &resolved.share;
        ShareConfig {
            limits: Limits {
                lock_ms: share.lock_ms,
                deliveries_max: share.deliveries_max,
                locks_max: share.locks_max,
                has_dead_letters: !resolved.dead_letters.topic.is_empty(),
            },
            may_renew: share.may_renew,
            committed_only: share.committed_only,
        }
    }
}
