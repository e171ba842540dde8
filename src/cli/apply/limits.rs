//! The `limits` section of `kontiki apply`, and the limits' verdict on the topics of a plan.
//!
//! A limit is eased before the topics change, and tightened afterwards. So one file can make room and use it, and an export
//! with topics that are older than their limit fits a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::file::{At, Limit, Line};
use super::manifest::at;
use super::plan::{Action, Change, Plan};
use super::prefix::Prefix;
use super::steps::{Refusals, Step};
use super::{Options, Target};
use crate::client::{Admin, Error};
use crate::cluster::topic_limits::listed;
use crate::controller::ConfigOperation;
use crate::controller::topic_limits::{
    ChangeLimits, check_figures, check_limits, is_limit_refusal,
};
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{
    FOREVER, Limits, is_limitable, parse_retention, retention_text,
};
use crate::types::ConfigResource;

const RETENTION: &str = "retention.ms";

pub(super) fn read(line: Line, entry: Limit) -> Result<(Scope, Limits), String> {
    let scope = Scope::one_of(entry.topic, entry.prefix)
        .ok_or_else(|| at(line, "a limit needs either topic or prefix"))?;
    let retention = entry
        .max_retention
        .map(|it| parse_retention(&it.value).map_err(|problem| at(it.line, problem)));
    let limits = Limits {
        max_partitions: entry.max_partitions.map(|it| it.value),
        min_replication_factor: entry.min_replication_factor.map(|it| it.value),
        max_retention_ms: retention.transpose()?,
    };
    check_limits(&scope, &limits).map_err(|refusal| at(line, refusal.message))?;
    if limits.is_empty() {
        return Err(at(line, "give max_partitions, min_replication_factor or max_retention"));
    }
    Ok((scope, limits))
}

pub(super) async fn export(admin: &Admin, prefix: &Prefix) -> Result<Vec<At<Limit>>, Error> {
    let present = listed(admin).await?.into_iter().filter(|it| prefix.has_scope(&it.scope));
    let entries = present.map(|it| {
        let (topic, prefix) = match it.scope {
            Scope::Topic(name) => (Some(name), None),
            Scope::Prefix(prefix) => (None, Some(prefix)),
        };
        Limit {
            topic,
            prefix,
            max_partitions: it.limits.max_partitions.map(At::from),
            min_replication_factor: it.limits.min_replication_factor.map(At::from),
            max_retention: it.limits.max_retention_ms.map(|it| retention_text(it).into()),
        }
    });
    Ok(entries.map(At::from).collect())
}

/// A line for each limit that differs, with its key in the file.
fn differences(old: Limits, new: Limits) -> Vec<String> {
    let texts = |it: Limits| {
        [
            ("max_partitions", it.max_partitions.map(|it| it.to_string())),
            ("min_replication_factor", it.min_replication_factor.map(|it| it.to_string())),
            ("max_retention", it.max_retention_ms.map(retention_text)),
        ]
        .map(|(key, value)| (key, value.unwrap_or_else(|| "none".to_owned())))
    };
    let pairs = texts(old).into_iter().zip(texts(new)).filter(|(old, new)| old != new);
    pairs.map(|((key, old), (_, new))| format!("{key}: {old} -> {new}")).collect()
}

/// The limits that allow all that `a` or `b` allows.
fn loosest(a: Limits, b: Limits) -> Limits {
    Limits {
        max_partitions: a.max_partitions.zip(b.max_partitions).map(|(a, b)| a.max(b)),
        min_replication_factor: a.min_replication_factor.min(b.min_replication_factor),
        max_retention_ms: a.max_retention_ms.zip(b.max_retention_ms).map(|(a, b)| a.max(b)),
    }
}

/// Adds the changes of limits to `plan`, which must have the changes of topics already.
pub(super) async fn plan(
    Target { admin, service, context }: &Target,
    wanted: &BTreeMap<Scope, At<Limits>>,
    options: &Options,
    plan: &mut Plan,
) -> Result<(), Error> {
    let present =
        BTreeMap::from_iter(listed(admin).await?.into_iter().map(|it| (it.scope, it.limits)));
    let pruned = present.keys().filter(|scope| options.prunes_entry(|it| it.has_scope(scope)));
    for scope in BTreeSet::from_iter(wanted.keys().chain(pruned)) {
        let (old, entry) = (present.get(scope).copied().unwrap_or_default(), wanted.get(scope));
        let (line, given) = (entry.map(|it| it.line), entry.map(|it| it.value).unwrap_or_default());
        let mut request = ChangeLimits::replacing(scope.clone(), given, true);
        if !options.prune {
            request.lift.clear();
        }
        let (new, subject) = (request.applied_to(old), format!("limits of {scope}"));
        if new != given {
            plan.warnings
                .push(format!("{scope} keeps a limit that the file lacks; --prune lifts it"));
        }
        if new == old {
            continue;
        }
        // A refusal is reported when the plan is validated.
        if let Ok(mut update) = service.change_limits(context, request).await {
            let creates =
                |it: &Change| matches!(&it.step, Step::CreateTopic(it) if scope.covers(&it.name));
            if update.topic_count == 0 && plan.changes.iter().any(creates) {
                // The first warning is that there is no topic.
                update.warnings.drain(..update.warnings.len().min(1));
            }
            let placed = |text: String| line.map(|it| at(it, &text)).unwrap_or(text);
            plan.warnings.extend(update.warnings.into_iter().map(placed));
        }
        let action = match (old.is_empty(), new.is_empty()) {
            (true, _) => Action::Create,
            (_, true) => Action::Delete,
            _ => Action::Change,
        };
        let between = loosest(old, new);
        for (from, limits, eases) in [(old, between, true), (between, new, false)] {
            if from != limits {
                let (subject, details) = (subject.clone(), differences(from, limits));
                let step = Step::Limit { scope: scope.clone(), limits, eases };
                plan.changes.push(Change { action, subject, details, line, step });
            }
        }
    }
    Ok(())
}

/// The retention that `configs` give a topic, if they decide it.
fn retention<'a>(configs: impl Iterator<Item = (&'a String, &'a String)>) -> Option<i64> {
    let configs = BTreeMap::from_iter(configs.map(|(key, value)| (key.as_str(), value)));
    let deletes = configs.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
    let ms: i64 = configs.get(RETENTION).filter(|_| deletes)?.parse().ok()?;
    Some(if ms < 0 { FOREVER } else { ms })
}

/// Corrects the `refusals` of a dry run of `plan`. The controller has judged each request alone and by the present limits,
/// but the partitions of all add up, and the plan may change the limits. A figure that comes from a default is left to the
/// real run.
pub(super) async fn review(
    admin: &Admin,
    plan: &mut Plan,
    refusals: &mut Refusals,
) -> Result<(), Error> {
    let is_of_topic = |it: &Change| {
        matches!(it.step, Step::CreateTopic(_) | Step::AddPartitions(..) | Step::Configure(..))
    };
    if !plan.changes.iter().any(is_of_topic) {
        return Ok(());
    }
    let present = listed(admin).await?;
    let mut limits = BTreeMap::from_iter(present.iter().map(|it| (it.scope.clone(), it.limits)));
    let (mut eased, mut tightened) = (Vec::new(), BTreeMap::new());
    for change in &plan.changes {
        match &change.step {
            Step::Limit { scope, limits: new, eases: true } => {
                limits.insert(scope.clone(), *new);
                eased.push(scope);
            }
            Step::Limit { scope, limits: new, .. } => _ = tightened.insert(scope.clone(), *new),
            _ => {}
        }
    }
    if limits.is_empty() && tightened.is_empty() {
        return Ok(());
    }
    let topics = admin.describe_cluster().await?.topics;
    let mut sizes =
        BTreeMap::from_iter(topics.iter().map(|(name, it)| (&**name, it.partitions.len())));
    let sum = |sizes: &BTreeMap<&str, usize>, scope: &Scope| -> usize {
        sizes.iter().filter(|it| scope.covers(it.0) && is_limitable(it.0)).map(|it| it.1).sum()
    };
    let hidden = BTreeMap::from_iter(
        present
            .iter()
            .map(|it| (&it.scope, it.partition_count.saturating_sub(sum(&sizes, &it.scope)))),
    );
    for (index, change) in plan.changes.iter().enumerate() {
        let (name, partitions, factor, retention_ms) = match &change.step {
            Step::CreateTopic(it) => {
                let configs = it.configs.iter().map(|(key, value)| (key, value));
                (&*it.name, it.partitions.or(Some(1)), it.replication_factor, retention(configs))
            }
            Step::AddPartitions(name, count) => (&**name, Some(*count), None, None),
            Step::Configure(ConfigResource::Topic(name), operations) => {
                let own = topics.get(&**name).into_iter().flat_map(|it| &it.configs);
                let kept = own.filter(|(key, _)| operations.iter().all(|it| it.0 != **key));
                let set = operations.iter().filter_map(|(key, it)| match it {
                    ConfigOperation::Set(value) => Some((key, value)),
                    _ => None,
                });
                (&**name, None, None, retention(kept.chain(set)))
            }
            _ => continue,
        };
        let is_refused = refusals.get(&index).map(is_limit_refusal);
        let is_outdated = is_refused == Some(true) && eased.iter().any(|it| it.covers(name));
        if !is_limitable(name) || is_refused.is_some() && !is_outdated {
            continue;
        }
        let size = sizes.get(name).copied().unwrap_or(0);
        let added = partitions.map_or(0, |it| (it.unsigned_abs() as usize).saturating_sub(size));
        let check = |all: &BTreeMap<Scope, Limits>, is_worse: bool| {
            let all =
                all.iter().filter(|it| it.0.covers(name)).map(|(scope, it)| (scope.clone(), *it));
            let mut used = |scope: &Scope| sum(&sizes, scope) + hidden.get(scope).unwrap_or(&0);
            let factor = factor.map(|it| usize::from(it.unsigned_abs())).filter(|_| is_worse);
            let retention = retention_ms.map(|it| (it, RETENTION)).filter(|_| is_worse);
            check_figures(&Vec::from_iter(all), name, (&mut used, added), factor, retention).err()
        };
        refusals.remove(&index);
        if let Some(refusal) = check(&limits, is_outdated) {
            refusals.insert(index, refusal);
            continue;
        }
        plan.warnings.extend(check(&tightened, true).map(|refusal| {
            change
                .problem(&format!("it breaks a limit that is set afterwards: {}", refusal.message))
        }));
        sizes.insert(name, size + added);
    }
    let deletes = plan.changes.iter().any(|it| matches!(it.step, Step::DeleteTopic(_)));
    if deletes && refusals.values().any(is_limit_refusal) {
        let order =
            "topics are pruned last, so their partitions still count; prune them in an earlier run";
        plan.warnings.push(order.to_owned());
    }
    Ok(())
}
