//! The metadata image reduced to what one caller may see, for views of the whole cluster.

use std::ops::Deref;
use std::sync::Arc;

use super::AclOperation::{Describe, DescribeConfigs};
use super::{RequestContext, Resource, Service};
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, TopicIdPartition};

/// The one config that stays visible without DescribeConfigs, because partition health depends on it.
const MIN_ISR: &str = "min.insync.replicas";

/// An image without the security metadata, and without deleted topics and the topics and configs that the caller may not describe.
#[derive(Debug, Clone)]
pub(crate) struct VisibleImage(Arc<MetadataImage>);

impl Deref for VisibleImage {
    type Target = MetadataImage;

    fn deref(&self) -> &MetadataImage {
        &self.0
    }
}

impl Service {
    /// Returns the metadata image reduced to what the caller may see. With an authorizer this costs one check
    /// per topic, so do not use it on the data path.
    pub(crate) fn visible_image(&self, context: &RequestContext) -> VisibleImage {
        let full = Arc::new(self.node.image().without_security());
        if self.policy.allows_all() && full.topics.len() == full.topic_ids.len() {
            return VisibleImage(full);
        }
        // Stored replies name topics.
        let mut image = MetadataImage {
            answers: Arc::default(),
            sequences: Default::default(),
            ..(*full).clone()
        };
        for (resource, configs) in &full.configs {
            if !self.allows(context, DescribeConfigs, resource.into()) {
                image.configs.remove(resource);
                if let Some(value) = configs.get(MIN_ISR) {
                    let kept = imbl::OrdMap::unit(MIN_ISR.to_owned(), value.clone());
                    image.configs.insert(resource.clone(), kept);
                }
            }
        }
        for (id, topic) in &full.topics {
            let name = &topic.name;
            if !self.allows(context, Describe, Resource::Topic(name)) {
                image.topics.remove(id);
                image.topic_ids.remove(name);
                image.configs.remove(&ConfigResource::Topic(name.clone()));
            }
        }
        let is_visible = |id: &TopicIdPartition| image.topics.contains_key(&id.topic_id);
        for id in full.unclean.keys().filter(|id| !is_visible(id)) {
            image.unclean.remove(id);
        }
        for (node, offline) in &full.offline {
            let mut offline = (**offline).clone();
            offline.replicas.retain(is_visible);
            image.offline.insert(*node, Arc::new(offline));
        }
        VisibleImage(Arc::new(image))
    }
}
