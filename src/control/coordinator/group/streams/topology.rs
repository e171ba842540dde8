//! Checks of a topology that do not depend on the cluster's topics.

use std::collections::BTreeSet;

use super::layout::repartition_counts;
use crate::controller::{Refusal, check_topic_name};
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    StreamsCopartitionGroup, StreamsSubtopology, StreamsTopicInfo, StreamsTopology,
};
use crate::types::gather::Gather;

/// The topics that the tasks of a subtopology read.
pub(super) fn inputs(subtopology: &StreamsSubtopology) -> impl Iterator<Item = &str> {
    let repartition = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartition).map(|name| name.as_str())
}

/// The topics that the coordinator creates.
pub(super) fn internal_topics(
    topology: &StreamsTopology,
) -> impl Iterator<Item = &StreamsTopicInfo> {
    let all = topology.subtopologies.iter();
    all.flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics))
}

/// Every topic that the topology names.
pub fn topic_names(topology: &StreamsTopology) -> BTreeSet<&str> {
    let all = topology.subtopologies.iter();
    let named = all.flat_map(|it| it.source_topics.iter().chain(&it.repartition_sink_topics));
    named.chain(internal_topics(topology).map(|it| &it.name)).map(|name| name.as_str()).gather()
}

/// The topics of a copartition group; `None` if an index is out of range.
pub(super) fn copartitioned<'a>(
    subtopology: &'a StreamsSubtopology,
    group: &StreamsCopartitionGroup,
) -> Option<BTreeSet<&'a str>> {
    let position = |index: &i16| usize::try_from(*index).ok();
    let sources = (group.source_topics.iter())
        .map(|index| Some(subtopology.source_topics.get(position(index)?)?.as_str()));
    let repartition = group.repartition_source_topics.iter().map(|index| {
        Some(subtopology.repartition_source_topics.get(position(index)?)?.name.as_str())
    });
    sources.chain(repartition).collect()
}

fn invalid_topology(message: String) -> Result<(), Refusal> {
    Err(Refusal::new(ErrorCode::StreamsInvalidTopology, message))
}

/// Refuses a topology that names an invalid topic or one of the broker's internal topics. As in Kafka, this check comes
/// before authorization.
pub fn check_topic_names(topology: &StreamsTopology) -> Result<(), Refusal> {
    for name in topic_names(topology) {
        if InternalTopic::of_name(name).is_some() || name == "__share_group_state" {
            return invalid_topology(format!(
                "A topology cannot use the broker's internal topic {name}."
            ));
        }
        check_topic_name(name).or_else(|refusal| invalid_topology(refusal.message))?;
    }
    Ok(())
}

pub(super) fn check(topology: &StreamsTopology) -> Result<(), Refusal> {
    if topology.epoch < 0 {
        return invalid_topology(format!("Topology epoch {} is negative.", topology.epoch));
    }
    let (mut ids, mut read) = (BTreeSet::new(), BTreeSet::new());
    for subtopology in &topology.subtopologies {
        check_subtopology(subtopology)?;
        let id = subtopology.subtopology_id.as_str();
        if !ids.insert(id) {
            return invalid_topology(format!("Subtopology {id} is listed twice."));
        }
        // This also bounds the number of tasks by the number of partitions.
        if let Some(topic) = inputs(subtopology).find(|topic| !read.insert(*topic)) {
            return invalid_topology(format!("Topic {topic} is a source twice."));
        }
    }
    let counts = repartition_counts(topology, |_| 1);
    let all = topology.subtopologies.iter();
    let mut repartition = all.flat_map(|it| &it.repartition_source_topics);
    match repartition.find(|topic| !counts.contains_key(topic.name.as_str())) {
        Some(topic) => invalid_topology(format!(
            "Repartition topic {} has no partition count, and no source topic leads to it.",
            topic.name
        )),
        None => Ok(()),
    }
}

fn check_subtopology(subtopology: &StreamsSubtopology) -> Result<(), Refusal> {
    let id = &subtopology.subtopology_id;
    if let Some(regex) = subtopology.source_topic_regex.first() {
        let message = format!(
            "Streams groups do not support source topic patterns such as {regex}. List the topics, \
             or use group.protocol=classic."
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if inputs(subtopology).next().is_none() {
        return invalid_topology(format!("Subtopology {id} has no source topic."));
    }
    if let Some(topic) = subtopology.state_changelog_topics.iter().find(|it| it.partitions != 0) {
        let StreamsTopicInfo { name, partitions, .. } = topic;
        return invalid_topology(format!(
            "Changelog topic {name} must have partition count 0, not {partitions}."
        ));
    }
    if let Some(topic) = subtopology.repartition_source_topics.iter().find(|it| it.partitions < 0) {
        let StreamsTopicInfo { name, partitions, .. } = topic;
        return invalid_topology(format!(
            "Repartition topic {name} cannot have {partitions} partitions."
        ));
    }
    let is_valid = |group: &StreamsCopartitionGroup| {
        group.source_topic_regex.is_empty() && copartitioned(subtopology, group).is_some()
    };
    if !subtopology.copartition_groups.iter().all(is_valid) {
        return invalid_topology(format!(
            "A copartition group of subtopology {id} has an index out of range."
        ));
    }
    Ok(())
}

/// The canonical form of a topology, for storing and comparing. Subtopologies are sorted by their numeric ids, and
/// topic configs by key.
pub(super) fn normalized(topology: &StreamsTopology) -> StreamsTopology {
    let mut topology = topology.clone();
    let key = |it: &StreamsSubtopology| (it.subtopology_id.len(), it.subtopology_id.to_string());
    topology.subtopologies.sort_by_cached_key(key);
    for it in &mut topology.subtopologies {
        for topic in it.repartition_source_topics.iter_mut().chain(&mut it.state_changelog_topics) {
            topic.topic_configs.sort_by(|a, b| a.key.as_str().cmp(b.key.as_str()));
        }
    }
    topology
}
