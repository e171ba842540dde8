//! A link and its mirror partitions, as commands and routes show them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use crate::broker::link::status::{LinkStatus, MirrorStatus};
use crate::broker::link::sync::Subject;
use crate::metadata::link::MirrorState;
use crate::types::text::count;
use crate::types::{Offset, ProducerId, TimestampMs, time};

/// A cluster link and its progress. Credentials are never included.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LinkView {
    pub name: String,
    /// The source's bootstrap servers.
    pub source: String,
    pub source_cluster_id: String,
    pub security_protocol: String,
    /// The most urgent state among the link's mirrors.
    pub state: MirrorState,
    /// The selected topics, as names or as prefixes followed by `*`. An empty list selects all topics.
    pub topics: Vec<String>,
    pub exclude_topics: Vec<String>,
    pub groups: Vec<String>,
    pub exclude_groups: Vec<String>,
    /// The topics that this link has fenced at the source.
    pub fenced_topics: Vec<String>,
    pub configs: BTreeMap<String, String>,
    pub topic_count: usize,
    pub partition_count: usize,
    /// The number of source offsets that the mirrors lack, including those beyond a cut-over. Null while the lag of
    /// some mirror is unknown.
    pub lag: Option<i64>,
    /// The longest time since any active mirror was last caught up with its source.
    pub lag_ms: TimestampMs,
    /// The number of offsets that the mirrors hold. Together with `lag`, it gives the progress.
    pub copied: i64,
    /// The number of groups in the source cluster that have offsets in mirrored topics.
    pub group_count: usize,
    /// The age of the most recently copied group offsets.
    pub group_offsets_age_ms: Option<TimestampMs>,
    /// Why newer group offsets are not committed yet.
    pub group_offsets_held_by: Option<String>,
    /// The problems that prevent records, topics, offsets or ACLs from being copied.
    pub problems: Vec<String>,
    /// Warnings, such as about what the link does not copy by design.
    pub warnings: Vec<String>,
    /// The link's mirror partitions. Empty when links are listed.
    pub mirrors: Vec<MirrorView>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct MirrorView {
    pub topic: String,
    pub partition: i32,
    pub state: MirrorState,
    /// The mirror's log start offset. Like `end_offset`, it is null if the partition has no leader.
    pub start_offset: Option<Offset>,
    pub end_offset: Option<Offset>,
    pub source_end_offset: Option<Offset>,
    /// The number of offsets that the mirror lacks. After a cut-over, the number that the source has beyond the cut-over offset.
    pub lag: Option<i64>,
    pub lag_ms: Option<TimestampMs>,
    /// The number of offsets that the source deleted before they were copied.
    pub(crate) skipped_offsets: i64,
    /// The number of batches converted from message formats 0 and 1.
    pub(crate) converted_batches: u64,
    pub cut_over_offset: Option<Offset>,
    /// The source's transactions that were open at the cut-over; at most 100.
    pub aborted_transactions: Vec<AbortedAtCutOver>,
    pub problem: Option<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct AbortedAtCutOver {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

impl MirrorView {
    pub(super) fn of(status: &MirrorStatus) -> Self {
        let (leader, cut_over) = (status.leader.as_ref(), status.cut_over.as_ref());
        let progress =
            leader.map(|it| &it.progress).filter(|_| status.state == MirrorState::Active);
        let (start_offset, end_offset) = leader.map(|it| (it.start, it.high_watermark)).unzip();
        // What the source has deleted will not be copied.
        let copied_end = cut_over.map(|it| it.offset).or(end_offset);
        let next =
            copied_end.map(|end| end.max(progress.and_then(|it| it.source_start).unwrap_or(0)));
        let lag = status.source_end.zip(next).map(|(end, next)| (end - next).max(0));
        let aborted = cut_over.iter().flat_map(|it| &it.aborted);
        let aborted = aborted
            .map(|&(producer_id, first_offset)| AbortedAtCutOver { producer_id, first_offset });
        let problem = match status.state {
            MirrorState::Failed => status.failure.clone(),
            MirrorState::Stopped | MirrorState::RolledBack => None,
            _ if leader.is_none() => {
                Some("it has no leader here that has committed its log".to_owned())
            }
            _ => progress.and_then(|it| it.problem.clone()),
        };
        Self {
            topic: status.name.topic.to_string(),
            partition: status.name.partition,
            state: status.state,
            start_offset,
            end_offset,
            source_end_offset: status.source_end,
            lag: if status.state == MirrorState::RolledBack { Some(0) } else { lag },
            lag_ms: progress
                .map(|it| it.behind_since_ms.map_or(0, |since| (time::wall_ms() - since).max(0))),
            skipped_offsets: status.skipped,
            converted_batches: status.converted,
            cut_over_offset: cut_over.map(|it| it.offset),
            aborted_transactions: aborted.collect(),
            problem,
        }
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

/// Merges (partition, text) pairs into one sentence per distinct text, which names the first partition
/// and counts the others.
pub(super) fn summarised(texts: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let mut groups = BTreeMap::<String, (String, usize)>::new();
    for (name, text) in texts {
        groups.entry(text).or_insert((name, 0)).1 += 1;
    }
    let sentences = groups.into_iter().map(|(text, (name, number))| match number {
        1 => format!("{name}: {text}"),
        _ => format!("{name} and {}: {text}", count(number - 1, "other partition")),
    });
    let mut sentences: Vec<_> = sentences.collect();
    sentences.sort();
    sentences
}

/// Describes the offsets that the source still has but the mirror has already deleted.
/// `None` if there are none.
pub(super) fn missing_start(mirror: &MirrorStatus, source_start: Offset) -> Option<String> {
    let start = mirror.leader.as_ref().filter(|_| mirror.state.follows())?.start;
    (start > source_start).then(|| {
        format!(
            "it lacks the source's offsets from {source_start} to {start}, which were deleted here"
        )
    })
}

/// Warns that groups may skip work after a failover if some topic is not being copied. The sync of group
/// offsets waits only for active mirrors, so it can get ahead of such a topic.
pub(super) fn skipped_work(status: &LinkStatus) -> Option<String> {
    let is_behind = |it: &&MirrorStatus| {
        matches!(it.state, MirrorState::Failed | MirrorState::Paused | MirrorState::RolledBack)
            || (it.state != MirrorState::Active && MirrorView::of(it).lag > Some(0))
    };
    let behind = status.mirrors.iter().find(is_behind).map(|it| &*it.name.topic);
    let missing =
        status.sync.iter().flat_map(|it| &it.notes).find_map(|note| match &note.subject {
            Subject::Topic(name)
                if status.mirrors_of(std::slice::from_ref(name)).next().is_none() =>
            {
                Some(name.as_str())
            }
            _ => None,
        });
    let topic = behind
        .or(missing)
        .filter(|_| status.options.syncs_offsets && !status.is_cut_over && !status.is_paused)?;
    Some(format!(
        "groups that write to a topic which is not being copied, such as {topic}, may skip work \
         after a failover"
    ))
}

pub(super) fn fence_warning(link: &str, topic: &str) -> String {
    format!(
        "topic {topic} is fenced at the source; `kontiki link unfence {link} --topic {topic}` \
         lets its producers write again"
    )
}

fn sum(numbers: impl IntoIterator<Item = i64>) -> i64 {
    numbers.into_iter().fold(0, i64::saturating_add)
}

impl LinkView {
    pub(super) fn of(status: &LinkStatus) -> Self {
        let mirrors: Vec<_> = status.mirrors.iter().map(MirrorView::of).collect();
        let following = || mirrors.iter().filter(|it| it.state.follows());
        let (sync, options) = (status.sync.as_ref(), &status.options);
        let notes = |is_problem| {
            let notes = sync.into_iter().flat_map(|it| &it.notes);
            notes.filter(move |it| it.is_problem == is_problem).map(ToString::to_string)
        };
        let (mut problems, mut warnings) = (Vec::new(), Vec::new());
        let source_problem = sync.and_then(|it| it.source_problem.as_ref());
        // After the cut-over, the source may well be gone.
        (if status.is_cut_over { &mut warnings } else { &mut problems })
            .extend(source_problem.cloned());
        let own = mirrors.iter().filter_map(|it| Some((it.name(), it.problem.clone()?)));
        problems.extend(summarised(own.filter(|(_, problem)| Some(problem) != source_problem)));
        problems.extend(notes(true));
        let grown =
            mirrors.iter().filter(|it| it.state == MirrorState::Stopped && it.lag > Some(0));
        let text = "the source has records beyond the cut-over, which are not here; see `kontiki \
                    link describe --partitions`";
        problems.extend(summarised(grown.map(|it| (it.name(), text.to_owned()))));
        warnings.extend(notes(false));
        warnings.extend(skipped_work(status));
        let lacking = status.mirrors.iter().filter_map(|it| {
            Some((
                it.name.to_string(),
                missing_start(it, it.leader.as_ref()?.progress.source_start?)?,
            ))
        });
        warnings.extend(summarised(lacking));
        let fenced =
            following().filter(|it| it.partition == 0 && status.fenced.contains(&it.topic));
        warnings.extend(fenced.map(|it| fence_warning(&status.name, &it.topic)));
        for it in mirrors.iter().filter(|it| it.skipped_offsets > 0) {
            warnings.push(format!(
                "{}: the source deleted {} offsets before they were copied",
                it.name(),
                it.skipped_offsets
            ));
        }
        let converted: u64 = mirrors.iter().map(|it| it.converted_batches).sum();
        warnings.extend(
            (converted > 0)
                .then(|| format!("batches converted from message formats 0 and 1: {converted}")),
        );
        if status.hidden_topics > 0 {
            warnings.push(format!(
                "this leaves out {} that this user may not describe",
                count(status.hidden_topics, "topic")
            ));
        }
        let idle = match status {
            LinkStatus { is_cut_over: true, .. } => MirrorState::Stopped,
            LinkStatus { is_paused: true, .. } => MirrorState::Paused,
            _ => MirrorState::Active,
        };
        // After a cut-over, the source's end need not be known.
        let lags: Option<Vec<_>> =
            mirrors.iter().map(|it| it.lag.or((!it.state.follows()).then_some(0))).collect();
        let copied = mirrors.iter().filter_map(|it| {
            Some((it.cut_over_offset.or(it.end_offset)? - it.start_offset?).max(0))
        });
        Self {
            name: status.name.clone(),
            source: status.servers.clone(),
            source_cluster_id: status.source_cluster_id.clone(),
            security_protocol: status.security_protocol.clone(),
            state: mirrors.iter().map(|it| it.state).fold(idle, Ord::min),
            topics: options.topics.clone(),
            exclude_topics: options.excluded_topics.clone(),
            groups: options.groups.clone(),
            exclude_groups: options.added.excluded_groups.clone(),
            fenced_topics: status.fenced.clone(),
            configs: options.settings(),
            topic_count: mirrors.chunk_by(|a, b| a.topic == b.topic).count(),
            partition_count: mirrors.len(),
            lag: lags.map(sum),
            lag_ms: following().filter_map(|it| it.lag_ms).max().unwrap_or(0),
            copied: sum(copied),
            group_count: sync.map_or(0, |it| it.group_count),
            group_offsets_age_ms: sync
                .and_then(|it| it.offsets_read_ms)
                .map(|at| (time::wall_ms() - at).max(0)),
            group_offsets_held_by: sync
                .and_then(|it| it.offsets_held_by.clone())
                .map(|(_, reason)| reason),
            problems,
            warnings,
            mirrors,
        }
    }
}
