//! Reports, as health conditions, the limits that are refusing clients or soon will. The messages contain no current
//! usage figure, so that each stays the same and is logged only once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{Observation, Observations, Scope, kinds};
use crate::broker::usage::Excess;
use crate::controller::config_limit;
use crate::metadata::topic_limits::{LimitKind, Limits};
use crate::metadata::{MetadataImage, partition_limit, protection};
use crate::types::NodeId;
use crate::types::quota::Quota;

const REMEMBERED_FOR: Duration = Duration::from_mins(1);
/// The maximum number of remembered limits, counted separately for group limits and for others. Limits per address or
/// group could otherwise be unbounded in number.
const LIMITS_MAX: usize = 16;

/// Tracks which limits and quotas have recently made this node refuse clients.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// For each limit's description: when the limit last refused a client, and the group that the description names, if any.
    last: BTreeMap<String, (Instant, Option<String>)>,
    /// For each quota setting: how often it has made this node refuse a client, and when that number last rose.
    counted: BTreeMap<&'static str, (u64, Option<Instant>)>,
}

impl Refusals {
    pub(super) fn note(&mut self, limit: &str, group: Option<&str>, now: Instant) {
        if let Some((last, _)) = self.last.get_mut(limit) {
            *last = now;
        } else if self.last.values().filter(|it| it.1.is_some() == group.is_some()).count()
            < LIMITS_MAX
        {
            self.last.insert(limit.to_owned(), (now, group.map(str::to_owned)));
        }
    }

    pub(super) fn observe(
        &mut self,
        node: NodeId,
        quotas: &[&Quota],
        largest_user: impl Fn(Excess) -> Option<String>,
        now: Instant,
        found: &mut Observations,
    ) {
        let with_user = |cause: String, limit: &str| {
            let excess = match limit {
                "max.broker.producer.ids" => {
                    Some((Excess::ProducerIds, "has made the most producers"))
                }
                _ if limit.contains("max.connections") => {
                    Some((Excess::Connections, "has the most connections"))
                }
                _ => None,
            };
            let named = excess
                .and_then(|(of, verb)| Some(format!("{cause}; {} {verb}", largest_user(of)?)));
            named.unwrap_or(cause)
        };
        let is_recent = |at: Instant| now < at + REMEMBERED_FOR;
        let refused =
            |limit: &str| format!("node {node} refused clients in the last minute: {limit}");
        for quota in quotas {
            let (count, last) = self.counted.entry(quota.setting).or_default();
            if quota.refusals() > *count {
                (*count, *last) = (quota.refusals(), Some(now));
            }
            let limit = || format!("{}={}", quota.setting, quota.max);
            let (kind, cause) =
                match (last.is_some_and(is_recent), is_near(quota.used(), quota.max)) {
                    (true, true) => (
                        &kinds::LIMIT_REACHED,
                        format!("broker {node} refuses clients: {}", quota.exceeded()),
                    ),
                    (true, false) => (&kinds::CLIENTS_REFUSED, refused(&limit())),
                    (false, true) => (
                        &kinds::LIMIT_NEAR,
                        format!("broker {node} uses 90% or more of {}", limit()),
                    ),
                    (false, false) => continue,
                };
            found.add(Observation::new(kind, with_user(cause, quota.setting)).on(node));
        }
        self.last.retain(|_, (at, _)| is_recent(*at));
        for (limit, (_, group)) in &self.last {
            let cause = with_user(refused(limit), if group.is_some() { "" } else { limit });
            let scope = group.clone().map_or(Scope::Cluster, Scope::Group);
            found.add(Observation::new(&kinds::CLIENTS_REFUSED, cause).on(node).about(scope));
        }
    }
}

/// Reports cluster-wide limits that are nearly or fully used. They refuse only administrative changes, so they are only warnings.
pub(super) fn observe_cluster(image: &MetadataImage, found: &mut Observations) {
    let mut check = |used: usize, max: usize, limit: String| {
        if is_near(used as u64, max as u64) {
            let share = if used >= max { "all" } else { "90% or more" };
            found.add(Observation::new(
                &kinds::LIMIT_NEAR,
                format!("the cluster uses {share} of {limit}"),
            ));
        }
    };
    if let Some((max, _)) = image.partition_limit() {
        check(image.user_partition_count(), max, format!("{}={max}", partition_limit::NAME));
    }
    let max = config_limit::size_max(image);
    check(config_limit::size(image), max, format!("its {max} bytes for dynamic configs"));
}

/// Reports the limits of topics and prefixes that existing topics exceed.
pub(super) fn observe_topics(image: &MetadataImage, found: &mut Observations) {
    for (scope, limits) in image.rows::<Limits>().iter() {
        let topics = image.extents_in(&scope);
        let is_exceeded = |kind: &LimitKind| !limits.breakers(*kind, &topics).is_empty();
        let exceeded = LimitKind::ALL.into_iter().filter(is_exceeded);
        for limit in exceeded.filter_map(|it| limits.text_of(it)) {
            let cause = format!("{scope} exceeds its limit ({limit})");
            let about = match &scope {
                protection::Scope::Topic(name) => Scope::Topic(name.clone()),
                protection::Scope::Prefix(_) => Scope::Cluster,
            };
            found.add(Observation::new(&kinds::TOPIC_LIMIT_EXCEEDED, cause).about(about));
        }
    }
}

fn is_near(used: u64, max: u64) -> bool {
    used >= max - max / 10
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::time;

    #[test]
    fn full_groups_hide_no_other_refusal() {
        let (mut refusals, mut found) = (Refusals::default(), Observations::default());
        for group in (0..100).map(|it| it.to_string()) {
            refusals.note(&group, Some(&group), time::now());
        }
        refusals.note("max.connections", None, time::now());
        refusals.observe(NodeId(1), &[], |_| None, time::now(), &mut found);
        let found = found.into_vec();
        assert_eq!(found.len(), LIMITS_MAX + 1);
        assert!(found.iter().any(|it| it.cause.ends_with("max.connections")));
    }

    #[test]
    fn a_limit_is_an_error_only_while_it_is_full_and_refuses() {
        let (quota, now) = (Quota::new("max.things", 10), time::now());
        let mut refusals = Refusals::default();
        let mut codes = |at| {
            let mut found = Observations::default();
            refusals.observe(NodeId(1), &[&quota], |_| None, at, &mut found);
            Vec::from_iter(found.into_vec().into_iter().map(|it| it.kind.code)).join(" ")
        };
        quota.try_add(8).unwrap();
        assert_eq!(codes(now), "");
        quota.try_add(3).unwrap_err();
        assert_eq!(codes(now), "clients-refused");
        quota.try_add(2).unwrap();
        assert_eq!(codes(now), "limit-reached");
        assert_eq!(codes(now + REMEMBERED_FOR), "limit-near");
    }
}
