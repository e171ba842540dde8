//! Views of a group: its description, and the endpoints for interactive queries.

use std::sync::Arc;

use super::StreamsGroup;
use super::assignor::{self, Offsets};
use super::groups::Live;
use super::layout::{Layout, partition_count};
use super::tasks::{Role, Task, Tasks, to_assignment, to_list};
use crate::metadata::MetadataImage;
use crate::protocol::kafka::{
    DescribedStreamsGroup, DescribedStreamsMember, DescribedStreamsSubtopology,
    DescribedStreamsTopology, Nullable, StreamsEndpointPartitions, StreamsTaskOffset,
    StreamsTopicInfo, StreamsTopicPartitions, StreamsTopology,
};

impl StreamsGroup {
    pub(super) fn describe(
        &self,
        name: &str,
        live: Option<&Live>,
        image: &MetadataImage,
    ) -> DescribedStreamsGroup {
        let members = self.members.iter().map(|(id, member)| {
            let reported = live.and_then(|live| live.reported(id)).cloned().unwrap_or_default();
            let current = self.current(id);
            DescribedStreamsMember {
                member_id: id.clone().into(),
                member_epoch: current.epoch,
                instance_id: member.instance_id.clone(),
                rack_id: member.rack_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                topology_epoch: member.topology_epoch,
                process_id: member.process_id.clone(),
                user_endpoint: member.user_endpoint.clone(),
                client_tags: member.client_tags.clone(),
                task_offsets: listed(&reported.offsets),
                task_end_offsets: listed(&reported.end_offsets),
                assignment: to_assignment(&current.assigned),
                target_assignment: to_assignment(&self.target(id)),
                is_classic: false,
            }
        });
        DescribedStreamsGroup {
            group_id: name.to_owned().into(),
            group_state: self.state().into(),
            group_epoch: self.epoch(),
            assignment_epoch: self.assignment_epoch(),
            topology: Nullable(self.topology.as_deref().map(|it| described(it, image))),
            members: members.collect(),
            assignor_name: Some(assignor::NAME.into()),
            ..Default::default()
        }
    }

    /// The `endpoint_information_epoch` of heartbeat responses, which clients only echo. It is a hash of the members'
    /// endpoints and tasks because, unlike a counter, a hash stays valid when the coordinator moves.
    pub(super) fn endpoint_epoch(&self, layout: &Layout) -> i32 {
        match self.endpoints_hash {
            0 => 0,
            hash => i32::try_from((hash ^ layout.hash.cast_unsigned()) >> 33).unwrap_or_default(),
        }
    }

    /// The input partitions of the active and standby tasks of each member that has an interactive query endpoint.
    pub(super) fn endpoints(&self, layout: &Layout) -> Vec<StreamsEndpointPartitions> {
        let entries = self.members.iter().filter_map(|(id, member)| {
            let (user_endpoint, current) = (member.user_endpoint.0.clone()?, self.current(id));
            Some(StreamsEndpointPartitions {
                user_endpoint,
                active_partitions: input_partitions(&current.assigned, Role::Active, layout),
                standby_partitions: input_partitions(&current.assigned, Role::Standby, layout),
            })
        });
        entries.collect()
    }
}

fn input_partitions(tasks: &Tasks, role: Role, layout: &Layout) -> Vec<StreamsTopicPartitions> {
    let mut topics = Vec::new();
    for list in to_list(tasks, role) {
        let shape = layout.subtopologies.get(list.subtopology_id.as_str());
        for (topic, count) in shape.into_iter().flat_map(|shape| &shape.inputs) {
            let partitions: Vec<i32> =
                list.partitions.iter().copied().take_while(|it| it < count).collect();
            if !partitions.is_empty() {
                topics.push(StreamsTopicPartitions { topic: topic.clone().into(), partitions });
            }
        }
    }
    topics
}

fn listed(offsets: &Offsets) -> Vec<StreamsTaskOffset> {
    let entry = |(task, offset): (&Task, &i64)| StreamsTaskOffset {
        subtopology_id: Arc::clone(&task.subtopology).into(),
        partition: task.partition,
        offset: *offset,
    };
    offsets.iter().map(entry).collect()
}

/// The topology as StreamsGroupDescribe returns it. Internal topics that exist show their actual partition counts.
fn described(topology: &StreamsTopology, image: &MetadataImage) -> DescribedStreamsTopology {
    let counted = |topic: &StreamsTopicInfo| StreamsTopicInfo {
        partitions: partition_count(image, &topic.name).unwrap_or(topic.partitions),
        ..topic.clone()
    };
    let subtopologies = topology.subtopologies.iter().map(|it| DescribedStreamsSubtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: it.source_topics.clone(),
        repartition_sink_topics: it.repartition_sink_topics.clone(),
        state_changelog_topics: it.state_changelog_topics.iter().map(counted).collect(),
        repartition_source_topics: it.repartition_source_topics.iter().map(counted).collect(),
    });
    DescribedStreamsTopology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}
