//! Counts the records that a new value of a topic config, or of its default, deletes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{listed, unread_by, within};
use crate::client::StartAt;
use crate::metadata::InternalTopic;
use crate::metadata::tier::ENABLE;
use crate::protocol::native::TopicView;
use crate::service::review::configs::{
    COMPACTION_LAG, POLICY, RETENTION_BYTES, RETENTION_MS, TOMBSTONES, limit,
};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::units::Size;
use crate::types::{ConfigResource, time};
use crate::usage::Lags;
use crate::{ClusterService, Result};

/// How many topics are counted at a time.
const CONCURRENCY: usize = 32;
const UNCOUNTED: &str = "it may delete records, which cannot be counted";

/// The effective value of a config before and after a change. `None` if it is unknown.
pub(super) struct Setting {
    pub(super) old: Option<String>,
    pub(super) new: Option<String>,
}

/// The configs of a topic, or their defaults, by the name of the topic config.
pub(super) type Settings = BTreeMap<&'static str, Setting>;

fn records(counts: impl Iterator<Item = i64>) -> Option<String> {
    usize::try_from(counts.sum::<i64>()).ok().filter(|it| *it > 0).map(|it| count(it, "record"))
}

fn and(text: String, more: Option<String>) -> String {
    more.map(|it| format!("{text}; {it}")).unwrap_or(text)
}

/// Whether the config `key` has an effect under the cleanup policy. An unknown policy may be any.
fn is_in_force(key: &str, policy: Option<&str>) -> bool {
    match key {
        RETENTION_MS | RETENTION_BYTES => policy.is_none_or(|it| it.contains("delete")),
        COMPACTION_LAG | TOMBSTONES => policy.is_none_or(|it| it.contains("compact")),
        _ => true,
    }
}

impl ClusterService {
    /// Describes what the new value of `key` deletes: in the topic `resource`, or in each topic that inherits it from
    /// `resource`. `None` if it deletes nothing now.
    pub(super) async fn loss(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
        key: &str,
        settings: &Settings,
        patience: Duration,
    ) -> Option<String> {
        let (new, policy) =
            (settings[key].new.as_deref(), settings.get(POLICY).and_then(|it| it.new.as_deref()));
        if matches!(resource, ConfigResource::Topic(_)) && !is_in_force(key, policy) {
            return None;
        }
        // Asking for a hidden topic by name would count as a denial.
        let Some(view) = within(patience, self.visible_metadata(context)).await else {
            return Some(format!("{UNCOUNTED}: no broker answered"));
        };
        let inherits = |topic: &TopicView| {
            !topic.configs.contains_key(key)
                && InternalTopic::of_name(&topic.name).is_none()
                && is_in_force(key, topic.configs.get(POLICY).map(String::as_str).or(policy))
        };
        let mut topics = Vec::from_iter(view.topics.values().map(|it| &**it));
        match resource {
            ConfigResource::Topic(name) if !view.topics.contains_key(&**name) => {
                return Some(format!("{UNCOUNTED}: this user may not describe the topic"));
            }
            ConfigResource::Topic(name) => topics.retain(|it| it.name == **name),
            _ => topics.retain(|it| inherits(it)),
        }
        let only = if let ConfigResource::Topic(name) = resource { Some(&**name) } else { None };
        let (lags, mut losses) = (self.group_offsets(context, only).await, Vec::new());
        let counting = async {
            for chunk in topics.chunks(CONCURRENCY) {
                let mut asked = Vec::new();
                for topic in chunk {
                    asked.push(Box::pin(self.topic_loss(context, &topic.name, key, new, &lags)));
                }
                losses.extend(join_all(asked).await);
            }
        };
        // The topics that were not counted in time are named below.
        let _ = timeout(patience, counting).await;
        let losses = losses
            .into_iter()
            .map(|it| it.unwrap_or_else(|error| Some(format!("{UNCOUNTED}: {error}"))));
        let mut losses = losses.chain(std::iter::repeat(Some(format!(
            "{UNCOUNTED}: a leader did not answer in time"
        ))));
        if matches!(resource, ConfigResource::Topic(_)) {
            return losses.next().flatten();
        }
        let named = topics
            .iter()
            .zip(losses)
            .filter_map(|(topic, loss)| Some(format!("topic {}: {}", topic.name, loss?)));
        let named = Vec::from_iter(named);
        let parts = (!named.is_empty()).then(|| listed(named, "; "));
        let hidden = (within(patience, self.hidden_user_topics(context)).await.flatten()
            != Some(0))
        .then(|| "it may delete records of topics that this user may not describe".to_owned());
        let deleted = within(patience, self.list_deleted_topics(context)).await;
        let deleted = deleted.map(|it| it.topics.len()).filter(|it| *it > 0).map(|it| {
            format!("it may delete records of {} that can be undeleted", count(it, "deleted topic"))
        });
        parts.into_iter().chain(hidden).chain(deleted).reduce(|all, next| format!("{all}; {next}"))
    }

    async fn topic_loss(
        &self,
        context: &RequestContext,
        topic: &str,
        key: &str,
        new: Option<&str>,
        lags: &Lags,
    ) -> Result<Option<String>> {
        // Ends the sentence with the number of records, and the groups that have not read them.
        let before = async |at| -> Result<_> {
            let admin =
                self.admin_for(context, AclOperation::Describe, Resource::Topic(topic)).await?;
            let places = admin.find_places(topic, &[], at).await?;
            let groups =
                unread_by(lags, topic, |number| places.get(&number).map(|it| (it.start, it.at)));
            Ok(records(places.values().map(|it| it.at - it.start)).map(|it| and(it, groups)))
        };
        Ok(match (key, limit(new)) {
            (RETENTION_MS, Some(ms)) => before(StartAt::Time((time::wall_ms() - ms).max(0)))
                .await?
                .map(|it| format!("retention deletes up to {it}")),
            (RETENTION_BYTES, Some(bytes)) => {
                let mut detail = self.describe_topic(context, topic).await?.detail;
                self.add_details(context, vec![&mut detail], false).await;
                let beyond = detail.partitions.iter().map(|it| {
                    let it = it.contents.as_ref()?;
                    Some(
                        (it.size_bytes? + it.remote_bytes.unwrap_or(0))
                            .saturating_sub(bytes.unsigned_abs()),
                    )
                });
                match beyond.sum::<Option<u64>>() {
                    Some(0) => None,
                    Some(total) => {
                        let groups = unread_by(lags, topic, |number| {
                            let it =
                                detail.partitions.get(usize::try_from(number).ok()?)?.contents?;
                            let size = i128::from(it.size_bytes? + it.remote_bytes.unwrap_or(0));
                            let doomed = i128::from(it.record_count?)
                                * (size - i128::from(bytes)).max(0)
                                / size.max(1);
                            Some((it.start_offset?, it.start_offset? + i64::try_from(doomed).ok()?))
                        });
                        Some(and(format!("retention deletes up to {}", Size(total)), groups))
                    }
                    None => Some("it may delete records; a partition's size is unknown".to_owned()),
                }
            }
            (RETENTION_MS | RETENTION_BYTES, None) => before(StartAt::Latest)
                .await?
                .map(|it| format!("a lower default would delete some of {it}")),
            (POLICY, _) => before(StartAt::Latest)
                .await?
                .map(|it| format!("the new policy may delete some of {it}")),
            (ENABLE, _) => {
                let tiers = self.describe_tiers(context, Some(topic)).await?.partitions;
                let counts =
                    tiers.iter().map(|it| Some((it.tiered_end_offset? - it.start_offset?).max(0)));
                match counts.collect::<Option<Vec<_>>>() {
                    Some(counts) => records(counts.into_iter())
                        .map(|it| format!("this deletes up to {it} in the bucket")),
                    None => Some("this deletes the records in the bucket".to_owned()),
                }
            }
            _ => before(StartAt::Latest)
                .await?
                .map(|it| format!("earlier compaction may delete some of {it}")),
        })
    }
}
