//! The backlog behind a group's offset: the age of its first unread record, the time until retention may delete that,
//! and the records that are already deleted. The partition's leader measures it; coordinators ask the leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::broker::envelope::calls::PeerCall;
use crate::broker::partition::unread::Unread;
use crate::broker::tier::Waiting;
use crate::broker::{Broker, cold_read, disk_watch};
use crate::controller::{Refusal, invalid};
use crate::coordinator::group::positions::{Positions, known_lag};
use crate::metadata::config::TopicConfig;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::OffsetQuery;
use crate::types::tasks::{timeout, timeout_at};
use crate::types::{NodeId, Offset, TimestampMs, TopicIdPartition, time};

/// Shorter than the time that commands wait for a coordinator, so that one frozen leader hides no other.
const LEADER_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long a leader waits for the lists and indexes of tiered objects.
const BUCKET_TIMEOUT: Duration = Duration::from_millis(500);
/// The most offsets in one request to a leader.
const QUESTIONS_MAX: usize = 2000;
/// A loss is near when less than this fraction of the retention is left.
const NEAR_FRACTION: i64 = 5;

/// The config that ends the life of unread records.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum LossCause {
    #[serde(rename = "retention.ms")]
    Time,
    /// The time is an estimate from the write rate.
    #[serde(rename = "retention.bytes")]
    Size,
    /// The topic is compacted, so the group can only miss deletions of keys.
    #[serde(rename = "delete.retention.ms")]
    Tombstones,
}

/// How far a group is behind in time. For several partitions, it has the sum of `lost` and the worst of the other values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Backlog {
    /// The offsets that were deleted before the group read them. The lag includes them.
    pub lost: i64,
    /// False if only transaction markers and aborted records follow the offset.
    pub has_unread: bool,
    /// The age of the first unread batch, by its largest timestamp. 0 if nothing is unread below the last stable offset, and null if it is unknown.
    pub age_ms: Option<i64>,
    /// True if that batch is in tiered storage, behind many aborted ones, or partly read and partly compacted.
    pub is_age_approximate: bool,
    /// The time until unread records may be deleted; 0 if that can happen now. Null if none is at risk, or if the age is
    /// unknown.
    pub loss_in_ms: Option<i64>,
    pub loss_cause: Option<LossCause>,
    /// True if less than a fifth of the retention is left.
    pub is_near_loss: bool,
}

impl Backlog {
    const NONE: Self = Self {
        lost: 0,
        has_unread: false,
        age_ms: Some(0),
        is_age_approximate: false,
        loss_in_ms: None,
        loss_cause: None,
        is_near_loss: false,
    };

    fn new(unread: &Unread, config: &TopicConfig, now_ms: TimestampMs) -> Self {
        let base = Self { lost: unread.lost, has_unread: unread.first.is_some(), ..Self::NONE };
        let Some(first) = unread.first else { return base };
        let Some(timestamp_ms) = first.timestamp_ms else { return Self { age_ms: None, ..base } };
        let age_ms = now_ms.saturating_sub(timestamp_ms).max(0);
        let left = |retention_ms: i64| retention_ms.saturating_sub(age_ms).max(0);
        let (policy, mut losses) = (config.cleanup_policy, Vec::new());
        if policy.delete && config.retention_ms >= 0 {
            let left_ms = left(config.retention_ms);
            losses.push((left_ms, LossCause::Time, left_ms <= config.retention_ms / NEAR_FRACTION));
        }
        if policy.delete && config.retention_bytes >= 0 {
            // The unread bytes were written during the age, which gives the write rate.
            let room = config.retention_bytes.saturating_sub(unread.bytes).max(0);
            let left_ms =
                i128::from(room) * i128::from(age_ms.max(1000)) / i128::from(unread.bytes.max(1));
            let is_near = room <= config.retention_bytes / NEAR_FRACTION;
            losses.push((i64::try_from(left_ms).unwrap_or(i64::MAX), LossCause::Size, is_near));
        }
        let tombstones = policy
            .compact
            .then(|| (left(config.delete_retention_ms), LossCause::Tombstones, false));
        let loss = losses.iter().copied().min().or(tombstones);
        Self {
            age_ms: Some(if unread.is_blocked { 0 } else { age_ms }),
            is_age_approximate: first.is_approximate && !unread.is_blocked,
            loss_in_ms: loss.map(|it| it.0),
            loss_cause: loss.map(|it| it.1),
            is_near_loss: losses.iter().any(|it| it.2),
            ..base
        }
    }

    /// Combines the backlogs of several partitions. `None` if there is none. If one is unknown, so is the result, unless
    /// another has a loss or is near one: the result then has that, and no age.
    pub fn worst(all: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        const UNKNOWN: Backlog = Backlog { age_ms: None, has_unread: true, ..Backlog::NONE };
        let mut is_whole = true;
        let each = all.into_iter().inspect(|it| is_whole &= it.is_some());
        let worst = each.map(|it| it.unwrap_or(UNKNOWN)).reduce(Self::and)?;
        (is_whole || worst.lost > 0 || worst.is_near_loss).then_some(worst)
    }

    fn and(self, other: Self) -> Self {
        let oldest = if other.age_ms > self.age_ms { other } else { self };
        let age_ms = self.age_ms.and(other.age_ms).and(oldest.age_ms);
        // The loss of records matters more than that of deletions.
        let rank = |it: &Self| {
            (it.loss_in_ms.is_none(), it.loss_cause == Some(LossCause::Tombstones), it.loss_in_ms)
        };
        let first = age_ms.is_some().then(|| std::cmp::min_by_key(self, other, rank));
        Self {
            lost: self.lost.saturating_add(other.lost),
            has_unread: self.has_unread || other.has_unread,
            age_ms,
            is_age_approximate: oldest.is_age_approximate,
            loss_in_ms: first.and_then(|it| it.loss_in_ms),
            loss_cause: first.and_then(|it| it.loss_cause),
            is_near_loss: self.is_near_loss || other.is_near_loss,
        }
    }
}

/// A partition, and a group's offset in it.
type Question = (TopicIdPartition, Offset);
/// The high watermark and the backlog. `None` if the broker cannot serve the partition.
type Answer = Option<(Offset, Backlog)>;

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct MeasureBacklogs(Vec<Question>);

impl Message for MeasureBacklogs {
    const SCHEMA: Schema = Schema { name: "MeasureBacklogs", number: 140, version: 1, level: 8 };
}

impl PeerCall for MeasureBacklogs {
    type Reply = Vec<Answer>;

    async fn serve(self, broker: &Broker) -> Result<Vec<Answer>, Refusal> {
        if self.0.len() > QUESTIONS_MAX {
            return invalid("too many offsets");
        }
        Ok(broker.led_backlogs(&self.0).await)
    }
}

/// The answers of the partition leaders. Groups at the same offset share one.
#[derive(Debug, Default)]
pub struct Backlogs {
    answers: BTreeMap<Question, (Offset, Backlog)>,
    /// The leaders that did not answer, and are not asked again.
    silent: BTreeSet<NodeId>,
    /// The high watermarks. They need no read, so a slow or unreadable disk leaves the lag known.
    ends: BTreeMap<TopicIdPartition, Offset>,
    /// As `silent`, for `ends`.
    silent_on_ends: BTreeSet<NodeId>,
}

impl Backlogs {
    /// The high watermark and the backlog at one of the offsets of `positions`.
    pub fn at(&self, positions: &Positions, (partition, offset): (i32, Offset)) -> Answer {
        self.answers
            .get(&(TopicIdPartition { topic_id: positions.topic_id, partition }, offset))
            .copied()
            .filter(|(end, _)| known_lag(*end, offset).is_some())
    }

    /// Whether the group has an offset beyond the end of its partition.
    pub(super) fn is_beyond_end(&self, positions: &Positions) -> bool {
        positions.offsets.iter().any(|&(partition, offset)| {
            let id = TopicIdPartition { topic_id: positions.topic_id, partition };
            self.answers
                .get(&(id, offset))
                .is_some_and(|(end, _)| known_lag(*end, offset).is_none())
        })
    }

    /// The lag of a group in one topic. `None` unless it is known in every partition.
    pub fn lag(&self, positions: &Positions) -> Option<i64> {
        positions.lag(|it| {
            let id = TopicIdPartition { topic_id: positions.topic_id, partition: it.0 };
            self.at(positions, it).map(|it| it.0).or_else(|| self.ends.get(&id).copied())
        })
    }

    /// The backlog of a group in one topic. It is unknown as in [`Backlog::worst`].
    pub fn of(&self, positions: &Positions) -> Option<Backlog> {
        let all = positions.offsets.iter().map(|it| Some(self.at(positions, *it)?.1));
        Backlog::worst(all).filter(|_| positions.unstarted.is_empty())
    }
}

impl Broker {
    /// Asks the leaders about the offsets in `all`. The answers replace those in `backlogs`.
    pub async fn measure_backlogs(&self, all: &[Positions], backlogs: &mut Backlogs) {
        let (image, mut by_leader) = (self.image(), BTreeMap::<NodeId, Vec<Question>>::new());
        for it in all {
            for &(partition, offset) in &it.offsets {
                let id = TopicIdPartition { topic_id: it.topic_id, partition };
                if let Some(leader) = image.partition(id).and_then(|it| it.leader.known()) {
                    by_leader.entry(leader).or_default().push((id, offset));
                }
            }
        }
        backlogs.answers.clear();
        backlogs.ends.clear();
        let (mut for_backlogs, mut for_ends) = (Vec::new(), Vec::new());
        for (leader, questions) in by_leader {
            if !backlogs.silent_on_ends.contains(&leader) {
                for_ends.push(self.ask_for_ends(leader, questions.iter().map(|it| it.0).collect()));
            }
            if !backlogs.silent.contains(&leader) {
                for_backlogs.push(self.ask_for_backlogs(leader, questions));
            }
        }
        let (answered, ends) = join(join_all(for_backlogs), join_all(for_ends)).await;
        for ends in ends {
            match ends {
                Ok(ends) => backlogs.ends.extend(ends),
                Err(leader) => _ = backlogs.silent_on_ends.insert(leader),
            }
        }
        for (answers, silent) in answered {
            backlogs.answers.extend(
                answers.into_iter().filter_map(|(question, answer)| Some((question, answer?))),
            );
            backlogs.silent.extend(silent);
        }
    }

    /// Returns the high watermarks that `leader` tells, or its id if it is late.
    async fn ask_for_ends(
        &self,
        leader: NodeId,
        partitions: BTreeSet<TopicIdPartition>,
    ) -> Result<Vec<(TopicIdPartition, Offset)>, NodeId> {
        let questions = Vec::from_iter(partitions.iter().map(|id| (*id, OffsetQuery::Latest)));
        let mut silent = BTreeSet::new();
        let asked = self.offsets_at_leaders(&questions, &mut silent);
        let ends = timeout(LEADER_TIMEOUT, asked).await.map_err(|_| leader)?;
        Ok(partitions.into_iter().zip(ends).filter_map(|(id, end)| Some((id, end?))).collect())
    }

    /// Returns the answers of `leader`, and its id if it stopped answering.
    async fn ask_for_backlogs(
        &self,
        leader: NodeId,
        mut questions: Vec<Question>,
    ) -> (Vec<(Question, Answer)>, Option<NodeId>) {
        questions.sort_unstable();
        questions.dedup();
        let mut all = Vec::with_capacity(questions.len());
        for chunk in questions.chunks(QUESTIONS_MAX) {
            let answers = if leader == self.node_id() {
                self.led_backlogs(chunk).await
            } else {
                match self.ask_peer(leader, &MeasureBacklogs(chunk.to_vec()), LEADER_TIMEOUT).await
                {
                    Ok(Ok(answers)) => answers,
                    _ => return (all, Some(leader)),
                }
            };
            all.extend(chunk.iter().copied().zip(answers));
        }
        (all, None)
    }

    async fn led_backlogs(&self, questions: &[Question]) -> Vec<Answer> {
        let (deadline, mut answers) = (time::now() + BUCKET_TIMEOUT, vec![None; questions.len()]);
        loop {
            let mut waiting = Waiting::default();
            let measure = || {
                for (answer, question) in answers.iter_mut().zip(questions) {
                    if answer.is_none_or(|it: (Offset, Backlog)| it.1.age_ms.is_none()) {
                        *answer = self.led_backlog(*question, &mut waiting);
                    }
                }
            };
            cold_read::run(true, measure).await;
            let Some(waiter) = waiting.waiter else { return answers };
            if time::now() >= deadline || timeout_at(deadline, waiter.woken()).await.is_err() {
                return answers;
            }
        }
    }

    fn led_backlog(&self, (id, offset): Question, waiting: &mut Waiting) -> Answer {
        let partition = self.find_partition(id).ok()?;
        let unread =
            disk_watch::on_log(partition.log(), || partition.unread(offset, waiting)).ok()?;
        Some((
            unread.high_watermark,
            Backlog::new(&unread, &partition.log().config(), self.clock().now_ms()),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::partition::unread::FirstBatch;
    use crate::codec::testing::Golden;
    use crate::coordinator::group::positions::Unstarted;
    use crate::metadata::config::CleanupPolicy;
    use crate::types::Uuid;

    /// The backlog of 100 unread bytes of that age.
    fn backlog(age_ms: i64, policy: &str, retention_ms: i64, retention_bytes: i64) -> Backlog {
        let cleanup_policy = CleanupPolicy {
            compact: policy.contains("compact"),
            delete: policy.contains("delete"),
        };
        let config = TopicConfig {
            retention_ms,
            retention_bytes,
            cleanup_policy,
            delete_retention_ms: 9000,
            ..TopicConfig::default()
        };
        let first =
            Some(FirstBatch { timestamp_ms: Some(1_000_000 - age_ms), is_approximate: false });
        Backlog::new(
            &Unread { high_watermark: 9, lost: 2, first, is_blocked: false, bytes: 100 },
            &config,
            1_000_000,
        )
    }

    #[test]
    fn the_first_limit_to_be_reached_is_the_cause() {
        use LossCause::{Size, Time, Tombstones};
        for (it, expected) in [
            (backlog(2000, "delete", 10_000, -1), (Some(8000), Some(Time), false)),
            (backlog(8500, "delete", 10_000, -1), (Some(1500), Some(Time), true)),
            (backlog(99_000, "delete", 10_000, -1), (Some(0), Some(Time), true)),
            (backlog(2000, "delete", 10_000, 300), (Some(4000), Some(Size), false)),
            (backlog(2000, "delete", -1, 110), (Some(200), Some(Size), true)),
            (backlog(2000, "delete", -1, -1), (None, None, false)),
            (backlog(8900, "compact", 10, 10), (Some(100), Some(Tombstones), false)),
            (backlog(2000, "compact,delete", 50_000, -1), (Some(48_000), Some(Time), false)),
        ] {
            assert_eq!((it.loss_in_ms, it.loss_cause, it.is_near_loss), expected);
        }
        assert_eq!(backlog(-5000, "delete", 10_000, -1).age_ms, Some(0));
    }

    #[test]
    fn the_worst_of_several_is_unknown_if_one_is() {
        let (young, old) = (backlog(2000, "delete", 10_000, -1), backlog(8900, "compact", -1, -1));
        let both = Backlog::worst([Some(young), Some(Backlog::NONE), Some(old)]);
        assert_eq!(both, Some(Backlog { lost: 4, age_ms: Some(8900), ..young }));
        let ageless = Backlog { age_ms: None, has_unread: true, ..Backlog::NONE };
        assert_eq!(
            Backlog::worst([Some(young), Some(ageless)]),
            Some(Backlog { lost: 2, ..ageless })
        );
        assert_eq!((Backlog::worst([Some(Backlog::NONE), None]), Backlog::worst([])), (None, None));
        let partial = Backlog::worst([Some(young), None]).map(|it| (it.lost, it.age_ms));
        assert_eq!(partial, Some((2, None)), "a known loss is reported");
    }

    #[test]
    fn a_lag_needs_a_position_and_an_answer_in_every_partition() {
        let topic_id = Uuid([1; 16]);
        let answer = |partition, offset, end| {
            ((TopicIdPartition { topic_id, partition }, offset), (end, Backlog::NONE))
        };
        let answers = [answer(0, 90, 100), answer(1, 2, 50), answer(1, 70, 50)].into();
        let ends = [(TopicIdPartition { topic_id, partition: 3 }, 7)].into();
        let backlogs = Backlogs { answers, ends, ..Backlogs::default() };
        let lag = |offsets: &[(i32, Offset)], unstarted| {
            let (group, topic, offsets) = ("g".into(), "t".into(), offsets.to_vec());
            backlogs.lag(&Positions { group, topic, topic_id, offsets, unstarted })
        };
        assert_eq!(lag(&[(0, 90), (1, 2)], vec![]), Some(58));
        assert_eq!(lag(&[(0, 90), (1, 70)], vec![]), None, "an offset is beyond the end");
        assert_eq!(lag(&[(0, 90), (2, 0)], vec![]), None);
        assert_eq!(lag(&[(0, 90), (3, 2)], vec![]), Some(15), "its backlog is unreadable");
        assert_eq!(lag(&[(0, 90)], vec![(1, Unstarted::AtReset)]), None);
    }

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("backlogs")
            .with::<MeasureBacklogs>("MeasureBacklogs")
            .with::<Backlog>("Backlog")
            .with::<LossCause>("LossCause")
            .check();
    }
}
