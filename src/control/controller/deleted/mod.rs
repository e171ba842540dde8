//! Decides the deletion, undeletion and purge of topics. `metadata::deleted` describes the state in between.

#[cfg(test)]
mod deleted_test;
mod outcomes;
mod purge;
mod undelete;

pub use outcomes::{ForgetOutcomes, KeepOutcomes};
pub(super) use purge::Purges;
pub use purge::{PurgeCause, PurgeTopic, PurgeTopics};
pub use undelete::UndeleteTopic;

use super::Refusal;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::deleted::{FormerName, FormerTopics, SoftDeletion, UndeletedAfter};
use crate::metadata::kept_outcome::KeptOutcome;
use crate::metadata::link::{Intent, MirrorTopic};
use crate::metadata::retention_wait::RetentionWaits;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::metadata::topic_use::TopicUse;
use crate::metadata::wanted_factor::WantedFactor;
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::types::{TimestampMs, TopicId};

/// Whether the cluster itself reads and writes the topic of this name. Such a topic cannot be renamed.
pub fn is_system_topic(name: &str) -> bool {
    InternalTopic::of_name(name).is_some() || name == SCHEMAS_TOPIC
}

/// Whether a deletion of the topic `name` can be undone, if the undelete window is `window_ms`.
pub fn is_kept(window_ms: TimestampMs, name: &str) -> bool {
    window_ms > 0 && !is_system_topic(name)
}

/// Every rule by which the controller refuses to delete a live topic. A dry run applies the same.
pub fn check_deletion(image: &MetadataImage, topic: &TopicImage) -> Result<(), Refusal> {
    super::protection::check_deletion(image, &topic.name)?;
    super::link::check_deletion(image, topic)
}

/// The records that delete a live topic: they hide it for the undelete window, or remove it if there is none.
pub(super) fn deletion(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    topic: &TopicImage,
) -> Result<Vec<MetadataRecord>, Refusal> {
    check_deletion(image, topic)?;
    if !is_kept(image.undelete_window_ms(), &topic.name) {
        return Ok(removal(image, topic));
    }
    let (id, name) = (topic.topic_id, topic.name.to_string());
    let mut records = super::reassignment::cancel_all(image, topic);
    records.push(match image.form() {
        Form::Current => MetadataRecord::put_row(&(name.clone(), id), &FormerName(now_ms)),
        Form::Level8 => {
            let others = image.former_topics(&name).into_iter().filter(|(known, _)| *known != id);
            MetadataRecord::put_row(&name, &FormerTopics(others.chain([(id, now_ms)]).collect()))
        }
    });
    if let Some(row) = image.rows::<MirrorTopic>().get(&id) {
        // A mirror is cut over, so that it returns as an ordinary topic without open transactions of its source.
        let detached = MirrorTopic { link: None, intent: Intent::Stop, ..row };
        records.push(MetadataRecord::put_row(&id, &detached));
    }
    let purge_ms = now_ms.saturating_add(image.undelete_window_ms());
    let row = SoftDeletion { name, principal: principal.to_owned(), deleted_ms: now_ms, purge_ms };
    records.push(MetadataRecord::put_row(&id, &row));
    Ok(records)
}

/// The records that remove a topic for good, with its replicas, offsets and objects.
fn removal(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    removal_with(image, topic, super::tier::deletion(image, topic, true))
}

/// The records that remove a topic and all its rows from the metadata. `of_tier` decides what happens to its objects.
pub(super) fn removal_with(
    image: &MetadataImage,
    topic: &TopicImage,
    of_tier: impl IntoIterator<Item = MetadataRecord>,
) -> Vec<MetadataRecord> {
    let mut records = super::link::removed_rows(image, topic);
    records.extend(of_tier);
    let id = &topic.topic_id;
    records.extend(image.row_removal::<WantedFactor>(id));
    records.extend(image.row_removal::<UndeletedAfter>(id));
    records.extend(image.row_removal::<TopicUse>(id));
    records.extend(image.row_removal::<RetentionWaits>(id));
    let outcomes = image.rows::<KeptOutcome>().starting_with(id);
    records.extend(outcomes.iter().map(|(key, _)| MetadataRecord::remove_row::<KeptOutcome>(key)));
    records.extend(SyncQuorum::removal(image, topic));
    records.push(MetadataRecord::RemoveTopic { topic_id: topic.topic_id });
    records
}

/// Finds a deleted topic. Permissions were checked for `former_name`, so the topic must have had that name.
fn find<'a>(
    image: &'a MetadataImage,
    id: TopicId,
    former_name: &str,
) -> Result<(&'a TopicImage, SoftDeletion), Refusal> {
    let row = image.rows::<SoftDeletion>().get(&id).filter(|row| row.name == former_name);
    image.topic_by_id(id).map(|topic| &**topic).zip(row).ok_or_else(|| {
        let message = format!("no deleted topic has the id {id}; it was undeleted or purged");
        Refusal::new(ErrorCode::UnknownTopicId, message)
    })
}
