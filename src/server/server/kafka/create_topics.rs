//! CreateTopics.

use std::collections::BTreeMap;

use super::describe_configs;
use super::dispatch::{Call, Reply};
use super::refusal::{each, filled_in, outcome_of, refuse_repeats, results_of};
use crate::controller::{self, ControllerRequest, Refusal};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse, CreatedTopic, CreatedTopicConfig,
    Text,
};
use crate::types::{NodeId, Uuid, random};

/// From here on, the response shows the configs.
const CONFIGS_FROM: i16 = 5;

pub(super) async fn handle(
    call: Call,
    request: CreateTopicsRequest,
) -> Reply<CreateTopicsResponse> {
    let CreateTopicsRequest { topics: mut asked, timeout_ms, validate_only } = request;
    let unique = refuse_repeats(&mut asked, |topic| topic.name.as_str());
    let checked: Vec<_> =
        asked.iter().zip(unique).map(|(topic, unique)| unique.and_then(|()| check(topic))).collect();
    let topics: Vec<_> = checked.iter().filter_map(|topic| topic.as_ref().ok().cloned()).collect();
    let count = topics.len();
    let results = if count == 0 {
        Vec::new()
    } else {
        let create = ControllerRequest::CreateTopics { topics, validate_only };
        let reply = results_of!(call.submit(create, timeout_ms).await, CreateTopics);
        each(reply, count)
    };
    let topics = asked
        .into_iter()
        .zip(filled_in(checked, results))
        .map(|(asked, result)| created(&call, &asked, result, validate_only));
    CreateTopicsResponse { topics: topics.collect(), ..Default::default() }.into()
}

/// What the controller cannot be asked, because its words have no room for the contradiction.
fn check(topic: &CreatableTopic) -> Result<controller::CreatableTopic, Refusal> {
    let refuse = |code, message: String| Err(Refusal::new(code, message));
    if !topic.assignments.is_empty() && (topic.num_partitions, topic.replication_factor) != (-1, -1)
    {
        let message = format!(
            "with an assignment, partition count and replication factor must be -1, not {} and {}",
            topic.num_partitions, topic.replication_factor
        );
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let mut assignments = BTreeMap::new();
    for assignment in &topic.assignments {
        let brokers = assignment.broker_ids.iter().copied().map(NodeId).collect();
        if assignments.insert(assignment.partition_index, brokers).is_some() {
            let message = format!("partition {} is assigned more than once", assignment.partition_index);
            return refuse(ErrorCode::InvalidReplicaAssignment, message);
        }
    }
    let configs = topic.configs.iter();
    Ok(controller::CreatableTopic {
        name: topic.name.to_string(),
        topic_id: random::uuid(),
        partition_count: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments,
        configs: configs
            .map(|config| (config.name.to_string(), config.value.as_ref().map(Text::to_string)))
            .collect(),
    })
}

fn created(
    call: &Call,
    asked: &CreatableTopic,
    result: Result<controller::CreatedTopic, Refusal>,
    validate_only: bool,
) -> CreatedTopic {
    let name = asked.name.clone();
    match result {
        Ok(topic) => {
            let topic_id = if validate_only { Uuid::ZERO } else { topic.topic_id };
            let created = CreatedTopic { name, topic_id, ..Default::default() };
            match (call.version >= CONFIGS_FROM).then(|| configs(call, asked, &topic)).transpose() {
                Ok(configs) => CreatedTopic {
                    num_partitions: topic.partition_count,
                    replication_factor: topic.replication_factor,
                    configs,
                    ..created
                },
                Err(code) => CreatedTopic { topic_config_error_code: code.code(), ..created },
            }
        }
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            CreatedTopic { name, error_code, error_message, ..Default::default() }
        }
    }
}

/// The effective configs of the topic, also after a mere validation.
fn configs(
    call: &Call,
    asked: &CreatableTopic,
    topic: &controller::CreatedTopic,
) -> Result<Vec<CreatedTopicConfig>, ErrorCode> {
    let own = |key: &str| asked.configs.iter().find(|it| *it.name == *key)?.value.as_deref();
    let views =
        call.service().new_topic_configs(&call.context, topic, own).map_err(|it| it.code)?;
    let configs = views.into_iter().map(|view| CreatedTopicConfig {
        config_source: describe_configs::source(view.source),
        name: view.name.into(),
        value: describe_configs::value(view.kind, view.value),
        read_only: view.read_only,
        is_sensitive: false,
    });
    Ok(configs.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::kafka::CreatableAssignment;

    fn topic(name: &'static str, count: i32, assigned: &[(i32, i32)]) -> CreatableTopic {
        let assignments = assigned.iter().map(|(partition_index, broker)| CreatableAssignment {
            partition_index: *partition_index,
            broker_ids: vec![*broker],
        });
        CreatableTopic {
            name: name.into(),
            num_partitions: count,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: Vec::new(),
        }
    }

    fn code(topic: &CreatableTopic) -> Option<ErrorCode> {
        check(topic).err().map(|refusal| refusal.code)
    }

    #[test]
    fn contradictions_are_refused_before_the_controller_is_asked() {
        let mut all = vec![topic("a", 1, &[]), topic("b", 1, &[]), topic("a", 2, &[])];
        let unique = refuse_repeats(&mut all, |topic| topic.name.as_str());
        let codes: Vec<_> = unique.into_iter().map(|it| it.err().map(|it| it.code)).collect();
        assert_eq!((codes, all.len()), (vec![Some(ErrorCode::InvalidRequest), None], 2));
        assert_eq!(code(&topic("c", -1, &[(0, 1), (1, 2)])), None);
        assert_eq!(code(&topic("c", 2, &[(0, 1)])), Some(ErrorCode::InvalidRequest));
        assert_eq!(
            code(&topic("c", -1, &[(0, 1), (0, 2)])),
            Some(ErrorCode::InvalidReplicaAssignment)
        );
    }

    #[test]
    fn every_topic_gets_an_id_of_its_own() {
        let (a, b) = (topic("a", 1, &[]), topic("b", 1, &[]));
        let ids = [&a, &b].map(|topic| check(topic).expect("fine").topic_id);
        assert!(ids[0] != ids[1] && !ids[0].is_zero());
    }
}
