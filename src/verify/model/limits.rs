//! Draws limits on the workload's topics between its steps, and checks that no accepted change breaks one.

use super::reference::Model;
use super::step::Retention;
use crate::controller::topic_limits::ChangeLimits;
use crate::metadata::MetadataImage;
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{Limits, partition_sum};
use crate::types::random::Seeded;

/// Draws the changes of limits of one run.
///
/// Invariant: no scope gets the same maximum of partitions twice. So limits that two looks at the metadata show have
/// applied all the time between them, however late a request arrives.
#[derive(Debug)]
pub struct Limiter {
    random: Seeded,
    drawn: Vec<(Scope, Option<u32>)>,
}

impl Limiter {
    pub fn new(seed: u64) -> Self {
        Self { random: Seeded(seed ^ 0x6c69_6d69), drawn: Vec::new() }
    }

    /// Whether the run of `seed` draws limits.
    pub fn suits(seed: u64) -> bool {
        seed % 11 < 3
    }

    /// Sometimes sets tight limits on one of the model's topics or on the prefix of all, or lifts some.
    pub fn draw(&mut self, model: &Model) -> Option<ChangeLimits> {
        let (random, partitions) = (&mut self.random, model.partitions());
        let scope = match random.below(16) {
            0 => Scope::Topic(partitions.get(random.below(partitions.len()))?.topic.clone()),
            1 | 2 => Scope::Prefix("t".to_owned()),
            3 => {
                let (scope, _) = self.drawn.get(random.below(self.drawn.len()))?;
                return Some(ChangeLimits::replacing(scope.clone(), Limits::default(), false));
            }
            _ => return None,
        };
        let used = partitions.iter().filter(|it| scope.covers(&it.topic)).count();
        let limits = Limits {
            max_partitions: u32::try_from((used + random.below(4)).saturating_sub(1).max(1)).ok(),
            min_replication_factor: [None, Some(2), Some(3)][random.below(3)],
            max_retention_ms: Retention::Day.ms().filter(|_| random.below(2) == 0),
        };
        let drawn = (scope.clone(), limits.max_partitions);
        (!self.drawn.contains(&drawn)).then(|| self.drawn.push(drawn))?;
        Some(ChangeLimits::replacing(scope, limits, false))
    }

    /// Describes a figure that got worse, and ended beyond a limit that both images have.
    pub fn find_breach(before: &MetadataImage, after: &MetadataImage) -> Option<String> {
        let rows = before.rows::<Limits>();
        let mut lasting = rows.iter().filter(|(it, limits)| after.rows().get(it) == Some(*limits));
        lasting.find_map(|(scope, limits)| {
            let what = find_worse(before, after, &scope, limits)?;
            Some(format!("{what}, although the {scope} has the limits: {limits}"))
        })
    }
}

fn find_worse(
    before: &MetadataImage,
    after: &MetadataImage,
    scope: &Scope,
    limits: Limits,
) -> Option<String> {
    let [olds, news] = [before, after].map(|it| it.extents_in(scope));
    let sum = partition_sum(&news);
    if limits.partitions().is_some_and(|max| sum > max.max(partition_sum(&olds))) {
        return Some(format!("the topics have grown to {sum} partitions"));
    }
    news.into_iter().find_map(|(name, new)| {
        let id = after.topic(name)?.topic_id;
        // An undeleted topic returns as it was.
        if before.topic_by_id(id).is_some_and(|it| &*it.name != name) {
            return None;
        }
        let old = olds.iter().find(|it| it.0 == name).map(|it| it.1);
        let is_longer = old.is_none_or(|it| new.retention_ms > it.retention_ms);
        let is_thinner = old.is_none_or(|it| new.factor < it.factor);
        let is_breach = is_longer
            && limits.max_retention_ms.is_some_and(|it| new.retention_ms > it)
            || is_thinner && limits.factor() > Some(new.factor) && !may_shrink(before, after, name);
        is_breach.then(|| format!("topic {name} went from {old:?} to {new:?}"))
    })
}

/// Whether the topic may have lost replicas by a move that is older than `before`, or because a broker was down.
fn may_shrink(before: &MetadataImage, after: &MetadataImage, name: &str) -> bool {
    let Some(topic) = before.topic(name) else { return false };
    let is_registered = |node| before.broker(node).is_some();
    // Only shared memory shows that no broker was fenced and came back between the images.
    !before.brokers.ptr_eq(&after.brokers)
        || before.brokers.values().any(|it| it.fenced)
        || before.running_operation().is_some()
        || (topic.partitions.iter())
            .any(|it| it.is_moving() || !it.replicas.iter().copied().all(is_registered))
}
