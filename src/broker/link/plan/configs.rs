//! Plans the topic configs that a mirror topic needs in order to behave like its source topic.

use std::collections::BTreeMap;

use super::{Note, Plan, Selected, Subject, listed};
use crate::link::source::SourceConfig;
use crate::metadata::config::{schemas, topic_def, validate_topic};
use crate::metadata::link::{LinkOptions, Start};

/// Topic configs that decide which records a topic accepts and retains. They are set explicitly on a new mirror, so
/// that later changes of broker defaults do not affect it.
const PINNED: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", TOMBSTONES, "max.message.bytes"];
const TOMBSTONES: &str = "delete.retention.ms";
/// Prefixes of topic configs whose built-in defaults suit only the source's storage engine and are not copied.
const TUNING: [&str; 5] = ["segment.", "flush.", "index.", "file.", "preallocate"];
/// A `delete.retention.ms` below this value causes a warning, because the initial copy of a topic can take longer.
const SHORT_TOMBSTONES_MS: i64 = 3_600_000;

impl Plan<'_> {
    /// Returns the configs to set on the mirror of `topic`, given the source topic's configs. A new mirror also gets
    /// initial values for the configs that the operator manages locally, such as `min.insync.replicas`. The link does
    /// not sync those afterwards.
    pub fn configs(
        &self,
        topic: &Selected<'_>,
        of_source: &[SourceConfig],
        notes: &mut Vec<Note>,
    ) -> BTreeMap<String, String> {
        let (name, options, is_new) = (
            topic.name,
            &self.link.options,
            topic.present.is_none() && !self.was_in_use(topic.name),
        );
        let own = |key: &str| self.here.topic_configs(name).and_then(|it| it.get(key));
        let was_local = self.here.topic(name).is_some()
            && self
                .here
                .mirror_topic(name)
                .is_none_or(|it| it.is_adopted || !it.replaces.is_empty());
        let (mut configs, mut left_out) = (options.added.defaults.clone(), Vec::new());
        configs.retain(|key, _| is_new && own(key).is_none());
        let mut remark = |text: String| notes.push(Subject::Topic(name.to_owned()).remark(text));
        for SourceConfig { key, value, is_own, is_built_in } in of_source {
            // Redpanda's "never".
            let never = (key == TOMBSTONES && value == "-1").then(|| i64::MAX.to_string());
            let valid = never.or_else(|| validate_topic(key, value).ok());
            let Some(value) = valid.filter(|it| schemas::obstacle(self.here, key, it).is_none())
            else {
                let matters =
                    topic_def(key).map_or(*is_own, |it| it.default != value && !is_built_in);
                left_out.extend(matters.then(|| format!("{key}={value:.100}")));
                continue;
            };
            let is_inherited = self.here.inherits(key, &value);
            let (is_local, is_retention) = (
                LinkOptions::is_local_config(key, options.follows_start),
                key.starts_with("retention."),
            );
            let chosen = own(key).or(configs.get(key));
            if is_local && !(is_retention && is_new && chosen.is_none()) {
                if chosen.map_or(is_inherited, |it| *it == value) {
                    continue;
                }
                match chosen.filter(|_| is_retention) {
                    Some(here) => remark(format!(
                        "{key} is {here} here and {value} at the source; the mirror deletes records by its own"
                    )),
                    None => left_out
                        .extend((*is_own || is_retention).then(|| format!("{key}={value:.100}"))),
                }
                continue;
            }
            let is_needed = match is_inherited {
                true => {
                    (*is_own || PINNED.contains(&key.as_str()))
                        && (!was_local || own(key).is_some())
                }
                false => !(*is_built_in && TUNING.iter().any(|it| key.starts_with(it))),
            };
            configs.extend(is_needed.then(|| (key.clone(), value)));
        }
        if !left_out.is_empty() {
            let is_tiered = left_out.iter().any(|it| it == "remote.storage.enable=true");
            let size = "; its size lacks the source's bucket, and the mirror keeps all on disks until it is tiered";
            remark(format!(
                "configs not copied: {}{}",
                left_out.join(", "),
                if is_tiered { size } else { "" }
            ));
        }
        let there =
            |key| of_source.iter().find(|it| it.key == key).map_or("", |it| it.value.as_str());
        if let Ok(ms @ 0..SHORT_TOMBSTONES_MS) = there(TOMBSTONES).parse()
            && is_new
            && there("cleanup.policy").contains("compact")
        {
            remark(format!(
                "its mirror fails if it is behind for about {TOMBSTONES}={ms}; raise that at the source for the first copy"
            ));
        }
        configs
    }

    /// Returns true if `topic` was already in use on this cluster, as after reversing a link's direction or a failover
    /// drill. Such a topic keeps the values of the configs that the operator manages locally.
    fn was_in_use(&self, topic: &str) -> bool {
        let has_records = match self.link.pending.get(topic) {
            Some(Start::Adopt { ends, .. }) => ends.iter().any(|end| *end > 0),
            start => matches!(start, Some(Start::Replace { .. })),
        };
        let is_reversed =
            self.here.topic(topic).is_some() && self.link.options.added.reversed.contains(topic);
        has_records || is_reversed || self.here.mirror_topic(topic).is_some()
    }

    /// Adds notes on the source's broker settings that do not carry over: dynamic broker configs
    /// and automatic topic creation.
    pub fn brokers(&self, of_source: &[SourceConfig], creates_topics: bool, notes: &mut Vec<Note>) {
        let dynamic = listed(of_source.iter().filter(|it| it.is_own).map(|it| &it.key));
        notes.extend(dynamic.map(|keys| Subject::Link.remark(format!("not copied: the dynamic broker configs {keys}; set those that are needed with `kontiki broker config`"))));
        if !creates_topics
            && of_source
                .iter()
                .any(|it| it.key == "auto.create.topics.enable" && it.value == "true")
        {
            notes.push(Subject::Link.remark("the source creates topics automatically, and this cluster does not; see auto.create.topics.enable"));
        }
    }
}
