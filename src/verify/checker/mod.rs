//! What a log promised its clients, held against what they saw.
//!
//! A history is what clients of a log did and were told, a line each ([`Event`]); `kontiki chaos` writes one, and any
//! other program can. [`check`] judges it by the definitions of Jepsen's Kafka test (reliability.md 1.2): lost,
//! duplicated, reordered, phantom, torn and diverging records, and times in which nothing was acknowledged; and some of
//! our own: a log as a linearizable register, a compacted map, changes of topics, transactions, and share groups. It knows nothing of the log that
//! was tested, nor how.
//!
//! Invariant: pure. The verdict depends on the history alone.

mod admin;
mod availability;
mod finding;
mod history;
mod key;
#[cfg(test)]
mod key_test;
mod map;
mod report;
mod share;
#[cfg(test)]
mod share_test;
mod transactions;

use std::collections::BTreeMap;
use std::io::BufRead;

pub use availability::{Availability, Disturbance, Second, Window};
pub use finding::{Finding, FindingKind, Judgement};
pub use history::{
    AdminOp, Balance, Begin, Event, Fault, HistoryError, KeyEnd, Leader, Outcome, Poll, Put, Read,
    Send, TopicState, VERSION, read,
};
pub use report::{Anomaly, AnomalyKind, Counts, Report, Verdict};
pub use share::{ShareCall, ShareEvent};

use admin::AdminHistory;
use availability::AvailabilityBuilder;
use history::Line;
use key::KeyHistory;
use map::MapHistory;
use report::Findings;
use share::ShareHistory;

use crate::types::gather::Gather;

/// The key of an [`Event::Replicas`] whose problems concern a whole node.
pub const CLUSTER_KEY: u32 = u32::MAX;

/// Judges a whole history. Needs memory for each record, about a hundred bytes.
pub fn check(lines: impl BufRead) -> Result<Report, HistoryError> {
    judge(lines).map(|judgement| judgement.report)
}

/// As [`check`], with the findings of the run.
pub fn judge(lines: impl BufRead) -> Result<Judgement, HistoryError> {
    let (mut checker, mut findings) = (Checker::default(), Vec::new());
    for line in history::read_all(lines) {
        match line? {
            Line::Event(event) => checker.add(event),
            Line::Share(event) => checker.add_share(event),
            Line::Finding(finding) => findings.push(finding),
        }
    }
    Ok(Judgement::new(checker.finish()?, findings))
}

/// Takes the events of a history as they come.
#[derive(Debug, Default)]
pub struct Checker {
    begin: Option<Begin>,
    end: Option<Vec<KeyEnd>>,
    keys: BTreeMap<u32, KeyHistory>,
    map: MapHistory,
    admin: AdminHistory,
    share: ShareHistory,
    /// By the key of the source.
    copies: BTreeMap<u32, Vec<Option<u64>>>,
    findings: Findings,
    counts: Counts,
    availability: AvailabilityBuilder,
}

impl Checker {
    /// In any order; polls of one process in the order in which it made them.
    pub fn add(&mut self, event: Event) {
        match event {
            Event::Begin(begin) => self.begin = Some(begin),
            Event::Send(send) => {
                self.counts.add(send.outcome);
                self.availability.add(&send);
                self.keys.entry(send.key).or_default().on_send(&send);
            }
            Event::Seek { process, key, offset } => {
                self.keys.entry(key).or_default().on_seek(process, offset);
            }
            Event::Poll(poll) => {
                self.counts.polled += poll.records.len() as u64;
                self.keys.entry(poll.key).or_default().on_poll(&poll);
            }
            Event::Read(read) => {
                self.counts.polled += 1;
                self.keys.entry(read.key).or_default().on_read(&read);
            }
            Event::Put(put) => {
                self.counts.add(put.outcome);
                self.map.on_put(put);
            }
            Event::Map { entries } => self.map.on_end(entries),
            Event::Admin(op) => {
                self.counts.admin += u64::from(op.outcome != Outcome::Unknown);
                self.admin.on_op(op, &mut self.findings);
            }
            Event::Copied { key, values } => self.copies.entry(key).or_default().extend(values),
            Event::Balance(balance) => {
                self.counts.balances += 1;
                transactions::judge_balance(&balance, &mut self.findings);
            }
            Event::Leader(leader) => self.availability.add_leader(leader),
            Event::Controller { node, at_us } => self.availability.add_controller(node, at_us),
            Event::Replicas { key, problems } => {
                for problem in problems {
                    let sentence =
                        if key == CLUSTER_KEY { problem } else { format!("key {key}: {problem}") };
                    self.findings.add(AnomalyKind::Diverged, sentence);
                }
            }
            Event::Fault(fault) => self.availability.add_fault(fault),
            Event::End { keys } => self.end = Some(keys),
        }
    }

    fn add_share(&mut self, event: ShareEvent) {
        if let ShareEvent::Fetch { call, records } = &event {
            self.counts.polled += records.len() as u64;
            for &(offset, value, _) in records {
                self.keys.entry(call.key).or_default().on_record(offset, value);
            }
        }
        self.share.add(event);
    }

    pub fn finish(mut self) -> Result<Report, HistoryError> {
        let begin = self.begin.ok_or(HistoryError::NoBegin)?;
        let mut findings = self.findings;
        let mut is_read_to_end = self.end.is_some() && self.map.is_read() && self.share.is_read();
        self.share.judge(&self.keys, &mut findings);
        self.map.judge(&mut findings);
        let ends: BTreeMap<u32, i64> =
            self.end.into_iter().flatten().map(|end| (end.key, end.offset)).gather();
        for (key, history) in &self.keys {
            let end = ends.get(key).copied();
            is_read_to_end &= end.is_some_and(|end| history.is_read_to(end));
            history.judge(*key, end, &mut findings);
        }
        // Compared only when both were read to their ends.
        for (key, copy) in self.copies.iter().filter(|_| is_read_to_end) {
            self.counts.copied += copy.len() as u64;
            let source = self.keys.get(key).map(KeyHistory::values).unwrap_or_default();
            transactions::judge_copy(*key, &source, copy, &mut findings);
        }
        let anomalies = findings.into_anomalies();
        let verdict = if anomalies.iter().any(|anomaly| anomaly.kind.is_violation(is_read_to_end)) {
            Verdict::Violated
        } else if !is_read_to_end || !self.counts.has_evidence() {
            Verdict::Unknown
        } else {
            Verdict::Clean
        };
        Ok(Report {
            begin,
            verdict,
            is_read_to_end,
            counts: self.counts,
            anomalies,
            availability: self.availability.finish(),
        })
    }
}
