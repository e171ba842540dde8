//! Permission checks before a change or in its dry run, and errors that say which part of a change was already applied.
//!
//! The CLI has no authorizer, so it asks a broker.

use super::source::Source;
use super::{ClusterService, Error, Result, refused};
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Message;
use crate::service::command_checks::{CheckAccess, CheckDeletion};
use crate::service::{AclOperation, RequestContext, Resource};

impl ClusterService {
    /// Fails unless the caller may perform `operation` on the cluster, a topic or a group. In the CLI, it asks a broker.
    pub async fn check_access(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<()> {
        self.policy.authorize(context, operation, resource)?;
        self.ask_permission(CheckAccess::new(operation, resource), resource).await
    }

    /// Fails as the deletion of `topic` would.
    pub(super) async fn check_deletion(&self, context: &RequestContext, topic: &str) -> Result<()> {
        if let Source::Local { service, .. } = &self.source {
            return Ok(service.check_deletion(context, topic)?);
        }
        self.ask_permission(CheckDeletion { topic: topic.to_owned() }, Resource::Topic(topic)).await
    }

    /// Whether the schema registry protects this topic from a caller who may delete it.
    pub(super) async fn is_registry_topic(&self, context: &RequestContext, topic: &str) -> bool {
        let is_spared = |error: Error| error.code() == Some(ErrorCode::PolicyViolation);
        topic == SCHEMAS_TOPIC && self.check_deletion(context, topic).await.is_err_and(is_spared)
    }

    async fn ask_permission(&self, call: impl Message, resource: Resource<'_>) -> Result<()> {
        let Source::Remote(admin) = &self.source else { return Ok(()) };
        let answer: Result<()> = Box::pin(admin.call_enveloped(&call)).await;
        match answer {
            Err(Error::Refused(mut denial)) if denial.code == resource.denial_code() => {
                if let Resource::Topic(name) | Resource::Group(name) = resource {
                    denial.message = format!("{} {name:?}", denial.message);
                }
                Err(denial.into())
            }
            answer => answer,
        }
    }
}

/// Extends the error from deleting `names[deleted]` with the names that were deleted before it, and those that were not.
pub(super) fn after_deleting(error: Error, names: &[String], deleted: usize) -> Error {
    if names.len() == 1 {
        return error;
    }
    let (gone, kept) = names.split_at(deleted);
    // A request without an answer may still have been applied.
    let outcome = if error.may_be_outage() { "not confirmed" } else { "not deleted" };
    with_progress(error, &format!("deleted: {gone:?}, {outcome}: {kept:?}"))
}

/// Appends `progress` to the error's message, without changing the CLI exit code that the error maps to.
pub(super) fn with_progress(mut error: Error, progress: &str) -> Error {
    let text = match &mut error {
        Error::Refused(refusal) => &mut refusal.message,
        Error::Unreachable { cause, .. } | Error::Deadline { cause, .. } => cause,
        other => {
            let code = other.code().unwrap_or(ErrorCode::UnknownServerError);
            return refused(code, format!("{other}; {progress}"));
        }
    };
    *text = format!("{text}; {progress}");
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_failure_names_what_is_deleted() {
        let names = ["a", "b"].map(str::to_owned);
        for (error, outcome) in [
            (refused(ErrorCode::TopicAuthorizationFailed, "denied"), "not deleted"),
            (Error::UnknownTopic { name: "b".to_owned(), nearest: None }, "not deleted"),
            (
                Error::Unreachable { tried: Vec::new(), cause: String::new(), no_listener: false },
                "not confirmed",
            ),
        ] {
            let told = after_deleting(error.clone(), &names, 1);
            assert_eq!(told.code(), error.code());
            let expected = format!(r#"; deleted: ["a"], {outcome}: ["b"]"#);
            assert!(told.to_string().contains(&expected), "{told}");
        }
    }
}
