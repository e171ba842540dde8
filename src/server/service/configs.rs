//! Operations on the configs of topics, brokers and groups.

use super::{AclOperation, BrokerService, RequestContext, Resource, Service};
use crate::controller::{ConfigChange, ConfigOperation, CreatedTopic, Refusal, is_config_key};
use crate::metadata::config::{
    ConfigEntry, ConfigSource, IO_THREADS, InvalidConfig, MIN_ISR, MinIsr, cluster_def,
    needs_restart, read_only, validate_topic,
};
use crate::net::ConnectionLimits;
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::types::{ConfigResource, NodeId, settings};

impl Service {
    /// Every config of a resource with its effective value.
    pub fn describe_configs(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigView>, Refusal> {
        self.authorize_config(context, AclOperation::DescribeConfigs, resource)?;
        self.node.describe_configs(resource)
    }

    /// Turns `change` into a full replacement of the resource's configs, by adding a deletion for every dynamic config that
    /// it does not name.
    pub(crate) fn replacement(
        &self,
        context: &RequestContext,
        mut change: ConfigChange,
    ) -> Result<ConfigChange, Refusal> {
        self.authorize_config(context, AclOperation::AlterConfigs, &change.resource)?;
        let image = self.node.image();
        let mut unnamed = image.configs.get(&change.resource).cloned().unwrap_or_default();
        for (key, _) in &change.operations {
            unnamed.remove(key);
        }
        change
            .operations
            .extend(unnamed.into_iter().map(|(key, _)| (key, ConfigOperation::Delete)));
        Ok(change)
    }

    /// Removes the deletions that Kafka accepts although nothing can be set there: of unknown keys, and of the configs of
    /// this node if it is only a controller. Kontiki's own commands refuse them as typing errors.
    pub(crate) fn without_vain_deletions(&self, mut change: ConfigChange) -> ConfigChange {
        let (image, node_id) = (self.node.image(), self.node.quorum_status().node_id);
        let ConfigChange { resource, operations } = &mut change;
        let is_controller =
            *resource == ConfigResource::Broker(node_id) && image.broker(node_id).is_none();
        operations.retain(|(key, operation)| {
            *operation != ConfigOperation::Delete
                || image.configs.get(resource).is_some_and(|it| it.contains_key(key))
                || (is_config_key(resource, key) && !is_controller)
        });
        if is_controller && operations.is_empty() {
            // An empty change of the cluster needs the same permission, and no registered broker.
            *resource = ConfigResource::Cluster;
        }
        change
    }

    /// Authorizes a change, and makes the checks that need this node's static configuration.
    pub(super) fn admit_config_change(
        &self,
        context: &RequestContext,
        change: &mut ConfigChange,
    ) -> Result<(), Refusal> {
        self.authorize_config(context, AclOperation::AlterConfigs, &change.resource)?;
        // At format level 8 such names stand for other resources, which need other permissions.
        if let ConfigResource::Topic(name) = &change.resource
            && name.starts_with('/')
        {
            let message = format!("there is no topic {name}");
            return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        self.spare_schemas_from_loss(change)?;
        if !matches!(change.resource, ConfigResource::Broker(_) | ConfigResource::Cluster)
            || change.operations.iter().all(|(key, _)| cluster_def(key).is_some())
        {
            return Ok(());
        }
        let this_node = ConfigResource::Broker(self.node.quorum_status().node_id);
        let in_force = self.node.describe_configs(&this_node)?;
        if change.resource == this_node {
            change.operations.retain(|(key, operation)| !is_restated(&in_force, key, operation));
            self.drop_restated_passwords(change);
        }
        self.check_broker_change(change, &in_force)
            .and_then(|()| check_thread_step(change, &this_node, &in_force))
            .and_then(|()| self.check_stores(change))
            .map_err(|invalid| Refusal::new(ErrorCode::InvalidConfig, invalid.0))
    }

    /// Validates a change of broker configs against the configs that are in force on this node.
    fn check_broker_change(
        &self,
        change: &ConfigChange,
        in_force: &[ConfigView],
    ) -> Result<(), InvalidConfig> {
        let image = self.node.image();
        for (key, operation) in &change.operations {
            if let ConfigOperation::Set(value) = operation {
                if find(in_force, key).is_some_and(|config| config.read_only) {
                    return Err(read_only(key));
                }
                image.validate_broker(&change.resource, key, value)?;
            }
        }
        // Connection limits depend on each other, so they are checked as they will be after the change.
        let after = |key: &str| match change.operations.iter().find(|(name, _)| name == key) {
            Some((_, ConfigOperation::Set(value))) => Some(value.as_str()),
            Some(_) => None,
            None => {
                let dynamic = image.configs.get(&change.resource).and_then(|it| it.get(key));
                let inherited = find(in_force, key).filter(|config| config.source != "broker");
                dynamic.or_else(|| inherited?.value.as_ref()).map(String::as_str)
            }
        };
        ConnectionLimits::parse(&[], after).map(drop).map_err(InvalidConfig)
    }

    pub(super) fn authorize_config(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: &ConfigResource,
    ) -> Result<(), Refusal> {
        self.authorize(context, operation, resource.into())
    }
}

fn find<'a>(configs: &'a [ConfigView], key: &str) -> Option<&'a ConfigView> {
    configs.iter().find(|config| config.name == key)
}

/// Enforces Kafka's rule that one change may at most halve or double this broker's `num.io.threads`. The error keeps
/// Kafka's wording, which tools match on.
fn check_thread_step(
    change: &ConfigChange,
    this_node: &ConfigResource,
    in_force: &[ConfigView],
) -> Result<(), InvalidConfig> {
    let applies = |config: &&ConfigView| match &change.resource {
        ConfigResource::Cluster => config.source != "broker",
        resource => resource == this_node,
    };
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let current =
        find(in_force, IO_THREADS).filter(applies).and_then(|it| number(it.value.as_ref()?));
    let wanted = change.operations.iter().find_map(|(key, operation)| match operation {
        ConfigOperation::Set(value) if key == IO_THREADS => number(value),
        _ => None,
    });
    let (Some(current), Some(wanted)) = (current, wanted) else { return Ok(()) };
    if (current / 2..=current * 2).contains(&wanted) {
        return Ok(());
    }
    let rule = if wanted < current { "be at least half" } else { "not be greater than double" };
    Err(InvalidConfig(format!(
        "{IO_THREADS}={wanted}: value should {rule} the current value {current}; \
         change it in steps, then restart the broker"
    )))
}

/// Returns true if `operation` sets a config that needs a restart to the value that it already has.
fn is_restated(in_force: &[ConfigView], key: &str, operation: &ConfigOperation) -> bool {
    let ConfigOperation::Set(value) = operation else { return false };
    let unprefixed = || find(in_force, settings::split_listener_prefix(key)?.1);
    let current = || find(in_force, key).or_else(unprefixed)?.value.as_deref();
    needs_restart(key) && current() == Some(value.trim())
}

impl BrokerService {
    /// All topics and live brokers, and the groups and client metrics subscriptions that have a config.
    pub(crate) fn config_resources(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<ConfigResource>, Refusal> {
        self.authorize(context, AclOperation::DescribeConfigs, Resource::Cluster)?;
        let image = self.broker.image();
        let configured = image.configs.keys().filter(|resource| {
            matches!(resource, ConfigResource::Group(_) | ConfigResource::ClientMetrics(_))
        });
        let brokers = self.listed_brokers(&self.view(context)).into_iter();
        let brokers = brokers.map(|broker| ConfigResource::Broker(NodeId(broker.node_id)));
        let topics = image.topic_ids.keys().cloned().map(ConfigResource::Topic);
        Ok(configured.cloned().chain(brokers).chain(topics).collect())
    }

    /// The effective configs of a new topic, for the CreateTopics response. `own` looks up the configs of the request,
    /// because the topic does not exist if the request was only validated.
    pub(crate) fn new_topic_configs<'a>(
        &self,
        context: &RequestContext,
        topic: &CreatedTopic,
        own: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Vec<ConfigEntry>, Refusal> {
        let (broker, resource) = (&self.broker, ConfigResource::Topic(topic.name.as_str().into()));
        self.authorize_config(context, AclOperation::DescribeConfigs, &resource)?;
        let mut entries =
            broker.image().config_entries(&resource, broker.node_id(), broker.static_config());
        for entry in &mut entries {
            if let Some(value) = own(&entry.name) {
                entry.value = validate_topic(&entry.name, value).ok();
                entry.source = ConfigSource::Topic;
            } else if entry.name == MIN_ISR && entry.source == ConfigSource::Default {
                let replicas = topic.replication_factor.unsigned_abs().into();
                entry.value = Some(MinIsr(None).of(replicas).to_string());
            }
        }
        Ok(entries)
    }

    /// The partition count and replication factor for an auto-created topic. Each is this broker's setting, or -1 to use
    /// the controller's default.
    pub(crate) fn auto_create_defaults(&self) -> (i32, i16) {
        let settings = self.broker.config();
        (settings.partition_count.unwrap_or(-1), settings.replication_factor.unwrap_or(-1))
    }
}
