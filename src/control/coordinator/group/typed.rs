//! The interface that share groups and streams groups have in common in a coordinator shard. Other group protocols
//! cannot use the id of such a group until it is deleted. The one exception: an empty streams group becomes a classic
//! group when a classic member joins.

use std::sync::Arc;

use super::GroupShard;
use crate::coordinator::CoordinatorRecord;

/// The groups of one type in a shard.
pub(super) trait TypedGroups {
    /// The group type that ListGroups reports, such as `Share`. In lower case it is the protocol type.
    fn type_name(&self) -> &'static str;

    fn ids(&self) -> Box<dyn Iterator<Item = &Arc<str>> + '_>;

    /// The state in ListGroups; `None` if there is no such group of this type.
    fn state(&self, id: &str) -> Option<&'static str>;

    fn has_members(&self, id: &str) -> bool;

    /// The records that delete a group without members.
    fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord>;
}

impl GroupShard {
    fn typed(&self) -> impl Iterator<Item = &dyn TypedGroups> {
        let all: [&dyn TypedGroups; _] = [&self.share, &self.streams];
        all.into_iter()
    }

    /// The collection of share groups or of streams groups that contains `id`. `None` if neither does.
    pub(super) fn type_of(&self, id: &str) -> Option<&dyn TypedGroups> {
        self.typed().find(|groups| groups.state(id).is_some())
    }

    pub(super) fn typed_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.typed().flat_map(TypedGroups::ids)
    }
}
