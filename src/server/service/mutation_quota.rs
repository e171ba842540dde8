//! Applies `controller_mutation_rate` (KIP-599) to requests that create or delete partitions.
//!
//! The token bucket is on the active controller, so a client cannot evade the quota by sending requests to other
//! nodes.

use std::fmt::Debug;
use std::mem::take;
use std::time::Duration;

use super::denied::Denied;
use super::{RequestContext, Service};
use crate::controller::ControllerRequest::{CreatePartitions, CreateTopics, DeleteTopics};
use crate::controller::{
    ControllerCall, ControllerReply, ControllerRequest, Refusal, TopicSelector,
};
use crate::metadata::TopicImage;
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::native::{ChargeMutationsReply, ChargeMutationsRequest};
use crate::security::quota::{Meter, OWN_CLIENT_ID};
use crate::types::time;

/// Charges partition mutations to the `controller_mutation_rate` token buckets on the active controller.
pub trait MutationLedger: Debug + Send + Sync {
    /// Asks the active controller to count partition creations or deletions against a client's quota, and returns its
    /// reply. `None` if this node is the active controller or cannot reach it.
    fn charge<'a>(
        &'a self,
        request: &'a ChargeMutationsRequest,
    ) -> BoxFuture<'a, Option<ChargeMutationsReply>>;
}

impl Service {
    /// Forwards an authorized request to the active controller. Items that exceed `controller_mutation_rate` get
    /// THROTTLING_QUOTA_EXCEEDED as their result.
    pub(super) async fn forward_within_quota(
        &self,
        context: &RequestContext,
        mut call: ControllerCall,
        timeout: Duration,
    ) -> Result<ControllerReply, Refusal> {
        let rate = context.meter().and_then(|meter| Some((meter, meter.mutation_rate()?)));
        let Some((meter, rate)) = rate.filter(|_| is_mutation(&call.request)) else {
            return self.forward_authorized(context, call, timeout).await;
        };
        let deadline = time::now() + timeout;
        let left = || deadline.saturating_duration_since(time::now());
        let partitions = self.count_partitions(&call, timeout).await?;
        let exceeded = format!("controller_mutation_rate={rate} exceeded");
        if context.is_permissive() {
            let waited = tokio::time::timeout(left(), self.charge_whole(meter, &partitions)).await;
            waited.map_err(|_| Refusal::new(ErrorCode::RequestTimedOut, exceeded))?;
            return self.forward_authorized(context, call, timeout).await;
        }
        let charged = self.charge(meter, partitions.clone()).await;
        let message = format!(
            "{exceeded}; retry in {} ms, or raise the quota with `kontiki quota set`",
            charged.throttle_ms
        );
        let mut items = (0..).zip(partitions);
        let mut check = || match items.next() {
            Some((position, 1..)) if position >= charged.admitted => {
                Err(Refusal::new(ErrorCode::ThrottlingQuotaExceeded, message.clone()))
            }
            _ => Ok(()),
        };
        let throttled = match &mut call.request {
            CreateTopics { topics, .. } => Denied::remove(topics, |_| check()),
            CreatePartitions { topics, .. } => Denied::remove(topics, |_| check()),
            DeleteTopics { topics } => Denied::remove(topics, |_| check()),
            _ => Denied::none(),
        };
        // The controller repeats its first answer to a known idempotency key, and a retry may have other items left.
        call.once.take_if(|_| !throttled.is_empty());
        let mut reply = self.forward_authorized(context, call, left()).await?;
        match &mut reply {
            ControllerReply::CreateTopics { results, .. } => {
                *results = throttled.merge(take(results))
            }
            ControllerReply::CreatePartitions { results, .. } => {
                *results = throttled.merge(take(results))
            }
            ControllerReply::DeleteTopics { results, .. } => {
                *results = throttled.merge(take(results))
            }
            _ => {}
        }
        Ok(reply)
    }

    /// Returns the context of an HTTP request with the client quotas of its principal attached.
    pub(crate) fn metered(&self, context: &RequestContext) -> RequestContext {
        context.clone().with_meter(self.connection_meter(context).of_client(OWN_CLIENT_ID))
    }

    /// Waits, as a throttled Kafka connection would, until the client is back within its `controller_mutation_rate`
    /// quota. Then charges the sum of the `partitions` counts to that quota at once.
    async fn charge_whole(&self, meter: &Meter, partitions: &[u32]) {
        let total = partitions.iter().copied().fold(0, u32::saturating_add);
        while total > 0
            && meter.mutation_rate().is_some()
            && self.charge(meter, vec![total]).await.admitted == 0
        {
            meter.unmuted().await;
        }
    }

    async fn charge(&self, meter: &Meter, partitions: Vec<u32>) -> ChargeMutationsReply {
        let request = meter.mutation_charge(partitions);
        let reply = match &self.policy.mutation_ledger {
            Some(ledger) => ledger.charge(&request).await,
            None => None,
        };
        let reply = reply.unwrap_or_else(|| self.policy.quotas.charge_mutations(&request));
        meter.throttle_mutations(Duration::from_millis(reply.throttle_ms.into()));
        reply
    }

    /// Counts, for each item of the request, the partitions that it would create or delete; 0 for an invalid item. A
    /// dry run on the controller supplies the default partition count and brings the local image up to date.
    async fn count_partitions(
        &self,
        call: &ControllerCall,
        timeout: Duration,
    ) -> Result<Vec<u32>, Refusal> {
        let dry_run = match call.request.clone() {
            CreateTopics { topics, .. } => CreateTopics { topics, validate_only: true },
            CreatePartitions { topics, .. } => CreatePartitions { topics, validate_only: true },
            _ => ControllerRequest::read_barrier(),
        };
        let reply =
            self.node.forward(ControllerCall::new(&call.principal, dry_run), timeout).await?;
        let image = self.node.image();
        let size = |topic: &TopicImage| u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let size_of = |name: &str| image.topic(name).map_or(0, |it| size(it));
        Ok(match (&call.request, reply) {
            (_, ControllerReply::CreateTopics { results, .. }) => (results.into_iter())
                .map(|result| result.map_or(0, |it| it.partition_count.unsigned_abs()))
                .collect(),
            (
                CreatePartitions { topics, .. },
                ControllerReply::CreatePartitions { results, .. },
            ) => {
                let added = topics
                    .iter()
                    .map(|it| it.count.unsigned_abs().saturating_sub(size_of(&it.name)));
                added.zip(results).map(|(added, result)| result.map_or(0, |()| added)).collect()
            }
            (DeleteTopics { topics }, _) => (topics.iter())
                .map(|topic| match topic {
                    TopicSelector::Name(name) => size_of(name),
                    TopicSelector::Id(id) => image.topic_by_id(*id).map_or(0, |it| size(it)),
                })
                .collect(),
            _ => Vec::new(),
        })
    }
}

fn is_mutation(request: &ControllerRequest) -> bool {
    matches!(request, CreateTopics { .. } | CreatePartitions { .. } | DeleteTopics { .. })
        && !request.is_validate_only()
}
