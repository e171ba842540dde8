//! The built-in schema registry: permissions, audit, and the protection of its topic.

use std::sync::{Arc, OnceLock, Weak};

use kontiki_schemas::registry::{Call, Code, Failure, Permission, Request};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::AclOperation::{Alter, Describe, Write};
use super::envelope::ClientCall;
use super::{AclOperation, BrokerService, RequestContext, Resource, Service};
use crate::broker::Broker;
use crate::controller::envelope::Access;
use crate::controller::{ConfigChange, ConfigOperation, CreatableTopic, Refusal, TopicSelector};
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::schema::Registry;
use crate::security::audit::Change;
use crate::types::ConfigResource;

/// A handle to the built-in schema registry of this node's broker. It is empty until the broker has started.
#[derive(Debug, Default)]
pub struct OwnRegistry(OnceLock<Weak<Broker>>, OnceLock<Arc<Registry>>);

impl OwnRegistry {
    pub(super) fn attach(&self, broker: &Arc<Broker>) {
        self.0.get_or_init(|| Arc::downgrade(broker));
    }

    pub(super) fn broker(&self) -> Option<Arc<Broker>> {
        self.0.get()?.upgrade()
    }

    /// A client of the built-in registry, for decoding and encoding records. `None` while the registry is off.
    /// The client checks no permissions, and therefore follows no alias.
    pub fn source(&self) -> Option<Arc<Registry>> {
        let broker = Arc::downgrade(&self.broker().filter(|it| schemas::is_on(&it.image()))?);
        let ask = move |call| {
            let broker = broker.upgrade().ok_or(Code::Unavailable.because("The broker stops"))?;
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            let runtime = runtime.map_err(|it| Code::Unavailable.because(it))?;
            runtime
                .block_on(broker.call_registry(Request::route(call)?.direct(), Arc::new(|_| true)))
        };
        Some(self.1.get_or_init(|| Registry::built_in(Box::new(ask))).clone())
    }
}

/// The topic whose ACLs govern `subject`: `T` for the subjects `T-key` and `T-value`, and otherwise the topic
/// with the subject's own name.
pub fn topic_of(subject: &str) -> Resource<'_> {
    Resource::Topic(
        subject.strip_suffix("-key").or(subject.strip_suffix("-value")).unwrap_or(subject),
    )
}

/// The ACL operation that a registry request needs and, if the request is a change, its name in the audit log.
pub fn operation_of(request: &Request) -> (AclOperation, Option<&'static str>) {
    match request.permission() {
        Permission::Describe => (Describe, None),
        Permission::Write(event) => (Write, Some(event)),
        Permission::Alter(event) => (Alter, Some(event)),
    }
}

impl Service {
    /// Authorizes, audits and serves one request of Confluent's REST API. Returns the response body. A request for an
    /// alias needs the same permission on both subjects.
    pub async fn call_registry(
        &self,
        context: &RequestContext,
        call: Call,
    ) -> Result<String, Failure> {
        match self.serve_registry(context, Request::route(call.clone())?).await {
            Err(alias) if alias.is(Code::Alias) => {
                Box::pin(self.serve_registry(context, call.redirected(&alias)?)).await
            }
            answer => answer,
        }
    }

    async fn serve_registry(
        &self,
        context: &RequestContext,
        request: Request,
    ) -> Result<String, Failure> {
        let (operation, event) = operation_of(&request);
        let mut trail = self.trail(context, || event.map(|it| change(it, &request)));
        let resource = request.subject().map(topic_of).or(event.map(|_| Resource::Cluster));
        if let Some(Err(denial)) = resource.map(|it| self.authorize(context, operation, it)) {
            trail.finish(Some(denial.code));
            return Err(Code::Forbidden.because(denial.message));
        }
        let deleted =
            request.subject().filter(|_| event.is_some_and(|it| it.starts_with("Delete")));
        let deleted = deleted.map(str::to_owned);
        let (service, caller) = (self.clone(), context.clone());
        let is_visible = move |subject: &str| service.allows(&caller, Describe, topic_of(subject));
        let answer = match self.policy.own_registry.broker() {
            Some(broker) => broker.call_registry(request, Arc::new(is_visible)).await,
            None => Err(Code::Unavailable
                .because("Only a broker that has started serves the schema registry")),
        };
        if answer.as_ref().is_err_and(|it| it.is(Code::Alias)) {
            trail.discard();
        }
        trail.finish(answer.as_ref().err().map(|it| match it {
            _ if it.is(Code::TimedOut) => ErrorCode::RequestTimedOut,
            _ if it.is(Code::Unavailable) => ErrorCode::LeaderNotAvailable,
            _ => ErrorCode::InvalidRequest,
        }));
        if let (Some(subject), Ok(_)) = (deleted, &answer) {
            self.log_subject_deletion(context, &subject);
        }
        answer
    }

    /// Completes a request that creates `_schemas` for the built-in schema registry with that topic's shape and configs.
    /// Fails if the request names values with which the registry could not work or could lose ids.
    pub(super) fn shape_schemas(&self, topic: &mut CreatableTopic) -> Result<(), Refusal> {
        if topic.name != SCHEMAS_TOPIC {
            return Ok(());
        }
        let image = self.node.image();
        let own = |key: &str| Some(topic.configs.iter().find(|it| it.0 == key)?.1.as_ref()?.trim());
        let is_restore = schemas::KEEP_ALL.iter().all(|(key, value)| own(key) == Some(value));
        // Otherwise, another registry or a restore owns the topic.
        if !schemas::is_on(&image)
            || !schemas::takes_over(&image)
            || is_restore
            || image.topic(SCHEMAS_TOPIC).is_some()
        {
            return Ok(());
        }
        let needed = [("cleanup.policy", "compact")].into_iter().chain(schemas::SAFE_CONFIGS);
        let has_several = topic.partition_count > 1 || topic.assignments.len() > 1;
        let unmet = needed
            .clone()
            .find(|(key, value)| own(key).is_some_and(|it| !it.eq_ignore_ascii_case(value)));
        let unmet = unmet.map(|(key, value)| format!("{key}={value}"));
        if let Some(need) = unmet.or(has_several.then(|| "one partition".to_owned())) {
            let message = format!("{SCHEMAS_TOPIC} needs {need} while the schema registry is on");
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let (factor, defaults) = match self.schemas_topic() {
            Some(it) => (it.replication_factor, it.configs),
            None => {
                (-1, needed.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).collect())
            }
        };
        let missing = Vec::from_iter(
            defaults.into_iter().filter(|(key, _)| topic.configs.iter().all(|it| it.0 != *key)),
        );
        topic.configs.extend(missing);
        if topic.assignments.is_empty() && topic.partition_count == -1 {
            topic.partition_count = 1;
        }
        if topic.assignments.is_empty() && topic.replication_factor == -1 {
            topic.replication_factor = factor;
        }
        Ok(())
    }

    /// `_schemas` as the built-in schema registry creates it. `None` if the registry is off, or this node is no broker.
    pub(crate) fn schemas_topic(&self) -> Option<CreatableTopic> {
        let image = self.node.image();
        let broker = self.policy.own_registry.broker().filter(|_| schemas::is_on(&image))?;
        Some(broker.schemas_topic(&image))
    }

    /// Fails if `topic` is the built-in schema registry's topic and is protected because the registry is on.
    /// `act` names the refused action in the error, such as "delete".
    pub(super) fn spare_schemas(&self, topic: &str, act: &str) -> Result<(), Refusal> {
        let image = self.node.image();
        let is_protected = match self.policy.own_registry.broker() {
            Some(broker) => broker.is_registry_topic(topic),
            None => topic == SCHEMAS_TOPIC && schemas::is_on(&image),
        };
        let is_protected = is_protected && !schemas::is_being_restored(&image);
        // A mirror is a copy, and has the rules of its link.
        if is_protected && image.topic(topic).is_some() && image.following_mirror(topic).is_none() {
            let message = format!(
                "cannot {act} {topic} while the schema registry is on; unset schema.registry.listeners first"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    pub(super) fn spare_schemas_from_deletion(&self, topic: &TopicSelector) -> Result<(), Refusal> {
        match topic {
            TopicSelector::Id(id) => self.spare_schemas(&self.topic_label(*id), "delete"),
            TopicSelector::Name(name) => self.spare_schemas(name, "delete"),
        }
    }

    pub(super) fn spare_schemas_from_loss(&self, change: &ConfigChange) -> Result<(), Refusal> {
        let ConfigResource::Topic(topic) = &change.resource else { return Ok(()) };
        for (key, operation) in &change.operations {
            let sets = |to: &str| matches!(operation, ConfigOperation::Set(it) if it.trim().eq_ignore_ascii_case(to));
            // Turning it on makes a start depend on the bucket, and turning it off deletes the evicted records.
            if key == "remote.storage.enable" && sets("true") != self.node.image().is_tiered(topic)
            {
                self.spare_schemas(topic, "change the tiering of")?;
            }
            if key == "cleanup.policy" && !sets("compact") {
                self.spare_schemas(topic, "change the cleanup policy of")?;
            }
            if key == "log.durability" && sets("page-cache") {
                self.spare_schemas(topic, "lower the durability of")?;
            }
        }
        Ok(())
    }
}

/// Builds the audit event for a registry change. A schema in the request body is omitted, because its metadata
/// may be secret and `_schemas` already stores it.
fn change(event: &'static str, request: &Request) -> Change {
    let Call { method, target, body } = &request.call;
    let body = if method == "PUT" { json!(body) } else { Value::Null };
    Change::new(event, "Subject", request.subject().unwrap_or("*"))
        .with(json!({ "method": method, "path": target, "body": body }))
}

/// A native call that carries a schema registry REST request over a client listener, so that commands need no
/// second address or login.
#[derive(Debug, Serialize, Deserialize)]
pub struct CallRegistry(pub Call);

impl Message for CallRegistry {
    const SCHEMA: Schema = Schema { name: "CallRegistry", number: 94, version: 1, level: 7 };
}

impl ClientCall for CallRegistry {
    type Reply = Result<String, Failure>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        Ok(service.call_registry(context, self.0).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("schema-calls").with::<CallRegistry>("CallRegistry").check();
    }
}
