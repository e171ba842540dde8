//! Encodes the JSON of new records with schemas from the node's registry.

use std::sync::Arc;
use std::time::Duration;

use kontiki_schemas::registry::{Call, Code, Request, escape};
use serde::de::IgnoredAny;

use super::source::Source;
use super::subject_views::parsed;
use super::{ClusterService, Result, refused};
use crate::client::Record;
use crate::protocol::ErrorCode;
use crate::schema::{Encoder, Part, Permit, Registry, Selector};
use crate::service::schemas::topic_of;
use crate::service::search::Load;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::time;

/// The most bytes that the encoded keys of one request may total, and likewise its values. A
/// schema's defaults can make a record far larger than its JSON.
const SIZE_MAX: usize = 4 << 20;
const TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Encoding {
    pub part: Part,
    pub selector: Selector,
    pub message: Option<String>,
}

impl ClusterService {
    /// The schema registry to use: the one at `schema.registry.url`, or else the
    /// cluster's built-in one.
    pub(super) fn registry(&self) -> Option<Arc<Registry>> {
        self.policy.schema_registry.clone().or_else(|| self.policy.own_registry.source())
    }

    /// The caller's right to the schemas of the built-in registry. `None` with another registry, which knows only the
    /// node's login.
    pub(super) fn permit(&self, context: &RequestContext) -> Option<Permit> {
        let (Source::Local { service, .. }, None) = (&self.source, &self.policy.schema_registry)
        else {
            return None;
        };
        let (service, context) = (service.clone(), context.clone());
        Some(Permit::new(Box::new(move |path| {
            let (service, context) = (service.clone(), context.clone());
            Box::pin(async move {
                let found = service.call_registry(&context, Call::get(path)).await;
                found.map(drop).map_err(|it| it.message)
            })
        })))
    }

    /// Encodes the JSON keys or values of `records` with a schema; null ones stay null. Fails as a
    /// whole if one record does not fit the schema.
    pub async fn encode(
        &self,
        context: &RequestContext,
        topic: &str,
        records: Vec<Record>,
        mut encoding: Encoding,
    ) -> Result<Vec<Record>> {
        self.policy.authorize(context, AclOperation::Write, Resource::Topic(topic))?;
        let registry = self.registry().ok_or_else(|| {
            refused(ErrorCode::InvalidRequest, "schema.registry.url is not set on this node")
        })?;
        if let (None, Selector::Subject { name, .. }) =
            (&self.policy.schema_registry, &mut encoding.selector)
        {
            // Routing removes the name of the default context.
            let request = Request::route(Call::get(format!("/subjects/{}/versions", escape(name))));
            let request = request.map_err(|it| refused(ErrorCode::InvalidRequest, it.message))?;
            self.policy.authorize(
                context,
                AclOperation::Describe,
                topic_of(request.subject().unwrap_or(name)),
            )?;
            // The config cannot be read in an outage, in which numbered versions are still served.
            let alias = Box::pin(self.subject_setting(context, name, "config", "alias")).await;
            if let Some(target) = alias.ok().filter(|it| !it.is_empty()) {
                self.policy.authorize(context, AclOperation::Describe, topic_of(&target))?;
                *name = target;
            }
        }
        if let (None, Selector::Id(id)) = (&self.policy.schema_registry, &encoding.selector) {
            match self.read_registry(context, &format!("/schemas/ids/{id}")).await? {
                // The encoder names the missing schema.
                Err(failure) if failure.is(Code::NoSchema) => {}
                answer => _ = parsed::<IgnoredAny>(answer)?,
            }
        }
        self.policy.workers.run(Load::Encode, Box::pin(encode(registry, records, encoding))).await?
    }
}

async fn encode(
    registry: Arc<Registry>,
    mut records: Vec<Record>,
    Encoding { part, selector, message }: Encoding,
) -> Result<Vec<Record>> {
    let encoder = Encoder::for_node(&registry, &selector, message.as_deref()).await;
    let encoder = encoder.map_err(|error| match error.is_unavailable() {
        true => refused(ErrorCode::NetworkException, error.to_string()),
        false => refused(ErrorCode::InvalidRequest, error.to_string()),
    })?;
    let (deadline, mut size) = (time::now() + TIME_MAX, 0);
    for (index, record) in records.iter_mut().enumerate() {
        let (name, bytes) = match part {
            Part::Key => ("key", &mut record.key),
            Part::Value => ("value", &mut record.value),
        };
        let Some(bytes) = bytes else { continue };
        let failed =
            |code, reason: String| refused(code, format!("records[{index}].{name}: {reason}"));
        let encoded = encoder.encode(bytes);
        *bytes = encoded.map_err(|it| failed(ErrorCode::InvalidRecord, it.to_string()))?.into();
        size += bytes.len();
        if size > SIZE_MAX || time::now() > deadline {
            let reason =
                format!("encoding exceeds {SIZE_MAX} bytes or {TIME_MAX:?}; send fewer records");
            return Err(failed(ErrorCode::RecordListTooLarge, reason));
        }
    }
    Ok(records)
}
