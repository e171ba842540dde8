//! The metadata image as Kafka clients see it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::coordinator::InternalTopic;
use crate::metadata::TopicImage;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{LeaderIdAndEpoch, NodeEndpoint};
use crate::protocol::native::PartitionError;
use crate::service::{AclOperation, MetadataView};
use crate::types::{NodeId, TopicIdPartition, Uuid};

/// What a request names twice is answered once, so that a small request has no huge answer.
pub(super) fn name_once<T>(asked: &mut Vec<T>, name: impl Fn(&T) -> &str) {
    let mut seen = HashSet::new();
    asked.retain(|asked| seen.insert(name(asked).to_owned()));
}

/// As [`name_once`] for topics with partitions: the first entry of a name gets those of all.
pub(super) fn merge_topics<T>(
    asked: &mut Vec<T>,
    parts: impl Fn(&mut T) -> (&str, &mut Vec<i32>),
) {
    let mut by_name = HashMap::<String, Vec<i32>>::new();
    for (name, partitions) in asked.iter_mut().map(&parts) {
        by_name.entry(name.to_owned()).or_default().append(partitions);
    }
    asked.retain_mut(|topic| {
        let (name, partitions) = parts(topic);
        by_name.remove(name).map(|all| *partitions = all).is_some()
    });
}

pub(super) fn is_internal(topic: &str) -> bool {
    InternalTopic::of_name(topic).is_some()
}

/// Node ids as the wire has them.
pub(super) fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|id| id.0).collect()
}

/// The topic that a request names, by id where the version has ids, else by name.
pub(super) fn topic<'a>(
    image: &'a MetadataView<'_>,
    operation: AclOperation,
    name: &str,
    id: Uuid,
    by_id: bool,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if by_id { image.topic_by_id(operation, id) } else { image.topic(operation, name) }
}

/// A topic that vanished since it was looked up, in the words of a request that named it.
pub(super) fn vanished(code: ErrorCode, by_id: bool) -> ErrorCode {
    match code {
        ErrorCode::UnknownTopicId if !by_id => ErrorCode::UnknownTopicOrPartition,
        code => code,
    }
}

/// Tells clients that asked the wrong broker which one to ask (KIP-951), so that they need not ask for metadata.
#[derive(Debug)]
pub(super) struct LeaderHints<'a> {
    image: &'a MetadataView<'a>,
    /// Then no hint is given: librdkafka follows even an old one, instead of asking for metadata.
    may_be_outdated: bool,
    pub(super) endpoints: Vec<NodeEndpoint>,
}

impl<'a> LeaderHints<'a> {
    pub(super) fn new(image: &'a MetadataView<'a>, may_be_outdated: bool) -> Self {
        Self { image, may_be_outdated, endpoints: Vec::new() }
    }

    /// The leader to put beside this error, if it is one that a move causes. Remembers where that leader is.
    pub(super) fn hint(
        &mut self,
        partition: TopicIdPartition,
        error: &PartitionError,
    ) -> LeaderIdAndEpoch {
        let moved = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch];
        if self.may_be_outdated || !moved.contains(&error.code) {
            return LeaderIdAndEpoch::default();
        }
        // A deleted topic gets no hint: librdkafka would ignore a new topic of that name while its epoch is lower.
        let Some(known) = self.image.leader_and_epoch(partition) else {
            return LeaderIdAndEpoch::default();
        };
        // The partition may have heard of its next leader before the published image did, or the other way round.
        let (leader, epoch) = error.leader.filter(|(_, epoch)| *epoch > known.1).unwrap_or(known);
        let Some(endpoint) = self.image.live_endpoint(leader) else {
            return LeaderIdAndEpoch::default();
        };
        if !self.endpoints.iter().any(|known| known.node_id == leader.0) {
            self.endpoints.push(endpoint);
        }
        LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::deleted::SoftDeletion;
    use crate::metadata::test_support::{apply, image_with_topic};
    use crate::metadata::{MetadataImage, MetadataRecord};
    use crate::types::LeaderEpoch;

    fn moved(leader: Option<(i32, i32)>) -> PartitionError {
        PartitionError {
            code: ErrorCode::NotLeaderOrFollower,
            message: String::new(),
            leader: leader.map(|(id, epoch)| (NodeId(id), LeaderEpoch(epoch))),
            record_errors: Vec::new(),
        }
    }

    #[test]
    fn hints_name_the_newest_known_leader_and_each_node_once() {
        let image = image_with_topic("t", 2);
        let topic = image.topic("t").expect("created");
        let id = |partition| TopicIdPartition { topic_id: topic.topic_id, partition };
        let in_image = topic.partitions[0].leader.0;
        let other = topic.partitions[0].replicas.iter().find(|r| r.0 != in_image).expect("two").0;
        let view = MetadataView::for_test(image.clone());
        let mut hints = LeaderHints::new(&view, false);

        let from_image = hints.hint(id(0), &moved(None));
        assert_eq!(from_image.leader_id, in_image);
        let newer = hints.hint(id(0), &moved(Some((other, 1000))));
        assert_eq!((newer.leader_id, newer.leader_epoch), (other, 1000));
        let older = hints.hint(id(0), &moved(Some((other, -5))));
        assert_eq!(older, from_image);
        let away = hints.hint(id(0), &moved(Some((99, 1000))));
        assert_eq!(away, LeaderIdAndEpoch::default());
        let full = PartitionError { code: ErrorCode::KafkaStorageError, ..moved(None) };
        assert_eq!(hints.hint(id(1), &full), LeaderIdAndEpoch::default());

        let mut named: Vec<_> = hints.endpoints.iter().map(|node| node.node_id).collect();
        named.sort_unstable();
        let mut expected = vec![in_image, other];
        expected.sort_unstable();
        assert_eq!(named, expected);
    }

    #[test]
    fn a_deleted_topic_gets_no_hint() {
        let mut image = image_with_topic("t", 1);
        image.features = crate::metadata::test_support::empty_image().features;
        let topic_id = image.topic("t").expect("created").topic_id;
        let row = SoftDeletion {
            name: "t".into(),
            principal: String::new(),
            deleted_ms: 0,
            purge_ms: 1,
        };
        apply(&mut image, vec![MetadataRecord::put_row(&topic_id, &row)]);
        assert!(image.topics[&topic_id].is_deleted());
        let view = MetadataView::for_test(image);
        let mut hints = LeaderHints::new(&view, false);
        for leader in [None, Some((2, 7))] {
            let hint = hints.hint(TopicIdPartition { topic_id, partition: 0 }, &moved(leader));
            assert_eq!(hint, LeaderIdAndEpoch::default());
        }
    }

    #[test]
    fn what_is_named_twice_is_answered_once() {
        let mut asked = vec![("a", 1), ("b", 2), ("a", 3)];
        name_once(&mut asked, |(name, _)| name);
        assert_eq!(asked, [("a", 1), ("b", 2)]);
        let mut asked = vec![("a", vec![1]), ("b", vec![2]), ("a", vec![3])];
        merge_topics(&mut asked, |it| (it.0, &mut it.1));
        assert_eq!(asked, [("a", vec![1, 3]), ("b", vec![2])]);
    }

    #[test]
    fn the_controller_is_always_a_live_broker() {
        let image = image_with_topic("t", 1);
        let controller_id = |image: &MetadataImage, active| {
            MetadataView::for_test(image.clone()).controller_id(active).0
        };
        assert_eq!(controller_id(&image, Some(NodeId(2))), 2);
        assert_eq!(controller_id(&image, Some(NodeId(77))), 1);
        assert_eq!(controller_id(&image, None), 1);
        assert_eq!(controller_id(&MetadataImage::default(), Some(NodeId(1))), -1);
    }
}
