//! DescribeTopicPartitions: topics in pages, with eligible leader replicas.

use std::cmp::Ordering;

use super::dispatch::{Call, Reply};
use super::view;
use crate::controller::check_topic_name;
use crate::metadata::TopicImage;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribedPartition,
    DescribedTopic, Nullable, Text, TopicPartitionCursor,
};
use crate::service::AclOperation::Describe;
use crate::service::{MetadataView, Resource};
use crate::types::{NodeId, TopicIdPartition};

pub(super) async fn handle(
    call: Call,
    request: DescribeTopicPartitionsRequest,
) -> Reply<DescribeTopicPartitionsResponse> {
    let image = call.service().settled_view(&call.context).await;
    let mut names: Vec<Text> = request.topics.into_iter().map(|topic| topic.name).collect();
    if request.cursor.0.as_ref().is_some_and(|cursor| !is_valid(cursor, &names)) {
        let topics =
            names.into_iter().map(|name| failed(name, ErrorCode::InvalidRequest)).collect();
        return DescribeTopicPartitionsResponse { topics, ..Default::default() }.into();
    }
    if names.is_empty() {
        names.extend(image.topics().map(|topic| Text::from(topic.name.clone())));
    }
    // Pages need an order that outlives the request.
    names.sort_by(|a, b| a.as_str().cmp(b));
    names.dedup();
    let limit = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let limit = limit.min(call.service().partitions_per_page_max()).max(1);
    page(&image, names, request.cursor.0.as_ref(), limit).into()
}

/// A cursor points into the requested topics; no names stand for all.
fn is_valid(cursor: &TopicPartitionCursor, names: &[Text]) -> bool {
    cursor.partition_index >= 0 && (names.is_empty() || names.contains(&cursor.topic_name))
}

fn failed(name: Text, code: ErrorCode) -> DescribedTopic {
    DescribedTopic { error_code: code.code(), name: Some(name), ..Default::default() }
}

fn unknown(image: &MetadataView<'_>, name: Text) -> DescribedTopic {
    let code =
        check_topic_name(&name).map_or_else(|it| it.code, |()| ErrorCode::UnknownTopicOrPartition);
    let topic_authorized_operations = image.authorized_operations(Resource::Topic(&name));
    DescribedTopic { topic_authorized_operations, ..failed(name, code) }
}

fn page(
    image: &MetadataView<'_>,
    names: Vec<Text>,
    cursor: Option<&TopicPartitionCursor>,
    limit: usize,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut left = limit;
    for name in names {
        let first = match cursor.map(|cursor| (name.as_str().cmp(&cursor.topic_name), cursor)) {
            Some((Ordering::Less, _)) => continue,
            Some((Ordering::Equal, cursor)) => usize::try_from(cursor.partition_index).unwrap_or(0),
            Some((Ordering::Greater, _)) | None => 0,
        };
        if left == 0 {
            response.next_cursor = next(name, 0);
            break;
        }
        let topic = match image.topic(Describe, &name) {
            Ok(topic) => topic,
            Err(code) => {
                let is_unknown = code == ErrorCode::UnknownTopicOrPartition;
                response.topics.push(if is_unknown {
                    unknown(image, name)
                } else {
                    failed(name, code)
                });
                continue;
            }
        };
        let described = describe(image, topic, first, left);
        left -= described.partitions.len();
        let end = first.saturating_add(described.partitions.len());
        response.topics.push(described);
        if end < topic.partitions.len() {
            response.next_cursor = next(name, end);
            break;
        }
    }
    response
}

fn next(topic_name: Text, partition: usize) -> Nullable<TopicPartitionCursor> {
    let partition_index = i32::try_from(partition).unwrap_or(i32::MAX);
    Nullable(Some(TopicPartitionCursor { topic_name, partition_index }))
}

fn describe(
    image: &MetadataView<'_>,
    topic: &TopicImage,
    first: usize,
    limit: usize,
) -> DescribedTopic {
    let partitions = (0..).zip(&topic.partitions).skip(first).take(limit);
    let partitions = partitions.map(|(partition_index, partition)| {
        let leader = image.leader(partition).unwrap_or(NodeId::NONE);
        let id = TopicIdPartition { topic_id: topic.topic_id, partition: partition_index };
        DescribedPartition {
            // Unlike in Metadata, a partition without a leader has no error.
            error_code: 0,
            partition_index,
            leader_id: leader.0,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: view::ids(&partition.replicas),
            isr_nodes: view::ids(&partition.isr),
            eligible_leader_replicas: Some(view::ids(&partition.elr)),
            last_known_elr: Some(view::ids(&partition.last_known_elr)),
            offline_replicas: image.offline_replicas(id, partition),
        }
    });
    DescribedTopic {
        name: Some(topic.name.clone().into()),
        topic_id: topic.topic_id,
        is_internal: view::is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: image.authorized_operations(Resource::Topic(&topic.name)),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::image_with_topic;

    /// (topic, error, partitions) of each topic on a page, and where the next page starts.
    type Page = (Vec<(String, i16, Vec<i32>)>, Option<(String, i32)>);

    fn shown(response: &DescribeTopicPartitionsResponse) -> Page {
        let topics = response.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|p| p.partition_index).collect();
            (topic.name.as_deref().unwrap_or_default().to_owned(), topic.error_code, partitions)
        });
        let cursor = response.next_cursor.0.as_ref();
        let next = cursor.map(|c| (c.topic_name.to_string(), c.partition_index));
        (topics.collect(), next)
    }

    #[test]
    fn pages_follow_one_another_without_gaps() {
        let image = MetadataView::for_test(image_with_topic("m", 5));
        let names = || vec![Text::from("a"), "m".into(), "z".into()];
        let first = page(&image, names(), None, 2);
        let unknown = |name: &str| (name.to_owned(), 3, Vec::new());
        let known = |partitions| ("m".to_owned(), 0, partitions);
        let next = |partition| Some(("m".to_owned(), partition));
        assert_eq!(shown(&first), (vec![unknown("a"), known(vec![0, 1])], next(2)));
        let second = page(&image, names(), first.next_cursor.0.as_ref(), 2);
        assert_eq!(shown(&second), (vec![known(vec![2, 3])], next(4)));
        let third = page(&image, names(), second.next_cursor.0.as_ref(), 2);
        assert_eq!(shown(&third), (vec![known(vec![4]), unknown("z")], None));
    }

    #[test]
    fn a_cursor_beyond_everything_shows_nothing() {
        let image = MetadataView::for_test(image_with_topic("m", 2));
        let cursor = TopicPartitionCursor { topic_name: "m".into(), partition_index: i32::MAX };
        let response = page(&image, vec!["m".into()], Some(&cursor), 10);
        assert_eq!(shown(&response), (vec![("m".to_owned(), 0, Vec::new())], None));
    }
}
