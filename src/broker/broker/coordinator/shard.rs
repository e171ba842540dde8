//! The task of one shard.
//!
//! ```text
//! load the log --> serve --(an append fails)--> wait until it may write, and let others look --> load again
//! ```
//! Serving, it takes all operations that wait, decides one after the other, appends their records as one batch, and goes
//! on with the next ones while that is replicated. Answers leave in the order of the decisions, each when everything
//! that was appended before it is committed; the first of all when what was loaded is.
//!
//! The task ends at once when its leadership does, wherever it is: whoever waits is told NOT_COORDINATOR.

use std::collections::{BTreeMap, VecDeque};
use std::future::{pending, poll_fn};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep_until;

use super::load::load;
use super::operation::{Answer, Now, Operation, Reply, answer, refuse};
use super::{DueEffect, Surroundings, epochs};
use crate::broker::conditions::outcomes::Access;
use crate::broker::partition::{Partition, ProduceOutcome};
use crate::broker::purgatory::ProduceWaiter;
use crate::broker::transactions::Demand;
use crate::coordinator::{Changes, Context, CoordinatorRecord, Producer, StateMachine, Ticket};
use crate::metadata::MetadataImage;
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::record::{BatchBuilder, Compression};
use crate::storage::{Admission, TransactionMarker, VerificationGuard};
use crate::types::log::{info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{LeaderEpoch, Offset, TimestampMs, random, time};

/// Operations that are decided between two appends.
const OPERATIONS_MAX: usize = 1024;
/// Bytes of records after which a batch is appended, though more waits.
const BATCH_SIZE: usize = 256 << 10;
/// Bytes that a record takes in a batch beside its key and value, at most, and those of the batch itself.
const RECORD_OVERHEAD: usize = 100;
/// Appends that are not committed yet. Then no more operations are taken.
const IN_FLIGHT_MAX: usize = 32;
/// Default of `offsets.commit.timeout.ms`: an append that is not committed by then has failed, as far as is known.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// A shard that could not write looks this often whether it can.
const RETRY: Duration = Duration::from_millis(500);

pub(super) struct Shard<M: StateMachine> {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: watch::Receiver<LeaderEpoch>,
    pub(super) surroundings: Arc<Surroundings>,
    pub(super) commit_timeout: Duration,
    /// Why the last load failed.
    pub(super) load_error: watch::Sender<Option<String>>,
    pub(super) make: Arc<dyn Fn() -> M + Send + Sync>,
    pub(super) on_effect: Arc<dyn Fn(DueEffect<M::Effect>) + Send + Sync>,
    /// Changes when topics or partitions have come or gone.
    pub(super) topics: watch::Receiver<()>,
}

/// What clients of a coordinator are told of an append that failed (replication.md 4.1).
fn told(error: &PartitionError) -> ErrorCode {
    match error.code {
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::KafkaStorageError
        | ErrorCode::UnknownTopicOrPartition => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            ErrorCode::InvalidCommitOffsetSize
        }
        ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        _ => ErrorCode::UnknownServerError,
    }
}

impl<M: StateMachine> Shard<M> {
    /// Until the handle of the shard is dropped.
    pub(super) async fn run(
        mut self,
        mut queue: mpsc::Receiver<Operation<M>>,
        stopped: oneshot::Receiver<()>,
    ) {
        tokio::select! {
            biased;
            _ = stopped => {}
            () = self.lead(&mut queue) => {}
        }
    }

    async fn lead(&mut self, queue: &mut mpsc::Receiver<Operation<M>>) {
        loop {
            if let Ok(end) = self.partition.end_under(&self.epochs())
                && let Some(machine) = self.load(end, queue, "a coordinator is loaded").await
            {
                let error = Serving::new(self, machine).run(queue).await;
                self.note_error(Access::Write, &error);
                let partition = self.partition.name();
                info!(%partition, code = ?error.code, message = error.message, "reloading coordinator");
            }
            self.wait_until_writable(queue).await;
        }
    }

    /// Replays the log below `end` on a thread that may block. Whoever asks meanwhile is told to come again.
    /// `done` is what the log says then.
    async fn load(
        &self,
        end: Offset,
        queue: &mut mpsc::Receiver<Operation<M>>,
        done: &str,
    ) -> Option<M> {
        let (partition, mut machine, begun) = (self.partition.clone(), (self.make)(), time::now());
        let loads = &self.surroundings.loads;
        let surroundings = self.surroundings.clone();
        let mut loading = Box::pin(async move {
            let _turn = loads.acquire().await;
            let replay = move || {
                load(&partition, end, &mut machine, &surroundings.throttle).map(|()| machine)
            };
            tokio::task::spawn_blocking(replay).await
        });
        let loaded = loop {
            tokio::select! {
                biased;
                loaded = &mut loading => break loaded,
                Some(operation) = queue.recv() => {
                    operation.refuse(ErrorCode::CoordinatorLoadInProgress);
                }
            }
        };
        let (partition, took) = (self.partition.name(), time::now().duration_since(begun));
        match loaded {
            Ok(Ok(machine)) => {
                info!(%partition, epoch = %self.epoch(), end, ?took, "{done}");
                self.load_error.send_replace(None);
                self.surroundings.outcomes.on_success(self.partition.id(), Access::Read);
                Some(machine)
            }
            Ok(Err(error)) => {
                warn!(%partition, %error, "cannot load coordinator");
                self.note_error(Access::Read, &PartitionError::new(ErrorCode::KafkaStorageError, error.to_string()));
                self.load_error.send_replace(Some(error.to_string()));
                None
            }
            Err(error) => {
                warn!(%partition, %error, "coordinator load task failed");
                self.load_error.send_replace(Some(error.to_string()));
                None
            }
        }
    }

    /// Looks every [`RETRY`], however many ask: each time, the log is read again.
    async fn wait_until_writable(&self, queue: &mut mpsc::Receiver<Operation<M>>) {
        let mut committed = None;
        loop {
            let retry = time::now() + RETRY;
            loop {
                let operation = tokio::select! {
                    biased;
                    () = sleep_until(retry.into()) => break,
                    Some(operation) = queue.recv() => operation,
                };
                self.serve_unwritable(operation, committed.as_mut());
            }
            match self.partition.end_under(&self.epochs()) {
                Ok(_) => return,
                Err(error) if error.code == ErrorCode::NotEnoughReplicas && committed.is_none() => {
                    committed = self.load_committed(queue).await;
                }
                Err(_) => {}
            }
        }
    }

    /// As long as replicas are all that is missing, nobody else writes either: what is committed stays as it is.
    fn serve_unwritable(&self, operation: Operation<M>, committed: Option<&mut M>) {
        match (operation, committed, self.partition.end_under(&self.epochs())) {
            (Operation::Read(look), Some(machine), Err(error))
                if error.code == ErrorCode::NotEnoughReplicas =>
            {
                let looked = self.with_context(|context| {
                    // Nothing can be written, so offsets follow the names of their topics in this copy only.
                    while let Some(steps) = Some(machine.on_names(context)).filter(|it| !it.is_empty()) {
                        for Changes { records, transaction, .. } in steps {
                            records.iter().try_for_each(|it| machine.replay(&it.view(transaction))).ok()?;
                        }
                    }
                    look(Ok((machine, context)))
                });
                if let Some((_, answer)) = looked {
                    answer(Ok(()));
                }
            }
            (operation, _, Ok(_)) => operation.refuse(ErrorCode::CoordinatorLoadInProgress),
            (operation, _, Err(error)) => operation.refuse(told(&error)),
        }
    }

    async fn load_committed(&self, queue: &mut mpsc::Receiver<Operation<M>>) -> Option<M> {
        let end = self.partition.committed_under(&self.epochs()).ok()??;
        let done = "committed coordinator state loaded for reads";
        let mut machine = self.load(end, queue, done).await?;
        self.with_context(|context| machine.on_loaded(context));
        Some(machine)
    }

    fn with_context<R>(&self, run: impl FnOnce(&Context<'_>) -> R) -> R {
        self.with_image(&self.surroundings.publication.image(), run)
    }

    fn with_image<R>(&self, image: &MetadataImage, run: impl FnOnce(&Context<'_>) -> R) -> R {
        run(&Context {
            now_ms: self.now_ms(),
            wall_ms: self.wall_ms(),
            image,
            seed: random::seed(),
            leader_epoch: self.epoch(),
            batch_size_max: self.batch_size_max(),
        })
    }

    fn epoch(&self) -> LeaderEpoch {
        *self.epoch.borrow()
    }

    fn epochs(&self) -> RangeInclusive<LeaderEpoch> {
        epochs::<M>(self.epoch())
    }

    fn batch_size_max(&self) -> usize {
        let config = self.partition.log().config();
        config.max_message_bytes.min(config.segment_bytes) as usize
    }

    /// What is stamped here expires by the clock of a later coordinator.
    fn wall_ms(&self) -> TimestampMs {
        self.partition.log().with_clock(|it| it.now_ms())
    }

    fn note_error(&self, access: Access, error: &PartitionError) {
        self.surroundings.outcomes.on_error(self.partition.id(), access, error);
    }

    fn now_ms(&self) -> TimestampMs {
        let since = time::now().duration_since(self.surroundings.started);
        TimestampMs::try_from(since.as_millis()).unwrap_or(TimestampMs::MAX)
    }

    fn moment(&self, now_ms: TimestampMs) -> Instant {
        self.surroundings.started + Duration::from_millis(u64::try_from(now_ms).unwrap_or(0))
    }
}

/// An append that is replicated now, and what is answered once it is committed.
struct InFlight {
    waiter: ProduceWaiter,
    answers: Vec<Answer>,
}

/// A loaded machine at work.
struct Serving<'a, M: StateMachine> {
    shard: &'a mut Shard<M>,
    machine: M,
    batch: BatchBuilder,
    /// Of what is decided but not appended yet.
    answers: Vec<Answer>,
    in_flight: VecDeque<InFlight>,
    parked: BTreeMap<Ticket, Reply<M::Late>>,
    last_ticket: u64,
    /// The topic names that the machine has followed.
    names: Option<crate::metadata::deleted::TopicNames>,
}

impl<'a, M: StateMachine> Serving<'a, M> {
    fn new(shard: &'a mut Shard<M>, machine: M) -> Self {
        Self {
            shard,
            machine,
            batch: BatchBuilder::new(Compression::None),
            answers: Vec::new(),
            in_flight: VecDeque::new(),
            parked: BTreeMap::new(),
            last_ticket: 0,
            names: None,
        }
    }

    /// Serves until an append fails; everybody has been told then.
    async fn run(mut self, queue: &mut mpsc::Receiver<Operation<M>>) -> PartitionError {
        match self.serve(queue).await {
            Ok(never) => match never {},
            Err(error) => {
                let code = told(&error);
                let in_flight = self.in_flight.into_iter().flat_map(|it| it.answers);
                in_flight.chain(self.answers).for_each(|answer| answer(Err(code)));
                self.parked.into_values().for_each(|reply| refuse(reply, code));
                error
            }
        }
    }

    async fn serve(
        &mut self,
        queue: &mut mpsc::Receiver<Operation<M>>,
    ) -> Result<std::convert::Infallible, PartitionError> {
        let deadline = time::now() + self.shard.commit_timeout;
        let loaded = self.shard.partition.commit_under(&self.shard.epochs(), deadline);
        self.await_commit(loaded)?;
        self.decide(|machine, context| machine.on_loaded(context))?;
        self.shard.topics.mark_changed();
        let mut operations = Vec::new();
        loop {
            let has_room = self.in_flight.len() < IN_FLIGHT_MAX;
            let due = self.machine.next_deadline_ms().map(|due_ms| self.shard.moment(due_ms));
            let event = tokio::select! {
                biased;
                committed = front(&mut self.in_flight) => Event::Committed(committed),
                Ok(()) = self.shard.topics.changed(), if has_room => Event::Topics,
                count = queue.recv_many(&mut operations, OPERATIONS_MAX), if has_room => {
                    Event::Operations(count)
                }
                () = at(due), if has_room => Event::Due,
            };
            match event {
                Event::Committed(committed) => self.on_committed(committed)?,
                Event::Topics => self.decide(|machine, context| machine.on_image(context))?,
                Event::Due => self.on_time()?,
                // The handle is gone, so this task ends at its next await.
                Event::Operations(0) => pending().await,
                Event::Operations(_) => {
                    let room = OPERATIONS_MAX - operations.len();
                    self.operate(&mut operations)?;
                    // Operations that these have queued, or that arrived meanwhile, share the append.
                    operations.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
                    self.operate(&mut operations)?;
                    self.append()?;
                    // There may always be more of them, and time has its due all the same.
                    if due.is_some_and(|due| due <= time::now()) {
                        self.on_time()?;
                    }
                }
            }
        }
    }

    fn on_time(&mut self) -> Result<(), PartitionError> {
        let expiry_ms = self.shard.partition.log().with_clock(|it| it.expiry_ms());
        self.machine.set_expiry_limit(expiry_ms);
        self.decide(|machine, context| machine.on_time(context))
    }

    /// Runs an operation on the published image, after the machine has followed the topic names in it.
    fn with_context<R>(&mut self, run: impl FnOnce(&mut M, &Context<'_>) -> R) -> Result<R, PartitionError> {
        let image = self.shard.surroundings.publication.image();
        while !self.names.as_ref().is_some_and(|it| it.ptr_eq(&image.topic_ids)) {
            let steps = self.shard.with_image(&image, |context| self.machine.on_names(context));
            if steps.is_empty() {
                self.names = Some(image.topic_ids.clone());
                break;
            }
            steps.into_iter().try_for_each(|changes| self.stage(changes, None, None))?;
        }
        Ok(self.shard.with_image(&image, |context| run(&mut self.machine, context)))
    }

    /// Something that nobody asked for.
    fn decide(
        &mut self,
        decide: impl FnOnce(&mut M, &Context<'_>) -> Changes<M>,
    ) -> Result<(), PartitionError> {
        let changes = self.with_context(decide)?;
        self.stage(changes, None, None)?;
        self.append()
    }

    fn operate(&mut self, operations: &mut Vec<Operation<M>>) -> Result<(), PartitionError> {
        let mut operations = operations.drain(..);
        while let Some(operation) = operations.next() {
            let staged = match operation {
                Operation::Read(run) => self.run_now(run, None),
                Operation::Now(run, guard) => self.run_now(run, guard),
                Operation::Late(decide, reply) => {
                    self.last_ticket += 1;
                    let ticket = Ticket(self.last_ticket);
                    self.parked.insert(ticket, reply);
                    self.with_context(|machine, context| decide(machine, ticket, context))
                        .and_then(|changes| self.stage(changes, None, None))
                }
                Operation::End(marker, demand, reply) => self.end(&marker, &demand, reply),
            };
            if let Err(error) = staged {
                operations.for_each(|operation| operation.refuse(told(&error)));
                return Err(error);
            }
        }
        Ok(())
    }

    fn run_now(
        &mut self,
        run: Box<Now<M>>,
        guard: Option<VerificationGuard>,
    ) -> Result<(), PartitionError> {
        let decided = self.with_context(|machine, context| run(Ok((machine, context))))?;
        let Some((changes, answer)) = decided else { return Ok(()) };
        self.stage(changes, Some(answer), guard)
    }

    /// Takes a decision into memory and into the next batch.
    fn stage(
        &mut self,
        changes: Changes<M>,
        reply: Option<Answer>,
        guard: Option<VerificationGuard>,
    ) -> Result<(), PartitionError> {
        let Changes { records, transaction, late, effects } = changes;
        let late = late
            .into_iter()
            .filter_map(|(ticket, value)| Some(answer(self.parked.remove(&ticket)?, value)));
        let mut answers: Vec<Answer> = reply.into_iter().chain(late).collect();
        answers.extend(effects.into_iter().map(|what| self.effect(what)));

        let size: usize = records.iter().map(|record| record.size()).sum();
        if let Some(producer) = transaction.filter(|_| !records.is_empty()) {
            return self.append_transactional(producer, &records, guard, answers);
        }
        if !self.batch.is_empty() && self.batch.size() + size > BATCH_SIZE {
            self.append()?;
        }
        let pushed = self.push(&records);
        self.answers.append(&mut answers);
        pushed
    }

    /// Takes records into memory and into the next batch; into several, where one cannot hold them.
    fn push(&mut self, records: &[CoordinatorRecord]) -> Result<(), PartitionError> {
        let size_max = self.shard.batch_size_max();
        let wall_ms = self.shard.wall_ms();
        for record in records {
            let size = self.batch.size() + record.size() + RECORD_OVERHEAD;
            if !self.batch.is_empty() && size > size_max {
                self.append()?;
            }
            self.batch.push(wall_ms, Some(&record.key), record.value.as_deref(), &[]);
            self.replay(record, None)?;
        }
        Ok(())
    }

    fn replay(
        &mut self,
        record: &CoordinatorRecord,
        transaction: Option<Producer>,
    ) -> Result<(), PartitionError> {
        self.machine.replay(&record.view(transaction)).map_err(|error| {
            let message = format!("the coordinator cannot replay its own record: {error}");
            PartitionError::new(ErrorCode::UnknownServerError, message)
        })
    }

    /// Appends records of a transaction, as a batch of their own: memory follows only where the log lets them in.
    fn append_transactional(
        &mut self,
        producer: Producer,
        records: &[CoordinatorRecord],
        guard: Option<VerificationGuard>,
        answers: Vec<Answer>,
    ) -> Result<(), PartitionError> {
        self.append()?;
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(producer.id, producer.epoch, -1);
        batch.set_transactional(false);
        for record in records {
            batch.push(self.shard.wall_ms(), Some(&record.key), record.value.as_deref(), &[]);
        }
        let appended = self.append_batch(batch, guard);
        if let Some(code) = refusal_of_producer(&appended) {
            answers.into_iter().for_each(|answer| answer(Err(code)));
            return Ok(());
        }
        self.answers = answers;
        for record in records {
            self.replay(record, Some(producer))?;
        }
        self.await_commit(appended)
    }

    /// Ends a transaction in the log, and in memory once the log has let its marker in.
    fn end(
        &mut self,
        marker: &TransactionMarker,
        demand: &Demand,
        reply: Reply<()>,
    ) -> Result<(), PartitionError> {
        self.append()?;
        if let Err(code) = demand.check(self.shard.partition.log()) {
            refuse(reply, code);
            return Ok(());
        }
        let deadline = time::now() + self.shard.commit_timeout;
        let epochs = self.shard.epochs();
        let written = self.shard.partition.write_marker_under(&epochs, marker, deadline);
        if let Some(code) = refusal_of_producer(&written) {
            refuse(reply, code);
            return Ok(());
        }
        self.answers.push(answer(reply, ()));
        let producer = Producer { id: marker.producer_id, epoch: marker.producer_epoch };
        self.machine.replay_end(producer, marker.end.commits);
        self.await_commit(written)
    }

    fn effect(&self, what: M::Effect) -> Answer {
        let (on_effect, leader_epoch) = (self.shard.on_effect.clone(), self.shard.epoch());
        let partition = self.shard.partition.id().partition;
        Box::new(move |committed| {
            if committed.is_ok() {
                on_effect(DueEffect { partition, leader_epoch, what });
            }
        })
    }

    /// Appends what was staged. Without records, the answers wait for the appends before.
    fn append(&mut self) -> Result<(), PartitionError> {
        if self.batch.is_empty() {
            if self.in_flight.is_empty() && !self.answers.is_empty() {
                // Somebody else may lead by now, and know better.
                self.shard.partition.check_leads_under(&self.shard.epochs())?;
            }
            let answers = std::mem::take(&mut self.answers);
            match self.in_flight.back_mut() {
                Some(last) => last.answers.extend(answers),
                None => answers.into_iter().for_each(|answer| answer(Ok(()))),
            }
            return Ok(());
        }
        let batch = std::mem::replace(&mut self.batch, BatchBuilder::new(Compression::None));
        let appended = self.append_batch(batch, None);
        self.await_commit(appended)
    }

    fn append_batch(
        &self,
        batch: BatchBuilder,
        guard: Option<VerificationGuard>,
    ) -> ProduceOutcome {
        let (bytes, deadline) =
            (BytesMut::from(&batch.build()[..]), time::now() + self.shard.commit_timeout);
        let admission = Admission { by_coordinator: true, guard };
        self.shard.partition.append_under(&self.shard.epochs(), bytes, deadline, admission)
    }

    fn await_commit(&mut self, outcome: ProduceOutcome) -> Result<(), PartitionError> {
        let answers = std::mem::take(&mut self.answers);
        match outcome {
            ProduceOutcome::Wait(waiter) => self.in_flight.push_back(InFlight { waiter, answers }),
            // The high watermark covers all appends before this one, but their waiters may not have been seen yet.
            ProduceOutcome::Done(Ok(_)) => match self.in_flight.back_mut() {
                Some(last) => last.answers.extend(answers),
                None => answers.into_iter().for_each(|answer| answer(Ok(()))),
            },
            ProduceOutcome::Done(Err(error)) => {
                self.answers = answers;
                return Err(error);
            }
        }
        Ok(())
    }

    fn on_committed(
        &mut self,
        committed: Result<(), PartitionError>,
    ) -> Result<(), PartitionError> {
        committed?;
        self.shard.surroundings.outcomes.on_success(self.shard.partition.id(), Access::Write);
        if let Some(first) = self.in_flight.pop_front() {
            first.answers.into_iter().for_each(|answer| answer(Ok(())));
        }
        Ok(())
    }
}

enum Event {
    Committed(Result<(), PartitionError>),
    Operations(usize),
    Topics,
    Due,
}

/// The log refused the producer, or what it sent, not the coordinator: nothing was written, and the coordinator goes on.
fn refusal_of_producer(outcome: &ProduceOutcome) -> Option<ErrorCode> {
    let ProduceOutcome::Done(Err(error)) = outcome else { return None };
    match error.code {
        ErrorCode::InvalidTxnState
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::TransactionCoordinatorFenced => Some(error.code),
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Some(told(error)),
        _ => None,
    }
}

/// What came of the oldest append; never, when there is none.
async fn front(in_flight: &mut VecDeque<InFlight>) -> Result<(), PartitionError> {
    let Some(oldest) = in_flight.front_mut() else { return pending().await };
    poll_fn(|context| Pin::new(&mut oldest.waiter).poll(context)).await.map(|_| ())
}

/// At this time; never, when there is none.
async fn at(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment.into()).await,
        None => pending().await,
    }
}
