//! Sends the batches of one partition to its leader, several under way, in order, whatever happens to the leader.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::doubt::{Doubt, LaterAck, Skew};
use super::queue::{Batch, Queue};
use super::sequence::{Outcome, Verdict, sequence_after, settle};
use super::{Delivered, ProducerConfig};
use crate::client::Error;
use crate::client::error::{at_advertised, cause, retriable_cause};
use crate::client::metadata::Cluster;
use crate::client::retry::{BACKOFF, is_retriable, jittered};
use crate::controller::Refusal;
use crate::net;
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    InitProducerIdReply, InitProducerIdRequest, Kind, PartitionError, ProduceEntry, ProduceReply,
    ProduceRequest, Produced,
};
use crate::record::{BatchBuilder, BatchHeader};
use crate::types::Backoff;
use crate::types::tasks::boxed;

/// How long a broker may wait for its replicas before it answers.
const BROKER_WAIT_MAX: Duration = Duration::from_secs(30);
/// A request without an answer is given up this much later.
const ANSWER_GRACE: Duration = Duration::from_secs(5);
/// After this long without an acknowledgement, the producer id may have expired at the broker.
const KNOWN_FOR: Duration = Duration::from_secs(5);

/// The task of one partition.
pub(super) struct PartitionSender {
    cluster: Arc<Cluster>,
    config: ProducerConfig,
    is_idempotent: bool,
    buffer: Arc<Semaphore>,
    topic: Arc<str>,
    partition: i32,
    queue: Arc<Queue>,
    /// Producer id and epoch, once needed.
    identity: Option<(i64, i16)>,
    next_sequence: i32,
    next_ordinal: usize,
    /// See [`settle`].
    gap: bool,
    /// The broker knows our producer id. Before, it takes any sequence for the first one, so a second batch under way
    /// could end up before the first.
    is_known: bool,
    acked_at: Instant,
    /// Of the last batch that was acknowledged while none before it was unsettled.
    skew: Option<Skew>,
    /// [`Outcome::Undecided`] batches, in order. They come before all in `in_flight` and `resends`.
    held: Vec<Sent>,
    in_flight: VecDeque<Sent>,
    /// To be sent again before anything else, in this order.
    resends: VecDeque<Sent>,
    backoff: Backoff,
}

/// A batch that is under way.
struct Sent {
    batch: Batch,
    bytes: Bytes,
    deadline: Instant,
    /// Counts the batches of the partition.
    ordinal: usize,
    /// Nothing was under way when it was sent.
    is_alone: bool,
    doubt: Doubt,
    outcome: PendingOutcome,
}

type PendingOutcome = Pin<Box<dyn Future<Output = Outcome> + Send>>;

fn known(outcome: Outcome) -> PendingOutcome {
    Box::pin(std::future::ready(outcome))
}

impl Sent {
    /// Too large is final for a single record.
    async fn ended(&mut self) -> Outcome {
        match self.outcome.as_mut().await {
            Outcome::TooLarge(error) if self.batch.records.len() == 1 => Outcome::Rejected(error),
            outcome => outcome,
        }
    }

    fn base_sequence(&self) -> i32 {
        BatchHeader::parse(&self.bytes).expect("encoded here").base_sequence
    }

    /// What the outcome of an attempt means after the earlier ones. `follows_held`: a batch before it is undecided.
    fn interpret(&mut self, outcome: Outcome, follows_held: bool) -> Outcome {
        let error = match outcome {
            Outcome::OutOfOrder(error) => error,
            Outcome::Unknown(_) if self.doubt == Doubt::None => {
                self.doubt = Doubt::Open;
                return outcome;
            }
            _ => return outcome,
        };
        let knows_producer = error.code() == Some(ErrorCode::OutOfOrderSequenceNumber);
        match self.doubt {
            Doubt::Written(produced) => Outcome::Acked(produced),
            // It may have overtaken the one before it, on its way to a new leader.
            _ if !self.is_alone => Outcome::Unknown(error.to_string()),
            Doubt::None if !follows_held => Outcome::OutOfOrder(error),
            Doubt::None => Outcome::Undecided(error),
            Doubt::Open if knows_producer => Outcome::Undecided(error),
            Doubt::Open | Doubt::Lasting => {
                let code = error.code().unwrap_or(ErrorCode::OutOfOrderSequenceNumber);
                let message = "the records may be in the log: a response was lost, and the broker no longer knows the batch";
                Outcome::Rejected(Refusal::new(code, message).into())
            }
        }
    }
}

impl PartitionSender {
    /// Runs until the queue is closed and empty.
    pub(super) fn start(
        cluster: Arc<Cluster>,
        config: ProducerConfig,
        is_idempotent: bool,
        buffer: Arc<Semaphore>,
        (topic, partition): (String, i32),
        queue: Arc<Queue>,
    ) {
        let sender = Self {
            cluster,
            config,
            is_idempotent,
            buffer,
            topic: topic.into(),
            partition,
            queue,
            identity: None,
            next_sequence: 0,
            next_ordinal: 0,
            gap: false,
            is_known: false,
            acked_at: Instant::now(),
            skew: None,
            held: Vec::new(),
            in_flight: VecDeque::new(),
            resends: VecDeque::new(),
            backoff: BACKOFF,
        };
        tokio::spawn(boxed(sender.run()));
    }

    async fn run(mut self) {
        let queue = self.queue.clone();
        let mut is_closed = false;
        loop {
            while self.resends.front().is_some_and(|next| self.has_room(next.ordinal))
                && let Some(mut sent) = self.resends.pop_front()
            {
                sent.is_alone = self.in_flight.is_empty();
                let transmitted = self.transmit(sent.bytes.clone(), sent.deadline).await;
                sent.outcome = transmitted.unwrap_or_else(|error| {
                    // Given up, but not rejected: an earlier attempt may be in the log.
                    sent.deadline = Instant::now();
                    known(Outcome::Unknown(error.to_string()))
                });
                self.in_flight.push_back(sent);
            }
            if is_closed && self.in_flight.is_empty() {
                return;
            }
            let may_send =
                !is_closed && self.resends.is_empty() && self.has_room(self.next_ordinal);
            tokio::select! {
                biased; // What is done makes room for what waits.
                outcome = front_outcome(&mut self.in_flight) => self.on_outcome(outcome).await,
                batch = queue.take(), if may_send => match batch {
                    Some(batch) => self.dispatch(batch).await,
                    None => is_closed = true,
                },
            }
        }
    }

    /// How many batches may be under way.
    fn window(&self) -> usize {
        if self.is_known { self.config.in_flight_max } else { 1 }
    }

    /// The batch of this ordinal may be sent. Never further from the oldest without outcome than a broker can remember:
    /// that one may be in the log, and must still be known there when it is sent again.
    fn has_room(&self, ordinal: usize) -> bool {
        let oldest = self.in_flight.front().map_or(ordinal, |sent| sent.ordinal);
        ordinal - oldest < self.window()
    }

    async fn dispatch(&mut self, batch: Batch) {
        self.cluster.keep_fresh();
        let deadline = batch.opened_at + self.config.delivery_timeout;
        if let Err(error) = self.ensure_identity(deadline).await {
            return self.fail(batch, error);
        }
        if Instant::now() >= deadline {
            let error = self.out_of_time("timed out before it was sent".to_owned());
            return self.fail(batch, error);
        }
        let bytes = self.encode_next(&batch);
        let (ordinal, is_alone) = (self.next_ordinal, self.in_flight.is_empty());
        self.next_ordinal += 1;
        self.is_known &= !is_alone || self.acked_at.elapsed() < KNOWN_FOR;
        let outcome = self.transmit(bytes.clone(), deadline).await;
        let outcome = outcome.unwrap_or_else(|error| known(Outcome::Rejected(error)));
        let doubt = Doubt::None;
        self.in_flight.push_back(Sent {
            batch,
            bytes,
            deadline,
            ordinal,
            is_alone,
            doubt,
            outcome,
        });
    }

    async fn ensure_identity(&mut self, deadline: Instant) -> Result<(), Error> {
        while self.is_idempotent && self.identity.is_none() {
            let asked = self.cluster.ask_any(Kind::ClientInitProducerId, InitProducerIdRequest);
            let answer: Result<InitProducerIdReply, String> = match timeout_at(deadline, asked)
                .await
            {
                Ok(Ok(Ok(reply))) => Ok(reply),
                Ok(Ok(Err(Refusal {
                    code: code @ ErrorCode::ClusterAuthorizationFailed, ..
                }))) => {
                    let message = "authorization failed: this user may not write to any topic";
                    return Err(Refusal::new(code, message).into());
                }
                Ok(Ok(Err(refusal))) => Err(Error::Refused(refusal).to_string()),
                Ok(Err(error @ Error::Refused(_))) => return Err(error),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err("no answer".to_owned()),
            };
            match answer {
                Ok(reply) => {
                    self.identity = Some((reply.producer_id, reply.producer_epoch));
                    (self.next_sequence, self.is_known, self.skew) = (0, false, None);
                }
                Err(cause) if Instant::now() >= deadline => return Err(self.out_of_time(cause)),
                Err(_) => sleep(jittered(self.backoff.next_pause())).await,
            }
        }
        Ok(())
    }

    /// The bytes of a batch, with the next sequence numbers.
    fn encode_next(&mut self, batch: &Batch) -> Bytes {
        let bytes = self.encode(batch, self.next_sequence);
        self.next_sequence = sequence_after(self.next_sequence, batch.records.len());
        bytes
    }

    fn encode(&self, batch: &Batch, base_sequence: i32) -> Bytes {
        let mut builder = BatchBuilder::new(self.config.compression);
        if let Some((id, epoch)) = self.identity {
            builder.set_producer(id, epoch, base_sequence);
        }
        let mut headers = Vec::new();
        for record in &batch.records {
            headers.clear();
            let parts = record.headers.iter();
            headers.extend(parts.map(|(name, value)| (name.as_str(), value.as_deref())));
            let timestamp_ms = record.timestamp_ms.unwrap_or_default();
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push(timestamp_ms, key, value, &headers);
        }
        builder.build().into()
    }

    /// Puts a batch on its way to the leader. The future is its outcome. Fails if the leader refuses the login.
    async fn transmit(&mut self, bytes: Bytes, deadline: Instant) -> Result<PendingOutcome, Error> {
        let unsent = |cause: String| Ok(known(Outcome::Unknown(cause)));
        let Some(leader) = self.cluster.view().leader(&self.topic, self.partition) else {
            self.cluster.want(&self.topic);
            // Without retries, no earlier attempt can be in the log.
            return match self.is_idempotent {
                true => unsent(Error::NoLeader.to_string()),
                false => Ok(known(Outcome::Rejected(Error::NoLeader))),
            };
        };
        let now = Instant::now();
        let wait = deadline.saturating_duration_since(now).min(BROKER_WAIT_MAX);
        let answer_by = now + wait + ANSWER_GRACE;
        let entry = ProduceEntry {
            topic_id: leader.topic_id,
            partition: self.partition,
            size: u32::try_from(bytes.len()).expect("batches are smaller than the buffer"),
        };
        let request = ProduceRequest {
            acks: self.config.acks.number(),
            timeout_ms: u32::try_from(wait.as_millis()).expect("at most BROKER_WAIT_MAX"),
            entries: vec![entry],
        };
        let sending =
            self.cluster.peers.send(&leader.address, Kind::ClientProduce, &request, bytes);
        let pending = match timeout_at(now + ANSWER_GRACE, sending).await {
            Ok(Ok(pending)) => pending,
            Ok(Err(error)) => return unsent(retriable_cause(&error)?),
            Err(_) => return unsent(at_advertised("connection timed out", &leader.address)),
        };
        let (cluster, topic, partition) =
            (self.cluster.clone(), self.topic.clone(), self.partition);
        Ok(Box::pin(async move {
            let reply = tokio::select! {
                biased;
                reply = pending.reply::<ProduceReply>() => reply,
                () = cluster.moved(&topic, &leader, now) => {
                    return Outcome::Unknown("the partition's leader changed".to_owned());
                }
                () = sleep_until(answer_by) => Err(net::Error::Timeout(wait + ANSWER_GRACE)),
            };
            let result = match reply {
                Ok((mut reply, _)) if reply.results.len() == 1 => reply.results.remove(0),
                Ok(_) => {
                    return Outcome::Unknown("the response does not match the request".to_owned());
                }
                Err(error) => return Outcome::Unknown(cause(&error)),
            };
            match result {
                Ok(produced) => Outcome::Acked(produced),
                Err(error) => {
                    cluster.learn_leader(&topic, partition, &error);
                    outcome_of(error)
                }
            }
        }))
    }

    /// The oldest batch under way has its outcome.
    async fn on_outcome(&mut self, outcome: Outcome) {
        let Some(sent) = self.in_flight.pop_front() else { return };
        if matches!(outcome, Outcome::Acked(_)) {
            self.backoff.reset();
            self.settle(vec![(sent, outcome)]);
            self.release_held();
            return;
        }
        // Nothing overtakes: the others end first, then all that must is sent again, in order.
        let mut ended = vec![(sent, outcome)];
        while let Some(mut sent) = self.in_flight.pop_front() {
            let outcome = sent.ended().await;
            ended.push((sent, outcome));
        }
        let (resends, renumber) = self.settle(ended);
        for sent in resends.into_iter().rev() {
            self.resends.push_front(sent);
        }
        self.release_held();
        let Some(first) = self.resends.front() else { return };
        let deadline = first.deadline;
        sleep(jittered(self.backoff.next_pause())).await;
        // Without an answer the old view is as good as any.
        let _ = timeout_at(deadline, self.cluster.refresh(&self.cluster.view())).await;
        if renumber {
            self.renumber(deadline).await;
        }
    }

    /// Has the held batches sent again, once later ones have shown whether they are in the log.
    fn release_held(&mut self) {
        let is_open = |sent: &Sent| sent.doubt == Doubt::Open;
        if self.held.iter().any(is_open) && self.in_flight.iter().chain(&self.resends).any(is_open)
        {
            return;
        }
        while let Some(mut sent) = self.held.pop() {
            if is_open(&sent) {
                // The broker's last batch is none of those in doubt, so it is one before them.
                sent.doubt = Doubt::None;
            }
            self.resends.push_front(sent);
        }
    }

    /// Updates the doubts about `earlier` and the held batches with the verdict on a later one.
    fn learn_from(&mut self, later: &Sent, verdict: &Verdict, earlier: &mut [Sent]) {
        let (checks_sequences, is_first) =
            (!self.held.is_empty(), self.held.is_empty() && earlier.is_empty());
        let open = self.held.iter_mut().chain(earlier).filter(|it| it.doubt == Doubt::Open);
        match verdict {
            Verdict::Acked(produced) => {
                let skew = Skew::of(produced, later.base_sequence());
                let ack = LaterAck { skew_before: self.skew, skew, checks_sequences };
                open.for_each(|sent| sent.doubt = sent.doubt.after(ack, sent.base_sequence()));
                if is_first {
                    self.skew = skew.or(self.skew);
                }
            }
            // It may be the only batch that the broker would have recognised.
            Verdict::Expired(_) if later.doubt != Doubt::None => {
                open.for_each(|sent| sent.doubt = Doubt::Lasting);
            }
            _ => {}
        }
    }

    /// Tells those who wait, and returns what is to be sent again.
    fn settle(&mut self, ended: Vec<(Sent, Outcome)>) -> (Vec<Sent>, bool) {
        let now = Instant::now();
        // Without sequence numbers, a resend might duplicate.
        let expired = |sent: &Sent| sent.deadline <= now || !self.is_idempotent;
        let (sents, outcomes): (Vec<Sent>, Vec<(Outcome, bool)>) = ended
            .into_iter()
            .map(|(mut sent, outcome)| {
                let outcome = sent.interpret(outcome, !self.held.is_empty());
                let expired = expired(&sent);
                (sent, (outcome, expired))
            })
            .unzip();
        let settled = settle(outcomes, &mut self.gap);
        let (mut resends, mut added) = (Vec::new(), 0);
        for (mut sent, verdict) in sents.into_iter().zip(settled.verdicts) {
            sent.ordinal += added;
            self.learn_from(&sent, &verdict, &mut resends);
            match verdict {
                Verdict::Resend => resends.push(sent),
                Verdict::Hold => self.held.push(sent),
                Verdict::Split => {
                    added += 1;
                    resends.extend(self.halves(sent));
                }
                Verdict::Failed(error) => self.fail(sent.batch, error),
                Verdict::Expired(cause) => self.fail(sent.batch, self.out_of_time(cause)),
                Verdict::Acked(produced) => {
                    (self.is_known, self.acked_at) = (self.is_idempotent, now);
                    let partition = self.partition;
                    let stamped = produced.log_append_time_ms;
                    let stamps: Vec<i64> =
                        sent.batch.records.iter().map(|r| r.timestamp_ms.unwrap_or(-1)).collect();
                    self.complete(sent.batch, |index| {
                        let timestamp_ms = if stamped >= 0 { stamped } else { stamps[index] };
                        let offset = match produced.base_offset {
                            -1 => -1,
                            base => base + i64::try_from(index).expect("records of one batch"),
                        };
                        Ok(Delivered { partition, offset, timestamp_ms })
                    });
                }
            }
        }
        self.resends.iter_mut().for_each(|sent| sent.ordinal += added);
        self.next_ordinal += added;
        (resends, settled.renumber)
    }

    /// Of a batch that was refused as too large. They share its sequence numbers, of which the broker has seen none.
    fn halves(&self, sent: Sent) -> [Sent; 2] {
        let sequence = sent.base_sequence();
        self.queue.shrink(sent.batch.bytes / 2);
        let [first, second] = sent.batch.halves();
        let second_sequence = sequence_after(sequence, first.records.len());
        let half = |batch, sequence, ordinal| {
            let (bytes, outcome) =
                (self.encode(&batch, sequence), Box::pin(std::future::pending()));
            let (deadline, doubt) = (sent.deadline, Doubt::None);
            Sent { batch, bytes, deadline, ordinal, is_alone: false, doubt, outcome }
        };
        [half(first, sequence, sent.ordinal), half(second, second_sequence, sent.ordinal + 1)]
    }

    /// Gives all that is to be sent again new numbers under a new producer id.
    async fn renumber(&mut self, deadline: Instant) {
        self.identity = None;
        let identified = self.ensure_identity(deadline).await;
        for mut sent in std::mem::take(&mut self.resends) {
            match &identified {
                Ok(()) => {
                    (sent.bytes, sent.doubt) = (self.encode_next(&sent.batch), Doubt::None);
                    self.resends.push_back(sent);
                }
                Err(error) => self.fail(sent.batch, error.clone()),
            }
        }
    }

    fn out_of_time(&self, cause: String) -> Error {
        Error::Deadline { what: "the write", within: self.config.delivery_timeout, cause }
    }

    fn fail(&self, batch: Batch, error: Error) {
        self.complete(batch, |_| Err(error.clone()));
    }

    fn complete(&self, batch: Batch, outcome_of: impl Fn(usize) -> Result<Delivered, Error>) {
        self.buffer.add_permits(batch.bytes);
        self.queue.complete(batch, outcome_of);
    }
}

/// Never ends when nothing is under way.
async fn front_outcome(in_flight: &mut VecDeque<Sent>) -> Outcome {
    match in_flight.front_mut() {
        Some(sent) => sent.ended().await,
        None => std::future::pending().await,
    }
}

fn outcome_of(error: PartitionError) -> Outcome {
    match error.code {
        ErrorCode::DuplicateSequenceNumber => Outcome::Acked(Produced {
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
        }),
        ErrorCode::OutOfOrderSequenceNumber
        | ErrorCode::UnknownProducerId
        | ErrorCode::InvalidProducerEpoch => Outcome::OutOfOrder(error.into()),
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
            Outcome::TooLarge(error.into())
        }
        code if is_retriable(code) => Outcome::Unknown(Error::from(error).to_string()),
        _ => Outcome::Rejected(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brokers say so of a batch that came before those whose offsets they remember. Kafka's clients take it as this, too.
    #[test]
    fn a_duplicate_without_an_offset_is_written() {
        let code = ErrorCode::DuplicateSequenceNumber;
        let (message, record_errors) = (String::new(), Vec::new());
        let outcome = outcome_of(PartitionError { code, message, leader: None, record_errors });
        assert!(matches!(outcome, Outcome::Acked(produced) if produced.base_offset == -1));
    }
}
