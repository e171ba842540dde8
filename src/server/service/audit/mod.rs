//! Turns denials and admin requests into audit events, on the node that authorizes them.

mod controller;
mod security;

use std::{iter, mem};

use serde_json::Value;

use super::denied::Denied;
use super::{AclOperation, Policy, RequestContext, Resource, Service};
use crate::metadata::security::AclBinding;
use crate::protocol::ErrorCode;
use crate::security::audit::{Actor, Audit, Change, Outcome};
use crate::types::{TopicId, TopicIdPartition};

const CLUSTER: &str = AclBinding::CLUSTER_NAME;

impl RequestContext {
    pub fn actor(&self) -> Actor<'_> {
        Actor {
            principal: self.principal().as_str(),
            address: self.address(),
            listener: self.listener().as_str(),
            client_id: self.client_id().map(|id| id.as_str()),
        }
    }
}

impl Policy {
    pub(super) fn audit_denial(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) {
        let (resource_type, name) = resource.type_and_name();
        let (operation, resource_type) = (format!("{operation:?}"), format!("{resource_type:?}"));
        self.audit.denial(context.actor(), &operation, &resource_type, name.unwrap_or("*"));
    }
}

/// The pending audit events of one request: the changes whose outcome is not known yet. If the request is
/// cancelled, they are logged with an unknown outcome.
pub(super) struct Trail<'a> {
    audit: &'a Audit,
    context: &'a RequestContext,
    changes: Vec<Change>,
}

impl Service {
    pub(crate) fn audit_certificate_login(&self, context: &RequestContext) {
        self.policy.audit.login(context.actor(), "SSL", Ok(()));
    }

    /// Starts the audit trail of a request. `changes` is called only if auditing is enabled.
    pub(super) fn trail<'a, I: IntoIterator<Item = Change>>(
        &'a self,
        context: &'a RequestContext,
        changes: impl FnOnce() -> I,
    ) -> Trail<'a> {
        let audit = &self.policy.audit;
        let changes = if audit.is_on() { changes().into_iter().collect() } else { Vec::new() };
        Trail { audit, context, changes }
    }

    pub(super) fn partition_change(
        &self,
        operation: &'static str,
        id: TopicIdPartition,
        mut details: Value,
    ) -> Change {
        details["partition"] = id.partition.into();
        Change::new(operation, "Topic", &self.topic_label(id.topic_id)).with(details)
    }

    /// The topic's name, or its id if it is unknown.
    pub(super) fn topic_label(&self, id: TopicId) -> String {
        self.node.image().topic_by_id(id).map_or_else(|| id.to_string(), |it| it.name.to_string())
    }
}

impl Trail<'_> {
    /// Audits the items that were removed from the request as `denied`. The other items stay pending, in their
    /// order.
    pub(super) fn refuse<E>(&mut self, denied: &Denied<E>, code: impl Fn(&E) -> ErrorCode) {
        let mut denied = denied.items().iter().peekable();
        for (position, change) in mem::take(&mut self.changes).into_iter().enumerate() {
            match denied.next_if(|(at, _)| *at == position) {
                Some((_, error)) => self.record(change, Some(code(error))),
                None => self.changes.push(change),
            }
        }
    }

    /// Drops the pending changes, because they are audited as part of another request.
    pub(super) fn discard(&mut self) {
        self.changes.clear();
    }

    /// Audits all pending changes with the same result: `error`, or success if it is `None`.
    pub(super) fn finish(&mut self, error: Option<ErrorCode>) {
        self.finish_each(iter::repeat(error));
    }

    /// Audits the pending changes in order, with one result from `errors` each. A change without a result is
    /// logged with an unknown outcome.
    pub(super) fn finish_each(&mut self, errors: impl IntoIterator<Item = Option<ErrorCode>>) {
        let mut errors = errors.into_iter();
        for change in mem::take(&mut self.changes) {
            match errors.next() {
                Some(error) => self.record(change, error),
                None => self.audit.change(self.context.actor(), change, Outcome::Unknown, None),
            }
        }
    }

    fn record(&self, change: Change, error: Option<ErrorCode>) {
        let error = error.filter(|code| *code != ErrorCode::None);
        let outcome = match error {
            None => Outcome::Success,
            Some(
                ErrorCode::RequestTimedOut
                | ErrorCode::NetworkException
                | ErrorCode::NotEnoughReplicasAfterAppend
                // Coordinators report a write that timed out in this way.
                | ErrorCode::CoordinatorNotAvailable,
            ) => Outcome::Unknown,
            Some(code) if code.name().ends_with("AUTHORIZATION_FAILED") => Outcome::Denied,
            Some(_) => Outcome::Failure,
        };
        self.audit.change(self.context.actor(), change, outcome, error.map(ErrorCode::name));
    }
}

impl Drop for Trail<'_> {
    fn drop(&mut self) {
        self.finish_each([]);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::security::audit::{Destination, FileSettings};
    use crate::types::NodeId;

    #[test]
    fn each_item_gets_its_own_outcome_and_a_cancelled_one_is_unknown() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let settings = FileSettings { path: file.path().into(), size_max: None, rotated_max: 1 };
        let audit = &Audit::start(NodeId(1), Destination::File(settings)).unwrap();
        let context = &RequestContext::for_test();
        let admitted = |mut names: Vec<&str>| {
            let changes = names.iter().map(|it| Change::new("DeleteTopic", "Topic", it)).collect();
            let mut trail = Trail { audit, context, changes };
            let denied =
                Denied::remove(&mut names, |it| if it.starts_with('x') { Err(()) } else { Ok(()) });
            trail.refuse(&denied, |_| ErrorCode::TopicAuthorizationFailed);
            trail
        };
        admitted(vec!["a", "x1", "b", "c"]).finish_each([
            Some(ErrorCode::InvalidRequest),
            None,
            Some(ErrorCode::RequestTimedOut),
        ]);
        drop(admitted(vec!["x2", "d"]));
        audit.flush();
        let text = std::fs::read_to_string(file.path()).unwrap();
        let events = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let outcomes: Value = events.map(|it| json!([it["resource"], it["outcome"]])).collect();
        let expected = [
            ["x1", "denied"],
            ["a", "failure"],
            ["b", "success"],
            ["c", "unknown"],
            ["x2", "denied"],
            ["d", "unknown"],
        ];
        assert_eq!(outcomes, json!(expected));
    }
}
