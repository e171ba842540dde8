//! The sampled backlogs of the groups that this broker coordinates, as conditions and metrics.
//!
//! A consumer that finds its offset deleted skips ahead, which erases the evidence. So a loss is remembered for a day, or
//! until the group's offsets are deleted or its coordinator moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::timeout;

use super::backlog::{Backlog, Backlogs, LossCause};
use crate::broker::Broker;
use crate::broker::conditions::{Observation, Observations, Scope, kinds};
use crate::broker::metrics::group_lag::TIMEOUT;
use crate::coordinator::group::positions::Positions;
use crate::metadata::link::MirrorTopic;
use crate::types::log::warn;
use crate::types::metrics::{gauges, label_value, shortened};
use crate::types::text::count;
use crate::types::{Offset, time};

const LOSS_REMEMBERED_MS: i64 = 24 * 3_600_000;
/// The most groups that a broker names for each kind of condition.
const NAMED_MAX: usize = 20;

/// A group and a topic.
type Pair = (Arc<str>, Arc<str>);

#[derive(Debug, Default)]
pub(in crate::broker) struct GroupRisks(Mutex<BTreeMap<i32, Shard>>);

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
struct Shard {
    /// The known backlogs, and whether each is exempt from conditions.
    backlogs: Vec<(Pair, Backlog, bool)>,
    /// The groups with an offset beyond the end of a partition.
    beyond_end: BTreeSet<Arc<str>>,
    /// The largest number of lost offsets, and when a loss was last seen.
    losses: BTreeMap<Pair, (i64, i64)>,
}

impl Shard {
    fn update(&mut self, sampled: Vec<(Pair, Option<Backlog>, bool)>, now_ms: i64) {
        let present = BTreeSet::from_iter(sampled.iter().map(|it| &it.0));
        self.losses.retain(|pair, (_, seen_ms)| {
            present.contains(pair) && now_ms < *seen_ms + LOSS_REMEMBERED_MS
        });
        self.backlogs = sampled
            .into_iter()
            .filter_map(|(pair, backlog, is_exempt)| Some((pair, backlog?, is_exempt)))
            .collect();
        for (pair, Backlog { lost, .. }, _) in
            self.backlogs.iter().filter(|it| it.1.lost > 0 && !it.2)
        {
            let known = self.losses.entry(pair.clone()).or_insert_with(|| {
                warn!(group = ?shortened(&pair.0), topic = %pair.1, lost, "records were deleted before a group read them");
                (0, now_ms)
            });
            *known = (known.0.max(*lost), now_ms);
        }
    }
}

impl GroupRisks {
    pub(in crate::broker) fn keep_shards(&self, led: &[i32]) {
        self.0.lock().retain(|number, _| led.contains(number));
    }

    /// Drops the backlogs of a shard that could not be read. Its losses stay.
    pub(in crate::broker) fn mark_unknown(&self, number: i32) {
        self.0.lock().entry(number).or_default().backlogs.clear();
    }

    pub(in crate::broker) fn observe(&self, led: &[i32], found: &mut Observations) {
        self.keep_shards(led);
        let (shards, mut lost) = (self.0.lock(), BTreeMap::<&str, i64>::new());
        for ((group, _), (number, _)) in shards.values().flat_map(|it| &it.losses) {
            *lost.entry(group).or_default() += number;
        }
        let backlogs = shards.values().flat_map(|it| &it.backlogs);
        let near = backlogs.filter(|it| it.1.is_near_loss && !it.2).map(|it| &*it.0.0);
        let near = BTreeSet::from_iter(near.filter(|it| !lost.contains_key(it)));
        let near = near.into_iter().map(|it| {
            (it, "has unread records with less than a fifth of their retention left".to_owned())
        });
        let lost = lost.iter().map(|(group, number)| {
            let records = count(usize::try_from(*number).unwrap_or(usize::MAX), "record");
            (*group, format!("lost up to {records}: deleted before it read them"))
        });
        let beyond = shards.values().flat_map(|it| &it.beyond_end).map(|it| {
            (
                &**it,
                "has an offset beyond the end of a partition, and will skip the records up to it"
                    .to_owned(),
            )
        });
        for (kind, groups) in [
            (&kinds::GROUP_BEYOND_END, Vec::from_iter(beyond)),
            (&kinds::GROUP_LOST_RECORDS, Vec::from_iter(lost)),
            (&kinds::GROUP_NEAR_LOSS, Vec::from_iter(near)),
        ] {
            for (group, text) in groups.iter().take(NAMED_MAX) {
                let cause = format!("group {:?} {text}", shortened(group));
                found.add(Observation::new(kind, cause).about(Scope::Group((*group).to_owned())));
            }
            if groups.len() > NAMED_MAX {
                found.add(Observation::new(
                    kind,
                    "further groups are affected; `kontiki group list --lag` shows all",
                ));
            }
        }
    }

    /// Each metric has the `series_max` worst pairs of group and topic.
    pub(in crate::broker) fn encode(
        &self,
        series_max: usize,
        encoder: &mut DescriptorEncoder<'_>,
    ) -> fmt::Result {
        let shards = self.0.lock();
        let backlogs = || shards.values().flat_map(|it| &it.backlogs);
        let mut ages = Vec::from_iter(backlogs().filter_map(|it| Some((&it.0, it.1.age_ms?))));
        let at_risk =
            backlogs().filter(|it| !it.2 && it.1.loss_cause != Some(LossCause::Tombstones));
        let mut left = Vec::from_iter(at_risk.filter_map(|it| Some((&it.0, it.1.loss_in_ms?))));
        let mut lost = Vec::from_iter(
            shards.values().flat_map(|it| &it.losses).map(|(pair, it)| (pair, it.0)),
        );
        ages.sort_by_key(|it| Reverse(it.1));
        left.sort_by_key(|it| it.1);
        lost.sort_by_key(|it| Reverse(it.1));
        for (name, help, values, unit) in [
            (
                "kontiki_group_lag_seconds",
                "Age of the first record that a group has not read",
                ages,
                1000.0,
            ),
            (
                "kontiki_group_loss_in_seconds",
                "Time until retention may delete records that a group has not read",
                left,
                1000.0,
            ),
            (
                "kontiki_group_lost_records",
                "Records that were deleted before a group read them, in the last day",
                lost,
                1.0,
            ),
        ] {
            let series = values.into_iter().take(series_max).map(|((group, topic), value)| {
                (
                    [("group", label_value(group)), ("topic", label_value(topic))],
                    value as f64 / unit,
                )
            });
            gauges(encoder, name, help, series)?;
        }
        Ok(())
    }
}

impl Broker {
    /// Stores in `risks` the backlogs at `positions`, which are all those of one shard.
    pub(in crate::broker) async fn sample_risks(
        &self,
        risks: &GroupRisks,
        shard: i32,
        positions: &[Positions],
        backlogs: &Backlogs,
    ) {
        let mut found = Vec::from_iter(positions.iter().map(|it| backlogs.of(it)));
        if found.iter().flatten().any(|it| it.lost > 0) {
            // A group may have committed and then trimmed its topic since its offsets were read, as Kafka Streams does.
            let read = self
                .coordinators
                .groups
                .read_on(Some(shard), |it, context| it.positions(context.image));
            let Ok(Ok(later)) = timeout(TIMEOUT, read).await else {
                return risks.mark_unknown(shard);
            };
            let later: BTreeMap<_, BTreeMap<i32, Offset>> = later
                .into_iter()
                .map(|it| ((it.group, it.topic_id), it.offsets.into_iter().collect()))
                .collect();
            for (it, backlog) in positions.iter().zip(&mut found) {
                let (Some(backlog), Some(later)) =
                    (backlog, later.get(&(it.group.clone(), it.topic_id)))
                else {
                    continue;
                };
                let lost = it.offsets.iter().filter_map(|&(partition, offset)| {
                    // Without an offset, the position was the log start, which has moved since.
                    let advance = later.get(&partition)?.saturating_sub(offset).max(0);
                    Some((backlogs.at(it, (partition, offset))?.1.lost - advance).max(0))
                });
                backlog.lost = lost.sum();
            }
        }
        let (mirrors, ignored) = (self.image().rows::<MirrorTopic>(), self.config.ignored_groups());
        let sampled = positions.iter().zip(found).map(|(it, backlog)| {
            // The offsets in a mirror are copies. Their consumers read the source.
            let is_exempt = ignored(&it.group)
                || mirrors.get(&it.topic_id).is_some_and(|it| it.intent.follows());
            ((it.group.clone(), it.topic.clone()), backlog, is_exempt)
        });
        let sampled = sampled.collect();
        let beyond =
            positions.iter().filter(|it| backlogs.is_beyond_end(it) && !ignored(&it.group));
        let mut shards = risks.0.lock();
        let shard = shards.entry(shard).or_default();
        shard.beyond_end = beyond.map(|it| it.group.clone()).collect();
        shard.update(sampled, time::steady_ms());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_outlasts_the_reset_of_the_offsets_for_a_day() {
        let risks = GroupRisks::default();
        let sample = |groups: &[(&str, i64, bool)], now_ms| {
            let rows = groups.iter().map(|&(group, lost, is_exempt)| {
                let backlog = Backlog {
                    lost,
                    has_unread: false,
                    age_ms: Some(0),
                    is_age_approximate: false,
                    loss_in_ms: None,
                    loss_cause: None,
                    is_near_loss: lost > 0,
                };
                ((group.into(), "t".into()), Some(backlog), is_exempt)
            });
            risks.0.lock().entry(3).or_default().update(rows.collect(), now_ms);
        };
        let causes = |led: i32| {
            let mut found = Observations::default();
            risks.observe(&[led], &mut found);
            Vec::from_iter(found.into_vec().into_iter().map(|it| it.cause))
        };
        sample(&[("g", 5, false), ("deleted", 5, false), ("ignored", 5, true)], 0);
        sample(&[("g", 0, false), ("ignored", 5, true)], LOSS_REMEMBERED_MS - 1);
        assert_eq!(causes(3), [r#"group "g" lost up to 5 records: deleted before it read them"#]);
        sample(&[("g", 0, false)], LOSS_REMEMBERED_MS);
        assert!(causes(3).is_empty());
        sample(&[("g", 5, false)], LOSS_REMEMBERED_MS);
        assert!(causes(4).is_empty(), "the coordinator has moved");
    }
}
