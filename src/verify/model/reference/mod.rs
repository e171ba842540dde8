//! The reference model: the steps taken, their outcomes, and what the cluster must therefore serve to its clients.
//!
//! A step's outcome is `Unknown` from its `begin`. Such a step may have taken effect or may still do so, until a
//! replica shows that it did; from then on all replicas must agree.

mod clients;
mod cluster;
mod deleted;
mod expiry;
mod history;
mod members;
mod mirror;
#[cfg(test)]
mod reference_test;
mod replica;
pub(super) mod schemas;
mod topics;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use self::expiry::Timeline;
use self::history::History;
use self::members::Reading;
use self::topics::Topic;
use super::coverage::Coverage;
use super::facts::Seen;
use super::finding::{Anomaly, Finding};
use super::setup::Setup;
use super::step::{
    Ending, Fault, FaultKind, Op, OpKind, Outcome, Partition, Record, Retention, Step, Transaction,
    Write,
};
use crate::types::gather::Gather;
use crate::types::{NodeId, Offset, TopicId};

/// The expected contents of one cluster.
#[derive(Debug, Clone)]
pub struct Model {
    setup: Setup,
    topics: BTreeMap<String, Topic>,
    logs: BTreeMap<Partition, Log>,
    /// The ids of the records of deleted topics, each with whether a delayed request may still write that record.
    deleted: BTreeMap<u64, bool>,
    purged: BTreeSet<TopicId>,
    transactions: BTreeMap<Transaction, TransactionState>,
    /// The history of the brokers' default retention.
    default_retentions: Timeline<Retention>,
    /// Brokers whose decommission was requested.
    leaving: BTreeSet<NodeId>,
    drained: BTreeSet<NodeId>,
    /// The topics whose tiered storage may be turned off at any time, by a delayed config request.
    may_lose_tier: BTreeSet<String>,
    active: Vec<Fault>,
    last_op: Option<OpKind>,
    /// True if a fault has replaced the cluster's metadata by an older copy.
    is_rolled_back: bool,
    /// The anomalies found while steps were recorded.
    findings: Vec<Finding>,
    schemas: schemas::Schemas,
    history: History,
    coverage: Coverage,
}

/// The expected contents of one partition. They are discarded when its topic is purged.
#[derive(Debug, Clone, Default)]
struct Log {
    /// The records that were sent, by record id.
    entries: BTreeMap<u64, Entry>,
    /// The id of the record that each offset is known to hold.
    owners: BTreeMap<Offset, u64>,
    /// The highest offset below which a deletion of records (a trim) was acknowledged.
    trimmed: Offset,
    /// The highest offset below which records may have been deleted, on request or by turning tiered storage off.
    trimmed_max: Offset,
    /// The offset commits of each group, in the order of the steps.
    commits: BTreeMap<String, Vec<Commit>>,
    /// The records that the share group has accepted.
    accepted: Vec<Seen>,
    reading: Reading,
}

#[derive(Debug, Clone)]
struct Entry {
    record: Record,
    transaction: Option<Transaction>,
    outcome: Outcome,
    /// The record's offset, once it is known from an acknowledgement or from a replica that served the record.
    offset: Option<Offset>,
    is_old: bool,
    /// When the first attempt to write the record began.
    written_ms: u64,
    may_repeat: bool,
    /// True if a clean stop of all nodes has put the record on disk. This matters only with `page-cache` durability.
    is_synced: bool,
}

#[derive(Debug, Clone)]
struct Commit {
    offset: Offset,
    within: Option<Transaction>,
    outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// The transaction is not committed: no commit was requested, or the commit was refused.
    NotCommitted,
    /// The outcome of the commit is unknown, and no replica has shown it yet.
    Undecided,
    Committed,
}

#[derive(Debug, Clone)]
struct TransactionState {
    fate: Fate,
    /// True if an operation of the transaction did not end with `Ok`. The generator then ends the transaction by
    /// fencing its producer.
    is_spoiled: bool,
    /// True if the coordinator has confirmed the end of the transaction.
    has_ended: bool,
}

impl Model {
    /// The model of an empty cluster.
    pub fn new(setup: &Setup) -> Self {
        Self {
            setup: setup.clone(),
            topics: BTreeMap::new(),
            logs: BTreeMap::new(),
            deleted: BTreeMap::new(),
            purged: BTreeSet::new(),
            transactions: BTreeMap::new(),
            default_retentions: Timeline::new(setup.default_retention),
            leaving: BTreeSet::new(),
            drained: BTreeSet::new(),
            may_lose_tier: BTreeSet::new(),
            active: Vec::new(),
            last_op: None,
            is_rolled_back: false,
            findings: Vec::new(),
            schemas: schemas::Schemas::default(),
            history: History::default(),
            coverage: Coverage::default(),
        }
    }

    /// Sets the time since the start of the run, for the steps that follow.
    pub fn set_time_ms(&mut self, now_ms: u64) {
        self.history.now_ms = now_ms;
    }

    /// Records the start of a step. Call it before any request is sent, and again for each repetition of the step.
    pub fn begin(&mut self, step: &Step) {
        self.history.begin(step);
        match step {
            Step::Do(op) => {
                self.active.iter().for_each(|fault| self.coverage.meet(op.kind(), fault.kind));
                self.last_op = Some(op.kind());
                self.begin_op(op);
            }
            Step::Break(fault) => {
                self.last_op.into_iter().for_each(|op| self.coverage.meet(op, fault.kind));
                self.active.push(fault.clone());
            }
            Step::Heal(_) | Step::WaitMs(_) | Step::Settle => {}
        }
    }

    /// Records the outcome of a step. Call it when the driver stops waiting for the step.
    pub fn end(&mut self, step: &Step, outcome: Outcome) {
        self.history.end(step, outcome);
        match step {
            Step::Do(op) => self.end_op(op, outcome, self.history.is_repeated(step)),
            Step::Break(fault) if fault.kind == FaultKind::StopAll && outcome == Outcome::Ok => {
                let entries = self.logs.values_mut().flat_map(|log| log.entries.values_mut());
                entries.for_each(|entry| entry.is_synced = entry.offset.is_some());
            }
            Step::Break(fault) if fault.kind == FaultKind::OldMetadata => self.on_metadata_copied(),
            Step::Break(fault) => self.forget_page_cache(fault.kind),
            Step::Heal(fault) => {
                self.active.retain(|it| it != fault);
                if fault.kind == FaultKind::OldMetadata
                    && !std::mem::replace(&mut self.is_rolled_back, true)
                {
                    self.undo_renames();
                }
                // A failing disk loses what was written while it failed.
                self.forget_page_cache(fault.kind);
            }
            Step::WaitMs(_) | Step::Settle => {}
        }
    }

    /// Records that the batch was acknowledged at `base_offset`. Call it between `begin` and `end`.
    pub fn acknowledge(&mut self, write: &Write, base_offset: Offset) {
        self.note(Some(&write.partition), &format!("at offset {base_offset}"));
        let Some(log) = self.logs.get_mut(&write.partition) else { return };
        // Kafka answers some duplicates without their offset.
        for (offset, record) in (base_offset..).zip(&write.records).filter(|_| base_offset >= 0) {
            log.entries.entry(record.id).and_modify(|entry| entry.offset = Some(offset));
            if let Some(other) = log.owners.insert(offset, record.id).filter(|it| *it != record.id)
            {
                let text =
                    format!("offset {offset} was acknowledged for #{other} and for #{}", record.id);
                self.findings.push(Finding::new(
                    Anomaly::OffsetReused,
                    Some(&write.partition),
                    text,
                ));
            }
        }
    }

    /// Lets the log contain the batch twice. Call it if the batch was resent when its producer may have expired.
    pub fn allow_duplicates(&mut self, write: &Write) {
        self.update_entries(write, |entry| entry.may_repeat = true);
    }

    /// Records the outcome of a request to delete the records below `offset`. Call it between `begin` and `end`.
    pub fn trim(&mut self, partition: &Partition, offset: Offset, outcome: Outcome) {
        self.note(Some(partition), &format!("to offset {offset}"));
        let Some(log) = self.logs.get_mut(partition) else { return };
        if outcome != Outcome::Refused {
            log.trimmed_max = log.trimmed_max.max(offset);
        }
        if outcome == Outcome::Ok {
            log.trimmed = log.trimmed.max(offset);
        }
    }

    /// Adds a remark to the history: to the step that is under way, or as a line of its own.
    pub fn note(&mut self, partition: Option<&Partition>, text: &str) {
        self.history.note(partition, text);
    }

    /// Returns the anomalies found while steps were recorded, since the last call.
    pub fn take_findings(&mut self) -> Vec<Finding> {
        std::mem::take(&mut self.findings)
    }

    /// The (operation, fault) pairs that were tested together in this run.
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Formats a failure report: the seed, the findings, and the steps that concern the first finding.
    pub fn explain(&self, findings: &[Finding]) -> String {
        self.history.explain(&self.setup, findings)
    }

    /// Formats all steps of the run, one per line.
    pub fn full_history(&self) -> String {
        self.history.full()
    }

    /// Returns true if a fault has replaced the cluster's metadata by an older copy. The run cannot continue with
    /// another round of steps after that.
    pub fn is_rolled_back(&self) -> bool {
        self.is_rolled_back
    }

    pub(super) fn is_active(&self, fault: &Fault) -> bool {
        self.active.contains(fault)
    }

    pub(super) fn is_drained(&self, broker: NodeId) -> bool {
        self.drained.contains(&broker)
    }

    /// The brokers whose drain request had an unknown outcome. Such a request may arrive after the undrain that was to end it.
    pub fn late_drains(&self) -> BTreeSet<NodeId> {
        let late = self.history.steps(u64::MAX).filter_map(|line| match line {
            (Step::Do(Op::Drain(broker)), Some(Outcome::Unknown)) => Some(*broker),
            _ => None,
        });
        late.gather()
    }

    pub(super) fn is_spoiled(&self, transaction: Transaction) -> bool {
        self.transactions.get(&transaction).is_some_and(|it| it.is_spoiled)
    }

    /// The last transaction of each producer, if it may still be open.
    pub(super) fn unended_transactions(&self) -> Vec<Transaction> {
        let mut unended = BTreeMap::new();
        for (transaction, _) in self.transactions.iter().filter(|(_, it)| !it.has_ended) {
            unended.insert(transaction.producer, *transaction);
        }
        unended.into_values().collect()
    }

    fn begin_op(&mut self, op: &Op) {
        match op {
            Op::Write(write) => {
                let transaction = write.transaction();
                transaction.into_iter().for_each(|it| self.update_transaction(it, |_| {}));
                let log = self.logs.entry(write.partition.clone()).or_default();
                for &record in &write.records {
                    log.entries.entry(record.id).or_insert(Entry {
                        record,
                        transaction,
                        outcome: Outcome::Unknown,
                        offset: None,
                        is_old: write.is_old,
                        written_ms: self.history.now_ms,
                        // By its timestamps, the producer has expired on every replica that loads or copies the batch.
                        may_repeat: write.is_old,
                        is_synced: false,
                    });
                }
            }
            Op::EndTransaction { transaction, ending: Ending::Commit } => {
                self.update_transaction(*transaction, |it| it.fate = Fate::Undecided);
            }
            Op::CommitOffset { group, partition, offset, within } => {
                within.iter().for_each(|it| self.update_transaction(*it, |_| {}));
                let commits = &mut self.logs.entry(partition.clone()).or_default().commits;
                let commit = Commit { offset: *offset, within: *within, outcome: Outcome::Unknown };
                commits.entry(group.clone()).or_default().push(commit);
            }
            Op::Decommission { brokers, .. } => self.leaving.extend(brokers),
            Op::Drain(broker) => self.drained.extend([*broker]),
            _ => self.begin_topic_op(op),
        }
    }

    fn end_op(&mut self, op: &Op, outcome: Outcome, is_repeated: bool) {
        let spoil = |it: &mut TransactionState| it.is_spoiled |= outcome != Outcome::Ok;
        match op {
            Op::Write(write) => {
                // The refusal of a repeated step says nothing about the attempt before.
                let outcome = if outcome == Outcome::Refused && is_repeated {
                    Outcome::Unknown
                } else {
                    outcome
                };
                self.update_entries(write, |entry| {
                    entry.outcome = outcome;
                    entry.may_repeat |= is_repeated;
                });
                write.transaction().into_iter().for_each(|it| self.update_transaction(it, spoil));
            }
            Op::EndTransaction { transaction, ending } => {
                self.update_transaction(*transaction, |it| match (ending, outcome) {
                    (Ending::Commit, Outcome::Ok) => it.fate = Fate::Committed,
                    (Ending::Commit, Outcome::Refused) => it.fate = Fate::NotCommitted,
                    _ => {}
                });
                if outcome == Outcome::Ok && *ending != Ending::Abandon {
                    let all = self.transactions.iter_mut();
                    let of_producer = all.filter(|(it, _)| it.producer == transaction.producer);
                    of_producer.for_each(|(_, state)| state.has_ended = true);
                }
            }
            Op::CommitOffset { group, partition, within, .. } => {
                let commits =
                    self.logs.get_mut(partition).and_then(|log| log.commits.get_mut(group));
                if let Some(commit) = commits.and_then(|it| it.last_mut()) {
                    commit.outcome = outcome;
                }
                within.iter().for_each(|it| self.update_transaction(*it, spoil));
            }
            Op::Undrain(broker) if outcome == Outcome::Ok => self.drained.retain(|it| it != broker),
            _ => self.end_topic_op(op, outcome),
        }
    }

    fn update_entries(&mut self, write: &Write, update: impl Fn(&mut Entry)) {
        let Some(log) = self.logs.get_mut(&write.partition) else { return };
        for record in &write.records {
            log.entries.entry(record.id).and_modify(&update);
        }
    }

    fn update_transaction(
        &mut self,
        transaction: Transaction,
        update: impl Fn(&mut TransactionState),
    ) {
        let begun =
            TransactionState { fate: Fate::NotCommitted, is_spoiled: false, has_ended: false };
        update(self.transactions.entry(transaction).or_insert(begun));
    }

    /// Returns whether `transaction` is known to be committed. A write outside a transaction counts as committed.
    fn fate(&self, transaction: Option<Transaction>) -> Fate {
        let state = transaction.and_then(|it| self.transactions.get(&it));
        state.map_or(Fate::Committed, |it| it.fate)
    }

    /// If a fault of this kind drops unsynced data, marks the outcome of unsynced writes and of record deletions as
    /// unknown, in topics with `page-cache` durability (which acknowledge writes before an fsync).
    fn forget_page_cache(&mut self, kind: FaultKind) {
        use FaultKind::{FailSync, FullDisk, PowerLoss, PowerLossAll};
        if !matches!(kind, PowerLoss | PowerLossAll | FailSync | FullDisk) {
            return;
        }
        for (partition, log) in &mut self.logs {
            if self.topics.get(&partition.topic).is_none_or(|it| !it.spec.is_page_cache) {
                continue;
            }
            log.trimmed = 0;
            for entry in log.entries.values_mut().filter(|it| !it.is_synced) {
                if let Some(offset) = entry.offset.take() {
                    log.owners.remove(&offset);
                    entry.outcome = Outcome::Unknown;
                }
            }
        }
    }
}
