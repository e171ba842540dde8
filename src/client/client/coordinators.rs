//! Lists all groups or transactions of a cluster. The list is complete only if the coordinator of every partition of
//! `__consumer_offsets` or `__transaction_state` has answered.
//!
//! ListGroups and ListTransactions responses do not say which partitions they cover, so the partition leaders are
//! looked up before and after the request and must be unchanged.

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::exchange::Exchange;
use super::retry::Retry;
use super::{Admin, ClusterView, Error, Protocol};
use crate::metadata::InternalTopic;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::kafka::Request;
use crate::protocol::{ErrorCode, Refusal};
use crate::types::NodeId;
use crate::types::text::count;

/// A request for the leader of each partition of an internal topic. It needs no permission to describe that topic.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListCoordinators {
    pub topic: String,
}

impl Message for ListCoordinators {
    const SCHEMA: Schema = Schema { name: "ListCoordinators", number: 14, version: 1, level: 6 };
}

impl Admin {
    /// Sends `request` to all brokers and returns their responses. Retries until the deadline while a partition of
    /// `topic` has no leader or the leaders change.
    pub(super) async fn ask_coordinators<Q: Request>(
        &self,
        topic: InternalTopic,
        version: i16,
        request: &Q,
        refused: impl Fn(&Q::Response) -> i16 + Copy,
    ) -> Result<Vec<Q::Response>, Error> {
        let mut retry = Retry::until(Instant::now() + self.cluster.deadline);
        let mut exchange = Exchange::new(self.cluster.clone());
        loop {
            let leaders = Box::pin(self.coordinators(topic)).await?;
            let leaderless = leaders.iter().filter(|leader| **leader == NodeId::NONE).count();
            let problem = if leaderless > 0 {
                format!("{} without a leader", count(leaderless, "partition"))
            } else {
                let answers = Box::pin(exchange.ask_all(version, request, refused)).await?;
                if Box::pin(self.coordinators(topic)).await? == leaders {
                    return Ok(answers);
                }
                "changing leaders".to_owned()
            };
            if !retry.pause().await {
                let items = match topic {
                    InternalTopic::ConsumerOffsets => "groups",
                    InternalTopic::TransactionState => "transactions",
                };
                let message = format!(
                    "cannot list all {items}: {} has {problem}; see `kontiki cluster status`",
                    topic.name()
                );
                return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message).into());
            }
        }
    }

    /// Returns the leader of each partition of `topic`. The list is empty if the topic does not exist or, over Kafka's
    /// protocol, if this user may not describe it.
    async fn coordinators(&self, topic: InternalTopic) -> Result<Vec<NodeId>, Error> {
        if self.cluster.protocol == Protocol::Native {
            return self.call_enveloped(&ListCoordinators { topic: topic.name().to_owned() }).await;
        }
        // Asking for a hidden topic by name would count as a denial.
        let view = ClusterView::from(self.cluster.fetch(None).await?);
        let partitions = view.topics.get(topic.name()).into_iter().flat_map(|it| &it.partitions);
        Ok(partitions.map(|it| it.leader).collect())
    }
}
