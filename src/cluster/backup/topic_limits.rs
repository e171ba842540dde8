//! Limits of topics and prefixes in a backup and a restore: those of the backup, and those of the target cluster.

use serde::{Deserialize, Serialize};

use super::manifest::{Manifest, Topic};
use super::{Error, Part, Result, Selection};
use crate::client::{self, Admin, ClusterView};
use crate::controller::envelope::Request;
use crate::controller::topic_limits::ChangeLimits;
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{LimitKind, Limits, retention_text};
use crate::topic_limits::listed;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedLimits {
    scope: Scope,
    limits: Limits,
}

impl SavedLimits {
    async fn set(&self, admin: &Admin, dry_run: bool) -> Result<(), client::Error> {
        let request = ChangeLimits::replacing(self.scope.clone(), self.limits, dry_run);
        Box::pin(admin.call_controller(request.to_request())).await.map(drop)
    }
}

pub(super) async fn read(admin: &Admin) -> Result<Vec<SavedLimits>> {
    let all = Box::pin(listed(admin)).await?.into_iter();
    Ok(all.map(|it| SavedLimits { scope: it.scope, limits: it.limits }).collect())
}

/// Reduces the backup's limits to the scopes that have none in the target, and checks that the target accepts them.
/// Returns warnings about those that are left out.
pub(super) async fn adapt(
    admin: &Admin,
    manifest: &mut Manifest,
    selection: &Selection,
) -> Result<Vec<String>> {
    let (wanted, mut warnings) = (&mut manifest.settings.limits, Vec::new());
    for SavedLimits { scope, limits } in read(admin).await? {
        for saved in wanted.extract_if(.., |it| it.scope == scope).filter(|it| it.limits != limits)
        {
            warnings.push(format!(
                "the {scope} keeps its limits ({limits}); the backup has others ({})",
                saved.limits
            ));
        }
    }
    let Some(first) = wanted.first() else { return Ok(warnings) };
    if selection.has(Part::Acls) {
        first.set(admin, true).await.map_err(|error| {
            Error::Refused(format!("{error}; to restore without limits and ACLs, pass --skip acls"))
        })?;
    } else {
        wanted.clear();
        warnings.push("with --skip acls, limits of topics are not restored".to_owned());
    }
    Ok(warnings)
}

/// Refuses a restore that a limit of the target would stop halfway. The controller has validated each of the `written`
/// topics alone, and with its final configs.
pub(super) async fn check_targets(
    admin: &Admin,
    written: &[&Topic],
    view: &ClusterView,
) -> Result<()> {
    for present in Box::pin(listed(admin)).await? {
        let (scope, limits) = (&present.scope, present.limits);
        let covered = Vec::from_iter(written.iter().filter(|it| present.applies_to(&it.name)));
        if let Some((topic, max)) = covered.first().zip(limits.max_retention_ms) {
            let (flag, max) = (LimitKind::MaxRetentionMs.flag(), retention_text(max));
            return Err(Error::Refused(format!(
                "cannot restore topic {}: a restore turns retention off while it writes, and the \
                 {scope} allows at most {max}; run `{}` before the restore, and `{}` after it",
                topic.name,
                scope.command("unlimit", flag),
                scope.command("limit", &format!("{flag} {max}"))
            )));
        }
        let added = covered.iter().map(|topic| {
            let found = view.topics.get(&topic.name).map_or(0, |it| it.partitions.len());
            topic.partitions.len().saturating_sub(found)
        });
        let total = present.partition_count + added.sum::<usize>();
        if let Some(max) = limits.partitions()
            && total > max.max(present.partition_count)
        {
            return Err(Error::Refused(format!(
                "the restore would bring the {scope} to {total} partitions, over its limit of \
                 {max}; pass --exclude-topic, or run `{}`",
                scope.command("limit", &format!("{} {total}", LimitKind::MaxPartitions.flag()))
            )));
        }
    }
    Ok(())
}

/// Sets the backup's limits. The topics come first, because they may be older than their limits.
pub(super) async fn write(admin: &Admin, all: &[SavedLimits]) -> Result<()> {
    for limits in all {
        limits.set(admin, false).await?;
    }
    Ok(())
}
