//! The subjects of the built-in schema registry and their versions, as the HTTP API shows them.

use kontiki_schemas::registry::{Call, Code, Failure, escape};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::source::Source;
use super::{ClusterService, Result, refused};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::schemas::{CallRegistry, topic_of};
use crate::service::{AclOperation, RequestContext};

#[derive(Debug, Serialize, JsonSchema)]
pub struct Subject {
    name: String,
    /// The effective compatibility level, such as `BACKWARD`.
    compatibility: String,
    /// The effective mode, such as `READWRITE`.
    mode: String,
    /// The subject's versions, oldest first, without deleted versions.
    versions: Vec<i32>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SubjectVersion {
    subject: String,
    version: i32,
    /// The schema id that records carry.
    id: i32,
    guid: String,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    #[serde(alias = "schemaType", default = "avro")]
    schema_type: String,
    schema: String,
    #[serde(default)]
    references: Vec<SchemaReference>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
struct SchemaReference {
    /// The type name, import path or `$ref` in the schema.
    name: String,
    subject: String,
    version: i32,
}

fn avro() -> String {
    "AVRO".to_owned()
}

type Answer = Result<String, Failure>;

impl ClusterService {
    /// The names of the schema registry subjects that the caller may describe. `None` if
    /// the registry is off.
    pub async fn subject_names(&self, context: &RequestContext) -> Result<Option<Vec<String>>> {
        let mut names: Vec<String> = match self.read_registry(context, "/subjects").await? {
            Err(failure) if failure.is(Code::NotFound) => return Ok(None),
            answer => parsed(answer)?,
        };
        names.retain(|it| self.may_describe(context, topic_of(it)));
        Ok(Some(names))
    }

    pub async fn subject_view(&self, context: &RequestContext, name: &str) -> Result<Subject> {
        self.policy.authorize(context, AclOperation::Describe, topic_of(name))?;
        let target = format!("/subjects/{}/versions", escape(name));
        let versions = parsed(self.read_registry(context, &target).await?)?;
        let alias = self.subject_setting(context, name, "config", "alias").await?;
        let (shown, name) = (name.to_owned(), if alias.is_empty() { name } else { &alias });
        Ok(Subject {
            name: shown,
            versions,
            compatibility: self
                .subject_setting(context, name, "config", "compatibilityLevel")
                .await?,
            mode: self.subject_setting(context, name, "mode", "mode").await?,
        })
    }

    /// Returns one version of the subject `name`. `version` is a number or `latest`.
    pub async fn subject_version(
        &self,
        context: &RequestContext,
        name: &str,
        version: &str,
    ) -> Result<SubjectVersion> {
        self.policy.authorize(context, AclOperation::Describe, topic_of(name))?;
        let target = format!("/subjects/{}/versions/{}", escape(name), escape(version));
        parsed(self.read_registry(context, &target).await?)
    }

    pub(super) async fn subject_setting(
        &self,
        context: &RequestContext,
        name: &str,
        kind: &str,
        field: &str,
    ) -> Result<String> {
        let target = format!("/{kind}/{}?defaultToGlobal=true", escape(name));
        let setting: Value = parsed(self.read_registry(context, &target).await?)?;
        Ok(setting[field].as_str().unwrap_or_default().to_owned())
    }

    /// Sends a GET for `target` to the built-in schema registry. A node that cannot serve it, such
    /// as a dedicated controller, asks a broker.
    pub(super) async fn read_registry(
        &self,
        context: &RequestContext,
        target: &str,
    ) -> Result<Answer> {
        if let Source::Local { service, .. } = &self.source {
            match Box::pin(service.call_registry(context, Call::get(target))).await {
                Err(failure) if failure.is(Code::Unavailable) => {}
                answer => return Ok(answer),
            }
        }
        let call = Sealed::new(&CallRegistry(Call::get(target)));
        Box::pin(self.source.admin().await?.try_enveloped(&call)).await
    }
}

pub(super) fn parsed<T: DeserializeOwned>(answer: Answer) -> Result<T> {
    let body = answer.map_err(|failure| {
        let code = match failure.http_status() {
            403 => ErrorCode::TopicAuthorizationFailed,
            404 => ErrorCode::ResourceNotFound,
            500.. => ErrorCode::LeaderNotAvailable,
            _ => ErrorCode::InvalidRequest,
        };
        refused(code, failure.message)
    })?;
    serde_json::from_str(&body).map_err(|error| {
        refused(
            ErrorCode::UnknownServerError,
            format!("cannot read the registry's answer: {error}"),
        )
    })
}
