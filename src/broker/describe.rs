//! Configs as this broker describes them.

use std::path::Path;

use super::{Broker, disk_watch};
use crate::controller::Refusal;
use crate::metadata::config::{ConfigSource, DescribedConfig, cluster_def};
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::storage::{DescribedDir, MoveRefusal};
use crate::types::{ConfigResource, TopicIdPartition, TopicPartition};

impl Broker {
    /// What lies in which log directory.
    pub fn describe_log_dirs(&self) -> Vec<DescribedDir> {
        disk_watch::on_file(|| self.logs.describe())
    }

    /// Moves a replica of this broker to the log directory at `path`, in its own time. One that is not here yet is made
    /// there, which is refused all the same: nothing moves now.
    pub fn move_replica(&self, topic: &str, partition: i32, path: &Path) -> Result<(), Refusal> {
        let refuse = |refused: MoveRefusal| {
            let code = match refused {
                MoveRefusal::NoSuchDirectory(_) => ErrorCode::LogDirNotFound,
                MoveRefusal::Offline(_) => ErrorCode::KafkaStorageError,
            };
            Refusal::new(code, refused.to_string())
        };
        let image = self.image();
        let id = image
            .topic(topic)
            .map(|topic| TopicIdPartition { topic_id: topic.topic_id, partition });
        match id.and_then(|id| self.registry.get(id)) {
            Some(held) => self.logs.move_log(held.log(), path).map_err(refuse),
            None => {
                let name = TopicPartition { topic: topic.into(), partition };
                self.logs.prefer(name, path).map_err(refuse)?;
                let is_known = id.is_some_and(|id| image.partition(id).is_some());
                let code = match is_known {
                    true => ErrorCode::NotLeaderOrFollower,
                    false => ErrorCode::UnknownTopicOrPartition,
                };
                Err(Refusal::new(code, format!("no replica of {topic}-{partition} is here")))
            }
        }
    }

    /// Every dynamic config of a resource, with all levels that have a value.
    pub fn dynamic_configs(
        &self,
        resource: &ConfigResource,
    ) -> Result<Vec<DescribedConfig>, Refusal> {
        let image = self.image();
        match resource {
            ConfigResource::Topic(name) if image.topic(name).is_none() => {
                let message = format!("there is no topic {name}");
                return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
            }
            ConfigResource::Broker(node_id) if *node_id != self.node_id() => {
                let message =
                    format!("ask broker {node_id} itself; this is broker {}", self.node_id());
                return Err(Refusal::new(ErrorCode::InvalidRequest, message));
            }
            _ => {}
        }
        let of_node = |name: &str| self.static_configs.get(name).cloned();
        Ok(image.describe_configs(resource, self.node_id(), of_node))
    }

    /// Every config of a resource with its effective value; of this broker, also what it was started with.
    pub fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        let described = self.dynamic_configs(resource)?.into_iter().map(|config| ConfigView {
            name: config.name.to_owned(),
            value: Some(config.value),
            source: source_name(config.source).to_owned(),
            read_only: !config.def.implemented,
            documentation: config.def.doc.to_owned(),
        });
        let mut views: Vec<ConfigView> = described.collect();
        if matches!(resource, ConfigResource::Broker(_)) {
            let of_start =
                self.static_configs.iter().filter(|(name, _)| cluster_def(name).is_none());
            views.extend(of_start.map(|(name, value)| ConfigView {
                name: name.clone(),
                value: Some(value.clone()),
                source: source_name(ConfigSource::StaticBroker).to_owned(),
                read_only: true,
                documentation: String::new(),
            }));
        }
        Ok(views)
    }
}

fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "topic",
        ConfigSource::Group => "group",
        ConfigSource::DynamicBroker => "broker",
        ConfigSource::DynamicDefaultBroker => "cluster",
        ConfigSource::StaticBroker => "static",
        ConfigSource::Default => "default",
    }
}
