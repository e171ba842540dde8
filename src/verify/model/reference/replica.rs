//! Checks what one replica serves, at both isolation levels.
//!
//! From its log start on, a replica must serve every known record that was written while the topic was not compacted. With
//! compaction it must serve the last committed record of each key, or nothing if that is a tombstone. Only a trim or
//! retention may move the log start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Entry, Fate, Log, Model};
use crate::model::facts::{Seen, Served};
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::{Outcome, Partition};
use crate::types::gather::Gather;
use crate::types::{NodeId, Offset};

impl Model {
    /// Checks the replicas of a partition once all transactions have ended. If one replica reveals the result of a step
    /// with an unknown outcome, the other replicas and all later calls must agree.
    ///
    /// Markers are written after a transaction has ended, and the cleaner can overtake a reader. So a driver must keep
    /// rereading for a while before it trusts [`Anomaly::StuckStableOffset`], and reread once before it trusts other
    /// anomalies.
    pub fn judge_replicas(
        &mut self,
        partition: &Partition,
        replicas: &[(NodeId, Served)],
    ) -> Vec<Finding> {
        replicas.iter().for_each(|(_, served)| self.learn(partition, served));
        let mut findings = Vec::new();
        for (node, served) in replicas {
            let reader = format!("broker {node}");
            self.with_judge(partition, &reader, &mut findings, |judge| judge.replica(served));
        }
        findings
    }

    /// Checks records that a `read_committed` consumer got at any time. They must be a part of the log, in order.
    pub fn judge_delivery(
        &self,
        partition: &Partition,
        reader: &str,
        records: &[Seen],
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        self.with_judge(partition, reader, &mut findings, |judge| judge.records(records, true));
        findings
    }

    /// Checks the current log start offset of any replica, even one that is isolated or out of sync.
    pub fn judge_log_start(
        &self,
        partition: &Partition,
        node: NodeId,
        log_start: Offset,
    ) -> Vec<Finding> {
        let served = Served { log_start, high_watermark: Offset::MAX, ..Served::default() };
        let (reader, mut findings) = (format!("the log of broker {node}"), Vec::new());
        let now_ms = self.history.now_ms;
        self.with_judge(partition, &reader, &mut findings, |judge| judge.bounds(&served, now_ms));
        findings
    }

    /// Checks a partition's reported log start offset and high watermark, given as `offsets`, against the model,
    /// without checking records.
    pub(super) fn judge_bounds(
        &self,
        partition: &Partition,
        teller: &str,
        offsets: Range<Offset>,
    ) -> Vec<Finding> {
        let served =
            Served { log_start: offsets.start, high_watermark: offsets.end, ..Served::default() };
        let mut findings = Vec::new();
        self.with_judge(partition, teller, &mut findings, |judge| {
            judge.trim(offsets.start);
            judge.bounds(&served, u64::MAX);
        });
        findings
    }

    fn with_judge(
        &self,
        partition: &Partition,
        reader: &str,
        findings: &mut Vec<Finding>,
        work: impl FnOnce(&mut Judge<'_>),
    ) {
        let empty = Log::default();
        let log = self.logs.get(partition).unwrap_or(&empty);
        work(&mut Judge { model: self, partition, log, reader, findings });
    }

    fn learn(&mut self, partition: &Partition, served: &Served) {
        let Some(log) = self.logs.get_mut(partition) else { return };
        let committed = offsets_of(&served.committed);
        for seen in served.uncommitted.iter().chain(&served.committed) {
            let Some(entry) = seen.record.and_then(|it| log.entries.get_mut(&it.id)) else {
                continue;
            };
            if entry.offset.is_none()
                && entry.outcome != Outcome::Refused
                && !log.owners.contains_key(&seen.offset)
            {
                entry.offset = Some(seen.offset);
                log.owners.insert(seen.offset, entry.record.id);
            }
        }
        // The cleaner may have removed a committed record between the two reads.
        let shows_aborts = !self.may_be_compacted(&partition.topic);
        let stable = served.log_start..served.last_stable_offset;
        for seen in served.committed.iter().chain(&served.uncommitted) {
            let entry = seen.record.and_then(|it| self.logs.get(partition)?.entries.get(&it.id));
            let state = entry.and_then(|it| self.transactions.get_mut(&it.transaction?));
            let Some(state) = state.filter(|it| it.fate == Fate::Undecided) else { continue };
            if committed.contains(&seen.offset) {
                state.fate = Fate::Committed;
            } else if shows_aborts && stable.contains(&seen.offset) {
                state.fate = Fate::NotCommitted;
            }
        }
    }
}

fn offsets_of(records: &[Seen]) -> BTreeSet<Offset> {
    records.iter().map(|seen| seen.offset).gather()
}

struct Judge<'a> {
    model: &'a Model,
    partition: &'a Partition,
    log: &'a Log,
    reader: &'a str,
    findings: &'a mut Vec<Finding>,
}

impl Judge<'_> {
    fn add(&mut self, anomaly: Anomaly, key: Option<u32>, text: &str) {
        let text = format!("{} {text}", self.reader);
        let finding = Finding { key, ..Finding::new(anomaly, Some(self.partition), text) };
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn replica(&mut self, served: &Served) {
        let Served { log_start, last_stable_offset, high_watermark, .. } = *served;
        if last_stable_offset != high_watermark {
            let text = format!(
                "has the last stable offset {last_stable_offset} and the high watermark {high_watermark}"
            );
            self.add(Anomaly::StuckStableOffset, None, &text);
        }
        self.trim(log_start);
        self.records(&served.uncommitted, false);
        self.records(&served.committed, true);
        self.bounds(served, u64::MAX);
        if self.model.may_be_compacted(&self.partition.topic) {
            self.last_values(served, &served.uncommitted, high_watermark, "read_uncommitted");
            if last_stable_offset == high_watermark {
                self.last_values(served, &served.committed, high_watermark, "read_committed");
            }
        }
        self.completeness(served);
    }

    fn trim(&mut self, log_start: Offset) {
        if log_start < self.log.trimmed {
            let text = format!("starts at {log_start} after a trim to {}", self.log.trimmed);
            self.add(Anomaly::TrimUndone, None, &text);
        }
    }

    /// Checks that each served record was written, appears once, and is at the offset that the model expects.
    fn records(&mut self, records: &[Seen], is_committed: bool) {
        let (mut ids, mut last_offset) = (BTreeSet::new(), -1);
        for &Seen { offset, record } in records {
            if std::mem::replace(&mut last_offset, offset) >= offset {
                self.add(Anomaly::Phantom, None, &format!("serves offset {offset} out of order"));
            }
            let Some(record) = record else {
                self.add(Anomaly::Phantom, None, &format!("serves a damaged record at {offset}"));
                continue;
            };
            let (id, key) = (record.id, Some(record.key));
            let serves = format!("serves #{id} at {offset}");
            let Some(entry) = self.log.entries.get(&id).filter(|it| it.record == record) else {
                match self.model.deleted.get(&id) {
                    Some(true) => {}
                    Some(false) => {
                        self.add(Anomaly::Revived, key, &format!("{serves}, from a deleted topic"))
                    }
                    None => self.add(
                        Anomaly::Phantom,
                        key,
                        &format!("{serves}, which was not written there"),
                    ),
                }
                continue;
            };
            let is_repeated = !ids.insert(id);
            if entry.outcome == Outcome::Refused {
                self.add(Anomaly::Phantom, key, &format!("{serves}, which was refused"));
            } else if let Some(other) = self.log.owners.get(&offset).filter(|it| **it != id) {
                self.add(Anomaly::OffsetReused, None, &format!("{serves}, the offset of #{other}"));
            } else if !entry.may_repeat
                && (is_repeated || entry.offset.is_some_and(|it| it != offset))
            {
                self.add(
                    Anomaly::Duplicated,
                    key,
                    &format!("{serves}, which also has another offset"),
                );
            }
            if is_committed && self.model.fate(entry.transaction) == Fate::NotCommitted {
                let number = entry.transaction.map_or(0, |it| it.number);
                let text = format!("{serves} as committed, but transaction {number} was not");
                self.add(Anomaly::AbortedRead, key, &text);
            }
        }
    }

    /// Checks that no acknowledged record lies beyond the high watermark, or below the log start offset unless it may
    /// have been deleted by `by_ms`.
    fn bounds(&mut self, served: &Served, by_ms: u64) {
        let (log, topic) = (self.log, &self.partition.topic);
        for (offset, entry) in placed(log).filter(|(_, it)| it.outcome == Outcome::Ok) {
            let is_removable = offset < log.trimmed_max
                || self.model.may_expire(topic, entry, by_ms)
                || (self.model.may_compact(topic, entry) && !self.is_last_value(offset, entry));
            let place = if offset >= served.high_watermark {
                format!("ends at {}", served.high_watermark)
            } else if offset < served.log_start && !is_removable {
                format!("starts at {}", served.log_start)
            } else {
                continue;
            };
            let text = format!("{place}, but #{} was acknowledged at {offset}", entry.record.id);
            return self.add(Anomaly::Lost, None, &text);
        }
    }

    /// Returns true if the record is the last committed value of its key, which compaction must keep.
    fn is_last_value(&self, offset: Offset, entry: &Entry) -> bool {
        entry.record.size.is_some()
            && self.model.fate(entry.transaction) == Fate::Committed
            && self.successors(offset, entry).next().is_none()
    }

    /// The other records with the same key that may be committed at a later offset.
    fn successors(&self, offset: Offset, entry: &Entry) -> impl Iterator<Item = &Entry> {
        let (id, key) = (entry.record.id, entry.record.key);
        self.log.entries.values().filter(move |it| {
            it.record.key == key
                && it.record.id != id
                && it.outcome != Outcome::Refused
                && (it.may_repeat || it.offset.is_none_or(|it| it > offset))
                && self.model.fate(it.transaction) != Fate::NotCommitted
        })
    }

    fn completeness(&mut self, served: &Served) {
        let (uncommitted, committed) =
            (offsets_of(&served.uncommitted), offsets_of(&served.committed));
        let range = served.log_start..served.high_watermark;
        for (offset, entry) in placed(self.log).filter(|(offset, _)| range.contains(offset)) {
            if self.model.may_compact(&self.partition.topic, entry) {
                continue;
            }
            let is_stable = offset < served.last_stable_offset
                && self.model.fate(entry.transaction) == Fate::Committed;
            let level = if !uncommitted.contains(&offset) {
                "read_uncommitted"
            } else if is_stable && !committed.contains(&offset) {
                "read_committed"
            } else {
                continue;
            };
            let text = format!("lacks #{} at {offset} for {level}", entry.record.id);
            self.add(Anomaly::Lost, Some(entry.record.key), &text);
        }
    }

    fn last_values(&mut self, served: &Served, records: &[Seen], end: Offset, level: &str) {
        let mut due = BTreeMap::new();
        for (offset, entry) in
            placed(self.log).filter(|(it, _)| (served.log_start..end).contains(it))
        {
            if self.model.fate(entry.transaction) == Fate::Committed {
                due.insert(entry.record.key, (offset, entry));
            }
        }
        let mut last = BTreeMap::new();
        for seen in records.iter().filter(|seen| seen.offset >= served.log_start) {
            let Some(record) = seen.record else { continue };
            let entry = self.log.entries.get(&record.id);
            if entry.is_none_or(|it| self.model.fate(it.transaction) != Fate::NotCommitted) {
                last.insert(record.key, (seen.offset, record));
            }
        }
        for (key, (offset, entry)) in due {
            let (id, is_tombstone) = (entry.record.id, entry.record.size.is_none());
            match last.get(&key) {
                Some((at, _)) if *at >= offset => {}
                Some((at, older)) if is_tombstone && older.size.is_some() => {
                    let text = format!(
                        "serves #{} at {at} for {level}, but #{id} at {offset} deleted k{key}",
                        older.id
                    );
                    self.add(Anomaly::Revived, Some(key), &text);
                }
                _ if is_tombstone => {}
                None if self.successors(offset, entry).any(|it| it.record.size.is_none()) => {}
                _ => {
                    let text =
                        format!("lacks #{id} at {offset}, the last value of k{key}, for {level}");
                    self.add(Anomaly::Lost, Some(key), &text);
                }
            }
        }
    }
}

/// The records whose offsets are known, in the order of the log.
fn placed(log: &Log) -> impl Iterator<Item = (Offset, &Entry)> {
    log.owners.iter().filter_map(|(offset, id)| Some((*offset, log.entries.get(id)?)))
}
