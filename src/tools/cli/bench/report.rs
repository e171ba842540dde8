//! The result of a `kontiki bench` run as JSON and as text, with its warnings and exit code.

use std::collections::VecDeque;

use serde::{Serialize, Serializer};

use super::meter::{Figures, Latency};
use super::plan::{Consumers, Limit, Mode, Plan, Producers};
use crate::cli::error::Failure;
use crate::cli::output::{count, escape, table};
use crate::client::Error;

/// The fraction of the target rate that counts as reaching it. The margin allows for the latency of the last
/// records.
const RATE_SHARE_MIN: f64 = 0.95;

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) mode: Mode,
    pub(super) topic: TopicLayout,
    pub(super) settings: Settings,
    pub(super) interrupted: bool,
    pub(super) produce: Option<Figures>,
    /// The consumers' figures. In an end-to-end run, their latency is from a record's scheduled send time to
    /// its receipt.
    pub(super) consume: Option<Figures>,
    pub(super) transactions: Option<Commits>,
    pub(super) rate: Option<RateCheck>,
    pub(super) delivery: Option<Delivery>,
    pub(super) errors: u64,
    #[serde(serialize_with = "message")]
    pub(super) first_error: Option<Error>,
    pub(super) intervals: VecDeque<Interval>,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicLayout {
    pub(super) name: String,
    pub(super) partitions: usize,
    pub(super) replication_factor: usize,
    pub(super) temporary: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Settings {
    warmup_seconds: u64,
    duration_seconds: Option<u64>,
    records: Option<u64>,
    producers: Option<Producers>,
    consumers: Option<Consumers>,
}

#[derive(Debug, Serialize)]
pub(super) struct RateCheck {
    /// The target rate, in records per second.
    target: u64,
    /// Whether the producers reached the target rate. `None` if the run ended within its warm-up.
    reached: Option<bool>,
    /// Records that were due but never sent. They have no latency.
    unsent: u64,
}

/// The transactions that were committed after the warm-up.
#[derive(Debug, Serialize)]
pub(super) struct Commits {
    committed: u64,
    per_second: f64,
    latency_ms: Option<Latency>,
}

/// Record counts of the whole run, warm-up included.
#[derive(Debug, Serialize)]
pub(super) struct Delivery {
    pub(super) sent: u64,
    pub(super) acknowledged: u64,
    pub(super) received: Option<u64>,
    /// The number of records that were acknowledged but not received. `None` unless the consumers read to
    /// the end without errors.
    pub(super) missing: Option<u64>,
    pub(super) duplicated: Option<u64>,
    pub(super) foreign: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(super) struct Interval {
    pub(super) end_seconds: f64,
    pub(super) warmup: bool,
    pub(super) produce: Option<Figures>,
    pub(super) consume: Option<Figures>,
}

fn message<S: Serializer>(error: &Option<Error>, serializer: S) -> Result<S::Ok, S::Error> {
    error.as_ref().map(ToString::to_string).serialize(serializer)
}

impl Settings {
    pub(super) fn of(plan: &Plan) -> Self {
        let (duration_seconds, records) = match plan.limit {
            Some(Limit::Duration(duration)) => (Some(duration.as_secs()), None),
            Some(Limit::Records(records)) => (None, Some(records)),
            None => (None, None),
        };
        let (producers, consumers) = (plan.producers.clone(), plan.consumers);
        let warmup_seconds = plan.warmup.as_secs();
        Self { warmup_seconds, duration_seconds, records, producers, consumers }
    }
}

impl Commits {
    pub(super) fn of(figures: &Figures) -> Self {
        Self {
            committed: figures.records,
            per_second: figures.records_per_second,
            latency_ms: figures.latency_ms,
        }
    }
}

impl RateCheck {
    pub(super) fn new(target: u64, produced: &Figures, unsent: u64) -> Self {
        let reached = unsent == 0 && produced.records_per_second >= RATE_SHARE_MIN * target as f64;
        Self { target, reached: (produced.seconds > 0.0 || unsent > 0).then_some(reached), unsent }
    }
}

/// Pairs the produce and consume figures that are present with their labels in the text report.
fn labelled<'a>(
    produce: Option<&'a Figures>,
    consume: Option<&'a Figures>,
) -> impl Iterator<Item = (&'static str, &'a Figures)> {
    let reading = if produce.is_some() { "end-to-end" } else { "consume" };
    [("produce", produce), (reading, consume)]
        .into_iter()
        .filter_map(|(name, it)| Some((name, it?)))
}

impl Interval {
    /// Formats the interval as one line of progress output.
    pub(super) fn text(&self) -> String {
        let part = |(label, it): (&str, &Figures)| {
            let latency =
                it.latency_ms.map(|it| format!(", p50 {:.2} ms, p99 {:.2} ms", it.p50, it.p99));
            let (records, mb) = (it.records_per_second, it.mb_per_second);
            format!("{label} {records:.0} records/s, {mb:.2} MB/s{}", latency.unwrap_or_default())
        };
        let parts: Vec<_> =
            labelled(self.produce.as_ref(), self.consume.as_ref()).map(part).collect();
        let warmup = if self.warmup { " (warm-up)" } else { "" };
        format!("{:4.0} s  {}{warmup}", self.end_seconds, parts.join(" | "))
    }
}

impl Report {
    fn summaries(&self) -> impl Iterator<Item = (&'static str, &Figures)> {
        labelled(self.produce.as_ref(), self.consume.as_ref())
    }

    pub(super) fn text(&self) -> String {
        let throughput = self.summaries().map(|(label, it)| {
            [
                label.to_owned(),
                it.records.to_string(),
                format!("{:.2}", it.seconds),
                format!("{:.0}", it.records_per_second),
                format!("{:.2}", it.mb_per_second),
            ]
        });
        let mut sections = vec![
            self.facts().join("\n"),
            table(["throughput", "records", "seconds", "records/s", "MB/s"], throughput),
        ];
        let latency = |(label, latency_ms): (&str, Option<Latency>)| {
            let it = latency_ms?;
            let [mean, p50, p90, p99, p99_9, max] =
                [it.mean, it.p50, it.p90, it.p99, it.p99_9, it.max].map(|ms| format!("{ms:.2}"));
            Some([label.to_owned(), mean, p50, p90, p99, p99_9, max])
        };
        let records = self.summaries().map(|(label, it)| (label, it.latency_ms));
        let commits = self.transactions.as_ref().map(|it| ("transaction", it.latency_ms));
        let latencies: Vec<_> = records.chain(commits).filter_map(latency).collect();
        if !latencies.is_empty() {
            let heading = ["latency (ms)", "mean", "p50", "p90", "p99", "p99.9", "max"];
            sections.push(table(heading, latencies));
        }
        sections.join("\n\n")
    }

    fn facts(&self) -> Vec<String> {
        let TopicLayout { name, partitions, replication_factor, .. } = &self.topic;
        let (name, partitions) = (escape(name), count(*partitions, "partition"));
        let mut lines = vec![format!(
            "topic      {name}, {partitions}, replication factor {replication_factor}"
        )];
        if let Some(it) = &self.settings.producers {
            let batching = match it.transaction_records {
                Some(records) => format!("transactions of {}", count(records as usize, "record")),
                None if it.sync => "one record in flight".to_owned(),
                None => format!("linger {} ms, batch size {}", it.linger_ms, it.batch_size),
            };
            lines.push(format!(
                "producers  {}, {}-byte records, acks {}, compression {}, {batching}",
                it.count, it.record_size, it.acks, it.compression
            ));
        }
        if let Some(it) = &self.settings.consumers {
            let fanout =
                if it.fanout > 1 { format!(", fanout {}", it.fanout) } else { String::new() };
            lines.push(format!("consumers  {}, fetch size {}{fanout}", it.count, it.fetch_size));
        }
        if let Some(it) = &self.transactions {
            lines.push(format!("commits    {}, {:.1} transactions/s", it.committed, it.per_second));
        }
        if let Some(RateCheck { target, reached, .. }) = &self.rate {
            let verdict = reached.map_or("", |it| if it { ", reached" } else { ", NOT reached" });
            lines.push(format!("rate       {target} records/s{verdict}"));
        }
        if let Some(it) = &self.delivery {
            let is_acknowledged = self.settings.producers.as_ref().is_some_and(|it| it.acks != "0");
            let counts = [
                (Some(it.sent), "sent"),
                (is_acknowledged.then_some(it.acknowledged), "acknowledged"),
                (it.received, "received"),
                (it.missing, "missing"),
                (it.duplicated, "duplicated"),
                (it.foreign.filter(|foreign| *foreign > 0), "from other producers"),
            ];
            let counts: Vec<_> =
                counts.into_iter().filter_map(|(n, what)| Some(format!("{} {what}", n?))).collect();
            lines.push(format!("records    {}", counts.join(", ")));
        }
        lines.push(format!("errors     {}", self.errors));
        lines
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.interrupted {
            warnings.push("interrupted; the result covers the run so far".to_owned());
        }
        if self.errors == 0 && self.summaries().all(|(_, it)| it.records == 0) {
            let after = if self.settings.warmup_seconds > 0 { " after the warm-up" } else { "" };
            warnings.push(format!("no records were measured{after}"));
        }
        if let (Some(RateCheck { target, reached: Some(false), unsent }), Some(produce), 0) =
            (&self.rate, &self.produce, self.errors)
        {
            let achieved = produce.records_per_second;
            warnings.push(format!(
                "rate not reached: {achieved:.0} of {target} records/s, {unsent} due records not sent; latencies include the backlog"
            ));
        }
        if let Some((missing, duplicated)) = self.anomalies() {
            warnings.push(format!("{missing} missing and {duplicated} duplicated records"));
        }
        warnings
    }

    /// The counts of missing and of duplicated records. `None` if there are neither.
    fn anomalies(&self) -> Option<(u64, u64)> {
        let delivery = self.delivery.as_ref()?;
        let counts = (delivery.missing.unwrap_or(0), delivery.duplicated.unwrap_or(0));
        (counts != (0, 0)).then_some(counts)
    }

    pub(super) fn verdict(&self) -> Result<(), Failure> {
        match (&self.first_error, self.anomalies()) {
            (Some(error), _) => Err(error.clone().into()),
            (None, Some(_)) => Err(Failure::unhealthy()),
            (None, None) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cli::bench::meter::Meter;

    /// Builds the report of a one-second end-to-end run with a target rate of 100 records per second.
    fn report(records: u64, unsent: u64, missing: u64, duplicated: u64) -> Report {
        let mut meter = Meter::new(Duration::ZERO);
        (0..records).for_each(|_| meter.add(Duration::from_secs(1), 10, Some(Duration::ZERO)));
        let name = "t\x1b".to_owned();
        Report {
            mode: Mode::E2e,
            topic: TopicLayout { name, partitions: 1, replication_factor: 3, temporary: false },
            settings: Settings {
                warmup_seconds: 0,
                duration_seconds: Some(1),
                records: None,
                producers: None,
                consumers: None,
            },
            interrupted: false,
            produce: Some(meter.summary()),
            consume: Some(meter.summary()),
            transactions: None,
            rate: Some(RateCheck::new(100, &meter.summary(), unsent)),
            delivery: Some(Delivery {
                sent: records,
                acknowledged: records,
                received: Some(records - missing),
                missing: Some(missing),
                duplicated: Some(duplicated),
                foreign: Some(0),
            }),
            errors: 0,
            first_error: None,
            intervals: VecDeque::new(),
        }
    }

    #[test]
    fn transactions_have_their_own_rate_and_latency() {
        let mut report = report(100, 0, 0, 0);
        assert!(!report.text().contains("transaction"));
        report.transactions = report.produce.as_ref().map(Commits::of);
        assert!(report.text().contains("100, 100.0 transactions/s"));
        assert_eq!(report.text().matches("transaction").count(), 2);
    }

    #[test]
    fn a_missed_rate_is_a_warning_and_no_failure() {
        assert!(report(100, 0, 0, 0).warnings().is_empty());
        for report in [report(90, 0, 0, 0), report(99, 1, 0, 0)] {
            assert!(report.warnings()[0].starts_with("rate not reached"));
            assert!(report.text().contains("NOT reached") && report.verdict().is_ok());
        }
    }

    #[test]
    fn missing_or_duplicated_records_fail_the_run() {
        for report in [report(100, 0, 1, 0), report(100, 0, 0, 1)] {
            assert!(report.warnings()[0].contains("missing and"));
            assert!(report.verdict().is_err());
        }
    }

    #[test]
    fn the_topic_name_is_escaped() {
        assert!(report(100, 0, 0, 0).text().contains(r"t\u{1b}, 1 partition"));
    }
}
