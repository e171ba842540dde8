//! Reads the source cluster's configs, ACLs and disk usage, and sets or removes the ACLs that fence
//! writes to its topics.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Layout, Result, Source, check};
use crate::metadata::config::schemas::{KEY_VALIDATION, SCHEMAS_TOPIC, VALUE_VALIDATION};
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, ResourceType,
};
use crate::protocol::kafka::{
    AclCreation, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeConfigsRequest,
    DescribeConfigsResource, DescribeLogDirsRequest, RESOURCE_BROKER, RESOURCE_TOPIC,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::HostPort;
use crate::types::gather::Gather;

/// The maximum number of resources in one DescribeConfigs request.
const TOPICS_MAX: usize = 200;
/// The code that matches every value of a field in an ACL filter.
const ANY: i8 = 1;
/// DescribeConfigs `config_source` codes: this constant and the three that follow it.
const OF_TOPIC: i8 = 1;
const OF_GROUP: i8 = 8;
const DYNAMIC: [i8; 2] = [2, 3];
const BUILT_IN: i8 = 5;

#[derive(Debug, Clone)]
pub struct SourceConfig {
    pub key: String,
    pub value: String,
    /// True if the config is set on the topic or group itself or, for a broker config, is set dynamically.
    pub(crate) is_own: bool,
    /// True if the value is the built-in default, set neither on the topic nor on the brokers.
    pub(crate) is_built_in: bool,
}

#[derive(Debug, Default)]
pub struct SourceAcls {
    pub known: Vec<AclBinding>,
    /// The number of ACLs with a resource type, operation or other code that Apache Kafka does not define.
    pub unknown: usize,
}

/// Whether the link's user may write to a source topic, and the maximum batch size.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct WriteLimit {
    /// Whether the link's user may write to the topic. `None` if that cannot be determined, because the link itself has
    /// set an ACL that denies Write to all users.
    pub is_allowed: Option<bool>,
    /// The topic's `max.message.bytes`.
    pub batch_size_max: Option<u32>,
}

impl Source {
    /// Reads the configs of `topics` at the source. A topic for which the source returned no result is omitted.
    pub async fn configs(
        &self,
        layout: &Layout,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<SourceConfig>>>> {
        self.configs_of(&layout.asked, RESOURCE_TOPIC, topics).await
    }

    /// Reads the configs of the source broker with the lowest id.
    pub async fn broker_configs(&self, layout: &Layout) -> Result<Vec<SourceConfig>> {
        let Some((id, address)) = layout.brokers.first_key_value() else { return Ok(Vec::new()) };
        let found = self.configs_of(address, RESOURCE_BROKER, &[&id.to_string()]).await?;
        found.into_values().next().unwrap_or(Ok(Vec::new()))
    }

    pub(super) async fn configs_of(
        &self,
        address: &HostPort,
        resource_type: i8,
        names: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<SourceConfig>>>> {
        let own = if resource_type == RESOURCE_BROKER { DYNAMIC } else { [OF_TOPIC, OF_GROUP] };
        let mut found = BTreeMap::new();
        for chunk in names.chunks(TOPICS_MAX) {
            let resource = |name: &&str| DescribeConfigsResource {
                resource_type,
                resource_name: (*name).to_owned().into(),
                configuration_keys: None,
            };
            let resources = chunk.iter().map(resource).collect();
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            for result in self.ask(address, |_| request.clone()).await?.results {
                let configs = result.configs.iter().filter_map(|it| {
                    Some(SourceConfig {
                        key: it.name.to_string(),
                        value: it.value.as_deref()?.to_owned(),
                        is_own: own.contains(&it.config_source),
                        is_built_in: it.config_source == BUILT_IN,
                    })
                });
                let checked = check(result.error_code, || "describe its configs".to_owned());
                found.insert(result.resource_name.to_string(), checked.map(|()| configs.collect()));
            }
        }
        Ok(found)
    }

    /// Lists the source's ACLs. The list is empty if the source has no authorizer or does not support DescribeAcls.
    pub async fn acls(&self, layout: &Layout) -> Result<SourceAcls> {
        let request = |_| DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let mut acls = SourceAcls::default();
        let response = match self.ask(&layout.asked, request).await {
            Err(refusal) if refusal.code == ErrorCode::UnsupportedVersion => return Ok(acls),
            response => response?,
        };
        if response.error_code != ErrorCode::SecurityDisabled.code() {
            check(response.error_code, || "list its ACLs".to_owned())?;
        }
        for (resource, acl) in
            response.resources.iter().flat_map(|it| it.acls.iter().map(move |acl| (it, acl)))
        {
            let binding = || {
                Some(AclBinding {
                    resource_type: ResourceType::from_code(resource.resource_type)?,
                    resource_name: resource.resource_name.to_string(),
                    pattern_type: PatternType::from_code(resource.pattern_type)?,
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: AclOperation::from_code(acl.operation)?,
                    permission: AclPermission::from_code(acl.permission_type)?,
                })
            };
            match binding() {
                Some(binding) => acls.known.push(binding),
                None => acls.unknown += 1,
            }
        }
        Ok(acls)
    }

    /// Adds or removes a fence on each of `topics` at the source. A fence is an ACL that denies Write to all users.
    pub async fn set_fence(&self, topics: &[String], is_fenced: bool) -> Result<()> {
        let layout = self.layout(Some(&[])).await?;
        let address = &layout.asked;
        let creations = topics.iter().map(|name| AclCreation {
            resource_type: ResourceType::Topic.code(),
            resource_name: name.clone().into(),
            resource_pattern_type: PatternType::Literal.code(),
            principal: "User:*".into(),
            host: AclBinding::WILDCARD.into(),
            operation: AclOperation::Write.code(),
            permission_type: AclPermission::Deny.code(),
        });
        if is_fenced {
            let request = CreateAclsRequest { creations: creations.collect() };
            let results = self.ask(address, |_| request.clone()).await?.results;
            return results.iter().try_for_each(|it| fence_result(it.error_code, "add"));
        }
        // Only the fences that exist are removed, so a link that never fenced needs no permission.
        let fenced = self.fenced_topics(&layout).await?;
        let is_there = |it: &AclCreation| fenced.contains(&*it.resource_name);
        let filters = creations.filter(is_there).map(|it| DescribeAclsRequest {
            resource_type_filter: it.resource_type,
            resource_name_filter: Some(it.resource_name),
            pattern_type_filter: it.resource_pattern_type,
            principal_filter: Some(it.principal),
            host_filter: Some(it.host),
            operation: it.operation,
            permission_type: it.permission_type,
        });
        let request = DeleteAclsRequest { filters: filters.collect() };
        if request.filters.is_empty() {
            return Ok(());
        }
        let results = self.ask(address, |_| request.clone()).await?.filter_results;
        results.iter().try_for_each(|it| fence_result(it.error_code, "remove"))
    }

    /// Returns the source topics with an ACL that denies Write to all users. Returns an empty set if the link's user
    /// may not list ACLs, because that user cannot have created such an ACL.
    pub async fn fenced_topics(&self, layout: &Layout) -> Result<BTreeSet<String>> {
        let acls = match self.acls(layout).await {
            Err(refusal) if refusal.code == ErrorCode::ClusterAuthorizationFailed => Vec::new(),
            acls => acls?.known,
        };
        Ok(acls
            .into_iter()
            .filter(|it| is_fence(it) && it.pattern_type == PatternType::Literal)
            .map(|it| it.resource_name)
            .gather())
    }

    /// Returns the write permission and batch size limit of each of `topics` that exists at the source. `own` lists the
    /// topics on which the link itself set a write-denying ACL. Fails if one of `topics` still has that ACL and the
    /// link's user may not remove it.
    pub async fn write_limits(
        &self,
        topics: &[String],
        own: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, WriteLimit>> {
        let layout = self.layout_with_rights(Some(topics)).await?;
        let fenced = &self.fenced_topics(&layout).await? & own;
        if topics.iter().any(|it| fenced.contains(it)) {
            self.check_fence("remove").await?;
        }
        let names = Vec::from_iter(topics.iter().map(String::as_str));
        let mut limits = BTreeMap::new();
        for (name, configs) in self.configs(&layout, &names).await? {
            let Ok(topic) = layout.topic(&name) else { continue };
            let is_denied = topic.is_denied(AclOperation::Write);
            let is_allowed = (!(is_denied && fenced.contains(&name))).then_some(!is_denied);
            let config =
                |key: &str| Some(&*configs.iter().flatten().find(|it| it.key == key)?.value);
            let lacks_alter =
                rollback_needs_alter(&name, config) && topic.is_denied(AclOperation::Alter);
            let is_allowed = if lacks_alter { Some(false) } else { is_allowed };
            let size = configs.iter().flatten().find(|it| it.key == "max.message.bytes");
            let batch_size_max = size.and_then(|it| it.value.parse().ok());
            limits.insert(name, WriteLimit { is_allowed, batch_size_max });
        }
        Ok(limits)
    }

    /// Checks that the link's user may change ACLs at the source, without changing any: it sends a DeleteAcls request
    /// for a name that no topic can have.
    pub async fn check_fence(&self, verb: &str) -> Result<()> {
        let filter = DescribeAclsRequest {
            resource_type_filter: ResourceType::Topic.code(),
            resource_name_filter: Some("kontiki link dry run".into()),
            pattern_type_filter: PatternType::Literal.code(),
            operation: AclOperation::Write.code(),
            permission_type: AclPermission::Deny.code(),
            ..Default::default()
        };
        let (layout, request) =
            (self.layout(Some(&[])).await?, DeleteAclsRequest { filters: vec![filter] });
        let results = self.ask(&layout.asked, |_| request.clone()).await?.filter_results;
        results.iter().try_for_each(|it| fence_result(it.error_code, verb))
    }

    /// Fails if no ACL lets anybody write to one of `topics`, which have records. Its producers may then be super users,
    /// and no fence stops those.
    pub async fn check_writers(&self, topics: &[String]) -> Result<()> {
        self.check_fence("add").await?;
        let mut acls = self.acls(&self.layout(Some(&[])).await?).await?.known;
        acls.retain(|it| {
            (it.resource_type, it.permission) == (ResourceType::Topic, AclPermission::Allow)
                && matches!(it.operation, AclOperation::Write | AclOperation::All)
        });
        let Some(topic) = topics.iter().find(|topic| !acls.iter().any(|it| it.applies_to(topic)))
        else {
            return Ok(());
        };
        let message = format!(
            "no ACL at the source allows writes to {topic}, so its producers may be super users, whom no fence stops; \
             stop them and pass --producers-stopped, or pass --fence-source if they are not (HTTP: \
             producers_stopped, fence_source)"
        );
        Err(Refusal::new(ErrorCode::PolicyViolation, message))
    }

    /// Returns the size in bytes of each source topic, counting only the leader replicas.
    pub async fn sizes(&self, layout: &Layout) -> Result<BTreeMap<String, u64>> {
        let describe = |address| self.ask(address, |_| DescribeLogDirsRequest::default());
        let responses = join_all(layout.brokers.values().map(describe)).await;
        let mut sizes = BTreeMap::<String, u64>::new();
        for (broker, response) in layout.brokers.keys().zip(responses) {
            let response = response?;
            // Before Kafka 3.2, a denial is an empty list.
            let denied = ErrorCode::ClusterAuthorizationFailed.code();
            let code = if response.results.is_empty() { denied } else { response.error_code };
            check(code, || "describe its log directories".to_owned())?;
            for topic in response.results.iter().flat_map(|it| &it.topics) {
                let Ok(known) = layout.topic(&topic.name) else { continue };
                let is_led = |at| known.leader(at).is_some_and(|it| it.broker == *broker);
                let led = topic
                    .partitions
                    .iter()
                    .filter(|it| !it.is_future_key && is_led(it.partition_index));
                let size = sizes.entry(topic.name.to_string()).or_default();
                led.for_each(|it| {
                    *size = size.saturating_add(it.partition_size.max(0).cast_unsigned())
                });
            }
        }
        Ok(sizes)
    }
}

/// Returns true if `link rollback`, which writes records back to the source, needs the Alter permission on `topic`
/// there. That is the case if the source is a Kontiki cluster and the topic is `_schemas` or has schema validation
/// enabled.
pub fn rollback_needs_alter<'a>(topic: &str, config: impl Fn(&str) -> Option<&'a str>) -> bool {
    let is_guarded = |key| config(key).is_some_and(|it| it == "true" || topic == SCHEMAS_TOPIC);
    config("log.durability").is_some()
        && [KEY_VALIDATION, VALUE_VALIDATION].into_iter().any(is_guarded)
}

/// Returns the ACL that a promotion adds for `topic`, which denies Write to all users.
pub fn fence_of(topic: &str) -> AclBinding {
    AclBinding {
        resource_type: ResourceType::Topic,
        resource_name: topic.to_owned(),
        pattern_type: PatternType::Literal,
        principal: "User:*".to_owned(),
        host: AclBinding::WILDCARD.to_owned(),
        operation: AclOperation::Write,
        permission: AclPermission::Deny,
    }
}

/// Whether an ACL stops all users from writing to a topic, as the fence of a promotion does.
pub fn is_fence(acl: &AclBinding) -> bool {
    (acl.resource_type, acl.operation, acl.permission)
        == (ResourceType::Topic, AclOperation::Write, AclPermission::Deny)
        && (&*acl.principal, &*acl.host) == ("User:*", AclBinding::WILDCARD)
}

const WITHOUT_FENCE: &str = "; without a fence, later records stay at the source, so stop its \
    producers and pass --producers-stopped (HTTP: producers_stopped)";

fn fence_result(code: i16, verb: &str) -> Result<()> {
    check(code, || format!("{verb} the ACL that stops writes")).map_err(|refusal| {
        let remedy = match refusal.code {
            ErrorCode::SecurityDisabled => "; it has no authorizer",
            ErrorCode::ClusterAuthorizationFailed => {
                "; grant the link's user Alter on the source cluster"
            }
            _ => "",
        };
        let without = if verb == "remove" { "" } else { WITHOUT_FENCE };
        Refusal::new(refusal.code, refusal.message + remedy + without)
    })
}
