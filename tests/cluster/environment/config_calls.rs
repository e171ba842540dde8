//! Sends Kafka's config requests for the tests of static and dynamic configs.

use std::collections::BTreeMap;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};

use crate::harness::kafka::Connection;

/// A config resource: its Kafka resource type and its name.
pub(super) type Resource = (i8, &'static str);

pub(super) const BROKER: Resource = (RESOURCE_BROKER, "1");
pub(super) const CLUSTER: Resource = (RESOURCE_BROKER, "");
pub(super) const TOPIC: Resource = (RESOURCE_TOPIC, "t");

impl Connection {
    /// Sends IncrementalAlterConfigs. `changes` is space-separated: `key=value` sets a config, and
    /// `key` deletes it.
    pub(super) fn alter(
        &mut self,
        (resource_type, name): Resource,
        changes: &str,
    ) -> Result<(), (ErrorCode, String)> {
        let configs = changes.split(' ').map(|change| {
            let mut parts = change.splitn(2, '=').map(|part| Text::from(part.to_owned()));
            let (name, value) = (parts.next().expect("a key"), parts.next());
            AlterableConfig { name, config_operation: value.is_none().into(), value }
        });
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: configs.collect(),
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let result = self.call(1, &request).responses.remove(0);
        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => Ok(()),
            code => Err((code, result.error_message.expect("a reason").to_string())),
        }
    }

    pub(super) fn describe(
        &mut self,
        (resource_type, name): Resource,
    ) -> BTreeMap<String, DescribedConfig> {
        let resource = DescribeConfigsResource {
            resource_type,
            resource_name: name.into(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            include_synonyms: true,
            include_documentation: true,
        };
        let result = self.call(4, &request).results.remove(0);
        assert_eq!(result.error_code, 0, "{result:?}");
        result.configs.into_iter().map(|config| (config.name.to_string(), config)).collect()
    }
}

/// Builds a batch of one keyed record with a value of `size` bytes.
pub(super) fn record(timestamp_ms: i64, size: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(timestamp_ms, Some(b"key"), Some(&vec![7; size]), &[]);
    batch.build()
}
