//! The value of a group config for one group, as the broker that coordinates or serves the group sees it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::StaticConfig;
use super::group_defs::{bound_settings, group_def, has_unbounded_default};
use super::resolved_group::ResolvedGroup;
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, NodeId, settings};

/// Resolves group configs on one node. `GroupSettings::default()` has no static broker settings.
#[derive(Debug, Default)]
pub struct GroupSettings {
    node_id: Option<NodeId>,
    node: StaticConfig,
    cache: Mutex<Cache>,
}

/// The group configs parsed from one version of the dynamic configs. The cache never changes a result, so decisions
/// stay deterministic.
#[derive(Default)]
struct Cache {
    configs: OrdMap<ConfigResource, OrdMap<String, String>>,
    /// The resolved configs shared by all groups that have no configs of their own.
    default: Option<Arc<ResolvedGroup>>,
    groups: BTreeMap<Arc<str>, Arc<ResolvedGroup>>,
}

impl Cache {
    /// Drops the cached group configs that depend on a dynamic config that has changed in `image`.
    fn follow(&mut self, image: &MetadataImage) {
        if self.configs.ptr_eq(&image.configs) {
            return;
        }
        for change in self.configs.diff(&image.configs) {
            let (DiffItem::Add(resource, _)
            | DiffItem::Remove(resource, _)
            | DiffItem::Update { new: (resource, _), .. }) = change;
            match resource {
                ConfigResource::Topic(_)
                | ConfigResource::ClientMetrics(_)
                | ConfigResource::KeptThrottles => {}
                ConfigResource::Group(name) => drop(self.groups.remove(name)),
                ConfigResource::Cluster | ConfigResource::Broker(_) => {
                    self.default = None;
                    self.groups.clear();
                }
            }
        }
        self.configs = image.configs.clone();
    }
}

/// Leaves out `configs`, which also holds the tables of credentials.
impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("groups", &self.groups).finish_non_exhaustive()
    }
}

impl GroupSettings {
    pub fn new(node_id: NodeId, node: StaticConfig) -> Self {
        Self { node_id: Some(node_id), node, cache: Mutex::default() }
    }

    /// The configs that apply to a group in this image. They are parsed once per change.
    pub fn of(&self, image: &MetadataImage, group: &str) -> Arc<ResolvedGroup> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.follow(image);
        if let Some(resolved) = cache.groups.get(group) {
            return resolved.clone();
        }
        let parse = || Arc::new(ResolvedGroup::parse(self, image, group));
        match image.configs.contains_key(&ConfigResource::Group(group.into())) {
            true => cache.groups.entry(group.into()).or_insert_with(parse).clone(),
            false => cache.default.get_or_insert_with(parse).clone(),
        }
    }

    /// The group settings of node 1, started with these broker settings.
    #[cfg(test)]
    pub(crate) fn with(settings: &[(&str, &str)]) -> Self {
        let texts = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        Self::new(NodeId(1), StaticConfig::new(&texts.collect()))
    }

    /// A group config such as `share.session.timeout.ms`: the group's own value, else the broker's, else Kafka's
    /// default. A number is kept within this broker's bounds, which may have changed since the value was set.
    pub(super) fn text<'a>(&'a self, image: &'a MetadataImage, group: &str, key: &str) -> &'a str {
        let def = group_def(key);
        debug_assert!(def.is_some(), "{key} is not a group config");
        let Some(def) = def else { return "" };
        let own =
            image.configs.get(&ConfigResource::Group(group.into())).and_then(|it| it.get(key));
        let value = match (own, def.cluster_name.filter(|_| def.implemented)) {
            (Some(own), _) => own,
            (None, Some(name)) if has_unbounded_default(key) => {
                return self.broker_text(image, name);
            }
            (None, Some(name)) => self.broker_text(image, name),
            (None, None) => def.default,
        };
        let number = |text: &str| text.parse::<i64>().ok();
        match bound_settings(key).map(|name| name.map(|name| self.broker_text(image, name))) {
            [Some(min), _] if number(value) < number(min) => min,
            [_, Some(max)] if number(value) > number(max) => max,
            _ => value,
        }
    }

    pub(super) fn number(&self, image: &MetadataImage, group: &str, key: &str) -> i64 {
        self.text(image, group, key).parse().unwrap_or_default()
    }

    /// A broker setting such as `group.share.max.size`: the dynamic value, else the static one, else Kafka's default.
    pub(super) fn broker_text<'a>(&'a self, image: &'a MetadataImage, key: &str) -> &'a str {
        let levels = self.node_id.map(ConfigResource::Broker).into_iter();
        let mut levels = levels.chain([ConfigResource::Cluster]);
        let dynamic = levels.find_map(|level| image.configs.get(&level)?.get(key));
        let default = || {
            let setting = settings::find_for_key(key);
            debug_assert!(setting.is_some(), "{key} is not a broker setting");
            setting?.default
        };
        let value = dynamic.map(String::as_str).or_else(|| self.node.get(key)).or_else(default);
        value.unwrap_or("").trim()
    }

    pub(super) fn broker_number(&self, image: &MetadataImage, key: &str) -> i64 {
        self.broker_text(image, key).parse().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataRecord;
    use crate::metadata::test_support::{apply, image_with_brokers};

    fn set(image: &mut MetadataImage, resource: ConfigResource, key: &str, value: &str) {
        let (key, value) = (key.into(), Some(value.into()));
        apply(image, vec![MetadataRecord::Config { resource, key, value }]);
    }

    #[test]
    fn the_most_specific_value_holds() {
        const KEY: &str = "share.assignment.interval.ms";
        const SETTING: &str = "group.share.assignment.interval.ms";
        let mut image = image_with_brokers(2);
        assert_eq!(GroupSettings::default().number(&image, "g", KEY), 1000);
        let settings = GroupSettings::with(&[(SETTING, "1")]);
        assert_eq!(settings.number(&image, "g", KEY), 1);
        for (resource, key, value, expected) in [
            (ConfigResource::Cluster, SETTING, "2", 2),
            (ConfigResource::Broker(NodeId(2)), SETTING, "9", 2),
            (ConfigResource::Broker(NodeId(1)), SETTING, "3", 3),
            (ConfigResource::Group("other".into()), KEY, "9", 3),
            (ConfigResource::Group("g".into()), KEY, "4", 4),
        ] {
            set(&mut image, resource, key, value);
            assert_eq!(settings.number(&image, "g", KEY), expected);
        }
        assert_eq!(settings.text(&image, "g", "share.auto.offset.reset"), "latest");
        assert_eq!(settings.text(&image, "g", "streams.assignor.name"), "sticky");
        assert_eq!(settings.number(&image, "g", "streams.task.offset.interval.ms"), 60_000);
        assert_eq!(settings.broker_number(&image, "group.share.max.share.sessions"), 2000);
    }

    #[test]
    fn configs_are_parsed_again_only_after_a_change_that_concerns_the_group() {
        const KEY: &str = "share.assignment.interval.ms";
        let (mut image, settings) = (image_with_brokers(1), GroupSettings::with(&[]));
        let group = |name: &str| ConfigResource::Group(name.into());
        let unconfigured = image.clone();
        assert!(Arc::ptr_eq(&settings.of(&image, "g"), &settings.of(&image, "other")));

        set(&mut image, group("g"), KEY, "4");
        let own = settings.of(&image, "g");
        assert_eq!(own.share.assignment_interval_ms, 4);
        assert_eq!(settings.of(&image, "other").share.assignment_interval_ms, 1000);
        set(&mut image, group("other"), KEY, "5");
        assert!(Arc::ptr_eq(&own, &settings.of(&image, "g")));
        set(&mut image, group("g"), KEY, "6");
        assert_eq!(settings.of(&image, "g").share.assignment_interval_ms, 6);

        set(&mut image, ConfigResource::Cluster, "group.streams.assignment.interval.ms", "7");
        for name in ["g", "third"] {
            assert_eq!(settings.of(&image, name).streams.assignment_interval_ms, 7);
        }
        // Shards that share the settings can be at different images.
        let earlier = settings.of(&unconfigured, "g");
        assert_eq!(earlier.share.assignment_interval_ms, 1000);
        assert_eq!(earlier.streams.assignment_interval_ms, 1000);
    }

    #[test]
    fn a_stored_value_follows_bounds_that_were_narrowed() {
        let mut image = image_with_brokers(1);
        let group = || ConfigResource::Group("g".into());
        set(&mut image, group(), "share.record.lock.duration.ms", "1000");
        set(&mut image, group(), "streams.num.standby.replicas", "2");
        let settings = GroupSettings::with(&[("group.streams.max.standby.replicas", "1")]);
        assert_eq!(settings.number(&image, "g", "share.record.lock.duration.ms"), 15_000);
        assert_eq!(settings.number(&image, "g", "streams.num.standby.replicas"), 1);
    }
}
