//! The schema registry on a broker: an in-memory copy of `_schemas`, against which requests are evaluated.
//!
//! Every broker reads the partition from its leader (`follow`). A request first confirms which broker leads (`freshness`),
//! and waits until the copy has all committed records. If the request changes something, the leader evaluates it again and
//! appends the records (`write`).
//!
//! Invariant: a request's records are appended only directly after the records that it was evaluated against.

mod follow;
pub(super) mod freshness;
#[cfg(test)]
mod freshness_test;
mod observe;
pub(super) mod peer_calls;
mod validation;
mod worker;
mod write;

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_schemas::registry::{Code, Failure, Request, State};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

pub(super) use self::follow::follow;
pub(super) use self::observe::SchemaMetrics;
use self::peer_calls::{FindSchemasEnd, Leader};
pub(super) use self::validation::Validator;
use super::Broker;
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::net::BoxFuture;
use crate::types::tasks::{boxed, sleep, spawn_on, timeout};
use crate::types::{LeaderEpoch, Offset, TopicId, time};

/// The timeout for a whole schema registry request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a schema registry request looks for a leader of `_schemas` that can serve it; long enough for a failover.
const PATIENCE: Duration = Duration::from_secs(4);
/// How long a request looks for a leader of `_schemas` if it may be answered from an outdated copy instead. Other
/// requests use [`PATIENCE`].
const SHORT_PATIENCE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(50);
/// The number of jobs that may parse schemas at once. More than one, so that a slow request does not hold up all others.
const WORKER_COUNT: usize = 2;
const RESTORING: &str = "the restore of _schemas is unfinished";

/// Whether the caller may see a subject in a list.
pub type Visibility = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// An offset in `_schemas`, with the topic id and the leader epoch in which it is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    topic_id: TopicId,
    leader_epoch: LeaderEpoch,
    offset: Offset,
}

/// The registry state built from the committed records of `_schemas` up to `end`. Empty while the
/// topic is absent or not loaded.
#[derive(Debug, Default)]
struct Snapshot {
    state: State,
    end: Option<Position>,
}

#[derive(Debug)]
pub(super) struct Schemas {
    snapshot: watch::Sender<Arc<Snapshot>>,
    /// The time since which this broker's copy of `_schemas` has failed to advance, and the cause.
    fault: Mutex<Option<(Instant, String)>>,
    writing: tokio::sync::Mutex<()>,
    /// When the registry last began to bring this broker's metadata up to date with the controller, if that succeeded.
    caught_up: Arc<tokio::sync::Mutex<Option<Instant>>>,
    worker: Arc<Semaphore>,
    retries: validation::retries::Retries,
}

impl Default for Schemas {
    fn default() -> Self {
        Self {
            snapshot: watch::Sender::default(),
            fault: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            caught_up: Arc::default(),
            worker: Arc::new(Semaphore::new(WORKER_COUNT)),
            retries: Default::default(),
        }
    }
}

impl Schemas {
    fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.borrow().clone()
    }

    fn has_stalled(&self) -> bool {
        self.fault.lock().as_ref().is_some_and(|(since, _)| time::now() > *since + SHORT_PATIENCE)
    }

    async fn reach(&self, wanted: Position) -> Result<Arc<Snapshot>, Failure> {
        let covers = |it: Position| {
            it.topic_id == wanted.topic_id
                && it.leader_epoch >= wanted.leader_epoch
                && it.offset >= wanted.offset
        };
        let mut snapshots = self.snapshot.subscribe();
        match timeout(SHORT_PATIENCE, snapshots.wait_for(|it| it.end.is_some_and(covers))).await {
            Ok(Ok(snapshot)) => Ok(snapshot.clone()),
            _ => Err(unavailable(
                self.fault.lock().as_ref().map_or("it is loading", |(_, cause)| cause),
            )),
        }
    }
}

fn unavailable(cause: impl Display) -> Failure {
    Code::Unavailable.because(format!("The schema registry is unavailable: {cause}"))
}

fn unconfirmed(cause: impl Display) -> Failure {
    Code::TimedOut
        .because(format!("The request is not confirmed, and a change may have been made: {cause}"))
}

/// Retries `attempt` for up to `patience` while it fails without having changed anything. If `is_repeatable`, also retries
/// after a timeout, when a change may have been made.
async fn with_retries<T, F: Future<Output = Result<T, Failure>>>(
    patience: Duration,
    is_repeatable: bool,
    attempt: impl Fn() -> F,
) -> Result<T, Failure> {
    let (deadline, mut doubt) = (time::now() + patience, None);
    loop {
        let failure = match attempt().await {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let may_repeat =
            failure.is(Code::Unavailable) || is_repeatable && failure.is(Code::TimedOut);
        if !may_repeat || time::now() >= deadline {
            return Err(doubt.unwrap_or(failure));
        }
        doubt = doubt.or(failure.is(Code::TimedOut).then_some(failure));
        sleep(RETRY).await;
    }
}

impl Broker {
    /// Serves an authorized schema registry request, and returns the response body. Call it on any runtime.
    pub fn call_registry(
        self: &Arc<Self>,
        request: Request,
        is_visible: Visibility,
    ) -> BoxFuture<'static, Result<String, Failure>> {
        let (broker, request) = (self.clone(), Arc::new(request));
        Box::pin(async move {
            let answer = timeout(TIMEOUT, broker.answer(&request, &is_visible)).await;
            let answer = answer.unwrap_or_else(|_| Err(unconfirmed("it timed out")));
            if !answer.as_ref().is_err_and(|it| it.is(Code::Alias)) {
                broker.metrics.schemas.count(&answer);
            }
            answer
        })
    }

    async fn answer(
        self: &Arc<Self>,
        request: &Arc<Request>,
        is_visible: &Visibility,
    ) -> Result<String, Failure> {
        // In an outage, a schema with many references must not wait once for each.
        let is_outage = || self.may_be_outdated() || self.schemas.has_stalled();
        if (request.has_immutable_answer() || request.accepts_old_state() && is_outage())
            && self.publication.with_image(schemas::is_on)
            && let Ok(known) = self.decide(self.schemas.snapshot(), request, is_visible).await
        {
            return Ok(known.body);
        }
        let patience = if request.accepts_old_state() { SHORT_PATIENCE } else { PATIENCE };
        let decision = match self
            .on_data(move |it| async move { it.current_snapshot(patience).await })
            .await
        {
            Ok(current) => match self.decide(current, request, is_visible).await {
                Err(it)
                    if it.is(Code::NoSchema)
                        && self.publication.with_image(schemas::is_being_restored) =>
                {
                    return Err(unavailable(RESTORING));
                }
                decided => decided?,
            },
            Err(outage) if request.accepts_old_state() => self
                .decide(self.schemas.snapshot(), request, is_visible)
                .await
                .map_err(|it| if it.is(Code::Alias) { it } else { outage })?,
            Err(outage) => return Err(outage),
        };
        if decision.records.is_empty() {
            return Ok(decision.body);
        }
        let request = request.clone();
        self.on_data(|it| async move {
            with_retries(PATIENCE, request.is_repeatable(), || it.forward(&request)).await
        })
        .await
    }

    /// Runs `work` on the data runtime, which is the only runtime that may wait for a partition's lock.
    async fn on_data<T: Send + 'static, F>(
        self: &Arc<Self>,
        work: impl FnOnce(Arc<Self>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        spawn_on(&self.data, boxed(work(self.clone())))
            .await
            .map_err(|_| unconfirmed("the broker is stopping"))?
    }

    /// Returns a registry snapshot with every change that was acknowledged before the call.
    async fn current_snapshot(&self, patience: Duration) -> Result<Arc<Snapshot>, Failure> {
        let deadline = time::now() + patience;
        with_retries(patience, true, || self.confirm_schemas_leader()).await?;
        with_retries(deadline.saturating_duration_since(time::now()), true, || async {
            let image = self.image();
            let Some(leader) = Leader::of(&image) else {
                // A starting broker's own listener is not in the metadata yet.
                self.readiness().map_err(unavailable)?;
                if !schemas::is_on(&image) {
                    return Err(Code::NotFound.because(
                        "The schema registry is off; set schema.registry.listeners on the brokers",
                    ));
                }
                return Ok(Arc::default());
            };
            let end = self
                .ask_writer(leader, FindSchemasEnd(leader), SHORT_PATIENCE)
                .await
                .map_err(unavailable)?;
            self.schemas.reach(end).await
        })
        .await
    }

    /// Returns true if `topic` is `_schemas` and the built-in registry owns it, so that clients may only read it.
    pub fn is_registry_topic(&self, topic: &str) -> bool {
        topic == SCHEMAS_TOPIC
            && self.publication.with_image(|image| {
                schemas::is_on(image)
                    && (schemas::takes_over(image)
                        || self.schemas.snapshot().state.writer().is_some())
            })
    }
}

#[cfg(test)]
mod tests {
    use kontiki_schemas::registry::Call;

    use super::peer_calls::*;
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_match_their_golden_bytes() {
        Golden::new("schema-registry")
            .with::<Call>("Call")
            .with::<Failure>("Failure")
            .with::<Position>("Position")
            .with::<Leader>("Leader")
            .with::<FindSchemasEnd>("FindSchemasEnd")
            .with::<ReadSchemas>("ReadSchemas")
            .with::<Batches>("Batches")
            .with::<WriteSchemas>("WriteSchemas")
            .with::<AwaitSchemas>("AwaitSchemas")
            .with::<freshness::ConfirmSchemasLeader>("ConfirmSchemasLeader")
            .check();
    }
}
