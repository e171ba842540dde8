//! The `limits` section of `kontiki apply`.
//!
//! A limit is eased before the topics change, and tightened afterwards. So one file can make room and use it, and an export
//! with topics that are older than their limit fits a new cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::file::{At, Limit, Line};
use super::manifest::at;
use super::plan::{Action, Change, Plan};
use super::prefix::Prefix;
use super::steps::Step;
use super::{Options, Target};
use crate::client::{Admin, Error};
use crate::cluster::topic_limits::listed;
use crate::controller::topic_limits::{ChangeLimits, check_limits};
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{Limits, parse_retention, retention_text};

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
