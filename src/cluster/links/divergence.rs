//! Turns a topic that has diverged from its source since a cut-over back into a mirror: by truncating it, or else by
//! copying it again in full.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::sleep;

use super::create::Reversed;
use super::cut_over::QUIET;
use super::tail_space::{self, Tail, Tails};
use super::{Ends, ask};
use crate::Result;
use crate::broker::link::status::LinkStatus;
use crate::client::share_groups::is_share;
use crate::client::{Admin, LogReader, OffsetQuery};
use crate::controller::link::{ChangeLink, LinkChange};
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::link::Start;
use crate::protocol::ErrorCode;
use crate::service::link_calls::CheckTruncation;
use crate::types::text::count;
use crate::types::{Offset, TopicIdPartition, TopicPartition};

/// What to do with a topic that has records beyond its cut-over offsets when it is to become a mirror again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OnDivergence {
    #[default]
    Refuse,
    SetAside,
    /// Truncate the topic to its cut-over offsets. If that is not possible, keep its logs on disk as stray directories,
    /// and copy the topic again.
    Truncate,
}

impl OnDivergence {
    pub fn of(sets_aside: bool, truncates: bool) -> Self {
        match (sets_aside, truncates) {
            (_, true) => Self::Truncate,
            (true, _) => Self::SetAside,
            _ => Self::Refuse,
        }
    }
}

/// A group that has consumed records which will be truncated, with the offsets to which it is moved back.
struct Rewind {
    group: String,
    is_share: bool,
    offsets: BTreeMap<TopicPartition, Offset>,
}

#[derive(Default)]
pub(super) struct Rejoining {
    /// See [`ChangeLink::starts`].
    pub(super) starts: BTreeMap<String, Start>,
    /// See [`ChangeLink::truncates`].
    pub(super) truncates: BTreeSet<String>,
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    rewinds: Vec<Rewind>,
}

impl Rejoining {
    /// The request that makes `change` to link `name`, and turns the planned topics into mirrors.
    pub(super) fn request(&self, name: &str, change: LinkChange, dry_run: bool) -> ChangeLink {
        let mut request = ChangeLink::new(name, change, dry_run);
        (request.starts, request.truncates) = (self.starts.clone(), self.truncates.clone());
        request
    }

    /// Plans how each of `topics` becomes a mirror of the source cluster again. Topics that do not exist in this
    /// cluster are skipped. A topic without cut-over offsets (where mirroring stopped) is treated as sharing no records
    /// with the source.
    pub(super) async fn plan(
        admin: &Admin,
        topics: &BTreeMap<String, Reversed>,
        allowed: OnDivergence,
    ) -> Result<Self> {
        let (reader, mut plan) = (LogReader::new(admin), Self::default());
        if topics.is_empty() {
            return Ok(plan);
        }
        let view = reader.refresh().await?;
        let ids_of =
            |name: &String| {
                let topic = view.topics.get(name)?;
                Some(Vec::from_iter(topic.partitions.iter().map(|it| TopicIdPartition {
                    topic_id: topic.topic_id,
                    partition: it.partition,
                })))
            };
        let ids = Vec::from_iter(topics.keys().filter_map(ids_of).flatten());
        let stable = reader.offsets(&ids, OffsetQuery::LastStable).await?;
        if allowed == OnDivergence::Truncate {
            sleep(QUIET).await;
        }
        let (starts, ends) = (
            reader.offsets(&ids, OffsetQuery::Earliest).await?,
            reader.offsets(&ids, OffsetQuery::Latest).await?,
        );
        let mut tails = Tails::new();
        for (name, Reversed { cut_over_offsets: cuts, cut_over_ms }) in topics {
            let Some((ids, topic_id)) =
                ids_of(name).zip(view.topics.get(name).map(|it| it.topic_id))
            else {
                continue;
            };
            let [stable, starts, ends] = [&stable, &starts, &ends]
                .map(|all| Vec::from_iter(ids.iter().filter_map(|id| all.get(id).copied())));
            // Its commit would be acknowledged, though its records are aborted or set aside.
            if stable != ends {
                plan.problems.push(format!(
                    "topic {name} has an open transaction or is still written; stop its \
                     producers, and abort what `kontiki txn list` shows"
                ));
            }
            let has_cuts = cuts.len() == ends.len()
                && cuts
                    .iter()
                    .zip(starts.iter().zip(&ends))
                    .all(|(cut, (start, end))| (start..=end).contains(&cut));
            let cause = format!(
                "topic {name} does not end at its cut-over offsets, so it has records that the \
                 other cluster lacks"
            );
            let mut copied_again =
                "its logs are set aside as -stray directories, and it is copied again".to_owned();
            if !cuts.is_empty() {
                copied_again += &format!("; its partitions were cut over at the offsets {cuts:?}");
            }
            let obstacle = match allowed {
                OnDivergence::Truncate if has_cuts => {
                    Box::pin(ask(admin, &CheckTruncation(topic_id))).await?
                }
                _ => Some("the two clusters no longer share the log up to the cut-over".to_owned()),
            };
            let continues = ends == *cuts || obstacle.is_none();
            plan.truncates.extend(obstacle.is_none().then(|| name.clone()));
            if obstacle.is_none() {
                for (id, (cut, (start, end))) in
                    ids.iter().zip(cuts.iter().zip(starts.iter().zip(&ends)))
                {
                    let tail = Tail { cut: end.abs_diff(*cut), all: end.abs_diff(*start) };
                    tails.extend((tail.cut > 0).then(|| ((name.clone(), id.partition), tail)));
                }
            }
            match (allowed, obstacle) {
                _ if ends == *cuts => {}
                (_, None) => plan.warnings.push(format!(
                    "topic {name} is truncated by {} beyond its cut-over; each replica saves them \
                     in a -stray directory",
                    count(
                        ends.iter()
                            .zip(cuts)
                            .map(|(end, cut)| usize::try_from(end - cut).unwrap_or(0))
                            .sum(),
                        "offset"
                    )
                )),
                (OnDivergence::Truncate, Some(reason)) => plan.warnings.push(format!(
                    "topic {name} cannot be truncated, because {reason}; {copied_again}"
                )),
                (OnDivergence::SetAside, _) => {
                    plan.warnings.push(format!("{cause}; {copied_again}"))
                }
                (OnDivergence::Refuse, _) => plan.problems.push(format!(
                    "{cause}; pass --truncate to save and cut off those records, or --set-aside \
                     to keep its logs as -stray directories and copy it again"
                )),
            }
            if name == SCHEMAS_TOPIC && ends != *cuts {
                let texts = match allowed {
                    OnDivergence::Refuse => &mut plan.problems,
                    _ => &mut plan.warnings,
                };
                texts.push(format!(
                    "the schemas beyond the cut-over of {name} will no longer be served; if records use them, first copy them to the other cluster with `kontiki schema import`"
                ));
            }
            let start = if continues {
                Start::Adopt { topic_id, ends: cuts.clone(), since_ms: *cut_over_ms }
            } else {
                Start::Replace { topic_id }
            };
            plan.starts.insert(name.clone(), start);
        }
        let shortfalls = Box::pin(tail_space::check(admin, &view, &tails)).await;
        plan.problems.extend(shortfalls.problems);
        plan.warnings.extend(shortfalls.warnings);
        Box::pin(plan.plan_rewinds(admin, topics)).await?;
        Ok(plan)
    }

    async fn plan_rewinds(
        &mut self,
        admin: &Admin,
        topics: &BTreeMap<String, Reversed>,
    ) -> Result<()> {
        if self.truncates.is_empty() {
            return Ok(());
        }
        for listed in admin.list_groups().await? {
            let (group, is_share) = (listed.group_id.to_string(), is_share(&listed.group_type));
            let mut offsets = admin.offsets_by_type(&group, is_share).await?;
            offsets.retain(|id, _| self.truncates.contains(&*id.topic));
            let has_members = !["Empty", "Dead"].contains(&listed.group_state.as_str());
            let is_reading =
                has_members && (!offsets.is_empty() || self.is_assigned_to(admin, &group).await?);
            offsets.retain(|id, offset| {
                let cut = usize::try_from(id.partition)
                    .ok()
                    .and_then(|at| topics.get(&*id.topic)?.cut_over_offsets.get(at));
                cut.is_some_and(|cut| std::mem::replace(offset, *cut) > *cut)
            });
            if is_reading {
                self.problems.push(format!(
                    "group {group:?} has members, which would skip the records that replace the \
                     truncated ones; stop them"
                ));
            } else if !offsets.is_empty() {
                let rest = if is_share {
                    " to the cut-over; `kontiki link resync-group` then takes the source's offsets"
                } else {
                    ""
                };
                self.warnings.push(format!(
                    "group {group:?} has read truncated records, and is moved back{rest}"
                ));
                self.rewinds.push(Rewind { group, is_share, offsets });
            }
        }
        Ok(())
    }

    /// Whether a member of the group reads a topic that is to be truncated.
    async fn is_assigned_to(&self, admin: &Admin, group: &str) -> Result<bool> {
        let members = match Box::pin(admin.describe_group(group)).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            described => described?.members,
        };
        Ok(members.iter().flat_map(|it| &it.assigned).any(|it| self.truncates.contains(&*it.topic)))
    }

    /// Moves groups back to the cut-over offsets. Call it before the truncation, so that an interruption cannot leave a
    /// group beyond the end of the log.
    pub(super) async fn rewind_groups(&self, admin: &Admin) -> Result<()> {
        for Rewind { group, is_share, offsets } in &self.rewinds {
            let mut topics = BTreeMap::<&str, Vec<_>>::new();
            for (id, offset) in offsets {
                topics.entry(&id.topic).or_default().push((id.partition, *offset, None));
            }
            Box::pin(admin.set_offsets_by_type(group, *is_share, &topics)).await?;
        }
        Ok(())
    }
}

/// For each of `topics`, which were mirrors until their cut-over made them writable, the offsets and time at which it
/// last agreed with the source cluster.
pub(super) fn cut_overs(
    status: &LinkStatus,
    topics: &[String],
    ends: &Ends,
) -> BTreeMap<String, Reversed> {
    let (mut found, mirrors) = (BTreeMap::new(), Vec::from_iter(status.mirrors_of(topics)));
    for of_topic in mirrors.chunk_by(|a, b| a.topic_id == b.topic_id) {
        let offsets = of_topic.iter().map(|it| {
            let offset = it.cut_over.as_ref().filter(|_| it.failure.is_none())?.offset;
            match ends.get(&it.name) {
                Some(Err(refusal)) if refusal.code == ErrorCode::InconsistentTopicId => None,
                Some(Ok(source)) if source.high_watermark < offset => None,
                _ => Some(offset),
            }
        });
        let cut_over_offsets = offsets.collect::<Option<_>>().unwrap_or_default();
        let cut_over_ms = of_topic.iter().map(|it| it.current_ms).min().unwrap_or(0);
        found
            .insert(of_topic[0].name.topic.to_string(), Reversed { cut_over_offsets, cut_over_ms });
    }
    found
}
