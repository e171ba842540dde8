//! Validates the tiered storage configs of a topic, and derives the records for turning tiering or compaction off
//! (KIP-950).

use std::sync::Arc;

use crate::controller::Refusal;
use crate::controller::request::refuse;
use crate::metadata::config::{list_items, topic_def};
use crate::metadata::tier::{
    COPY_DISABLE, COPY_LAG_BYTES, COPY_LAG_MS, DELETE_ON_DISABLE, ENABLE, LOCAL_BYTES, LOCAL_MS,
    OnceCompacted, Tier,
};
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::types::{ConfigResource, NodeId, text};

const POLICY: &str = "cleanup.policy";
const COMPACTION_LAG: &str = "max.compaction.lag.ms";
/// The config keys of total retention, local retention and copy lag: first those by time, then those by size.
const LIMITS: [[&str; 3]; 2] =
    [["retention.ms", LOCAL_MS, COPY_LAG_MS], ["retention.bytes", LOCAL_BYTES, COPY_LAG_BYTES]];

/// Validates the tiered storage configs of a topic. `own` looks up the topic's overrides as they will be after the
/// change. Retention limits are compared with each other only if `is_changed` holds for a config that affects them.
pub(in crate::controller) fn check_configs<'a>(
    image: &MetadataImage,
    topic: &str,
    is_changed: &dyn Fn(&str) -> bool,
    own: &dyn Fn(&str) -> Option<&'a String>,
) -> Result<(), Refusal> {
    let is_on = |key| own(key).is_some_and(|it| it == "true");
    match (image.is_tiered(topic), is_on(ENABLE)) {
        (true, false) if !is_on(DELETE_ON_DISABLE) => {
            return invalid(format!(
                "turning off {ENABLE} deletes the records in the bucket, and replicas may have no copy; confirm that with \
                 {DELETE_ON_DISABLE}=true, or keep them and stop uploads with {COPY_DISABLE}=true"
            ));
        }
        (_, false) => return Ok(()),
        (false, true) => check_cluster(image, topic)?,
        (true, true) => {}
    }
    let value = |key| own(key).map(String::as_str).or_else(|| default(image, key));
    if is_on(COPY_DISABLE)
        && [ENABLE, COPY_DISABLE, POLICY, COMPACTION_LAG].into_iter().any(is_changed)
        && value(POLICY).is_some_and(|it| list_items(it).any(|it| it == "compact"))
        && value(COMPACTION_LAG).is_some_and(|it| it.parse() != Ok(i64::MAX))
    {
        return invalid(format!(
            "with {COPY_DISABLE}=true, tombstones do not reach the records in the bucket, so {COMPACTION_LAG} cannot be kept; \
             set it to {}, or keep uploading",
            i64::MAX
        ));
    }
    for keys in LIMITS {
        if keys.into_iter().chain([ENABLE, COPY_DISABLE]).any(is_changed) {
            let values =
                keys.map(|key| (key, value(key).and_then(|it| it.parse().ok()).unwrap_or(-1)));
            check_limits(values, is_on(COPY_DISABLE))?;
        }
    }
    Ok(())
}

fn invalid(message: String) -> Result<(), Refusal> {
    refuse(ErrorCode::InvalidConfig, message)
}

fn check_cluster(image: &MetadataImage, topic: &str) -> Result<(), Refusal> {
    if InternalTopic::of_name(topic).is_some() {
        return invalid(format!("{ENABLE}: internal topics cannot be tiered"));
    }
    let live = || image.brokers.iter().filter(|(_, it)| !it.fenced);
    let lacking = live().filter(|(_, it)| !it.registration.features.has_bucket);
    let lacking: Vec<NodeId> = lacking.map(|(id, _)| *id).collect();
    if !lacking.is_empty() || live().next().is_none() {
        let brokers = if lacking.is_empty() { "ID".to_owned() } else { text::nodes(&lacking) };
        return invalid(format!(
            "{ENABLE}: tiered storage is disabled on broker {brokers}; set remote.storage.url on every broker"
        ));
    }
    Ok(())
}

fn default<'a>(image: &'a MetadataImage, key: &str) -> Option<&'a str> {
    let def = topic_def(key)?;
    crate::controller::configs::inherited(image, def).or(Some(def.default))
}

fn check_limits(limits: [(&str, i64); 3], is_copy_disabled: bool) -> Result<(), Refusal> {
    let [(total_key, total), (local_key, local), (lag_key, lag)] = limits;
    let local = if local == -2 { total } else { local };
    if total >= 0 && !(0..=total).contains(&local) {
        return invalid(format!("{local_key} ({local}) must be from 0 to {total_key} ({total})"));
    }
    if is_copy_disabled && local != total {
        return invalid(format!(
            "with {COPY_DISABLE}=true, {local_key} ({local}) must be -2 or equal {total_key} ({total})"
        ));
    }
    if local >= 0 && lag > local {
        return invalid(format!("{lag_key} ({lag}) must not exceed the local retention ({local})"));
    }
    Ok(())
}

/// Returns the records that reset the tiered storage state (`Tier` rows) of the topics for which the records in `made`
/// turn tiering off. The partition leaders then delete the objects.
///
/// The version (generation) of every partition's object list is raised, so that an earlier upload cannot be committed
/// after tiering is turned on again.
pub(in crate::controller) fn follow_configs(
    image: &MetadataImage,
    made: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let (rows, mut records) = (image.rows::<Tier>(), Vec::new());
    for record in made {
        if let MetadataRecord::Config { resource: ConfigResource::Topic(name), key, .. } = record
            && key == ENABLE
            && image.is_tiered(name)
        {
            for id in image.topic(name).into_iter().flat_map(|topic| topic.partition_ids()) {
                let Tier { generation, start, start_epoch, .. } = rows.get(&id).unwrap_or_default();
                let row =
                    Tier { generation: generation + 1, start, start_epoch, ..Tier::default() };
                records.push(MetadataRecord::put_row(&id, &row));
            }
        }
    }
    records
}

/// Returns a `OnceCompacted` record for each of `topics` that is compacted in `image` but not in `after`, in case the
/// topic is tiered later.
pub(in crate::controller) fn follow_compaction<'a>(
    image: &MetadataImage,
    after: &MetadataImage,
    topics: impl IntoIterator<Item = &'a Arc<TopicImage>>,
) -> Vec<MetadataRecord> {
    let (by_default, by_default_after) = (image.compacts_by_default(), after.compacts_by_default());
    let is_unchanged = image.configs.ptr_eq(&after.configs) && by_default == by_default_after;
    if is_unchanged {
        return Vec::new();
    }
    let ended = topics.into_iter().filter(|topic| {
        image.sets_compaction(&topic.name).unwrap_or(by_default)
            && !after.sets_compaction(&topic.name).unwrap_or(by_default_after)
    });
    ended.map(|topic| MetadataRecord::put_row(&topic.topic_id, &OnceCompacted)).collect()
}
