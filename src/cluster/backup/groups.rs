//! Adapts the groups of a backup to the target cluster: checks their types and their coordinators' limits, and
//! chooses their configs.
//!
//! Invariant: a restore never replaces a config that is set on an existing group, and adds no config to a group that
//! also reads topics outside the restore.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::{Brokers, describe};
use super::defaults::{Target, safest};
use super::limits::{RequestLimit, no_room};
use super::manifest::{Configs, Group, Manifest};
use super::{Error, Result, concurrently, settings, some_of};
use crate::client::{Admin, ClusterView};
use crate::metadata::config::group_def;
use crate::metadata::{InternalTopic, partition_of};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::ListedGroup;
use crate::types::quota::weight;
use crate::types::{ConfigResource, NodeId, TopicPartition};

/// The prefix that turns the name of a group config into the name of its broker-level default.
const ON_BROKERS: &str = "group.";

/// Computes [`Manifest::group_defaults`]: the defaults that the brokers have for group configs.
pub(super) fn defaults(brokers: &Brokers) -> Configs {
    let mut values: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, config) in brokers.live.values().flatten() {
        let def = name.strip_prefix(ON_BROKERS).and_then(group_def);
        if let Some(def) = def.filter(|def| def.implemented) {
            values.entry(def.name).or_default().extend(config.value.clone());
        }
    }
    values.into_iter().filter_map(|(key, all)| Some((key.to_owned(), safest(key, all)?))).collect()
}

fn is_share(group: &ListedGroup) -> bool {
    group.group_type.as_str().eq_ignore_ascii_case("share")
}

/// The target cluster's groups that this user can see, with the weight of each offset towards
/// `max.broker.group.offsets`.
#[derive(Debug, Default)]
pub(super) struct PresentGroups(BTreeMap<String, BTreeMap<TopicPartition, u64>>);

/// A group's use of one coordinator limit: the amount that it uses already, and the amount that the restore adds.
struct Charge<'a> {
    group: &'a str,
    present: u64,
    added: u64,
}

impl PresentGroups {
    /// Reads the offsets of the target's `listed` groups. Fails if a group is a share group in the backup but not in
    /// the target, or the reverse.
    pub(super) async fn read(
        admin: &Admin,
        listed: &[ListedGroup],
        manifest: &Manifest,
    ) -> Result<Self> {
        let clashing = listed.iter().filter(|it| {
            let group = manifest.groups.get(it.group_id.as_str());
            group.is_some_and(|group| group.is_share() != is_share(it))
        });
        let clashing: Vec<_> = clashing.map(|it| format!("{:?}", it.group_id.as_str())).collect();
        if !clashing.is_empty() {
            return Err(Error::Refused(format!(
                "these groups exist with another type than in the backup: {}; delete them, or pass --skip groups",
                some_of(&clashing)
            )));
        }
        let groups = concurrently(listed.iter().map(|it| read_weights(admin, it))).await?;
        Ok(Self(groups.into_iter().collect()))
    }

    /// Fails if the restored groups or offsets would exceed `max.broker.groups` or
    /// `max.broker.group.offsets`. Returns warnings.
    pub(super) fn check_room(
        &self,
        manifest: &Manifest,
        view: &ClusterView,
        brokers: &Brokers,
    ) -> Result<Vec<String>> {
        let (mut groups, mut offsets) = (Vec::new(), Vec::new());
        for (group, weights) in &self.0 {
            groups.push(Charge { group, present: weight(group), added: 0 });
            offsets.push(Charge { group, present: weights.values().sum(), added: 0 });
        }
        for (group, restored) in &manifest.groups {
            let found = self.0.get(group);
            if found.is_none() {
                groups.push(Charge { group, present: 0, added: weight(group) });
            }
            let mut added = 0;
            for (topic, rows) in restored.offsets.iter().chain(&restored.share_offsets) {
                for row in rows {
                    let id =
                        TopicPartition { topic: topic.as_str().into(), partition: row.partition };
                    if found.is_none_or(|it| !it.contains_key(&id)) {
                        added += weight(&row.metadata);
                    }
                }
            }
            offsets.push(Charge { group, present: 0, added });
        }
        let of_groups = check_limit(&groups, ("groups", "max.broker.groups"), view, brokers)?;
        let of_offsets =
            check_limit(&offsets, ("group offsets", "max.broker.group.offsets"), view, brokers)?;
        Ok(of_groups.into_iter().chain(of_offsets).collect())
    }

    /// Chooses the configs that each restored group gets. Call it after the broker configs to restore are
    /// final. Returns warnings.
    pub(super) async fn adapt_configs(
        &self,
        admin: &Admin,
        limit: RequestLimit,
        target: &Target,
        manifest: &mut Manifest,
    ) -> Result<Vec<String>> {
        let mut differing = manifest.group_defaults.clone();
        differing.retain(|key, old| {
            target.will_differ(&manifest.settings, &format!("{ON_BROKERS}{key}"), old)
        });
        let (pins, others): (Configs, Configs) =
            differing.into_iter().partition(|(key, _)| key.starts_with("share."));
        let topics: BTreeSet<&str> = manifest.topics.iter().map(|it| it.name.as_str()).collect();
        let adapted = manifest.groups.iter_mut().map(|(name, group)| {
            let found = self.0.get(name);
            let reads_others =
                found.is_some_and(|it| it.keys().any(|id| !topics.contains(&*id.topic)));
            adapt_group(admin, limit, name, group, &pins, reads_others)
        });
        let mut warnings = concurrently(adapted).await?.concat();
        warnings.sort();
        // A backup does not record which protocol a group uses, and these mean nothing to a classic group.
        if !others.is_empty() && manifest.groups.values().any(|it| !it.is_share()) {
            warnings.push(format!(
                "consumer and streams groups get this cluster's defaults in place of the old ones ({}); to keep those, use `kontiki group config`",
                settings::to_text(&others)
            ));
        }
        Ok(warnings)
    }
}

async fn read_weights(
    admin: &Admin,
    group: &ListedGroup,
) -> Result<(String, BTreeMap<TopicPartition, u64>)> {
    let name = group.group_id.as_str();
    let weights = match admin.offset_weights(name, is_share(group)).await {
        Err(error)
            if error.is_access_denied() || error.code() == Some(ErrorCode::GroupIdNotFound) =>
        {
            BTreeMap::new()
        }
        other => other?,
    };
    Ok((name.to_owned(), weights))
}

/// Fails if `charges` exceed the per-broker limit `setting` on a group coordinator. Returns a warning if the outcome
/// depends on coordinators that are not assigned yet.
fn check_limit(
    charges: &[Charge<'_>],
    (what, setting): (&str, &str),
    view: &ClusterView,
    brokers: &Brokers,
) -> Result<Option<String>> {
    let topic = view.topics.get(InternalTopic::ConsumerOffsets.name());
    let coordinator = |group: &str| -> Option<NodeId> {
        let partitions = &topic?.partitions;
        let index = partition_of(group, i32::try_from(partitions.len()).ok()?);
        Some(partitions.get(usize::try_from(index).ok()?)?.leader)
    };
    let mut sums: BTreeMap<Option<NodeId>, (u64, u64)> = BTreeMap::new();
    for charge in charges {
        let sum = sums.entry(coordinator(charge.group)).or_default();
        *sum = (sum.0 + charge.present, sum.1 + charge.added);
    }
    let mut warning = None;
    for (broker, (present, added)) in sums.into_iter().filter(|(_, sum)| sum.1 > 0) {
        let needed = usize::try_from(present + added).unwrap_or(usize::MAX);
        let (limit, what) = match broker {
            Some(id) => (brokers.number(id, setting), format!("{what} on broker {id}")),
            None => {
                let total = brokers.numbers(setting).reduce(usize::saturating_add);
                (total.filter(|_| brokers.down.is_empty()), what.to_owned())
            }
        };
        if let Some(limit) = limit.filter(|limit| needed > *limit) {
            return Err(no_room(needed, &what, (setting, limit), "--skip groups"));
        }
        if broker.is_none() && brokers.numbers(setting).any(|limit| needed > limit) {
            warning = Some(format!(
                "{needed} {what} exceed one broker's {setting}, and their coordinators are not chosen yet; if the restore stops at that limit, raise it and pass --resume"
            ));
        }
    }
    Ok(warning)
}

/// Chooses the configs to restore for one group, and returns warnings. `pins` are the old cluster's share group
/// defaults that differ in the target; a share group gets them as its own configs.
async fn adapt_group(
    admin: &Admin,
    limit: RequestLimit,
    name: &str,
    group: &mut Group,
    pins: &Configs,
    reads_others: bool,
) -> Result<Vec<String>> {
    let mut pins = pins.clone();
    pins.retain(|key, _| group.is_share() && !group.configs.contains_key(key));
    group.configs.extend(pins.clone());
    if group.configs.is_empty() {
        return Ok(Vec::new());
    }
    let resource = ConfigResource::Group(name.into());
    let present = describe(admin, resource.clone()).await?;
    let is_kept =
        |key: &str| reads_others || present.get(key).is_some_and(|it| it.source == "group");
    let mut left_out: Configs = group.configs.extract_if(.., |key, _| is_kept(key)).collect();
    left_out.retain(|key, old| present.get(key).is_none_or(|it| it.value.as_ref() != Some(&*old)));

    let mut warnings = settings::keep_valid(admin, limit, resource, &mut group.configs).await?;
    if !left_out.is_empty() {
        warnings.push(format!(
            "group {name:?} keeps the configs that it has in this cluster, so these are not restored: {}",
            settings::to_text(&left_out)
        ));
    }
    pins.retain(|key, _| group.configs.contains_key(key));
    if !pins.is_empty() {
        warnings.push(format!(
            "this cluster has other defaults, so the old values ({}) are set on group {name:?}",
            settings::to_text(&pins)
        ));
    }
    Ok(warnings)
}
