//! Cluster links and their mirror topics, stored as rows of internal metadata tables.
//!
//! An operator changes a [`Link`] and the [`Intent`] of a [`MirrorTopic`]. Only the leader of a partition changes its
//! [`Mirror`]. The rows of a topic outlive its link, because the cut-over offset stays in force.

mod additions;
mod mirror;
mod options;
mod ownership;
mod roles;
mod view;
pub mod whole_options;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::additions::{AddedOptions, LinkAdditions, Truncation, level_7_schema};
pub use self::mirror::{CutOver, Intent, Mirror, MirrorState, MirrorTopic, SourceEpochs};
pub use self::options::LinkOptions;
pub use self::ownership::{LinkedSetting, Moved, Setting, SettingValue};
pub use self::roles::{LinkedRole, RoleSync};
pub use self::view::Mirrors;
use super::MetadataImage;
use super::envelope::Row;
use super::security::{AclBinding, SecretBytes};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{HostPort, NodeId, Offset, TimestampMs, TopicId};

/// Builds the descriptor (name, type number and layout version 1) of a cluster link request or metadata entry type.
pub const fn schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: 6 }
}

/// How to reach a source cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAccess {
    pub bootstrap: Vec<HostPort>,
    /// Kafka's `security.protocol`, `ssl.*` and `sasl.*` client settings. They name no files.
    pub security: BTreeMap<String, SecretBytes>,
}

impl SourceAccess {
    pub fn servers(&self) -> String {
        Vec::from_iter(self.bootstrap.iter().map(ToString::to_string)).join(",")
    }

    pub fn security_protocol(&self) -> String {
        let given = self.security.get("security.protocol").map(SecretBytes::expose);
        String::from_utf8_lossy(given.unwrap_or(b"PLAINTEXT")).trim().to_uppercase()
    }
}

/// A cluster link, which mirrors topics from a source cluster. Its row is keyed by the link's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub access: SourceAccess,
    /// The id of the source cluster. It is a string, because not every Kafka cluster id is a UUID.
    pub source_cluster_id: String,
    pub options: LinkOptions,
    pub is_paused: bool,
    /// True once all topics of the link were cut over, that is, turned from mirrors into writable topics. The link then
    /// creates and synchronises nothing.
    pub is_cut_over: bool,
    /// The topics that an operator has asked to mirror and that are not mirrors yet, each with how it is to start.
    pub pending: BTreeMap<String, Start>,
    /// The topics that were cut over from mirrors to writable topics. If such a topic is deleted locally, the link does
    /// not create it again as a mirror.
    pub released: BTreeSet<String>,
}

/// How a topic becomes a mirror: it is created, an existing topic is adopted, or an existing topic is replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    New,
    /// An existing local topic becomes the mirror. Its partitions must end at `ends`, where the source's partitions
    /// ended at time `since_ms`.
    Adopt {
        topic_id: TopicId,
        ends: Vec<Offset>,
        since_ms: TimestampMs,
    },
    /// A new mirror topic replaces the local topic of the same name, whose logs are kept in `-stray` directories.
    Replace {
        topic_id: TopicId,
    },
}

impl Link {
    /// Whether a source topic of this name is to become a mirror.
    pub fn wants(&self, topic: &str) -> bool {
        let options = &self.options;
        let is_automatic = options.creates_topics || options.topics.iter().any(|it| it == topic);
        let is_open = !self.is_cut_over && !self.released.contains(topic);
        self.pending.contains_key(topic) || (is_open && is_automatic && options.has_topic(topic))
    }

    /// Returns true if the mirror topic's configs equal `wanted`, ignoring those that are set locally and not by the
    /// link.
    pub fn has_configs(
        &self,
        image: &MetadataImage,
        topic: &str,
        wanted: &BTreeMap<String, String>,
    ) -> bool {
        let present = image.topic_configs(topic).into_iter().flatten();
        present
            .filter(|(key, _)| !LinkOptions::is_local_config(key, self.options.follows_start))
            .eq(wanted
                .iter()
                .filter(|(key, _)| !LinkOptions::is_local_config(key, self.options.follows_start)))
    }
}

impl Message for Link {
    const SCHEMA: Schema = schema("Link", 1);
}

impl Row for Link {
    type Key = String;

    fn describe(_: &MetadataImage, name: &String, link: Option<&Self>) -> Option<String> {
        Some(match link {
            None => format!("link {name} deleted"),
            Some(link) if link.is_cut_over => format!("link {name} is cut over"),
            Some(link) if link.is_paused => format!("link {name} is paused"),
            Some(link) => format!("link {name} mirrors {}", link.access.servers()),
        })
    }
}

/// A metadata entry, keyed by link name and ACL, which says that the cluster link created or took over that ACL and may
/// therefore remove it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedAcl;

impl Message for LinkedAcl {
    const SCHEMA: Schema = schema("LinkedAcl", 4);
}

impl Row for LinkedAcl {
    type Key = (String, AclBinding);

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl MetadataImage {
    pub fn mirror_topic(&self, topic: &str) -> Option<MirrorTopic> {
        self.rows::<MirrorTopic>().get(self.topic_ids.get(topic)?)
    }

    /// The mirror metadata of `topic`, if it still follows its source or is paused. `None` after a cut-over, and for an
    /// ordinary topic.
    pub fn following_mirror(&self, topic: &str) -> Option<MirrorTopic> {
        self.mirror_topic(topic).filter(|row| row.intent.follows())
    }

    /// The broker that synchronises the topics, configs, ACLs and group offsets of all links.
    pub fn link_coordinator(&self) -> Option<NodeId> {
        let live = self.brokers.iter().filter(|(_, broker)| !broker.fenced);
        live.min_by_key(|(id, broker)| (broker.in_controlled_shutdown, **id)).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_rows_match_their_golden_bytes() {
        Golden::new("link-rows")
            .with::<Link>("Link")
            .with::<MirrorTopic>("MirrorTopic")
            .with::<Mirror>("Mirror")
            .with::<LinkedAcl>("LinkedAcl")
            .with::<<LinkedAcl as Row>::Key>("LinkedAclKey")
            .check();
        Golden::new("link-added-rows")
            .with::<LinkAdditions>("LinkAdditions")
            .with::<Truncation>("Truncation")
            .with::<LinkedSetting>("LinkedSetting")
            .with::<Setting>("Setting")
            .check();
    }
}
