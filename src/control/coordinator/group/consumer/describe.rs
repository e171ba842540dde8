//! A group as tools show it.

use std::collections::BTreeSet;

use super::member::parts;
use super::{ConsumerGroup, ConsumerSettings};
use crate::coordinator::by_topic;
use crate::metadata::MetadataImage;
use crate::protocol::kafka::{
    DescribedAssignedTopic, DescribedAssignment, DescribedConsumerGroup, DescribedConsumerMember,
    Text,
};
use crate::types::TopicIdPartition;

impl ConsumerGroup {
    /// As Kafka spells it.
    pub fn state(&self) -> &'static str {
        let is_reconciled =
            |id: &std::sync::Arc<str>| self.current(id).is_reconciled_to(self.assignment_epoch);
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.keys().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub fn describe(
        &self,
        name: &str,
        image: &MetadataImage,
        settings: &ConsumerSettings,
    ) -> DescribedConsumerGroup {
        let optional = |text: &Option<std::sync::Arc<str>>| text.clone().map(Text::from);
        let members = self.members.iter().map(|(id, member)| {
            let current = self.current(id);
            DescribedConsumerMember {
                member_id: id.clone().into(),
                instance_id: optional(&member.instance_id),
                rack_id: optional(&member.rack_id),
                member_epoch: current.epoch,
                client_id: member.client_id.clone().into(),
                client_host: member.client_host.clone().into(),
                subscribed_topic_names: member.topics.iter().cloned().map(Text::from).collect(),
                subscribed_topic_regex: Some(optional(&member.regex).unwrap_or_default()),
                assignment: described(BTreeSet::from_iter(current.held()).into_iter(), image),
                target_assignment: described(self.target(id).iter(), image),
                member_type: i8::from(member.classic.is_none()),
            }
        });
        DescribedConsumerGroup {
            group_id: name.to_owned().into(),
            group_state: self.state().into(),
            group_epoch: self.epoch.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: self.assignor(settings).name().into(),
            members: members.collect(),
            ..Default::default()
        }
    }
}

/// Of topics that still exist: the others have no name.
fn described<'a>(
    partitions: impl Iterator<Item = &'a TopicIdPartition>,
    image: &MetadataImage,
) -> DescribedAssignment {
    let of_topic = |topic_id, partitions| {
        let topic_name = image.live_topic(topic_id)?.name.clone().into();
        Some(DescribedAssignedTopic { topic_id, topic_name, partitions })
    };
    DescribedAssignment { topic_partitions: by_topic(partitions.map(parts), of_topic) }
}
