//! Sends Kafka protocol requests and retries them until the step's deadline. The error (`Miss`) says whether an attempt may
//! have taken effect.

use std::time::Duration;

use super::trial::{Done, Miss, Trial};
use crate::client::{KafkaConnection, Security};
use crate::model::{Outcome, Partition};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{FindCoordinatorRequest, Request, Text};
use crate::types::{NodeId, Uuid};

/// The timeout that the chaos test puts into its Kafka requests. The client waits a little longer for the response.
pub(super) const BROKER_WAIT_MS: i32 = 700;
const ATTEMPT_MAX: Duration = Duration::from_millis(1000);

/// Selects the broker that a request is sent to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Whom<'a> {
    Any,
    Node(NodeId),
    Leader(&'a Partition),
    Group(&'a str),
    Transactions(&'a str),
}

pub(super) fn text(text: &str) -> Text {
    text.to_owned().into()
}

/// Returns true if this error code means that the request was rejected before anything was written.
fn is_definite(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::PolicyViolation
            | E::NotEnoughReplicas
            | E::OutOfOrderSequenceNumber
            | E::ConcurrentTransactions
            | E::InvalidTxnState
            | E::InvalidProducerEpoch
            | E::ProducerFenced
    )
}

fn is_retriable(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::NotLeaderOrFollower
            | E::LeaderNotAvailable
            | E::UnknownTopicOrPartition
            | E::UnknownTopicId
            | E::RequestTimedOut
            | E::NetworkException
            | E::NotEnoughReplicas
            | E::NotEnoughReplicasAfterAppend
            | E::KafkaStorageError
            | E::OffsetNotAvailable
            | E::NotController
            | E::NotCoordinator
            | E::CoordinatorNotAvailable
            | E::CoordinatorLoadInProgress
            | E::ConcurrentTransactions
            | E::UnstableOffsetCommit
    )
}

fn miss_of(code: i16) -> Option<Miss> {
    let code = (code != 0).then(|| ErrorCode::from_code(code))?;
    let outcome = if is_definite(code) { Outcome::Refused } else { Outcome::Unknown };
    Some(Miss { outcome, code: Some(code), text: code.name().to_owned() })
}

impl Trial {
    pub(super) fn topic_id(&self, topic: &str) -> Done<Uuid> {
        self.metadata
            .topic_ids
            .get(topic)
            .copied()
            .ok_or_else(|| Miss::refused("the topic is not listed"))
    }

    /// Sends the request and retries it after retriable errors. `code_of` extracts the error code from a response.
    pub(super) async fn ask<Q: Request>(
        &mut self,
        whom: Whom<'_>,
        request: &Q,
        code_of: fn(&Q::Response) -> i16,
    ) -> Done<Q::Response> {
        let mut outcome = Outcome::Refused;
        loop {
            let miss = match self.ask_once(whom, request, code_of).await {
                Ok(response) => return Ok(response),
                Err(miss) => miss,
            };
            if miss.outcome == Outcome::Unknown {
                outcome = Outcome::Unknown;
            }
            if !self.may_pass(&miss).await {
                return Err(Miss { outcome, ..miss });
            }
        }
    }

    /// Returns true, after a pause, if the error is retriable and the deadline has not passed.
    pub(super) async fn may_pass(&mut self, miss: &Miss) -> bool {
        miss.code.is_none_or(is_retriable) && self.may_retry().await
    }

    pub(super) async fn ask_once<Q: Request>(
        &mut self,
        whom: Whom<'_>,
        request: &Q,
        code_of: fn(&Q::Response) -> i16,
    ) -> Done<Q::Response> {
        let node = self.find(whom).await?;
        let response = self.call(node, request).await?;
        miss_of(code_of(&response)).map_or(Ok(response), Err)
    }

    async fn find(&mut self, whom: Whom<'_>) -> Done<NodeId> {
        let any =
            self.in_turn(&self.site.sound_brokers()).ok_or_else(|| Miss::refused("no broker runs"));
        let (key, key_type) = match whom {
            Whom::Any => return any,
            Whom::Node(node) => return Ok(node),
            Whom::Leader(partition) => {
                return self.leader(partition).ok_or_else(|| Miss::refused("no leader"));
            }
            Whom::Group(group) => (group, 0),
            Whom::Transactions(id) => (id, 1),
        };
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![text(key)],
            ..Default::default()
        };
        let response = self.call(any?, &request).await.map_err(|miss| Miss::refused(miss.text))?;
        let found = response.coordinators.first().filter(|it| it.error_code == 0);
        found.map(|it| NodeId(it.node_id)).ok_or_else(|| Miss::refused("no coordinator"))
    }

    async fn call<Q: Request>(&mut self, node: NodeId, request: &Q) -> Done<Q::Response> {
        let mut connection = self.take_connection(node).await?;
        let response = connection
            .call(request, ATTEMPT_MAX)
            .await
            .map_err(|error| Miss::unknown(error.to_string()))?;
        self.connections.insert(node, connection);
        Ok(response)
    }

    async fn take_connection(&mut self, node: NodeId) -> Done<KafkaConnection> {
        if let Some(connection) = self.connections.remove(&node) {
            return Ok(connection);
        }
        let (address, security) = (self.site.client_address(node), Security::default());
        let opened = Box::pin(KafkaConnection::open(&address, &security, ATTEMPT_MAX)).await;
        opened.map_err(|error| Miss::refused(error.to_string()))
    }
}
