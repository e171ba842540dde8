//! Changes of dynamic configs, incremental: each resource as a whole or not at all.

use std::collections::BTreeMap;

use imbl::OrdMap;

use super::brokers::{provisional_index, unregistered};
use super::sweep::Sweep;
use super::{ConfigChange, ConfigOperation, ControllerReply, Decision, RECORDS_MAX, Refusal};
use crate::metadata::config::{
    ConfigDef, ConfigKind, ELECTION_KEYS, InvalidConfig, KEEP_THROTTLE, subscription_def, validate_subscription, check_scope, cluster_def, group_def,
    list_items, topic_def, validate_topic,
};
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::types::ConfigResource;
use crate::types::settings::{self, Kind};

/// Every broker matches every client that pushes metrics against all subscriptions.
const SUBSCRIPTIONS_MAX: usize = 256;
const SUBSCRIPTION_NAME_SIZE_MAX: usize = 255;

pub(super) fn alter(
    image: &MetadataImage,
    changes: &[ConfigChange],
    validate_only: bool,
) -> Result<Decision, Refusal> {
    let mut after = image.clone();
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(changes.len());
    for change in changes {
        results.push(alter_resource(&after, change).and_then(|made| {
            check_own_defaults(&after, &made)?;
            super::protection::check_configs(&after, &made)?;
            super::topic_limits::check_configs(&after, &made)?;
            // Later changes of the request see earlier ones.
            after
                .replay_records(image.index, &made)
                .map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))?;
            records.extend(made);
            Ok(())
        }));
    }
    if records.len() > RECORDS_MAX {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!("the request would create more than {RECORDS_MAX} metadata records; split it"),
        ));
    }
    super::config_limit::check(image, &records)?;
    records.extend(super::tier::follow_configs(image, &records));
    records.extend(super::tier::follow_compaction(image, &after, after.topics.values()));
    records.extend(follow_elections(image, &after));
    let records = if validate_only { Vec::new() } else { records };
    Ok(Decision {
        records,
        reply: Ok(ControllerReply::AlterConfigs { results, index: image.index }),
    })
}

fn alter_resource(
    image: &MetadataImage,
    change: &ConfigChange,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let resource = &change.resource;
    check_resource(image, resource)?;
    let nothing = OrdMap::new();
    let current = image.configs.get(resource).unwrap_or(&nothing);
    let mut wanted: BTreeMap<&str, Option<String>> = BTreeMap::new();
    for (key, operation) in change.operations.iter().filter(|(key, _)| key != KEEP_THROTTLE) {
        let value = altered(image, resource, key, operation, current.get(key).map(String::as_str))
            .map_err(|invalid| Refusal::new(invalid_code(resource, key, operation), invalid.0))?;
        if current.get(key) != value.as_ref() {
            if let ConfigResource::Topic(topic) = resource {
                super::link::check_config(image, topic, key)?;
            }
            value.iter().try_for_each(|value| check_available(image, key, value))?;
        }
        if wanted.insert(key, value).is_some() {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                format!("config {key} appears twice in one change"),
            ));
        }
    }
    check_order(
        |key| wanted.contains_key(key),
        |key| wanted.get(key).map_or(current.get(key), Option::as_ref),
    )?;
    if let ConfigResource::Topic(topic) = resource {
        let own = |key: &str| wanted.get(key).map_or(current.get(key), Option::as_ref);
        super::tier::check_configs(image, topic, &|key| wanted.contains_key(key), &own)?;
    }
    if matches!(resource, ConfigResource::Group(_)) {
        check_group(image, &wanted, current)?;
    }
    let mark = super::throttles::mark(image, change, |key| {
        wanted.get(key).map_or(current.get(key), Option::as_ref).is_some_and(|it| !it.is_empty())
    });
    let made = wanted.into_iter().filter(|(key, value)| current.get(*key) != value.as_ref());
    Ok(made
        .map(|(key, value)| MetadataRecord::Config {
            resource: resource.clone(),
            key: key.to_owned(),
            value,
        })
        .chain(mark)
        .collect())
}

/// Refuses a config whose feature this cluster does not have.
pub(super) fn check_available(image: &MetadataImage, key: &str, value: &str) -> Result<(), Refusal> {
    let obstacle = crate::metadata::config::schemas::obstacle(image, key, value);
    obstacle.map_or(Ok(()), |it| Err(Refusal::new(ErrorCode::InvalidConfig, it)))
}

/// For subscriptions, Kafka calls an unknown key or an interval out of range an invalid request.
fn invalid_code(resource: &ConfigResource, key: &str, operation: &ConfigOperation) -> ErrorCode {
    let is_number = matches!(operation, ConfigOperation::Set(it) if it.trim().parse::<i32>().is_ok());
    let is_request = subscription_def(key).is_none() || (key == "interval.ms" && is_number);
    match matches!(resource, ConfigResource::ClientMetrics(_)) && is_request {
        true => ErrorCode::InvalidRequest,
        false => ErrorCode::InvalidConfig,
    }
}

fn check_subscription(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    if !(1..=SUBSCRIPTION_NAME_SIZE_MAX).contains(&name.len()) {
        let message = format!(
            "the name of a subscription has 1 to {SUBSCRIPTION_NAME_SIZE_MAX} bytes, not {}",
            name.len()
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if image.subscriptions().filter(|(other, _)| *other != name).count() >= SUBSCRIPTIONS_MAX {
        let message = format!(
            "cannot create {name:?}: the cluster has {SUBSCRIPTIONS_MAX} subscriptions; delete one"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

fn check_group(
    image: &MetadataImage,
    wanted: &BTreeMap<&str, Option<String>>,
    current: &OrdMap<String, String>,
) -> Result<(), Refusal> {
    for (key, value) in wanted {
        let Some(value) = value else { continue };
        if *key == "errors.deadletterqueue.topic.name" && !value.is_empty() {
            super::check_topic_name(value).map_err(|it| {
                Refusal::new(ErrorCode::InvalidConfig, format!("{key}: {}", it.message))
            })?;
        }
    }
    let own = |key: &str| wanted.get(key).map_or(current.get(key), Option::as_ref);
    image
        .check_group_timeouts(|key| wanted.contains_key(key), |key| own(key).map(String::as_str))
        .map_err(|invalid| Refusal::new(ErrorCode::InvalidConfig, invalid.0))
}

fn check_resource(image: &MetadataImage, resource: &ConfigResource) -> Result<(), Refusal> {
    match resource {
        ConfigResource::ClientMetrics(name) => check_subscription(image, name),
        ConfigResource::KeptThrottles => {
            Err(Refusal::new(ErrorCode::InvalidRequest, "only the controller keeps throttles"))
        }
        ConfigResource::Topic(name) if image.topic(name).is_none() => Err(Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("there is no topic {name}"),
        )),
        ConfigResource::Broker(node_id) if image.broker(*node_id).is_none() => {
            Err(unregistered(*node_id))
        }
        ConfigResource::Group(name) if name.is_empty() => Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "the group name must not be empty; group defaults are broker settings",
        )),
        _ => Ok(()),
    }
}

fn definitions(
    resource: &ConfigResource,
    key: &str,
) -> (Option<&'static ConfigDef>, Option<&'static settings::Setting>) {
    match resource {
        ConfigResource::ClientMetrics(_) => (subscription_def(key), None),
        ConfigResource::KeptThrottles => (None, None),
        ConfigResource::Topic(_) => (topic_def(key), None),
        ConfigResource::Group(_) => (group_def(key), None),
        ConfigResource::Broker(_) | ConfigResource::Cluster => {
            (cluster_def(key), settings::find_for_key(key))
        }
    }
}

/// Returns true if resources of this kind have a config named `key`.
pub fn is_config_key(resource: &ConfigResource, key: &str) -> bool {
    !matches!(definitions(resource, key), (None, None))
}

/// The new value of a key, `None` for "not set".
fn altered(
    image: &MetadataImage,
    resource: &ConfigResource,
    key: &str,
    operation: &ConfigOperation,
    current: Option<&str>,
) -> Result<Option<String>, InvalidConfig> {
    check_scope(resource, key)?;
    let (def, setting) = definitions(resource, key);
    let valid = |value: &str| match resource {
        ConfigResource::ClientMetrics(_) => validate_subscription(key, value).map(Some),
        ConfigResource::KeptThrottles => Ok(None),
        ConfigResource::Topic(_) => validate_topic(key, value).map(Some),
        ConfigResource::Group(_) => image.validate_group(key, value).map(Some),
        ConfigResource::Broker(_) | ConfigResource::Cluster => {
            image.validate_broker(resource, key, value).map(Some)
        }
    };
    let list = || match (def, setting) {
        (Some(def @ ConfigDef { kind: ConfigKind::List(_) | ConfigKind::Replicas, .. }), _) => {
            Ok(current.or_else(|| inherited(image, def)).unwrap_or(def.default))
        }
        (None, Some(setting)) if setting.kind == Kind::List => {
            Ok(current.or(setting.default).unwrap_or_default())
        }
        _ => Err(InvalidConfig(format!("cannot append to or subtract from {key}: not a list"))),
    };
    match operation {
        ConfigOperation::Set(value) => valid(value),
        ConfigOperation::Delete if is_config_key(resource, key) || current.is_some() => Ok(None),
        // The sentence about an unknown key.
        ConfigOperation::Delete => valid(""),
        ConfigOperation::Append(items) => valid(&[list()?, items].map(str::trim).join(",")),
        ConfigOperation::Subtract(items) => {
            let kept =
                list_items(list()?).filter(|item| list_items(items).all(|gone| gone != *item));
            valid(&kept.collect::<Vec<_>>().join(","))
        }
    }
}

/// The brokers' default of a list. Starting from the built-in one would add `delete` to an inherited `compact`.
pub(super) fn inherited<'a>(image: &'a MetadataImage, def: &ConfigDef) -> Option<&'a str> {
    let name = def.cluster_name?;
    let dynamic = image.configs.get(&ConfigResource::Cluster).and_then(|configs| configs.get(name));
    let of_file = || image.brokers.keys().find_map(|node| image.static_default(name, *node));
    dynamic.map(String::as_str).or_else(of_file)
}

/// Refuses the configs of a topic that contradict each other, if one of them is being changed.
pub(super) fn check_order<'a>(
    is_changed: impl Fn(&str) -> bool,
    value: impl Fn(&str) -> Option<&'a String>,
) -> Result<(), Refusal> {
    let number = |key| value(key)?.parse::<i64>().ok();
    let (lower, upper) = ("min.compaction.lag.ms", "max.compaction.lag.ms");
    if let (Some(low), Some(high)) = (number(lower), number(upper))
        && low > high
        && (is_changed(lower) || is_changed(upper))
    {
        let message = format!("{lower} ({low}) must not be greater than {upper} ({high})");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Refuses the config changes `records` of one broker if they set a default of retention that would have no effect.
fn check_own_defaults(image: &MetadataImage, records: &[MetadataRecord]) -> Result<(), Refusal> {
    let Some(ConfigResource::Broker(node_id)) = super::protection::resource_changed_in(records) else { return Ok(()) };
    let after = super::protection::with_records(image, records)?;
    records.iter().try_for_each(|record| match record {
        MetadataRecord::Config { key, .. } => {
            after.check_in_force(key, *node_id).map_err(|it| Refusal::new(ErrorCode::InvalidConfig, it.0))
        }
        _ => Ok(()),
    })
}

/// A broker that registers or is unregistered can change the static defaults that elections and compaction depend on.
pub(super) fn follow_static_defaults(
    image: &MetadataImage,
    mut decision: Decision,
) -> Result<Decision, Refusal> {
    let replayed = |records: &[MetadataRecord]| {
        let mut after = image.clone();
        after
            .replay_records(provisional_index(image), records)
            .map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))?;
        Ok::<_, Refusal>(after)
    };
    // The partition changes may be many, and the defaults rarely change.
    let is_other = |it: &&MetadataRecord| !matches!(it, MetadataRecord::PartitionChange(_));
    let mut others: Vec<_> = decision.records.iter().filter(is_other).cloned().collect();
    let mut changed = replayed(&others)?;
    let kept = super::kept_retention::records(image, &changed);
    if !kept.is_empty() {
        others.extend(kept.iter().cloned());
        changed = replayed(&others)?;
        decision.records.extend(kept);
    }
    decision.records.extend(super::tier::follow_compaction(image, &changed, image.topics.values()));
    if !has_same_rules(image, &changed) {
        let after = replayed(&decision.records)?;
        decision.records.extend(follow_elections(image, &after));
    }
    Ok(decision)
}

fn has_same_rules(image: &MetadataImage, after: &MetadataImage) -> bool {
    let is_unchanged = |key| image.agreed_default(key) == after.agreed_default(key);
    image.configs.ptr_eq(&after.configs) && ELECTION_KEYS.into_iter().all(is_unchanged)
}

/// The minimum ISR decides who is an eligible leader, and the switch for unclean elections whether anybody else may lead:
/// what follows is in the same batch.
fn follow_elections(image: &MetadataImage, after: &MetadataImage) -> Vec<MetadataRecord> {
    if has_same_rules(image, after) {
        return Vec::new();
    }
    let concerned = |topic: &&std::sync::Arc<TopicImage>| {
        let rules =
            |of: &MetadataImage| (of.min_isr(&topic.name), of.allows_unclean_election(&topic.name));
        rules(image) != rules(after)
    };
    let acceptable = |node| after.is_active(node);
    let sweep = Sweep::new(after, &acceptable);
    sweep.topics(after.topics.values().filter(concerned), None, |_| true)
}

#[cfg(test)]
#[path = "configs_test.rs"]
mod tests;
