//! Sets and lifts the limits of a topic or a prefix. `guard` enforces them.

mod guard;
#[cfg(test)]
mod topic_limits_test;

use serde::{Deserialize, Serialize};

pub(super) use self::guard::{Guard, check_configs, check_move};
pub use self::guard::{check_replicas, is_limit_refusal};
use super::envelope::{Access, Request};
use super::protection::check_scope_of;
use super::request::{invalid, refuse};
use super::{DEFAULT_REPLICATION_FACTOR, DecisionContext, Refusal};
use crate::metadata::protection::Scope;
use crate::metadata::security::AclOperation;
use crate::metadata::topic_limits::{
    FOREVER, LimitKind, Limits, is_limitable, partition_sum, retention_text,
};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::count;

const SCOPES_MAX: usize = 10_000;

/// A request that lifts some limits of one scope, and then sets some. The others stay.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeLimits {
    pub scope: Scope,
    pub lift: Vec<LimitKind>,
    pub set: Limits,
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitsChanged {
    pub previous: Limits,
    pub limits: Limits,
    /// The number of existing topics that the scope covers.
    pub topic_count: usize,
    pub partition_count: usize,
    pub warnings: Vec<String>,
}

impl ChangeLimits {
    /// The request that leaves `scope` with exactly `limits`.
    pub fn replacing(scope: Scope, limits: Limits, dry_run: bool) -> Self {
        Self { scope, lift: LimitKind::ALL.to_vec(), set: limits, dry_run }
    }

    pub fn applied_to(&self, mut limits: Limits) -> Limits {
        for kind in &self.lift {
            match kind {
                LimitKind::MaxPartitions => limits.max_partitions = None,
                LimitKind::MinReplicationFactor => limits.min_replication_factor = None,
                LimitKind::MaxRetentionMs => limits.max_retention_ms = None,
            }
        }
        let Limits { max_partitions, min_replication_factor, max_retention_ms } = self.set;
        Limits {
            max_partitions: max_partitions.or(limits.max_partitions),
            min_replication_factor: min_replication_factor.or(limits.min_replication_factor),
            max_retention_ms: max_retention_ms.or(limits.max_retention_ms),
        }
    }
}

impl Message for ChangeLimits {
    const SCHEMA: Schema = Schema { name: "ChangeLimits", number: 155, version: 1, level: 8 };
}

impl Request for ChangeLimits {
    type Reply = LimitsChanged;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        let scope = self.scope.to_string();
        if !self.set.is_empty() {
            return format!("limit {scope:.300} to {}", self.set);
        }
        let lifted = LimitKind::ALL.into_iter().filter(|it| self.lift.contains(it));
        format!("unlimit {scope:.300} {}", Vec::from_iter(lifted.map(LimitKind::flag)).join(" "))
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, LimitsChanged), Refusal> {
        let (scope, rows) = (&self.scope, image.rows::<Limits>());
        check_limits(scope, &self.set)?;
        let previous = rows.get(scope).unwrap_or_default();
        let limits = self.applied_to(previous);
        let record = match limits == previous {
            true if !self.set.is_empty() => None,
            true if self.lift.is_empty() => return invalid("give at least one limit"),
            true => {
                let what = if previous.is_empty() { "no limits" } else { "no such limit" };
                let message =
                    format!("{scope} has {what} of its own; `kontiki topic limits` lists all");
                return refuse(ErrorCode::ResourceNotFound, message);
            }
            false if limits.is_empty() => Some(MetadataRecord::remove_row::<Limits>(scope)),
            false if previous.is_empty() && rows.len() >= SCOPES_MAX => {
                let message = format!(
                    "at most {SCOPES_MAX} topics and prefixes can have limits; use shorter prefixes"
                );
                return refuse(ErrorCode::PolicyViolation, message);
            }
            false => Some(MetadataRecord::put_row(scope, &limits)),
        };
        let topics = image.extents_in(scope);
        let excesses = limits.excesses(scope, &topics, &|_| true).into_iter();
        let mut warnings =
            Vec::from_iter(excesses.map(|it| format!("{it}; existing topics stay as they are")));
        if topics.is_empty() && !self.set.is_empty() {
            warnings.push(match scope {
                Scope::Topic(name) => format!("there is no topic {name} yet"),
                Scope::Prefix(_) => format!("no topic has the {scope} yet"),
            });
        }
        if topics.is_empty() || matches!(scope, Scope::Prefix(_)) {
            warnings.extend(warn_of_defaults(image, context, &self.set));
        }
        let wider = image.limits_of(scope.name()).into_iter();
        let wider = wider.filter(|(it, _)| it != scope && matches!(it, Scope::Prefix(_)));
        warnings.extend(wider.map(|(it, limits)| format!("the {it} also applies: {limits}")));
        let (topic_count, partition_count) = (topics.len(), partition_sum(&topics));
        let reply = LimitsChanged { previous, limits, topic_count, partition_count, warnings };
        Ok((Vec::from_iter(record), reply))
    }
}

/// Refuses a scope or a value that is invalid in every cluster.
pub fn check_limits(scope: &Scope, limits: &Limits) -> Result<(), Refusal> {
    check_scope_of("limit", scope)?;
    if matches!(scope, Scope::Topic(name) if !is_limitable(name)) {
        return invalid(format!("{scope} is internal, and no limit applies to it"));
    }
    let Limits { max_partitions, min_replication_factor, max_retention_ms } = *limits;
    let (kind, problem) = if max_partitions == Some(0) {
        (LimitKind::MaxPartitions, "the maximum of partitions must be at least 1")
    } else if min_replication_factor == Some(0) {
        (LimitKind::MinReplicationFactor, "the least replication factor must be at least 1")
    } else if max_retention_ms.is_some_and(|it| !(1..FOREVER).contains(&it)) {
        (LimitKind::MaxRetentionMs, "the longest retention must be finite, and at least 1 ms")
    } else {
        return Ok(());
    };
    invalid(format!("{problem}; `{}` lifts that limit", scope.command("unlimit", kind.flag())))
}

/// Warns of limits that a new topic with the cluster's defaults would break.
fn warn_of_defaults(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    limits: &Limits,
) -> Vec<String> {
    const OWN: &str = "so new topics must set their own, and auto-creation is refused";
    let (brokers, mut warnings) = (image.brokers.len(), Vec::new());
    let factor = context.defaults.replication_factor.and_then(|it| usize::try_from(it).ok());
    let factor = factor.unwrap_or(DEFAULT_REPLICATION_FACTOR.min(brokers));
    if limits.factor() > Some(brokers) {
        let brokers = count(brokers, "broker");
        warnings.push(format!("the cluster has {brokers}, so no new topic can meet the limit"));
    } else if limits.factor() > Some(factor) {
        warnings.push(format!("the default replication factor is {factor}, {OWN}"));
    }
    // No topic has the empty name, so it has the defaults.
    let (retention_ms, _) = image.longest_retention("");
    if limits.max_retention_ms.is_some_and(|max| retention_ms > max) {
        warnings.push(format!("the default retention is {}, {OWN}", retention_text(retention_ms)));
    }
    warnings
}
