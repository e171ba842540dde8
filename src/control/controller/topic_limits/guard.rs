//! Refuses the changes that would break a limit.
//!
//! Invariant: a change is refused only for a figure that ends beyond its limit and is worse than before. So a topic that
//! is older than its limit can still be repaired, and changed in every other respect.

use std::collections::BTreeMap;

use crate::controller::Refusal;
use crate::controller::protection::{resource_changed_in, with_records};
use crate::metadata::config::{Durability, MIN_ISR};
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{FOREVER, LimitKind, Limits, retention_text};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::{Breach, RefusalReason};
use crate::types::text::count;
use crate::types::{ConfigResource, NodeId, TopicIdPartition};

/// Checks the topics of one request, and counts the partitions that it adds.
pub(in crate::controller) struct Guard<'a> {
    /// The metadata before the request.
    before: &'a MetadataImage,
    /// The partitions of each scope that was checked, with those that the request has added so far.
    used: BTreeMap<Scope, usize>,
}

impl<'a> Guard<'a> {
    pub(in crate::controller) fn of(before: &'a MetadataImage) -> Self {
        Self { before, used: BTreeMap::new() }
    }

    /// Checks the topic `name` as it is after `records`, which follow `image`.
    pub(in crate::controller) fn check(
        &mut self,
        image: &MetadataImage,
        name: &str,
        records: &[MetadataRecord],
    ) -> Result<(), Refusal> {
        self.check_against(self.before.limits_of(name), image, name, records)
    }

    /// As [`Self::check`], for a topic that was deleted as `former_name`. A deleted topic cannot be altered, so the
    /// limits of that name take it back with the replicas and the retention that it had.
    pub(in crate::controller) fn check_undeletion(
        &mut self,
        former_name: &str,
        name: &str,
        records: &[MetadataRecord],
    ) -> Result<(), Refusal> {
        let mut all = self.before.limits_of(name);
        for (_, limits) in all.iter_mut().filter(|(scope, _)| scope.covers(former_name)) {
            *limits = Limits { max_partitions: limits.max_partitions, ..Limits::default() };
        }
        self.check_against(all, self.before, name, records)
    }

    /// Counts the new partitions of a topic that has passed all checks.
    pub(in crate::controller) fn count(&mut self, name: &str, added: usize) {
        for (scope, _) in self.before.limits_of(name) {
            self.used.entry(scope).and_modify(|used| *used += added);
        }
    }

    fn check_against(
        &mut self,
        all: Vec<(Scope, Limits)>,
        image: &MetadataImage,
        name: &str,
        records: &[MetadataRecord],
    ) -> Result<(), Refusal> {
        if all.is_empty() {
            return Ok(());
        }
        let after = with_records(image, records)?;
        let [old, new] = [self.before, &after].map(|it| Some(it.extent(it.topic(name)?)));
        let Some(new) = new else { return Ok(()) };
        let added = new.partitions.saturating_sub(old.map_or(0, |it| it.partitions));
        let is_thinner = old.is_none_or(|it| new.factor < it.factor);
        let is_longer = old.is_none_or(|it| new.retention_ms > it.retention_ms);
        let mut weakened = weaknesses(&after, name)
            .into_iter()
            .filter(|it| !weaknesses(self.before, name).contains(it));
        let mut used = |scope: &Scope| {
            let sum = || self.before.limited_topics(scope).map(|it| it.partitions.len()).sum();
            *self.used.entry(scope.clone()).or_insert_with(sum)
        };
        refuse_for([
            (added > 0).then(|| too_many(&all, name, &mut used, added)).flatten(),
            is_thinner.then(|| too_few(&all, name, new.factor)).flatten(),
            weakened.find_map(|it| too_weak(&all, name, it)),
            is_longer
                .then(|| too_long(&all, name, (new.retention_ms, new.retention_key)))
                .flatten(),
        ])
    }
}

/// Whether a limit is the reason for `refusal`.
pub fn is_limit_refusal(refusal: &Refusal) -> bool {
    matches!(refusal.reason.as_deref(), Some(RefusalReason::OverLimits(_)))
}

fn too_many(
    all: &[(Scope, Limits)],
    name: &str,
    used: &mut dyn FnMut(&Scope) -> usize,
    added: usize,
) -> Option<Breach> {
    let rooms = all.iter().filter_map(|(scope, limits)| {
        let (max, used) = (limits.partitions()?, used(scope));
        Some((max.saturating_sub(used), scope, max, used + added))
    });
    let (room, scope, max, total) = rooms.min().filter(|(room, ..)| added > *room)?;
    let figure = match scope {
        Scope::Topic(_) => format!("would have {total} partitions"),
        Scope::Prefix(_) => format!("would bring the {scope} to {total} partitions"),
    };
    let remedy = match (room, scope) {
        (0, Scope::Topic(_)) => "keep its partitions".to_owned(),
        (0, Scope::Prefix(_)) => "delete topics of the prefix".to_owned(),
        _ => format!("add at most {}", count(room, "partition")),
    };
    Some(Breach {
        problem: format!("topic {name} {figure}, over its limit of {max}; {remedy}"),
        easing: easing(scope, LimitKind::MaxPartitions, Some(total.to_string())),
    })
}

/// The command that moves a limit to `value`, or lifts it.
fn easing(scope: &Scope, kind: LimitKind, value: Option<String>) -> String {
    match value {
        Some(value) => scope.command("limit", &format!("{} {value}", kind.flag())),
        None => scope.command("unlimit", kind.flag()),
    }
}

fn too_few(all: &[(Scope, Limits)], name: &str, factor: usize) -> Option<Breach> {
    let least = all.iter().filter_map(|(scope, limits)| Some((limits.factor()?, scope))).max();
    let (min, scope) = least.filter(|(min, _)| factor < *min)?;
    let problem = format!(
        "topic {name} would have a replication factor of {factor}, under the limit of {min} for \
         the {scope}; use {min} replicas"
    );
    let easing = easing(scope, LimitKind::MinReplicationFactor, Some(factor.to_string()));
    Some(Breach { problem, easing })
}

/// The topic configs with which acknowledged records can rest on one replica, or on none.
const SAFETY_KEYS: [&str; 3] = [MIN_ISR, "unclean.leader.election.enable", "log.durability"];

/// The settings of the name `topic` that undo what replicas are for, each with the lowest limit on the replication
/// factor that rules it out. Two replicas need `min.insync.replicas=1` to take writes while one is down.
fn weaknesses(image: &MetadataImage, topic: &str) -> Vec<(usize, &'static str)> {
    let durability = image.configured_settings(topic, NodeId::NONE).durability;
    let all = [
        (image.min_isr(topic).of(3) < 2, (3, "min.insync.replicas=1")),
        (image.allows_unclean_election(topic), (2, "unclean.leader.election.enable=true")),
        (durability == Some(Durability::PageCache), (2, "log.durability=page-cache")),
    ];
    all.into_iter().filter(|it| it.0).map(|it| it.1).collect()
}

fn too_weak(all: &[(Scope, Limits)], name: &str, (from, setting): (usize, &str)) -> Option<Breach> {
    let least = all.iter().filter_map(|(scope, limits)| Some((limits.factor()?, scope))).max();
    let (min, scope) = least.filter(|(min, _)| *min >= from)?;
    let problem = format!(
        "with {setting}, topic {name} could lose acknowledged records in spite of the {min} replicas that the {scope} \
         requires; leave that out"
    );
    Some(Breach { problem, easing: easing(scope, LimitKind::MinReplicationFactor, None) })
}

fn too_long(all: &[(Scope, Limits)], name: &str, retention: (i64, &str)) -> Option<Breach> {
    let (retention_ms, key) = retention;
    let most = all.iter().filter_map(|(scope, it)| Some((it.max_retention_ms?, scope))).min();
    let (max, scope) = most.filter(|(max, _)| retention_ms > *max)?;
    let period = (retention_ms < FOREVER).then(|| retention_text(retention_ms));
    let kept = period.as_ref().map_or_else(|| "forever".to_owned(), |it| format!("for {it}"));
    let remedy = match key {
        "cleanup.policy" => "give it a cleanup.policy".to_owned(),
        _ => format!("set its {key} to {max} or less"),
    };
    let problem = format!(
        "topic {name} would keep records {kept}, over the limit of {} for the {scope}; {remedy}",
        retention_text(max)
    );
    Some(Breach { problem, easing: easing(scope, LimitKind::MaxRetentionMs, period) })
}

fn refuse_for(breaches: impl IntoIterator<Item = Option<Breach>>) -> Result<(), Refusal> {
    match Vec::from_iter(breaches.into_iter().flatten()) {
        breaches if breaches.is_empty() => Ok(()),
        breaches => Err(RefusalReason::OverLimits(breaches).into()),
    }
}

/// Refuses the config changes `records` of one resource if they take a topic beyond a limit.
pub(in crate::controller) fn check_configs(
    image: &MetadataImage,
    records: &[MetadataRecord],
) -> Result<(), Refusal> {
    let rows = image.rows::<Limits>();
    let weakened = records.iter().find_map(|record| match record {
        MetadataRecord::Config { resource: it @ ConfigResource::Topic(_), key, .. } => {
            SAFETY_KEYS.contains(&key.as_str()).then_some(it)
        }
        _ => None,
    });
    match resource_changed_in(records).or(weakened).filter(|_| !rows.is_empty()) {
        None => return Ok(()),
        Some(ConfigResource::Topic(name)) => return Guard::of(image).check(image, name, records),
        Some(_) => {}
    }
    let after = with_records(image, records)?;
    for (scope, limits) in rows.iter() {
        let Some(max) = limits.max_retention_ms else { continue };
        for (name, new) in after.extents_in(&scope) {
            if new.retention_ms > max.max(image.longest_retention(name).0) {
                let retention = (new.retention_ms, new.retention_key);
                let breach = too_long(&image.limits_of(name), name, retention);
                return refuse_for([breach.map(|it| Breach {
                    problem: format!("with this default, {}", it.problem),
                    ..it
                })]);
            }
        }
    }
    Ok(())
}

/// Refuses to reassign a partition to `target` if [`check_replicas`] does.
pub(in crate::controller) fn check_move(
    image: &MetadataImage,
    id: TopicIdPartition,
    target: &[NodeId],
) -> Result<(), Refusal> {
    let Some((topic, state)) = image.topic_and_partition(id) else { return Ok(()) };
    let present = state.settled_count().min(state.replicas.len() - state.removing.len());
    let running = image.brokers.iter().filter(|(_, it)| !it.fenced).map(|(id, _)| *id);
    check_replicas(&image.limits_of(&topic.name), &topic.name, present, target, running)
}

/// Refuses to leave a partition of the topic `name` with fewer replicas than it has (`present`) and than its limits,
/// `all`, allow. A `target` that has all `running` brokers passes: only lost replicas go, and no broker could take them.
pub fn check_replicas(
    all: &[(Scope, Limits)],
    name: &str,
    present: usize,
    target: &[NodeId],
    mut running: impl Iterator<Item = NodeId>,
) -> Result<(), Refusal> {
    if target.len() >= present || running.all(|node| target.contains(&node)) {
        return Ok(());
    }
    refuse_for([too_few(all, name, target.len())])
}
