//! The configs that topics inherit from their brokers, in the cluster that was backed up and in the target.
//!
//! Invariants: a restore changes no effective config of a topic that it does not restore. A restored topic has, on every
//! broker, the values that it had in the old cluster, as far as the backup records them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::brokers::{Brokers, Described, describe};
use super::manifest::{Configs, Manifest, Settings, Topic};
use super::settings::{KEEP_ALL, to_text};
use super::{Error, Result, some_of};
use crate::client::{Admin, ClusterView};
use crate::metadata::InternalTopic;
use crate::metadata::config::{
    ConfigDef, MIN_ISR, MinIsr, PRODUCER_EXPIRATION, list_items, topic_defs, validate_topic,
};
use crate::protocol::native::{ConfigView, TopicView};
use crate::types::probes::regressed;
use crate::types::{ConfigResource, NodeId};

pub(super) const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";
/// The topic configs that delay compaction. Together with [`KEEP_ALL`], they decide which records are kept.
const COMPACTION_DELAYS: [&str; 2] = ["delete.retention.ms", MIN_LAG];
/// Stands for the built-in `min.insync.replicas`, which depends on the topic's replication factor.
const AUTOMATIC: &str = "automatic";

/// The topic configs that take effect and inherit a default from the broker, each with the name of that broker config.
fn inheritable() -> impl Iterator<Item = (&'static ConfigDef, &'static str)> {
    topic_defs().iter().filter_map(|it| Some((it, it.cluster_name?)))
}

/// The names of the dynamic broker configs in `settings`.
fn names_in(settings: &Settings) -> BTreeSet<String> {
    let all = settings.broker_configs.values().chain([&settings.cluster_configs]);
    all.flat_map(|it| it.keys().cloned()).collect()
}

/// Returns true if `name` is a broker config that affects producers or groups, and that no topic config can override.
fn governs_clients(name: &str) -> bool {
    name == PRODUCER_EXPIRATION
        || name.starts_with("group.")
        || name.starts_with("errors.deadletterqueue.")
}

fn built_in(def: &ConfigDef) -> &'static str {
    if def.name == MIN_ISR { AUTOMATIC } else { def.default }
}

fn canonical(def: &ConfigDef, config: &ConfigView) -> Option<String> {
    if def.name == MIN_ISR && config.source == "default" {
        return Some(AUTOMATIC.to_owned());
    }
    let value = config.value.as_ref()?;
    Some(validate_topic(def.name, value).unwrap_or_else(|_| value.clone()))
}

/// Picks, from the `values` that different brokers have for config `key`, the one that keeps and accepts the most records.
pub(super) fn safest(key: &str, values: Vec<String>) -> Option<String> {
    if key == "cleanup.policy" {
        let all_have = |item: &&str| values.iter().all(|it| list_items(it).any(|it| it == *item));
        return Some(Vec::from_iter(list_items(values.first()?).filter(all_have)).join(","));
    }
    values.into_iter().rev().max_by_key(|value| match value.parse::<i64>() {
        Ok(..0) if key.starts_with("retention.") => i64::MAX,
        Ok(number) if key.starts_with("flush.") => number.saturating_neg(),
        Ok(number) => number,
        Err(_) => i64::from(value == "fsync" || value == "all"),
    })
}

/// Computes [`Topic::inherited`] and [`Topic::retention`] for a backup, from the defaults of the brokers that host the
/// topic's replicas. `described` holds the topic's configs as reported by an arbitrary broker.
pub(super) fn of_topic(
    topic: &TopicView,
    described: &Described,
    brokers: &Brokers,
) -> (Configs, Configs) {
    let hosts: BTreeSet<_> = topic.partitions.iter().flat_map(|it| &it.replicas).collect();
    let (mut inherited, mut retention) = (Configs::new(), Configs::new());
    for (def, name) in inheritable() {
        let Some(config) = described.get(def.name) else { continue };
        let is_own = config.source == "topic";
        let on_hosts = hosts.iter().filter(|_| !is_own);
        let on_hosts = on_hosts.filter_map(|id| canonical(def, brokers.live.get(*id)?.get(name)?));
        let value = safest(def.name, on_hosts.collect()).or_else(|| canonical(def, config));
        let Some(value) = value else { continue };
        if KEEP_ALL.iter().any(|(key, _)| *key == def.name) {
            retention.insert(def.name.to_owned(), value.clone());
        }
        if !is_own && value != built_in(def) {
            inherited.insert(def.name.to_owned(), value);
        }
    }
    (inherited, retention)
}

/// The dynamic broker configs of the cluster that was backed up. In a backup that lacks [`Topic::inherited`], the
/// values that a topic inherited are derived from them.
#[derive(Debug)]
pub(super) struct Origin {
    cluster: Configs,
    brokers: Vec<Configs>,
    /// True if nothing in the backup indicates that the cluster had more than one broker.
    has_one_broker: bool,
}

impl Origin {
    pub(super) fn of(manifest: &Manifest) -> Self {
        let settings = &manifest.settings;
        let brokers: Vec<_> = settings.broker_configs.values().cloned().collect();
        let has_one_broker =
            brokers.len() <= 1 && manifest.topics.iter().all(|it| it.replication_factor == 1);
        Self { cluster: settings.cluster_configs.clone(), brokers, has_one_broker }
    }

    /// The value of config `def` that the topic inherited in the old cluster. `None` if the backup does not record it.
    fn value(&self, topic: &Topic, def: &ConfigDef, name: &str) -> Option<String> {
        if let Some(inherited) = &topic.inherited {
            return Some(inherited.get(def.name).map_or(built_in(def), String::as_str).to_owned());
        }
        let (sampled, of_cluster) = (topic.retention.get(def.name), self.cluster.get(name));
        let mut values: Vec<_> =
            self.brokers.iter().filter_map(|it| it.get(name)).cloned().collect();
        if self.has_one_broker || values.is_empty() {
            return sampled.or(values.first()).or(of_cluster).cloned();
        }
        // The backup does not say which brokers had the topic.
        values.extend(sampled.cloned());
        values.push(of_cluster.map_or(built_in(def), String::as_str).to_owned());
        safest(def.name, values)
    }
}

/// The broker configs of the cluster that the backup is restored into.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) brokers: Brokers,
    /// The target cluster's default broker configs, which apply on a broker that has no dynamic configs of its own.
    cluster: Described,
}

/// The value of one broker config before and after the restore, on one broker or cluster-wide.
struct Level<'a> {
    /// The broker whose config value this describes, or `None` for the cluster-wide default.
    broker: Option<NodeId>,
    source: &'a str,
    before: String,
    after: String,
}

impl Target {
    pub(super) async fn read(admin: &Admin) -> Result<Self> {
        let cluster = describe(admin, ConfigResource::Cluster).await?;
        Ok(Self { brokers: Brokers::read(admin).await?, cluster })
    }

    /// The values of a broker config before and after `settings` are written. `def` is the topic config that inherits it.
    fn levels(&self, settings: &Settings, def: Option<&ConfigDef>, name: &str) -> Vec<Level<'_>> {
        let brokers = self.brokers.live.iter().map(|(id, it)| (Some(*id), it));
        let levels = brokers.chain([(None, &self.cluster)]).filter_map(|(broker, described)| {
            let config = described.get(name)?;
            let before = def.map_or_else(|| config.value.clone(), |def| canonical(def, config))?;
            let own = broker.and_then(|id| settings.broker_configs.get(&id.0)?.get(name));
            let common = settings.cluster_configs.get(name).filter(|_| config.source != "broker");
            let after = own.or(common).unwrap_or(&before).clone();
            Some(Level { broker, source: &config.source, before, after })
        });
        levels.collect()
    }

    /// Returns true if, once the restore has written the backup's `settings`, broker config `name` differs from the
    /// value `old` on any live broker of the target cluster.
    pub(super) fn will_differ(&self, settings: &Settings, name: &str, old: &str) -> bool {
        self.levels(settings, None, name).iter().any(|it| it.broker.is_some() && it.after != old)
    }

    /// Removes from `settings` the broker configs that would change the effective configs, or affect the clients, of
    /// `others`: the topics that are not restored. Adds a warning for each.
    pub(super) async fn spare_topics(
        &self,
        admin: &Admin,
        settings: &mut Settings,
        others: &[&Arc<TopicView>],
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let mut may_hide = None;
        let names = names_in(settings);
        let mut spared: Vec<(Option<&ConfigDef>, &str)> =
            inheritable().map(|(def, name)| (Some(def), name)).collect();
        spared.extend(names.iter().filter(|it| governs_clients(it)).map(|it| (None, it.as_str())));
        for (def, name) in spared.into_iter().filter(|_| !regressed!(RestoreOverwritesDefaults)) {
            let key = def.map_or(name, |def| def.name);
            let levels = self.levels(settings, def, name);
            let is_common = settings.cluster_configs.contains_key(name);
            let is_set = def.is_some() && names.contains(name);
            let changed = levels.iter().find(|it| it.before != it.after);
            // A dynamic default replaces the file of a broker that is down, and that file is unknown.
            let is_risky = is_common
                && !self.brokers.down.is_empty()
                && self.cluster.get(name).is_none_or(|it| it.source != "cluster");
            let changes_all = changed.is_some() || is_risky;
            // Internal topics ignore some static defaults, but no dynamic one.
            let changes_internal = is_set && levels.iter().any(|it| it.source == "static");
            let is_changed = |topic: &str| {
                changes_all || (changes_internal && InternalTopic::of_name(topic).is_some())
            };
            let heirs = others.iter().filter(|it| !it.configs.contains_key(key));
            let heirs = heirs.map(|it| it.name.as_str());
            let mut heirs: Vec<_> = heirs.filter(|topic| is_changed(topic)).collect();
            if heirs.is_empty() && changes_all {
                if may_hide.is_none() {
                    may_hide = Some(admin.may_hide_topics().await.map_err(Error::Cluster)?);
                }
                let hidden = "any topics that this user may not describe";
                heirs.extend((may_hide == Some(true)).then_some(hidden));
            }
            if heirs.is_empty() {
                continue;
            }
            settings.cluster_configs.remove(name);
            for configs in settings.broker_configs.values_mut() {
                configs.remove(name);
            }
            let change = changed.map(|it| format!(" from {} to {}", it.before, it.after));
            warnings.push(format!(
                "the broker config {name} is not restored, because it would change {key}{} for what is already in this cluster: {}",
                change.unwrap_or_default(),
                some_of(&heirs)
            ));
        }
        Ok(())
    }

    /// Returns a warning that lists the target's explicitly set broker configs (dynamic or static) which
    /// the restore changes.
    pub(super) fn warn_of_replaced(&self, settings: &Settings) -> Option<String> {
        let mut replaced = BTreeSet::new();
        for name in names_in(settings) {
            let def = inheritable().find(|it| it.1 == name).map(|it| it.0);
            for Level { source, before, after, .. } in self.levels(settings, def, &name) {
                if source != "default" && before != after {
                    replaced.insert(format!("{name}={before} by {after}"));
                }
            }
        }
        let replaced = Vec::from_iter(replaced).join(", ");
        (!replaced.is_empty())
            .then(|| format!("the restore replaces broker configs of this cluster: {replaced}"))
    }

    /// Sets the compaction lags to their maximum on compacted topics whose old brokers had the log cleaner disabled, unless
    /// `overrides` set the cleanup policy or a lag. Returns warnings.
    pub(super) fn hold_compaction<'a>(
        &self,
        topics: impl Iterator<Item = &'a mut Topic>,
        overrides: &[(String, String)],
    ) -> Vec<String> {
        const POLICY: &str = "cleanup.policy";
        let Brokers { live, down } = &self.brokers;
        let off = live.keys().filter(|id| self.brokers.is_cleaner_off(**id)).count();
        let may_compact = off < live.len() + down.len();
        let is_chosen =
            overrides.iter().any(|(key, _)| [POLICY, MIN_LAG, MAX_LAG].contains(&key.as_str()));
        let (mut held, mut growing) = (Vec::new(), Vec::new());
        for topic in topics {
            let policy = topic.configs.get(POLICY).or_else(|| topic.retention.get(POLICY));
            if !policy.is_some_and(|it| it.contains("compact")) {
                continue;
            }
            if topic.is_cleaner_off && may_compact && !is_chosen {
                topic
                    .configs
                    .extend([MIN_LAG, MAX_LAG].map(|key| (key.to_owned(), i64::MAX.to_string())));
                held.push(topic.name.clone());
            } else if !topic.is_cleaner_off && off > 0 {
                growing.push(topic.name.clone());
            }
        }
        let mut warnings = Vec::new();
        if !held.is_empty() {
            warnings.push(format!(
                "the old cluster had log.cleaner.enable=false, so {MIN_LAG} and {MAX_LAG} are set to their maximum to keep every record of: {}",
                some_of(&held)
            ));
        }
        if !growing.is_empty() {
            warnings.push(format!(
                "brokers of this cluster have log.cleaner.enable=false, and will not compact: {}",
                some_of(&growing)
            ));
        }
        warnings
    }

    /// Preserves the values that topics inherited in the old cluster: sets each as a topic config if any target broker
    /// would have another default once `settings` are written. Returns the names of the changed topics.
    pub(super) fn pin<'a>(
        &self,
        topics: impl Iterator<Item = &'a mut Topic>,
        (origin, settings): (&Origin, &Settings),
        view: &ClusterView,
        warnings: &mut Vec<String>,
    ) -> BTreeSet<String> {
        let has_down = !self.brokers.down.is_empty();
        let defaults = inheritable().map(|(def, name)| {
            let levels = self.levels(settings, Some(def), name).into_iter();
            let values = levels.filter(|it| it.broker.is_some() || has_down).map(|it| it.after);
            let deletes = KEEP_ALL.iter().any(|(key, _)| *key == def.name)
                || COMPACTION_DELAYS.contains(&def.name);
            (def, name, Vec::from_iter(values), deletes && has_down)
        });
        let defaults: Vec<_> = defaults.collect();
        let mut by_pins: BTreeMap<Configs, Vec<String>> = BTreeMap::new();
        let mut raised = Vec::new();
        for topic in topics {
            let replicas = topic.replication_factor.unsigned_abs().into();
            let resolve = |value: &str| match value {
                AUTOMATIC => MinIsr(None).of(replicas).to_string(),
                value => value.to_owned(),
            };
            let mut pins = Configs::new();
            for (def, name, values, is_unsure) in &defaults {
                let old = origin.value(topic, def, name).map(|it| resolve(&it));
                let Some(old) = old.filter(|_| !topic.configs.contains_key(def.name)) else {
                    continue;
                };
                if let Some(value) = topic.retention.get_mut(def.name) {
                    value.clone_from(&old);
                }
                // A topic that is resumed may have been created with a value of its own.
                let found = view.topics.get(&topic.name).and_then(|it| it.configs.get(def.name));
                let is_overruled = KEEP_ALL.iter().all(|(key, _)| *key != def.name)
                    && found.is_some_and(|it| *it != old);
                if *is_unsure || is_overruled || values.iter().any(|it| resolve(it) != old) {
                    pins.insert(def.name.to_owned(), old);
                }
            }
            topic.configs.extend(pins.clone());
            let is_pinned = pins.contains_key(MIN_LAG) || pins.contains_key(MAX_LAG);
            if is_pinned && raise_max_lag(&mut topic.configs) {
                pins.remove(MAX_LAG);
                raised.push(topic.name.clone());
            }
            if !pins.is_empty() {
                by_pins.entry(pins).or_default().push(topic.name.clone());
            }
        }
        let reason = match self.brokers.down.first() {
            Some(id) => format!("broker {id} is down and may have other defaults"),
            None => "this cluster has other defaults".to_owned(),
        };
        for (pins, names) in &by_pins {
            warnings.push(format!(
                "{reason}, so the old values ({}) are set on these topics: {}",
                to_text(pins),
                some_of(names)
            ));
        }
        if !raised.is_empty() {
            warnings.push(format!(
                "the old {MAX_LAG} is below {MIN_LAG}, which a topic cannot set, so it is raised to that for: {}",
                some_of(&raised)
            ));
        }
        by_pins.into_values().flatten().chain(raised).collect()
    }

    /// Returns warnings about config values of the old cluster that no topic config can restore, or that the
    /// backup does not record.
    pub(super) fn warn_of_differences<'a>(
        &self,
        topics: impl Iterator<Item = &'a Topic> + Clone,
        (origin, manifest): (&Origin, &Manifest),
        has_other_factor: bool,
    ) -> Vec<String> {
        let number = |topic: &Topic, key: &str| {
            let (def, name) = inheritable().find(|(def, _)| def.name == key)?;
            let value = topic.configs.get(key).cloned().or_else(|| origin.value(topic, def, name));
            value.filter(|it| it != def.default)?.parse::<usize>().ok()
        };
        let mut warnings = Vec::new();
        let mut warn = |problem: String, test: &dyn Fn(&Topic) -> bool| {
            let names = topics.clone().filter(|it| test(it)).map(|it| it.name.as_str());
            let names: Vec<_> = names.collect();
            warnings.extend((!names.is_empty()).then(|| format!("{problem}: {}", some_of(&names))));
        };
        warn(
            format!(
                "an earlier release wrote this backup, without the defaults that the old brokers had from their files, except for retention.ms, retention.bytes and cleanup.policy. This cluster's apply in their place, such as {} and max.message.bytes; pass --config to set others on these topics",
                COMPACTION_DELAYS.join(", ")
            ),
            &|topic| topic.inherited.is_none(),
        );
        warn(
            format!("{MIN_ISR} is above the new replication factor, which limits it, for"),
            &|topic| {
                let replicas = usize::from(topic.replication_factor.unsigned_abs());
                has_other_factor && number(topic, MIN_ISR).is_some_and(|it| it > replicas)
            },
        );
        if let Some(limit) = self.brokers.numbers(super::limits::REQUEST_SIZE).min() {
            warn(
                format!(
                    "this cluster's {}={limit} is below max.message.bytes, and limits new records of",
                    super::limits::REQUEST_SIZE
                ),
                &|topic| number(topic, "max.message.bytes").is_some_and(|it| it > limit),
            );
        }
        warnings.extend(self.warn_of_offsets_retention(manifest));
        warnings
    }

    fn warn_of_offsets_retention(&self, manifest: &Manifest) -> Option<String> {
        // The start offsets of share groups do not expire.
        manifest.groups.values().find(|group| !group.offsets.is_empty())?;
        let here = self.brokers.numbers(OFFSETS_RETENTION).min()?;
        let old = match manifest.offsets_retention_minutes {
            Some(old) if old <= here => return None,
            Some(old) => format!("the old cluster had {old}"),
            None => "the backup does not record the old value".to_owned(),
        };
        Some(format!(
            "the offsets of groups that stay idle expire after this cluster's {OFFSETS_RETENTION}={here}; {old}"
        ))
    }
}

/// Raises `max.compaction.lag.ms` to `min.compaction.lag.ms` if it is lower, and returns true if it did. A topic can
/// inherit such a pair but cannot set it. The minimum is left unchanged because it protects records.
fn raise_max_lag(configs: &mut Configs) -> bool {
    let number = |key: &str| configs.get(key)?.parse::<i64>().ok();
    let Some((min, _)) = number(MIN_LAG).zip(number(MAX_LAG)).filter(|(min, max)| min > max) else {
        return false;
    };
    configs.insert(MAX_LAG.to_owned(), min.to_string());
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_different_values_the_one_that_keeps_the_most_wins() {
        for (key, values, expected) in [
            ("retention.ms", ["5", "-1", "9"], "-1"),
            ("retention.bytes", ["5", "70", "9"], "70"),
            ("cleanup.policy", ["compact,delete", "compact", "delete,compact"], "compact"),
            ("cleanup.policy", ["compact", "delete", "delete"], ""),
            ("flush.ms", ["50", "7", "9"], "7"),
            ("log.durability", ["page-cache", "fsync", "page-cache"], "fsync"),
            ("log.sync.replicas", ["majority", "all", "majority"], "all"),
            ("compression.type", ["lz4", "zstd", "gzip"], "lz4"),
        ] {
            assert_eq!(safest(key, values.map(Into::into).into()).unwrap(), expected, "{key}");
        }
    }

    #[test]
    fn an_old_backup_of_several_brokers_gives_no_topic_the_short_retention_of_one() {
        let one = |key: &str, value: &str| Configs::from([(key.to_owned(), value.to_owned())]);
        let topic = Topic { retention: one("retention.ms", "5"), ..Topic::default() };
        let (def, name) = inheritable().find(|(def, _)| def.name == "retention.ms").unwrap();
        for (has_one_broker, expected) in [(true, "5"), (false, "-1")] {
            let (cluster, brokers) = (one(name, "-1"), vec![one(name, "5")]);
            let origin = Origin { cluster, brokers, has_one_broker };
            assert_eq!(origin.value(&topic, def, name).unwrap(), expected);
        }
    }
}
