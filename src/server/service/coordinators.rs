//! Finds the broker that coordinates a group or a transactional id.

use super::AclOperation::Describe;
use super::denied::Denied;
use super::{BrokerService, RequestContext, Resource};
use crate::controller::Refusal;
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::NodeEndpoint;

impl BrokerService {
    /// FindCoordinator: returns the coordinator, or an error, for each group id or transactional id
    /// in `keys`. The first authorized look-up creates the internal topic.
    pub(crate) async fn find_coordinators(
        &self,
        context: &RequestContext,
        topic: InternalTopic,
        mut keys: Vec<&str>,
    ) -> Vec<Result<NodeEndpoint, Refusal>> {
        let denied = Denied::remove(&mut keys, |key| {
            let resource = match topic {
                InternalTopic::ConsumerOffsets => Resource::Group(key),
                InternalTopic::TransactionState => Resource::TransactionalId(key),
            };
            self.authorize(context, Describe, resource)
        });
        denied.merge(self.locate_coordinators(context, topic, &keys).await)
    }

    /// Finds the coordinator of each key on the caller's listener. The keys must already be
    /// authorized.
    pub(super) async fn locate_coordinators(
        &self,
        context: &RequestContext,
        topic: InternalTopic,
        keys: &[&str],
    ) -> Vec<Result<NodeEndpoint, Refusal>> {
        if keys.is_empty() {
            return Vec::new();
        }
        let found = self.broker.find_coordinators(topic, keys).await;
        let found = found.unwrap_or_else(|refusal| vec![Err(refusal); keys.len()]);
        let view = self.view(context);
        let endpoint = |node| {
            view.live_endpoint(node).ok_or_else(|| {
                let listener = context.listener();
                let message = format!(
                    "the coordinator, broker {node}, is not available on listener {listener}"
                );
                Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
            })
        };
        found.into_iter().map(|node| node.and_then(endpoint)).collect()
    }
}
