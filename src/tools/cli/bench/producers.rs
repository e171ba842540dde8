//! Sends records on schedule and records their acknowledgements.
//!
//! Each producer generates its load on a thread of its own. The runtime's timers round up to a millisecond, which
//! would be added to every latency.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::payload::{Payload, Stamp};
use super::plan::Plan;
use super::schedule::{Schedule, Step};
use super::tally::Tally;
use super::transactions::Transactions;
use crate::client::{Client, Error, Observer, Producer, Record};
use crate::types::tasks::boxed_local;

/// The shortest sleep of a producer, which limits its wake-ups at high rates. A record may be sent up to this long
/// after it is due.
const SLEEP_MIN: Duration = Duration::from_micros(200);
/// How often a waiting producer checks the stop flag.
const SLEEP_MAX: Duration = Duration::from_millis(50);

/// The resources of one benchmark producer: a connected client, its payload generator and, optionally, its
/// transactions.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) client: Client,
    pub(super) payload: Payload,
    pub(super) transactions: Option<Box<Transactions>>,
}

/// Records the acknowledgements of pipelined producers in the tally. Each record's tag is its scheduled send time in
/// nanoseconds.
#[derive(Debug)]
struct Acknowledgements {
    tally: Arc<Tally>,
    record_size: u64,
}

impl Observer for Acknowledgements {
    fn on_outcome(&self, tags: &[u64], error: Option<Error>) {
        if let Some(error) = error {
            return self.tally.fail(tags.len() as u64, error);
        }
        let now = self.tally.now();
        let mut meter = self.tally.produced.lock();
        for due_ns in tags {
            meter.add(now, self.record_size, Some(Duration::from_nanos(*due_ns)));
        }
    }
}

/// Starts the plan's producers. Each ends once all its records are acknowledged or have failed. If `run` is set, each
/// value starts with a [`Stamp`] of that run.
pub(super) fn start(
    plan: &Plan,
    sources: Vec<Source>,
    tally: &Arc<Tally>,
    run: Option<u64>,
) -> JoinSet<()> {
    let mut threads = JoinSet::new();
    let (Some(settings), Some(limit)) = (&plan.producers, plan.limit) else { return threads };
    let record_size = settings.record_size.into();
    let observer = Arc::new(Acknowledgements { tally: tally.clone(), record_size });
    for (index, Source { client, payload, transactions }) in (0..settings.count).zip(sources) {
        let producer = || client.producer(settings.config(plan.timeout));
        let writer = match transactions {
            Some(transactions) => Writer::Transactional(transactions),
            None if settings.sync => Writer::Serial(producer()),
            None => Writer::Pipelined(producer().observed_by(observer.clone())),
        };
        let generator = Generator {
            writer,
            topic: plan.topic.name().to_owned(),
            schedule: Schedule::new(settings.rate, plan.warmup, limit, (index, settings.count)),
            payload,
            stamp: run.map(|run| Stamp { run, producer: index, sequence: 0, due_ns: 0 }),
            tally: tally.clone(),
        };
        threads.spawn_blocking(move || Handle::current().block_on(boxed_local(generator.run())));
    }
    threads
}

enum Writer {
    Pipelined(Producer),
    /// A producer that waits for each record's acknowledgement before it sends the next.
    Serial(Producer),
    Transactional(Box<Transactions>),
}

struct Generator {
    writer: Writer,
    topic: String,
    schedule: Schedule,
    payload: Payload,
    /// The header for the next record's value, with its sequence number and due time. `None` unless the benchmark
    /// measures end-to-end latency.
    stamp: Option<Stamp>,
    tally: Arc<Tally>,
}

impl Generator {
    /// Sends records on schedule until the run ends, then flushes. It sleeps by blocking, so it needs a thread of its
    /// own.
    async fn run(mut self) {
        while !self.tally.is_stopped() {
            match self.schedule.step(self.tally.now()) {
                Step::Send { due } => self.send(due).await,
                Step::Wait(time) => std::thread::sleep(time.clamp(SLEEP_MIN, SLEEP_MAX)),
                Step::Done { unsent } => {
                    self.tally.unsent.fetch_add(unsent, Ordering::Relaxed);
                    break;
                }
            }
        }
        match &mut self.writer {
            Writer::Pipelined(producer) | Writer::Serial(producer) => producer.flush().await,
            Writer::Transactional(transactions) => transactions.commit(&self.tally).await,
        }
    }

    async fn send(&mut self, due: Duration) {
        let due_ns = u64::try_from(due.as_nanos()).unwrap_or(u64::MAX);
        let mut value = self.payload.value();
        if let Some(next) = &mut self.stamp {
            value = Stamp { due_ns, ..*next }.apply(&value);
            next.sequence += 1;
        }
        let size = value.len() as u64;
        let record = Record { key: self.payload.key(), ..Record::to(&self.topic).value(value) };
        self.tally.sent.fetch_add(1, Ordering::Relaxed);
        let tally = &self.tally;
        let sent = match &mut self.writer {
            Writer::Pipelined(producer) => producer.send_tagged(record, due_ns).await,
            Writer::Serial(producer) => match producer.send(record).await {
                Ok(delivery) => delivery.await.map(|_| {
                    let now = tally.now();
                    tally.produced.lock().add(now, size, Some(due));
                }),
                Err(error) => Err(error),
            },
            Writer::Transactional(transactions) => {
                return transactions.add(record, due, tally).await;
            }
        };
        if let Err(error) = sent {
            self.tally.fail(1, error);
        }
    }
}
