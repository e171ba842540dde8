//! What a link has from format level 7 on. It is stored beside the link's row, whose layout is frozen.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{Link, LinkOptions};
use crate::metadata::MetadataImage;
use crate::metadata::config::validate_topic;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};

pub const ADDITIONS_LEVEL: i16 = 7;

/// The first version of a message or row that links have from [`ADDITIONS_LEVEL`] on.
pub const fn added(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: ADDITIONS_LEVEL }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddedOptions {
    pub excluded_groups: Vec<String>,
    pub syncs_users: bool,
    pub syncs_quotas: bool,
    pub syncs_group_configs: bool,
    /// A mirror is set aside when the source deletes or re-creates its topic.
    pub follows_deletions: bool,
    /// Of new mirrors.
    pub replication_factor: Option<i16>,
    /// Topic configs of new mirrors.
    pub defaults: BTreeMap<String, String>,
    /// The topics that were sources before a reversal made this link. They keep their local configs.
    pub reversed: BTreeSet<String>,
}

impl AddedOptions {
    pub(super) const DEFAULT_PREFIX: &str = "mirror.default.";

    /// An empty value removes the default.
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

/// Keyed by the link's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkAdditions {
    pub options: AddedOptions,
    /// The topics whose fence at the source this link may have set.
    pub fenced: BTreeSet<String>,
    /// The pending topics whose logs are truncated to the ends of their adoption.
    pub truncates: BTreeSet<String>,
    /// Mirrors that followed a deletion, the newest last. Brokers set their logs aside.
    pub set_aside: Vec<TopicId>,
}

impl Message for LinkAdditions {
    const SCHEMA: Schema = added("LinkAdditions", 30);
}

impl Row for LinkAdditions {
    type Key = String;

    fn describe(_: &MetadataImage, _: &String, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// The last truncation of a partition that became a mirror. Its batches from `offset` on with a leader epoch below
/// `leader_epoch` are void, and each replica saves and removes them before it takes a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truncation {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The local epochs that this and earlier truncations have shortened.
    pub shortened: Vec<RangeInclusive<LeaderEpoch>>,
}

impl Message for Truncation {
    const SCHEMA: Schema = added("Truncation", 31);
}

impl Row for Truncation {
    type Key = TopicIdPartition;

    fn describe(image: &MetadataImage, id: &Self::Key, row: Option<&Self>) -> Option<String> {
        let topic = super::mirror::topic_name(image, id.topic_id);
        Some(format!("mirror {topic}-{} truncated to offset {}", id.partition, row?.offset))
    }
}

impl MetadataImage {
    /// With all its options.
    #[doc(hidden)]
    pub fn link(&self, name: &str) -> Option<Link> {
        let (name, additions) = (name.to_owned(), self.rows::<LinkAdditions>());
        let mut link = self.rows::<Link>().get(&name)?;
        link.options.added = additions.get(&name).unwrap_or_default().options;
        Some(link)
    }

    /// Format level 6 did not record fences, so those of the topics that it cut over count as the link's.
    #[doc(hidden)]
    pub fn link_additions(&self, name: &str) -> LinkAdditions {
        self.rows().get(&name.to_owned()).unwrap_or_else(|| {
            let fenced = self.link(name).map(|it| it.released).unwrap_or_default();
            LinkAdditions { fenced, ..LinkAdditions::default() }
        })
    }

    /// Why a topic's end cannot be cut off, if so.
    #[doc(hidden)]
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
