//! Configs as this broker describes them.

use std::path::Path;
use std::sync::Arc;

use super::{Broker, disk_watch};
use crate::controller::Refusal;
use crate::metadata::MetadataImage;
use crate::metadata::config::ConfigEntry;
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
            .any_topic(topic)
            .map(|topic| TopicIdPartition { topic_id: topic.topic_id, partition });
        match id.and_then(|id| self.registry.get(id)) {
            Some(held) if !disk_watch::on_file(|| self.logs.has_room_to_move(held.log(), path)) => {
                let message = format!(
                    "{topic}-{partition} does not fit into {} above log.dirs.min.free",
                    path.display()
                );
                Err(Refusal::new(ErrorCode::KafkaStorageError, message))
            }
            Some(held) => self.logs.move_log(held.log(), path).map_err(refuse),
            None => {
                let name = TopicPartition { topic: topic.into(), partition };
                self.logs.prefer(name, path).map_err(refuse)?;
                let is_known = id.is_some_and(|id| image.partition(id).is_some());
                let code = match is_known {
                    true => ErrorCode::NotLeaderOrFollower,
                    false => ErrorCode::UnknownTopicOrPartition,
                };
                Err(Refusal::new(
                    code,
                    format!("this broker has no replica of {topic}-{partition}"),
                ))
            }
        }
    }

    /// Every config of a resource with its effective value; of this broker, also what it was started with.
    pub fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        Ok(self.config_entries(resource)?.into_iter().map(ConfigEntry::into_view).collect())
    }

    /// As [`Broker::describe_configs`], with types and synonyms.
    pub fn config_entries(
        &self,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigEntry>, Refusal> {
        let image = self.image_with(resource)?;
        Ok(image.config_entries(resource, self.node_id(), self.static_config()))
    }

    /// The current image, if this broker can describe the resource from it.
    fn image_with(&self, resource: &ConfigResource) -> Result<Arc<MetadataImage>, Refusal> {
        let (image, me) = (self.image(), self.node_id());
        match resource {
            ConfigResource::Topic(name) if image.topic(name).is_none() => {
                let message = format!("there is no topic {name}");
                Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
            }
            ConfigResource::Broker(node_id) if *node_id != me => {
                let message = format!("ask broker {node_id} itself; this is broker {me}");
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            _ => Ok(image),
        }
    }
}
