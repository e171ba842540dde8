//! ACL administration. No ACLs are stored, so requests are refused as by a Kafka broker without an authorizer.

use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;

impl Service {
    /// Why ACLs cannot be described or altered. Tools match Kafka's sentence.
    pub(crate) fn refuse_acls(&self, context: &RequestContext, operation: AclOperation) -> Refusal {
        let disabled = || Refusal::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.");
        self.authorize(context, operation, Resource::Cluster).err().unwrap_or_else(disabled)
    }
}
