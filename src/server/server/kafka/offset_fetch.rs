//! OffsetFetch: how far groups have read. Versions before 8 ask for one group, later ones for many; inside it is one form.

use std::collections::HashSet;

use super::dispatch::{Call, Reply};
use super::view;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetFetchGroup, OffsetFetchGroupResponse, OffsetFetchRequest, OffsetFetchResponse,
    OffsetFetchTopicResponse, OffsetFetchTopics,
};
use crate::server::memory::work::{Lane, ROW_SIZE};
use crate::service::failed_offset_fetch;
use crate::types::Uuid;

/// From here on, a request names many groups.
const GROUPS_FROM: i16 = 8;
/// From here on, topics are named by id.
const IDS_FROM: i16 = 10;
/// From here on, the response has an error of the whole group.
const GROUP_ERROR_FROM: i16 = 2;
/// Kafka answers every repeat of a partition. Each copies its metadata, so further ones get no row.
const REPEATS_MAX: usize = 100;

pub(super) async fn handle(call: Call, request: OffsetFetchRequest) -> Reply<OffsetFetchResponse> {
    let require_stable = request.require_stable;
    let mut asked = groups(call.version, request);
    view::name_once(&mut asked, |group| group.group_id.as_str());
    call.account.reserve(Lane::Lookup, ROW_SIZE * rows(&call, &asked)).await;
    limit_repeats(&mut asked);
    let mut answers = Vec::with_capacity(asked.len());
    for asked in asked {
        let refused = asked.clone();
        let answer = call.service().fetch_offsets(&call.context, asked, require_stable);
        answers.push((refused, answer));
    }
    let mut responses = Vec::with_capacity(answers.len());
    for (asked, answer) in answers {
        responses.push(answer.await.unwrap_or_else(|code| refused(asked, code)));
    }
    response(call.version, responses).into()
}

/// The same error for every group.
pub(super) fn refuse(version: i16, request: OffsetFetchRequest, code: ErrorCode) -> OffsetFetchResponse {
    response(version, groups(version, request).into_iter().map(|it| refused(it, code)).collect())
}

fn groups(version: i16, request: OffsetFetchRequest) -> Vec<OffsetFetchGroup> {
    if version < GROUPS_FROM { vec![one_group(request)] } else { request.groups }
}

fn response(version: i16, mut groups: Vec<OffsetFetchGroupResponse>) -> OffsetFetchResponse {
    for group in groups.iter_mut().filter(|it| it.error_code != 0 && version >= GROUP_ERROR_FROM) {
        group.topics.clear();
    }
    let topics = groups.iter_mut().filter(|_| version >= IDS_FROM).flat_map(|it| &mut it.topics);
    for row in topics.filter(|it| it.name.is_empty() && it.topic_id.is_zero()).flat_map(|it| &mut it.partitions) {
        row.error_code = ErrorCode::UnknownTopicId.code();
    }
    if version < GROUPS_FROM {
        groups.pop().map(|group| of_one_group(version, group)).unwrap_or_default()
    } else {
        OffsetFetchResponse { groups, ..Default::default() }
    }
}

fn limit_repeats(asked: &mut [OffsetFetchGroup]) {
    let mut repeats = 0;
    for group in asked {
        let mut seen = HashSet::new();
        for topic in group.topics.iter_mut().flatten() {
            let id = (topic.topic_id, topic.name.as_str());
            topic.partition_indexes.retain(|partition| {
                let is_new = seen.insert((id, *partition));
                repeats += usize::from(!is_new);
                is_new || repeats <= REPEATS_MAX
            });
        }
    }
}

/// The most groups, topics and partitions that the response can have.
fn rows(call: &Call, asked: &[OffsetFetchGroup]) -> usize {
    let topics = asked.iter().flat_map(|group| group.topics.iter().flatten());
    let named: usize = topics.map(|topic| 1 + topic.partition_indexes.len()).sum();
    let wants_all = asked.iter().any(|group| group.topics.is_none());
    asked.len() + named + if wants_all { call.service().group_rows() } else { 0 }
}

fn one_group(request: OffsetFetchRequest) -> OffsetFetchGroup {
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchTopics {
            name: topic.name,
            topic_id: Uuid::ZERO,
            partition_indexes: topic.partition_indexes,
        });
        topics.collect()
    });
    OffsetFetchGroup { group_id: request.group_id, topics, ..Default::default() }
}

fn of_one_group(version: i16, group: OffsetFetchGroupResponse) -> OffsetFetchResponse {
    let topics = group
        .topics
        .into_iter()
        .map(|topic| OffsetFetchTopicResponse { name: topic.name, partitions: topic.partitions });
    let error_code = if version < GROUP_ERROR_FROM { 0 } else { group.error_code };
    OffsetFetchResponse { topics: topics.collect(), error_code, ..Default::default() }
}

/// Old versions have room for the error in the rows of the partitions only, so it stands there too (KAFKA-19439).
fn refused(asked: OffsetFetchGroup, code: ErrorCode) -> OffsetFetchGroupResponse {
    let code = match code {
        // Older consumers know only the other one here. Both have them look for the coordinator.
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        code => code,
    };
    let topics = asked.topics.iter().flatten().map(|topic| failed_offset_fetch(topic, code));
    OffsetFetchGroupResponse {
        group_id: asked.group_id,
        topics: topics.collect(),
        error_code: code.code(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_of_a_partition_cannot_multiply_the_reply() {
        let topic =
            |partition_indexes| OffsetFetchTopics { partition_indexes, ..Default::default() };
        let topics = Some(vec![topic(vec![0; 100_000]), topic(vec![0, 1])]);
        let mut asked = [OffsetFetchGroup { topics, ..Default::default() }];
        limit_repeats(&mut asked);
        let left: Vec<_> =
            asked[0].topics.iter().flatten().map(|it| &it.partition_indexes).collect();
        assert_eq!(left, [&vec![0; 101], &vec![1]]);
    }

    /// Java's consumers before 3.9 throw COORDINATOR_NOT_AVAILABLE out of `poll` when it comes here.
    #[test]
    fn a_coordinator_that_cannot_write_is_looked_up_again() {
        for (code, expected) in [
            (ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator),
            (ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorLoadInProgress),
        ] {
            let topic = OffsetFetchTopics { partition_indexes: vec![0], ..Default::default() };
            let topics = Some(vec![topic]);
            let group = refused(OffsetFetchGroup { topics, ..Default::default() }, code);
            let row = group.topics[0].partitions[0].error_code;
            assert_eq!((group.error_code, row), (expected.code(), expected.code()));
        }
    }
}
