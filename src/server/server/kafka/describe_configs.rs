//! DescribeConfigs: every config of topics and brokers, with type, source and synonyms.

use std::collections::HashSet;

use tokio::task::yield_now;

use super::admin_call::AdminCall;
use super::broker_loggers::{self, RESOURCE_BROKER_LOGGER};
use super::dispatch::Reply;
use super::refusal::outcome_of;
use crate::controller::{Refusal, check_topic_name};
use crate::metadata::config::{ConfigEntry, ConfigSource, Synonym};
use crate::metadata::config::{MOVE_RATE, THROTTLED_RATES};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, ConfigSynonym, DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
    DescribeConfigsResult, DescribedConfig, RESOURCE_BROKER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC, Rows, Text,
};
use crate::types::settings::Kind;
use crate::types::{ConfigResource, NodeId, java_double};

/// Resources that are described before other connections get a turn.
const ROWS_PER_TURN: usize = 256;

pub(super) async fn handle(
    call: AdminCall,
    request: DescribeConfigsRequest,
) -> Reply<DescribeConfigsResponse> {
    // A resource that is named twice is described once, so that a small request has no huge answer.
    let mut seen = HashSet::new();
    // A description is several times larger than its encoding.
    let mut rows = Rows::new(call.version, Api::DescribeConfigs.is_flexible(call.version));
    for asked in &request.resources {
        if !seen.insert((asked.resource_type, asked.resource_name.as_str())) {
            continue;
        }
        if seen.len().is_multiple_of(ROWS_PER_TURN) {
            yield_now().await;
        }
        let mut result = DescribeConfigsResult {
            resource_type: asked.resource_type,
            resource_name: asked.resource_name.clone(),
            ..Default::default()
        };
        let described = match asked.resource_type {
            _ if rows.size() > call.memory().reply_size_max() => {
                Err(Refusal::new(ErrorCode::RequestTimedOut, call.memory().exceeded("the reply")))
            }
            RESOURCE_BROKER_LOGGER => broker_loggers::describe(&call, asked),
            _ => entries(&call, asked).map(|entries| configs(entries, asked, &request)),
        };
        match described {
            Ok(configs) => result.configs = configs,
            Err(refusal) => (result.error_code, result.error_message) = outcome_of(&refusal),
        }
        rows.push(&result);
    }
    Reply::Rows(DescribeConfigsResponse::default(), Box::new(rows))
}

fn entries(call: &AdminCall, asked: &DescribeConfigsResource) -> Result<Vec<ConfigEntry>, Refusal> {
    if asked.resource_type == RESOURCE_TOPIC {
        check_topic_name(&asked.resource_name)?;
    }
    let resource = resource(asked.resource_type, &asked.resource_name)?;
    let mut entries = call.service().config_entries(&call.context, &resource)?;
    if resource == ConfigResource::Cluster {
        // Kafka lists only what is set. Tools send this list back with AlterConfigs.
        entries.retain(|entry| entry.source == ConfigSource::DynamicDefaultBroker);
        entries.iter_mut().for_each(|entry| entry.synonyms.truncate(1));
    }
    // Kafka has no default for the throttles, and tools wait until a deleted one is gone.
    let is_throttle = |name: &str| THROTTLED_RATES.contains(&name) || name == MOVE_RATE;
    entries.retain(|entry| entry.source != ConfigSource::Default || !is_throttle(&entry.name));
    Ok(entries)
}

/// What a request means by a type and a name.
pub(super) fn resource(kind: i8, name: &str) -> Result<ConfigResource, Refusal> {
    let refuse = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    match kind {
        RESOURCE_TOPIC => Ok(ConfigResource::Topic(name.into())),
        RESOURCE_CLIENT_METRICS if name.is_empty() => {
            refuse("the name of a client metrics subscription must not be empty".to_owned())
        }
        RESOURCE_CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.into())),
        RESOURCE_BROKER if name.is_empty() => Ok(ConfigResource::Cluster),
        RESOURCE_BROKER => match name.parse() {
            Ok(id) => Ok(ConfigResource::Broker(NodeId(id))),
            Err(_) => refuse(format!("{name:?} is not a broker id")),
        },
        RESOURCE_GROUP if name.is_empty() => refuse("the group name must not be empty".to_owned()),
        RESOURCE_GROUP => Ok(ConfigResource::Group(name.into())),
        RESOURCE_BROKER_LOGGER => {
            refuse("change log levels with IncrementalAlterConfigs".to_owned())
        }
        _ => refuse(format!(
            "unsupported resource type {kind}; use 2 (topic), 4 (broker), 8 (broker logger), 16 (client metrics) or 32 (group)"
        )),
    }
}

fn configs(
    entries: Vec<ConfigEntry>,
    asked: &DescribeConfigsResource,
    request: &DescribeConfigsRequest,
) -> Vec<DescribedConfig> {
    let keys: HashSet<&str> = asked.configuration_keys.iter().flatten().map(Text::as_str).collect();
    let wanted = entries.into_iter().filter(|it| keys.is_empty() || keys.contains(&*it.name));
    let source = |of: ConfigSource| match (asked.resource_type, of) {
        // DYNAMIC_CLIENT_METRICS_CONFIG
        (RESOURCE_CLIENT_METRICS, ConfigSource::Topic) => 7,
        _ => source(of),
    };
    let described = wanted.map(|entry| {
        let synonyms = entry.synonyms.into_iter().filter(|_| request.include_synonyms);
        let synonym = |synonym: Synonym| ConfigSynonym {
            name: synonym.name.into(),
            value: value(entry.kind, synonym.value),
            source: source(synonym.source),
        };
        DescribedConfig {
            config_source: source(entry.source),
            config_type: kind(entry.kind),
            synonyms: synonyms.map(synonym).collect(),
            read_only: entry.read_only,
            documentation: request.include_documentation.then(|| entry.documentation.into()),
            name: entry.name.into(),
            value: value(entry.kind, entry.value),
            is_sensitive: entry.kind == Kind::Password,
        }
    });
    described.collect()
}

/// A value as Kafka prints it.
pub(super) fn value(kind: Kind, value: Option<String>) -> Option<Text> {
    let double = value.as_deref().filter(|_| kind == Kind::Double).and_then(java_double::print);
    double.or(value).map(Text::from)
}

/// Kafka's number of a source.
pub(super) fn source(source: ConfigSource) -> i8 {
    match source {
        ConfigSource::Topic => 1,
        ConfigSource::DynamicBroker => 2,
        ConfigSource::DynamicDefaultBroker => 3,
        ConfigSource::StaticBroker => 4,
        ConfigSource::Default => 5,
        ConfigSource::Group => 8,
    }
}

/// Kafka's number of a type.
fn kind(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::String => 2,
        Kind::Int => 3,
        Kind::Short => 4,
        Kind::Long => 5,
        Kind::Double => 6,
        Kind::List => 7,
        Kind::Class => 8,
        Kind::Password => 9,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_what_kafka_calls_them() {
        assert_eq!(resource(2, "t"), Ok(ConfigResource::Topic("t".into())));
        assert_eq!(resource(4, ""), Ok(ConfigResource::Cluster));
        assert_eq!(resource(4, "3"), Ok(ConfigResource::Broker(NodeId(3))));
        assert_eq!(resource(32, "g"), Ok(ConfigResource::Group("g".into())));
        for (kind, name) in [(4, "x"), (8, "1"), (16, "")] {
            assert_eq!(
                resource(kind, name).expect_err("no configs").code,
                ErrorCode::InvalidRequest
            );
        }
    }

    #[test]
    fn who_names_no_configs_wants_all() {
        let view = |name: &str| ConfigEntry {
            name: name.to_owned(),
            value: None,
            source: ConfigSource::Default,
            kind: Kind::String,
            synonyms: Vec::new(),
            read_only: false,
            documentation: String::new(),
        };
        for (keys, count) in [(None, 2), (Some(vec![]), 2), (Some(vec!["a".into()]), 1)] {
            let asked = DescribeConfigsResource { configuration_keys: keys, ..Default::default() };
            let views = vec![view("a"), view("b")];
            let described = configs(views, &asked, &DescribeConfigsRequest::default());
            assert_eq!(described.len(), count, "{asked:?}");
        }
    }

    #[test]
    fn types_are_kafkas() {
        let image = crate::metadata::test_support::image_with_topic("a", 1);
        let entries = [ConfigResource::Topic("a".into()), ConfigResource::Broker(NodeId(1))]
            .map(|resource| image.config_entries(&resource, NodeId(1), &Default::default()))
            .concat();
        let kind = |name| kind(entries.iter().find(|entry| entry.name == name).unwrap().kind);
        for (name, number) in [
            ("cleanup.policy", 7),
            ("segment.bytes", 3),
            ("retention.ms", 5),
            ("min.cleanable.dirty.ratio", 6),
            ("preallocate", 1),
            ("compression.type", 2),
            ("listeners", 7),
        ] {
            assert_eq!(kind(name), number, "{name}");
        }
    }
}
