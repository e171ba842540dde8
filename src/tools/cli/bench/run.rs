//! Runs a `kontiki bench` benchmark: connects, starts producers and consumers, prints progress and collects the report.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until};

use super::consumers::{Reader, Receipts};
use super::payload::Payload;
use super::plan::{Mode, Plan, Topic};
use super::producers::{self, Source};
use super::report::{Commits, Delivery, Interval, RateCheck, Report, Settings, TopicLayout};
use super::schedule::due;
use super::tally::Tally;
use super::transactions::Transactions;
use crate::cli::error::Failure;
use crate::cli::output::{count, say};
use crate::client::{Client, ClientConfig, Error, OffsetQuery, Security, StartAt};
use crate::node::StopSignals;
use crate::types::gather::Gather;
use crate::types::tasks::boxed;
use crate::types::{Offset, random};

const INTERVAL: Duration = Duration::from_secs(1);
/// The number of one-second intervals that the report keeps: the last two hours.
const INTERVALS_MAX: usize = 7200;
/// How long the run waits for records in flight after a stop signal.
const INTERRUPT_GRACE: Duration = Duration::from_secs(2);
const DRAIN_POLL: Duration = Duration::from_millis(10);

/// The cluster under test.
#[derive(Debug)]
pub(super) struct Target {
    /// The client for metadata, offset look-ups, and creating and deleting the temporary topic.
    pub(super) client: Client,
    pub(super) config: ClientConfig,
    pub(super) security: Security,
}

impl Target {
    /// A new client that is connected to every leader of the topic, so that handshakes are not measured.
    async fn connect(&self, topic: &str) -> Result<Client, Error> {
        let client = Client::connect_secured(self.config.clone(), &self.security).await?;
        client.offsets(topic, OffsetQuery::Latest).await?;
        Ok(client)
    }
}

/// The topic, producers and consumers of a benchmark, which are set up before the measurement starts.
struct Prepared {
    layout: TopicLayout,
    sources: Vec<Source>,
    readers: Vec<Reader>,
    /// The offset at which the consumers start, by partition.
    positions: BTreeMap<i32, Offset>,
}

async fn prepare(target: &Target, plan: &Plan) -> Result<Prepared, Failure> {
    let (name, admin) = (plan.topic.name(), target.client.admin());
    let temporary = matches!(plan.topic, Topic::Temporary(_));
    let topic = match temporary {
        true => admin.describe_changed(name, 1).await?,
        false => admin.describe_topic(name).await?,
    };
    let layout = TopicLayout {
        name: name.to_owned(),
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.first().map_or(0, |it| it.replicas.len()),
        temporary,
    };
    let (mut sources, mut readers, mut positions) = (Vec::new(), Vec::new(), BTreeMap::new());
    if let Some(settings) = &plan.consumers {
        let consumers = usize::from(settings.count);
        if consumers > layout.partitions {
            let partitions = count(layout.partitions, "partition");
            let problem = format!("--consumers {consumers} exceeds the topic's {partitions}");
            return Err(Failure::usage(problem));
        }
        let all: Vec<i32> = topic.partitions.iter().map(|it| it.partition).collect();
        let mut places = admin.find_places(name, &all, settings.from).await?;
        places.retain(|_, place| plan.limit.is_some() || place.at < place.end);
        for index in 0..consumers * usize::from(settings.fanout) {
            let mut consumer = target.connect(name).await?.consumer(settings.config());
            let mut ends = BTreeMap::new();
            for (partition, place) in places.iter().skip(index % consumers).step_by(consumers) {
                consumer.assign(name, *partition, StartAt::Offset(place.at)).await?;
                positions.insert(*partition, place.at);
                ends.insert(*partition, place.end);
            }
            readers.push(Reader { consumer, set: index / consumers, ends });
        }
    }
    if let Some(settings) = &plan.producers {
        for _ in 0..settings.count {
            let client = target.connect(name).await?;
            let transactions = match settings.transaction_records {
                Some(records) => {
                    let compression = settings.config(plan.timeout).compression;
                    let started = Transactions::start(
                        &client,
                        (name, layout.partitions),
                        records,
                        compression,
                    );
                    Some(Box::new(Box::pin(started).await?))
                }
                None => None,
            };
            let payload = Payload::new(settings, random::seed());
            sources.push(Source { client, payload, transactions });
        }
    }
    Ok(Prepared { layout, sources, readers, positions })
}

/// Runs the benchmark and returns its report. Fails only during set-up; errors after the measurement starts are in
/// the report.
pub(super) async fn run(
    target: &Target,
    plan: &Plan,
    signals: &mut StopSignals,
) -> Result<Report, Failure> {
    let Prepared { layout, sources, readers, positions } = tokio::select! {
        prepared = Box::pin(prepare(target, plan)) => prepared?,
        _ = signals.recv() => return Err(Failure::refused("interrupted before the run started")),
    };
    let run = random::seed();
    let fanout = plan.fanout();
    let receipts =
        Arc::new(Mutex::new(Receipts::new(run, sources.len(), fanout.into(), positions)));
    let tally = Arc::new(Tally::start(plan.warmup));
    let is_e2e = plan.mode == Mode::E2e;
    let mut consumers = JoinSet::new();
    for reader in readers {
        match is_e2e {
            true => consumers.spawn(boxed(reader.verify(tally.clone(), receipts.clone()))),
            false => consumers.spawn(boxed(reader.count(
                tally.clone(),
                plan.limit,
                plan.warmup,
                plan.timeout,
            ))),
        };
    }
    let producers = producers::start(plan, sources, &tally, is_e2e.then_some(run));
    // Returns whether the consumers of an end-to-end run have read all they can.
    let work = async {
        producers.join_all().await;
        if !is_e2e {
            consumers.join_all().await;
            return false;
        }
        let drained = drain(target, plan, &tally, &receipts).await;
        consumers.shutdown().await;
        drained.map_err(|error| tally.fail(1, error)).is_ok() && !tally.has_failed()
    };
    let mut timeline = Timeline::default();
    let (is_drained, interrupted) = watch(work, plan, &tally, &mut timeline, signals).await;
    timeline.close_interval(plan, &tally);

    let (sent, unsent) = (tally.sent.load(Ordering::Relaxed), tally.unsent.load(Ordering::Relaxed));
    let rate = plan.producers.as_ref().and_then(|it| it.rate);
    // The last record's time slot belongs to the run; without it a short run would exceed its rate.
    let scheduled_end = rate.map_or(Duration::ZERO, |rate| due(sent, rate));
    let [(acknowledged, produce), (received, consume), (_, commits)] =
        [&tally.produced, &tally.consumed, &tally.committed].map(|meter| {
            let mut meter = meter.lock();
            meter.extend_to(scheduled_end);
            (meter.all_records(), meter.summary())
        });
    let (errors, receipts) = (tally.errors.lock().clone(), receipts.lock());
    let delivery = Delivery {
        sent,
        acknowledged,
        received: is_e2e.then_some(received),
        missing: is_drained.then(|| (acknowledged * u64::from(fanout)).saturating_sub(received)),
        duplicated: is_e2e.then_some(receipts.duplicated),
        foreign: is_e2e.then_some(receipts.foreign),
    };
    let is_transactional =
        plan.producers.as_ref().is_some_and(|it| it.transaction_records.is_some());
    Ok(Report {
        mode: plan.mode,
        topic: layout,
        settings: Settings::of(plan),
        interrupted,
        rate: rate.map(|rate| RateCheck::new(rate, &produce, unsent)),
        produce: plan.producers.is_some().then_some(produce),
        consume: plan.consumers.is_some().then_some(consume),
        transactions: is_transactional.then(|| Commits::of(&commits)),
        delivery: plan.producers.is_some().then_some(delivery),
        errors: errors.count,
        first_error: errors.first,
        intervals: timeline.intervals,
    })
}

/// Waits until the consumers have every acknowledged record and have reached the end offsets, or make no progress
/// within the timeout.
async fn drain(
    target: &Target,
    plan: &Plan,
    tally: &Tally,
    receipts: &Mutex<Receipts>,
) -> Result<(), Error> {
    if tally.has_failed() {
        return Ok(());
    }
    let ends = target.client.offsets(plan.topic.name(), OffsetQuery::Latest).await?;
    let ends = ends.into_iter().map(|(partition, end)| (partition, end.offset)).gather();
    let expected = tally.produced.lock().all_records() * u64::from(plan.fanout());
    let (mut least, mut progress_at) = (u64::MAX, tally.now());
    loop {
        let lag = receipts.lock().lag(&ends);
        let left = lag + expected.saturating_sub(tally.consumed.lock().all_records());
        if left == 0 || tally.has_failed() {
            return Ok(());
        }
        if left < least {
            (least, progress_at) = (left, tally.now());
        } else if tally.now() - progress_at > plan.timeout {
            // Unread records are not known to be missing.
            let cause = format!("the consumers are {lag} records behind");
            let stalled = Error::Deadline { what: "reading", within: plan.timeout, cause };
            return if lag == 0 { Ok(()) } else { Err(stalled) };
        }
        sleep(DRAIN_POLL).await;
    }
}

/// Prints the benchmark's progress until `work` ends. Returns the result of `work` (false if it was abandoned after a
/// stop signal), and whether a stop signal arrived.
async fn watch(
    work: impl Future<Output = bool>,
    plan: &Plan,
    tally: &Tally,
    timeline: &mut Timeline,
    signals: &mut StopSignals,
) -> (bool, bool) {
    let mut work = pin!(work);
    let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut abandon_at = None;
    loop {
        tokio::select! {
            result = &mut work => return (result, abandon_at.is_some()),
            _ = ticks.tick() => say(timeline.close_interval(plan, tally).text()),
            _ = signals.recv() => {
                tally.stop();
                if abandon_at.replace(Instant::now() + INTERRUPT_GRACE).is_some() {
                    return (false, true);
                }
            }
            () = sleep_until(abandon_at.unwrap_or_else(Instant::now)), if abandon_at.is_some() => {
                return (false, true);
            }
        }
    }
}

#[derive(Default)]
struct Timeline {
    intervals: VecDeque<Interval>,
    /// The start of the current interval, measured from the start of the run.
    start: Duration,
}

impl Timeline {
    fn close_interval(&mut self, plan: &Plan, tally: &Tally) -> &Interval {
        let now = tally.now();
        let start = std::mem::replace(&mut self.start, now);
        if self.intervals.len() == INTERVALS_MAX {
            self.intervals.pop_front();
        }
        let length = now - start;
        self.intervals.push_back(Interval {
            end_seconds: now.as_secs_f64(),
            warmup: start < plan.warmup,
            produce: plan.producers.is_some().then(|| tally.produced.lock().take_interval(length)),
            consume: plan.consumers.is_some().then(|| tally.consumed.lock().take_interval(length)),
        });
        self.intervals.back().expect("pushed above")
    }
}
