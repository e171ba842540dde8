//! The options and state of a cluster link that are stored in separate rows, because the layout of the `Link` row
//! cannot change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{Link, LinkOptions, RoleSync};
use crate::metadata::MetadataImage;
use crate::metadata::config::validate_topic;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};

/// The schema of the first version of a request or row that format level 7 added to cluster links.
pub const fn level_7_schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: 7 }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddedOptions {
    pub excluded_groups: Vec<String>,
    pub syncs_users: bool,
    pub syncs_quotas: bool,
    pub syncs_group_configs: bool,
    /// If true, a mirror topic is removed and its logs are set aside when the source deletes or re-creates the topic.
    pub follows_deletions: bool,
    /// The replication factor of new mirror topics. If `None`, the cluster's default applies.
    pub replication_factor: Option<i16>,
    /// The default topic configs of new mirror topics.
    pub defaults: BTreeMap<String, String>,
    /// If this link reverses the direction of an earlier one: the local topics that were that link's source topics.
    /// They keep their local configs.
    pub reversed: BTreeSet<String>,
    /// It is stored as a [`RoleSync`] row, and sent beside the other options.
    #[serde(skip)]
    pub syncs_roles: bool,
}

impl AddedOptions {
    pub(super) const DEFAULT_PREFIX: &str = "mirror.default.";

    /// Sets the default of the topic config `config` for new mirror topics. An empty value removes the default.
    pub(super) fn set_default(&mut self, config: &str, value: &str) -> Result<(), String> {
        let key = format!("{}{config}", Self::DEFAULT_PREFIX);
        if value.is_empty() {
            self.defaults.remove(config);
            return Ok(());
        }
        let value = validate_topic(config, value).map_err(|error| format!("{key}: {error}"))?;
        if !LinkOptions::is_local_config(config, false) {
            return Err(format!("{key}: a mirror gets {config} from the source"));
        }
        self.defaults.insert(config.to_owned(), value);
        Ok(())
    }
}

/// The options and state of a cluster link that its [`Link`] row has no room for, stored under the link's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkAdditions {
    pub options: AddedOptions,
    /// The topics that this link may have fenced at the source cluster.
    pub fenced: BTreeSet<String>,
    /// The existing local topics that are waiting to become mirrors, and whose logs must first be truncated to the end
    /// offsets given for them in `Start::Adopt`.
    pub truncates: BTreeSet<String>,
    /// The mirror topics that were removed because their source topic was deleted, newest last. Brokers set their logs
    /// aside instead of deleting them.
    pub set_aside: Vec<TopicId>,
}

impl Message for LinkAdditions {
    const SCHEMA: Schema = level_7_schema("LinkAdditions", 30);
}

impl Row for LinkAdditions {
    type Key = String;

    fn describe(_: &MetadataImage, _: &String, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// The last truncation of a partition that became a mirror. Its batches from `offset` on with a leader epoch below
/// `leader_epoch` are invalid. Each replica saves a copy of those batches and removes them before it becomes leader or
/// follower.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truncation {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The ranges of local leader epochs from which this and earlier truncations of the partition have removed records,
    /// newest first. Used to answer clients that ask where an epoch ends.
    pub shortened: Vec<RangeInclusive<LeaderEpoch>>,
}

impl Message for Truncation {
    const SCHEMA: Schema = level_7_schema("Truncation", 31);
}

impl Row for Truncation {
    type Key = TopicIdPartition;

    fn describe(image: &MetadataImage, id: &Self::Key, row: Option<&Self>) -> Option<String> {
        let topic = super::mirror::topic_name(image, id.topic_id);
        Some(format!("mirror {topic}-{} truncated to offset {}", id.partition, row?.offset))
    }
}

impl MetadataImage {
    /// Looks up a cluster link by name, including the options that are stored in its `LinkAdditions` row.
    pub fn link(&self, name: &str) -> Option<Link> {
        let (name, additions) = (name.to_owned(), self.rows::<LinkAdditions>());
        let mut link = self.rows::<Link>().get(&name)?;
        link.options.added = additions.get(&name).unwrap_or_default().options;
        link.options.added.syncs_roles = self.rows::<RoleSync>().get(&name).is_some();
        Some(link)
    }

    /// Returns the additional options and state of cluster link `name`. A link that was last changed at format level 6
    /// has no such row, and every topic that it cut over counts as fenced by it.
    pub fn link_additions(&self, name: &str) -> LinkAdditions {
        self.rows().get(&name.to_owned()).unwrap_or_else(|| {
            let fenced = self.link(name).map(|it| it.released).unwrap_or_default();
            LinkAdditions { fenced, ..LinkAdditions::default() }
        })
    }

    /// The reason why records cannot be truncated from the end of this topic. `None` if truncation is possible.
    pub fn truncation_obstacle(&self, topic_id: TopicId) -> Option<&'static str> {
        let (topic, tiers) =
            (self.topic_by_id(topic_id)?, self.rows::<crate::metadata::tier::Tier>());
        if self.was_ever_compacted(topic_id) {
            Some("it is or was compacted, so its last records may have replaced earlier ones")
        } else if self.is_tiered(&topic.name)
            || topic.partition_ids().any(|id| tiers.get(&id).is_some())
        {
            Some("it is or was tiered, so its last records may be in the bucket")
        } else {
            None
        }
    }
}
