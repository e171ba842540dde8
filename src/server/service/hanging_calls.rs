//! The calls with which tools list and abort the hanging transactions of one broker's partitions.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::AclOperation::{Alter, Describe, Write};
use super::envelope::ClientCall;
use super::{AclOperation, BrokerService, RequestContext, Resource};
use crate::broker::{HangingSearch, HangingTransaction};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::protocol::envelope::{Message, Schema};
use crate::security::audit::Change;

/// The permission needed to abort a hanging transaction. Listing the transaction needs Describe on
/// the same resource and on the topic.
pub fn abort_permission(hanging: &HangingTransaction) -> (AclOperation, Resource<'_>) {
    match &hanging.transactional_id {
        Some(id) => (Write, Resource::TransactionalId(id)),
        None => (Alter, Resource::Cluster),
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ListHanging;

impl Message for ListHanging {
    const SCHEMA: Schema = Schema { name: "ListHanging", number: 61, version: 1, level: 7 };
}

impl ClientCall for ListHanging {
    type Reply = HangingSearch;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let mut all = service.broker.hanging_transactions().await;
        all.found.retain(|it| {
            service.allows(context, Describe, abort_permission(it).1)
                && service.allows(context, Describe, Resource::Topic(&it.topic))
        });
        if service.broker.image().with_min_isr().any(|(_, it, _)| it.leader.known().is_none()) {
            all.gaps.push("a partition has no leader".to_owned());
        }
        Ok(all)
    }
}

/// A call that aborts a hanging transaction. The broker verifies every field, so a caller cannot
/// gain access by naming a different transactional id.
#[derive(Debug, Serialize, Deserialize)]
pub struct AbortHanging(pub HangingTransaction);

impl Message for AbortHanging {
    const SCHEMA: Schema = Schema { name: "AbortHanging", number: 62, version: 1, level: 7 };
}

impl ClientCall for AbortHanging {
    type Reply = ();

    fn access(&self) -> Access {
        Access::Topic(Describe, self.0.topic.clone())
    }

    async fn serve(self, service: &BrokerService, context: &RequestContext) -> Result<(), Refusal> {
        let Self(hanging) = &self;
        let mut trail = service.trail(context, || {
            let HangingTransaction { topic, partition, producer_id, .. } = hanging;
            let details =
                json!({ "partition": partition, "producer_id": producer_id, "commit": false });
            [Change::new("WriteTxnMarker", "Topic", topic).with(details)]
        });
        let (operation, resource) = abort_permission(hanging);
        let result = match service.authorize(context, operation, resource) {
            Ok(()) => service.broker.abort_hanging(hanging).await,
            denied => denied,
        };
        trail.finish(result.as_ref().err().map(|refusal| refusal.code));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_match_their_golden_bytes() {
        Golden::new("hanging-transactions")
            .with::<ListHanging>("ListHanging")
            .with::<AbortHanging>("AbortHanging")
            .with::<HangingTransaction>("HangingTransaction")
            .with::<HangingSearch>("HangingSearch")
            .check();
    }
}
