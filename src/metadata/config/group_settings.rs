//! The value of a group config for one group.

use super::StaticConfig;
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, settings};

/// Resolves group configs on one node. The default has no static settings.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupSettings {
    node: StaticConfig,
}

impl GroupSettings {
    /// A group config such as `share.session.timeout.ms`: the group's own value, else the broker's.
    pub(crate) fn text<'a>(&'a self, image: &'a MetadataImage, group: &str, key: &str) -> &'a str {
        let own = image.configs.get(&ConfigResource::Group(group.into()));
        own.and_then(|own| own.get(key))
            .map_or_else(|| self.broker_text(image, &format!("group.{key}")), |value| value)
    }

    pub(crate) fn number(&self, image: &MetadataImage, group: &str, key: &str) -> i64 {
        self.text(image, group, key).parse().unwrap_or_default()
    }

    /// A broker setting such as `group.share.max.size`.
    pub(crate) fn broker_text<'a>(&'a self, _image: &'a MetadataImage, key: &str) -> &'a str {
        self.node.get(key).or_else(|| settings::find(key)?.default).unwrap_or_default()
    }

    pub(crate) fn broker_number(&self, image: &MetadataImage, key: &str) -> i64 {
        self.broker_text(image, key).parse().unwrap_or_default()
    }
}
