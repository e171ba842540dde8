//! Decisions about cluster links (`docs/decisions/0032-cluster-links.md`).
//!
//! Operators send [`ChangeLink`]. The link coordinator sends [`SyncTopics`] and [`SyncAcls`], and the leader of a mirror
//! partition sends [`UpdateMirrors`]. The functions here keep other requests away from mirror topics.

mod acls;
pub(super) mod bridge_8;
mod change;
#[cfg(test)]
mod link_test;
mod mirrors;
mod roles;
mod settings;
mod topics;
mod upkeep;

pub use self::acls::SyncAcls;
pub use self::change::{ChangeLink, LinkChange, check_link_name, topic_flags, unknown_link};
pub use self::mirrors::{MirrorUpdate, UpdateMirrors};
pub use self::roles::SyncRole;
pub use self::settings::SyncSettings;
pub(super) use self::settings::accepted;
pub use self::topics::{SyncTopics, WantedTopic};
pub use self::upkeep::{KeepLink, Upkeep};
use super::Refusal;
use super::request::refuse;
use crate::metadata::link::{Link, LinkOptions, Mirror, MirrorTopic, Truncation};
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;

/// Refuses new partitions of a mirror topic.
pub(super) fn check_growth(image: &MetadataImage, topic: &str) -> Result<(), Refusal> {
    let Some(link) = image.following_mirror(topic).and_then(|it| it.link) else { return Ok(()) };
    let message = format!("{topic} is a mirror of link {link}; add partitions at the source");
    refuse(ErrorCode::PolicyViolation, message)
}

/// Refuses to change a config of a mirror topic that the cluster link would overwrite with the source's value.
pub(super) fn check_config(image: &MetadataImage, topic: &str, key: &str) -> Result<(), Refusal> {
    match image.following_mirror(topic) {
        Some(MirrorTopic { link: Some(link), follows_start, .. })
            if !LinkOptions::is_local_config(key, follows_start) =>
        {
            let message = format!("{topic} is a mirror of link {link}; change {key} at the source");
            refuse(ErrorCode::PolicyViolation, message)
        }
        _ => Ok(()),
    }
}

/// Refuses to delete a mirror topic that its link would create again.
pub(super) fn check_deletion(image: &MetadataImage, topic: &TopicImage) -> Result<(), Refusal> {
    let Some(row) = image.rows::<MirrorTopic>().get(&topic.topic_id) else { return Ok(()) };
    let (mirrors, name) = (image.rows::<Mirror>(), &topic.name);
    let has_failed = |id| mirrors.get(&id).is_some_and(|it| it.failure.is_some());
    if let Some(link) = row.link.filter(|_| row.intent.follows())
        && image.rows::<Link>().get(&link).is_some_and(|it| it.wants(name))
        && !topic.partition_ids().any(has_failed)
    {
        let message = format!(
            "{name} is a mirror of link {link}, which would create it again; first run `kontiki \
             link failover {link} --topic {name}`"
        );
        return refuse(ErrorCode::PolicyViolation, message);
    }
    Ok(())
}

/// The metadata records that remove the rows of a topic that is or was a mirror.
pub(super) fn removed_rows(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    if image.rows::<MirrorTopic>().get(&topic.topic_id).is_none() {
        return Vec::new();
    }
    let mirrors = image.rows::<Mirror>();
    let ids = topic.partition_ids().filter(|id| mirrors.get(id).is_some());
    let mut records: Vec<_> = ids.map(|id| MetadataRecord::remove_row::<Mirror>(&id)).collect();
    let truncated = topic.partition_ids().filter(|id| image.rows::<Truncation>().get(id).is_some());
    records.extend(truncated.map(|id| MetadataRecord::remove_row::<Truncation>(&id)));
    records.push(MetadataRecord::remove_row::<MirrorTopic>(&topic.topic_id));
    records
}

/// The metadata records that remove a mirror topic but keep its data: brokers keep its log files, and its objects stay
/// in tiered storage.
fn setting_aside(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    super::deleted::removal_with(image, topic, super::tier::deletion(image, topic, false))
}
