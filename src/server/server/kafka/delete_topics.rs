//! DeleteTopics: by name, or by id from version 6 on. A topic that is named more than once is not deleted.

use std::collections::BTreeSet;

use super::dispatch::{Call, Reply};
use super::refusal::{DUPLICATE_NAME, each, filled_in, outcome_of, results_of};
use crate::controller::{ControllerRequest, Refusal, TopicSelector};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse, DeletedTopic,
};
use crate::service::AclOperation::Delete;
use crate::types::Uuid;
use crate::types::gather::Gather;
use crate::types::repeats::repeated;

/// From here on, a request may name topics by id.
const IDS_FROM: i16 = 6;
/// From here on, clients know TOPIC_DELETION_DISABLED.
const DISABLED_FROM: i16 = 3;

pub(super) async fn handle(
    call: Call,
    request: DeleteTopicsRequest,
) -> Reply<DeleteTopicsResponse> {
    let by_name = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO };
    let asked: Vec<_> = match call.version >= IDS_FROM {
        true => request.topics,
        false => request.topic_names.into_iter().map(by_name).collect(),
    };
    let (asked, checked): (Vec<_>, Vec<_>) = {
        let image = call.service().view(&call.context);
        rows(&asked, |name| Some(image.topic(Delete, name).ok()?.topic_id)).into_iter().unzip()
    };
    let topics: Vec<_> = checked.iter().flatten().cloned().collect();
    let count = topics.len();
    let delete = ControllerRequest::DeleteTopics { topics };
    let results = results_of!(call.submit(delete, request.timeout_ms).await, DeleteTopics);
    let results = filled_in(checked, each(results, count));
    let responses = asked.into_iter().zip(results).map(|(asked, result)| match result {
        Ok(deleted) => DeletedTopic {
            name: Some(deleted.name.into()),
            topic_id: deleted.topic_id,
            ..Default::default()
        },
        Err(mut refusal) => {
            if refusal.code == ErrorCode::TopicDeletionDisabled && call.version < DISABLED_FROM {
                refusal.code = ErrorCode::InvalidRequest;
            }
            let (error_code, error_message) = outcome_of(&refusal);
            DeletedTopic { name: asked.name, topic_id: asked.topic_id, error_code, error_message }
        }
    });
    DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }.into()
}

/// The rows of the response, one for each topic, with what to ask the controller or why not to.
fn rows(
    asked: &[DeleteTopicState],
    find_id: impl Fn(&str) -> Option<Uuid>,
) -> Vec<(DeleteTopicState, Result<TopicSelector, Refusal>)> {
    let twice = repeated(asked.iter().map(key));
    let ids: BTreeSet<Uuid> =
        asked.iter().filter(|it| it.name.is_none()).map(|it| it.topic_id).gather();
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let (mut seen, mut aliased, mut rows) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for topic in asked.iter().filter(|it| seen.insert(key(it))) {
        let mut row = topic.clone();
        let checked = match (topic.name.as_deref(), topic.topic_id.is_zero()) {
            (None, true) => invalid("the entry has neither a topic name nor a topic id"),
            (Some(_), false) => invalid("the entry has both a topic name and a topic id"),
            (Some(_), true) if twice.contains(&key(topic)) => invalid(DUPLICATE_NAME),
            (None, false) if twice.contains(&key(topic)) => invalid("Duplicate topic id."),
            (None, false) => Ok(TopicSelector::Id(topic.topic_id)),
            (Some(name), true) => {
                let id = if ids.is_empty() { None } else { find_id(name) };
                match id.filter(|id| ids.contains(id)) {
                    Some(id) => {
                        aliased.insert(id);
                        row.topic_id = id;
                        invalid("the request names the topic by its id too")
                    }
                    None => Ok(TopicSelector::Name(name.to_owned())),
                }
            }
        };
        rows.push((row, checked));
    }
    rows.retain(
        |(_, checked)| !matches!(checked, Ok(TopicSelector::Id(id)) if aliased.contains(id)),
    );
    rows
}

fn key(topic: &DeleteTopicState) -> (Option<&str>, Uuid) {
    (topic.name.as_deref(), topic.topic_id)
}
