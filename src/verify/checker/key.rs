//! One key: which values its offsets hold, by all accounts, and what that says about the log.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::history::{self, Outcome, Poll, Send};
use super::report::{AnomalyKind, Findings};

type Value = u64;
type Offset = i64;

/// All that was said about one key.
#[derive(Debug, Default)]
pub(super) struct KeyHistory {
    sends: HashMap<Value, Sent>,
    /// By every account: acknowledgements and polls.
    values_at: BTreeMap<Offset, BTreeSet<Value>>,
    /// Those that were polled.
    polled: BTreeMap<Value, BTreeSet<Offset>>,
    torn: BTreeSet<Offset>,
    /// Of each consumer, from seek to seek.
    reads: BTreeMap<u32, Vec<Read>>,
    read_to: Offset,
    /// Reads of the newest record.
    looks: Vec<Look>,
}

/// Something that an offset was learnt from, between two moments.
#[derive(Debug, Clone, Copy)]
struct Look {
    begin_us: u64,
    end_us: u64,
    offset: Offset,
    process: u32,
    is_send: bool,
}

#[derive(Debug, Clone, Copy)]
struct Sent {
    process: u32,
    outcome: Outcome,
    offset: Option<Offset>,
}

#[derive(Debug, Clone, Copy)]
enum Read {
    Seek(Offset),
    Record(Offset),
    /// Led on to this offset, without a record before it.
    Passed(Offset),
}

impl KeyHistory {
    pub(super) fn on_send(&mut self, send: &Send) {
        let offset = send.offset.filter(|offset| *offset >= 0 && send.outcome == Outcome::Ok);
        let sent = Sent { process: send.process, outcome: send.outcome, offset };
        self.sends.insert(send.value, sent);
        if let Some(offset) = offset {
            self.values_at.entry(offset).or_default().insert(send.value);
            let Send { begin_us, end_us, process, .. } = *send;
            self.looks.push(Look { begin_us, end_us, offset, process, is_send: true });
        }
    }

    pub(super) fn on_read(&mut self, read: &history::Read) {
        self.on_record(read.offset, read.value);
        let history::Read { begin_us, end_us, offset, process, .. } = *read;
        self.looks.push(Look { begin_us, end_us, offset, process, is_send: false });
    }

    pub(super) fn on_record(&mut self, offset: Offset, value: Option<Value>) {
        match value {
            Some(value) => {
                self.values_at.entry(offset).or_default().insert(value);
                self.polled.entry(value).or_default().insert(offset);
            }
            None => {
                self.torn.insert(offset);
            }
        }
    }

    pub(super) fn on_seek(&mut self, process: u32, offset: Offset) {
        self.reads.entry(process).or_default().push(Read::Seek(offset));
    }

    pub(super) fn on_poll(&mut self, poll: &Poll) {
        let reads = self.reads.entry(poll.process).or_default();
        reads.extend(poll.records.iter().map(|(offset, _)| Read::Record(*offset)));
        if poll.records.last().is_none_or(|(offset, _)| offset + 1 < poll.next_offset) {
            reads.push(Read::Passed(poll.next_offset));
        }
        for &(offset, value) in &poll.records {
            self.on_record(offset, value);
        }
        self.read_to = self.read_to.max(poll.next_offset);
    }

    /// In the order of their offsets.
    pub(super) fn values(&self) -> Vec<Value> {
        self.values_at.values().flatten().copied().collect()
    }

    /// The offset and value of each acknowledged send, in no order.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = (Option<Offset>, Value)> {
        let acknowledged = self.sends.iter().filter(|(_, sent)| sent.outcome == Outcome::Ok);
        acknowledged.map(|(value, sent)| (sent.offset, *value))
    }

    /// Whether some consumer came as far as `end`.
    pub(super) fn is_read_to(&self, end: Offset) -> bool {
        self.read_to >= end
    }

    /// `end` is that of the log when all was healed, if somebody looked.
    pub(super) fn judge(&self, key: u32, end: Option<Offset>, findings: &mut Findings) {
        let end = end.unwrap_or(Offset::MAX);
        self.judge_offsets(key, findings);
        self.judge_end(key, end, findings);
        self.judge_values(key, end, findings);
        self.judge_writers(key, findings);
        self.judge_readers(key, findings);
        self.judge_time(key, findings);
    }

    fn judge_offsets(&self, key: u32, findings: &mut Findings) {
        for (offset, values) in self.values_at.iter().filter(|(_, values)| values.len() > 1) {
            let sentence = format!("key {key} offset {offset} holds {values:?}");
            findings.add(AnomalyKind::InconsistentOffset, sentence);
        }
        for offset in &self.torn {
            let sentence = format!("key {key} offset {offset} holds a value that no producer sent");
            findings.add(AnomalyKind::Torn, sentence);
        }
    }

    /// What somebody was told of, or has read, does not go away.
    fn judge_end(&self, key: u32, end: Offset, findings: &mut Findings) {
        for (offset, values) in self.values_at.range(end..) {
            let sentence =
                format!("key {key} offset {offset} held {values:?}, and the log ends at {end}");
            findings.add(AnomalyKind::Lost, sentence);
        }
    }

    fn judge_values(&self, key: u32, end: Offset, findings: &mut Findings) {
        let mut offsets_of: BTreeMap<Value, BTreeSet<Offset>> = BTreeMap::new();
        for (offset, values) in &self.values_at {
            for value in values {
                offsets_of.entry(*value).or_default().insert(*offset);
            }
        }
        for (value, offsets) in offsets_of.iter().filter(|(_, offsets)| offsets.len() > 1) {
            let sentence = format!("key {key} value {value} is at offsets {offsets:?}");
            findings.add(AnomalyKind::Duplicate, sentence);
        }
        for value in self.polled.keys() {
            match self.sends.get(value).map(|sent| sent.outcome) {
                None => {
                    let sentence = format!("key {key} value {value} was polled and never sent");
                    findings.add(AnomalyKind::Phantom, sentence);
                }
                Some(Outcome::Failed) => {
                    let sentence =
                        format!("key {key} value {value} was polled although its send failed");
                    findings.add(AnomalyKind::AbortedRead, sentence);
                }
                Some(Outcome::Ok | Outcome::Unknown) => {}
            }
        }
        // By its earliest place each: what moved back says nothing about what readers have passed.
        let earliest = |offsets: &BTreeSet<Offset>| offsets.first().copied();
        let passed = self.polled.values().filter_map(earliest).max().unwrap_or(-1);
        // Who reads only the newest record passes none.
        let passed = passed.min(self.read_to - 1);
        let mut unpolled: Vec<(Value, Option<Offset>)> = (self.sends.iter())
            .filter(|(value, sent)| sent.outcome == Outcome::Ok && !self.polled.contains_key(value))
            .map(|(value, sent)| (*value, sent.offset))
            .filter(|(_, offset)| offset.is_none_or(|offset| offset < end))
            .collect();
        unpolled.sort_unstable();
        for (value, offset) in unpolled {
            let at =
                offset.map_or_else(|| "an unknown offset".to_owned(), |at| format!("offset {at}"));
            let is_passed = offset.is_some_and(|offset| offset <= passed);
            let kind = if is_passed { AnomalyKind::Lost } else { AnomalyKind::Unseen };
            findings.add(kind, format!("key {key} value {value}, acknowledged at {at}"));
        }
    }

    /// What one process sends lands in that order.
    fn judge_writers(&self, key: u32, findings: &mut Findings) {
        let mut by_process: BTreeMap<u32, BTreeMap<Value, Offset>> = BTreeMap::new();
        for (value, sent) in &self.sends {
            let polled = self.polled.get(value).and_then(|offsets| offsets.first().copied());
            if let Some(offset) = sent.offset.or(polled) {
                by_process.entry(sent.process).or_default().insert(*value, offset);
            }
        }
        for (process, offsets) in by_process {
            let (mut last_value, mut last_offset) = (0, -1);
            for (value, offset) in offsets {
                if offset <= last_offset {
                    let sentence = format!(
                        "key {key} process {process} sent {last_value}, then {value}, to offsets {last_offset} and {offset}"
                    );
                    findings.add(AnomalyKind::NonmonotonicSend, sentence);
                }
                (last_value, last_offset) = (value, offset);
            }
        }
    }

    /// Between two seeks a reader meets every record once, in order.
    fn judge_readers(&self, key: u32, findings: &mut Findings) {
        for (process, reads) in &self.reads {
            let mut next = None;
            for read in reads {
                let (offset, after) = match *read {
                    Read::Seek(offset) => {
                        next = Some(offset);
                        continue;
                    }
                    Read::Record(offset) => (offset, offset + 1),
                    Read::Passed(offset) => (offset, offset),
                };
                let expected = next.unwrap_or(offset);
                if offset < expected {
                    let sentence = format!(
                        "key {key} process {process} expected offset {expected} and received {offset}"
                    );
                    findings.add(AnomalyKind::NonmonotonicPoll, sentence);
                } else if let Some((missed, _)) = self.values_at.range(expected..offset).next() {
                    let sentence = format!(
                        "key {key} process {process} skipped from offset {expected} to {offset}, missing {missed}"
                    );
                    findings.add(AnomalyKind::PollSkip, sentence);
                }
                next = Some(after);
            }
        }
    }

    /// What began after an offset was known lies behind it, or shows it: the log is a register in which offsets are
    /// versions, and this is what makes it linearizable.
    fn judge_time(&self, key: u32, findings: &mut Findings) {
        let mut begins: Vec<&Look> = self.looks.iter().collect();
        begins.sort_unstable_by_key(|look| look.begin_us);
        let mut ends = begins.clone();
        ends.sort_unstable_by_key(|look| look.end_us);
        let mut ended = ends.into_iter().peekable();
        let mut known = -1;
        for look in begins {
            while let Some(before) = ended.next_if(|before| before.end_us < look.begin_us) {
                known = known.max(before.offset);
            }
            let Look { process, offset, .. } = *look;
            if look.is_send && offset <= known {
                let sentence = format!(
                    "key {key} process {process} sent to offset {offset} when {known} was known"
                );
                findings.add(AnomalyKind::Backdated, sentence);
            } else if !look.is_send && offset < known {
                let sentence = format!(
                    "key {key} process {process} was shown offset {offset} when {known} was known"
                );
                findings.add(AnomalyKind::StaleRead, sentence);
            }
        }
    }
}
