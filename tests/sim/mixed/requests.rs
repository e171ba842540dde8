//! How clients reach brokers: over the network, with a time-out and with retries.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::InternalTopic;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::types::simulation::with_world;
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{NodeId, TopicIdPartition};
use kontiki_verify::model::Outcome;
use tokio::sync::oneshot;

use super::elapsed;
use crate::clients::CLIENT;
use crate::nemesis::pick;
use crate::world::Cluster;

/// The timeout that requests carry.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a simulated client waits for a broker's response to one attempt.
const PATIENCE: Duration = Duration::from_millis(700);
/// How long a simulated client keeps retrying a request, counted from the first attempt.
const RETRIES_WITHIN: Duration = Duration::from_millis(1200);
const BACKOFF: Duration = Duration::from_millis(40);

/// The error code that stands for a missing response.
pub(super) const NO_ANSWER: ErrorCode = ErrorCode::NetworkException;

/// The error of a simulated client's request, and whether the request may still have taken effect.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failed {
    pub(super) code: ErrorCode,
    pub(super) outcome: Outcome,
}

/// Errors that a client does not retry, and that mean that the attempt had no effect.
const REFUSALS: [ErrorCode; 10] = [
    ErrorCode::InvalidRecord,
    ErrorCode::PolicyViolation,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::OffsetOutOfRange,
    ErrorCode::UnknownMemberId,
];

/// Repeats a client request until it succeeds, fails with a non-retriable error, or `RETRIES_WITHIN` has passed.
pub(super) async fn retry<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, ErrorCode>,
) -> Result<T, Failed> {
    let (deadline, mut outcome) = (elapsed() + RETRIES_WITHIN, Outcome::Refused);
    loop {
        let code = match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(code) => code,
        };
        if REFUSALS.contains(&code) {
            return Err(Failed { code, outcome });
        }
        outcome = Outcome::Unknown;
        if elapsed() >= deadline {
            return Err(Failed { code, outcome });
        }
        sleep(BACKOFF).await;
    }
}

impl Cluster {
    /// Runs `work` on a broker, as a client request. The work continues there after the client has stopped waiting.
    pub(super) async fn at<R, F>(
        &self,
        node: NodeId,
        work: impl FnOnce(Arc<Broker>) -> F + Send + 'static,
    ) -> Result<R, ErrorCode>
    where
        R: Send + 'static,
        F: Future<Output = Result<R, ErrorCode>> + Send + 'static,
    {
        let call = async {
            self.travel(CLIENT, node).await.then_some(())?;
            let (group, broker) = (self.life(node)?.0, self.broker(node)?);
            let (sender, answer) = oneshot::channel();
            let working = async move { _ = sender.send(work(broker).await) };
            with_world(|world| world.spawn_in(group, working));
            let answer = answer.await.ok().filter(|_| !self.was_interrupted(group))?;
            self.travel(node, CLIENT).await.then_some(answer)
        };
        timeout(PATIENCE, call).await.ok().flatten().unwrap_or(Err(NO_ANSWER))
    }

    pub(super) fn any_broker(&self) -> Result<NodeId, ErrorCode> {
        let running = self.running_brokers();
        if running.is_empty() { Err(NO_ANSWER) } else { Ok(pick(&running)) }
    }

    /// Looks up a partition's leader in the metadata of a random broker, which may be stale.
    pub(super) fn leader(&self, id: TopicIdPartition) -> Result<NodeId, ErrorCode> {
        let image = self.broker(self.any_broker()?).ok_or(NO_ANSWER)?.image();
        let leader = image.partition(id).and_then(|state| state.leader.known());
        leader.ok_or(ErrorCode::LeaderNotAvailable)
    }

    /// Like [`Cluster::at`], on the coordinator of the group or transactional id `key`. The first call creates the
    /// internal topic.
    pub(super) async fn at_coordinator<R, F>(
        &self,
        topic: InternalTopic,
        key: &str,
        work: impl FnOnce(Arc<Broker>) -> F + Send + 'static,
    ) -> Result<R, ErrorCode>
    where
        R: Send + 'static,
        F: Future<Output = Result<R, ErrorCode>> + Send + 'static,
    {
        let key = key.to_owned();
        let find = move |broker: Arc<Broker>| async move {
            broker.find_coordinator(topic, &key).await.map_err(|refusal| refusal.code)
        };
        let coordinator = self.at(self.any_broker()?, find).await?;
        self.at(coordinator, work).await
    }
}
