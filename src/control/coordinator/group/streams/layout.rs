//! Resolves a streams topology against the existing topics, which gives its tasks and the partition counts of its
//! internal topics.
//!
//! The counts must be those that Kafka Streams computes with the classic protocol, or an application that changes its
//! protocol would find its internal topics incorrectly partitioned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::tasks::Task;
use super::topology::{copartitioned, inputs, internal_topics, topic_names};
use crate::metadata::MetadataImage;
use crate::protocol::kafka::{
    StreamsStatus, StreamsSubtopology, StreamsTopicInfo, StreamsTopology,
};
use crate::types::gather::Gather;

/// The maximum number of topics that a status message lists by name.
const NAMED_MAX: usize = 3;

type Counts<'a> = BTreeMap<&'a str, i32>;

#[derive(Debug, Default)]
pub(super) struct Layout {
    /// A hash of the topology's topics. It changes when one of them is created, is deleted or gets more partitions.
    pub(super) hash: i64,
    /// The reason why no tasks can be assigned, if there is one.
    pub(super) problem: Option<StreamsStatus>,
    /// Internal topics to create, with their partition counts.
    pub(super) missing: Vec<StreamsTopicInfo>,
    /// The task count and inputs of each subtopology, by id. Empty if `problem` is set.
    pub(super) subtopologies: BTreeMap<Arc<str>, Shape>,
}

#[derive(Debug)]
pub(super) struct Shape {
    pub(super) task_count: i32,
    pub(super) is_stateful: bool,
    /// Input topics and their partition counts.
    pub(super) inputs: Vec<(Arc<str>, i32)>,
}

pub(super) fn partition_count(image: &MetadataImage, topic: &str) -> Option<i32> {
    i32::try_from(image.topic(topic)?.partitions.len()).ok()
}

impl Layout {
    /// Resolves `topology` against the topics in `image`. The topology must have passed [`super::topology::check`].
    pub(super) fn new(topology: &StreamsTopology, image: &MetadataImage) -> Self {
        let mut described = Vec::new();
        for topic in topic_names(topology).into_iter().filter_map(|name| image.topic(name)) {
            described.extend(topic.topic_id.0);
            described.extend((topic.partitions.len() as u64).to_be_bytes());
        }
        let mut layout = Self { hash: xxh3_64(&described).cast_signed(), ..Self::default() };
        match missing_internal_topics(topology, image) {
            Err(problem) => layout.problem = Some(problem),
            Ok(missing) if missing.is_empty() => {
                let all = topology.subtopologies.iter();
                layout.subtopologies =
                    all.map(|it| (it.subtopology_id.as_str().into(), shape(it, image))).gather();
            }
            Ok(missing) => {
                let names = summary(missing.iter().map(|topic| topic.name.to_string()));
                let detail = format!("Internal topics are missing: {names}");
                layout.problem =
                    Some(StreamsStatus::new(StreamsStatus::MISSING_INTERNAL_TOPICS, detail));
                layout.missing = missing;
            }
        }
        layout
    }

    pub(super) fn has(&self, task: &Task) -> bool {
        let shape = self.subtopologies.get(&task.subtopology);
        shape.is_some_and(|shape| (0..shape.task_count).contains(&task.partition))
    }

    pub(super) fn tasks(&self, are_stateful: bool) -> Vec<Task> {
        let shapes = self.subtopologies.iter().filter(|(_, it)| it.is_stateful == are_stateful);
        let tasks = shapes.flat_map(|(id, shape)| {
            (0..shape.task_count).map(|partition| Task { subtopology: id.clone(), partition })
        });
        tasks.collect()
    }
}

fn shape(subtopology: &StreamsSubtopology, image: &MetadataImage) -> Shape {
    let input = |name: &str| (name.into(), partition_count(image, name).unwrap_or_default());
    let inputs: Vec<(Arc<str>, i32)> = inputs(subtopology).map(input).collect();
    Shape {
        task_count: inputs.iter().map(|(_, count)| *count).max().unwrap_or_default(),
        is_stateful: !subtopology.state_changelog_topics.is_empty(),
        inputs,
    }
}

fn missing_internal_topics(
    topology: &StreamsTopology,
    image: &MetadataImage,
) -> Result<Vec<StreamsTopicInfo>, StreamsStatus> {
    let sources = topology.subtopologies.iter().flat_map(|it| &it.source_topics);
    let absent: Vec<_> = sources.filter(|name| image.topic(name).is_none()).collect();
    if !absent.is_empty() {
        let names = summary(absent.iter().map(|name| name.to_string()));
        let detail = format!("Source topics {names} are missing.");
        return Err(StreamsStatus::new(StreamsStatus::MISSING_SOURCE_TOPICS, detail));
    }
    let counts = internal_counts(topology, image)?;
    let mut missing = BTreeMap::new();
    for topic in internal_topics(topology) {
        let name = topic.name.as_str();
        let partitions = counts.get(name).copied().unwrap_or_default();
        match partition_count(image, name) {
            None => drop(missing.insert(name, StreamsTopicInfo { partitions, ..topic.clone() })),
            Some(found) if found == partitions => {}
            Some(found) => {
                return Err(incorrectly_partitioned(format!(
                    "Internal topic {name} has {found} partitions, but the topology needs {partitions}."
                )));
            }
        }
    }
    Ok(missing.into_values().collect())
}

/// The partition counts that the internal topics must have. All source topics must exist.
fn internal_counts<'a>(
    topology: &'a StreamsTopology,
    image: &MetadataImage,
) -> Result<Counts<'a>, StreamsStatus> {
    let mut counts =
        repartition_counts(topology, |name| partition_count(image, name).unwrap_or_default());
    let count = |counts: &Counts<'a>, name: &str| {
        partition_count(image, name).or_else(|| counts.get(name).copied()).unwrap_or_default()
    };
    for subtopology in &topology.subtopologies {
        let asked: Counts<'_> = (subtopology.repartition_source_topics.iter())
            .map(|topic| (topic.name.as_str(), topic.partitions))
            .gather();
        for group in &subtopology.copartition_groups {
            let names = copartitioned(subtopology, group).unwrap_or_default();
            let (flexible, fixed): (Vec<&str>, Vec<&str>) =
                names.into_iter().partition(|name| asked.get(name) == Some(&0));
            let fixed: Vec<(&str, i32)> = (fixed.into_iter())
                .map(|name| {
                    (name, asked.get(name).copied().unwrap_or_else(|| count(&counts, name)))
                })
                .collect();
            if let Some([(a, of_a), (b, of_b)]) = fixed.windows(2).find(|it| it[0].1 != it[1].1) {
                return Err(incorrectly_partitioned(format!(
                    "Topics {a} and {b} must be copartitioned, but have {of_a} and {of_b} partitions."
                )));
            }
            let largest = flexible.iter().map(|name| count(&counts, name)).max();
            let common = fixed.first().map(|(_, count)| *count).or(largest).unwrap_or_default();
            counts.extend(flexible.into_iter().map(|name| (name, common)));
        }
    }
    for subtopology in &topology.subtopologies {
        let tasks = inputs(subtopology).map(|name| count(&counts, name)).max().unwrap_or_default();
        counts
            .extend(subtopology.state_changelog_topics.iter().map(|it| (it.name.as_str(), tasks)));
    }
    Ok(counts)
}

/// Derives the partition counts of repartition topics. A topic without an explicit count gets the largest count among
/// the inputs of the first subtopology that writes to it.
///
/// Foreign-key joins create cycles, so a subtopology does not wait for all of its inputs: subtopologies are visited in
/// order, round after round, as soon as the count of one input is known. Topics whose count cannot be derived are left
/// out.
pub(super) fn repartition_counts(
    topology: &StreamsTopology,
    source_count: impl Fn(&str) -> i32,
) -> Counts<'_> {
    let all = &topology.subtopologies;
    let (mut counts, mut readers, mut ready) = (Counts::new(), BTreeMap::new(), BTreeSet::new());
    for (index, subtopology) in all.iter().enumerate() {
        ready.extend(subtopology.source_topics.first().map(|_| index));
        for topic in &subtopology.repartition_source_topics {
            readers.insert(topic.name.as_str(), index);
            if topic.partitions > 0 {
                counts.insert(topic.name.as_str(), topic.partitions);
                ready.insert(index);
            }
        }
    }
    let (mut visited, mut next) = (BTreeSet::new(), 0);
    while let Some(&index) = ready.range(next..).next().or(ready.first()) {
        ready.remove(&index);
        visited.insert(index);
        next = index + 1;
        let writer = &all[index];
        let known = (writer.repartition_source_topics.iter())
            .filter_map(|topic| counts.get(topic.name.as_str()).copied());
        let largest = known.chain(writer.source_topics.iter().map(|it| source_count(it))).max();
        for sink in &writer.repartition_sink_topics {
            counts.entry(sink.as_str()).or_insert(largest.unwrap_or_default());
            ready.extend(readers.get(sink.as_str()).filter(|reader| !visited.contains(*reader)));
        }
    }
    counts
}

fn incorrectly_partitioned(detail: String) -> StreamsStatus {
    StreamsStatus::new(StreamsStatus::INCORRECTLY_PARTITIONED_TOPICS, detail)
}

/// Joins the first few items with commas, and appends how many more there are.
pub fn summary(mut items: impl Iterator<Item = String>) -> String {
    let named = items.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
