//! One partition of the scripted source: its batches, its leader epochs, and a record of what was written at every offset.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_protocol::record::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, EndMarker, KeyedRecord,
    assign_offset, select, without_records,
};
use kontiki_protocol::types::simulation::{mark, random};
use kontiki_protocol::types::{LeaderEpoch, Offset, ProducerId, time};
use kontiki_verify::model::{ID_HEADER, Record};

use super::super::elapsed;
use super::truth::{Content, Entry, Lineage};
use crate::nemesis::pick;

/// The coordinator epoch in the source's markers. It is higher than that of any coordinator of the simulated cluster.
const COORDINATOR_EPOCH: i32 = 1000;

/// The producer state with which a batch is written.
#[derive(Clone, Copy)]
pub(super) struct Writer {
    pub(super) id: ProducerId,
    pub(super) epoch: i16,
    pub(super) sequence: i32,
    pub(super) is_transactional: bool,
}

impl Writer {
    pub(super) fn batch(self, records: &[Record]) -> Vec<u8> {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(self.id, self.epoch, self.sequence);
        if self.is_transactional {
            batch.set_transactional(false);
        }
        for record in records {
            let (key, value, id) =
                (record.key_bytes(), record.value_bytes(), record.id.to_string());
            let headers = [(ID_HEADER, Some(id.as_bytes()))];
            batch.push(time::wall_ms(), Some(&key), value.as_deref(), &headers);
        }
        batch.build()
    }
}

pub(super) struct Stored {
    pub(super) header: BatchHeader,
    pub(super) bytes: Vec<u8>,
}

impl Stored {
    fn new(bytes: Vec<u8>) -> Self {
        Self { header: BatchHeader::parse(&bytes).expect("a sound batch"), bytes }
    }
}

/// The stale leader, epoch and high watermark that the source still reports for a moment after an election.
#[derive(Clone, Copy, Default)]
pub(super) struct Handover {
    pub(super) until: Duration,
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) high_watermark: Offset,
}

#[derive(Default)]
pub(super) struct SourceLog {
    pub(super) leader: i32,
    pub(super) epoch: i32,
    pub(super) start: Offset,
    pub(super) batches: Vec<Stored>,
    pub(super) lineage: Lineage,
    /// The log as it was before each unclean election.
    pub(super) lost: Vec<Lineage>,
    /// True if compaction has removed a record.
    pub(super) is_thinned: bool,
    handover: Handover,
    /// The leader epochs, each with its first offset.
    epochs: Vec<(i32, Offset)>,
    /// The end of the records and transaction markers that compaction has relied on. No unclean election may truncate
    /// the log below this offset.
    cleaned_end: Offset,
    writers: BTreeMap<ProducerId, Writer>,
}

impl SourceLog {
    pub(super) fn new(leader: i32, epoch: i32) -> Self {
        Self { leader, epoch, epochs: vec![(epoch, 0)], ..Self::default() }
    }

    pub(super) fn end(&self) -> Offset {
        self.lineage.end()
    }

    pub(super) fn handover(&self) -> Option<Handover> {
        Some(self.handover).filter(|it| elapsed() < it.until)
    }

    pub(super) fn high_watermark(&self) -> Offset {
        self.handover().map_or(self.end(), |it| it.high_watermark.max(self.start))
    }

    fn append(&mut self, mut bytes: Vec<u8>, contents: impl IntoIterator<Item = Content>) {
        assign_offset(&mut bytes, self.end(), LeaderEpoch(self.epoch));
        let stored = Stored::new(bytes);
        let producer = stored.header.is_transactional().then_some(stored.header.producer_id);
        let entry = |content| Entry { content, transaction_of: producer, is_removed: false };
        self.lineage.0.extend(contents.into_iter().map(entry));
        self.batches.push(stored);
    }

    /// Appends a batch from producer `id` to the simulated source cluster's log. A transactional producer starts at a
    /// higher epoch than the producer with the same id on the destination cluster ever reaches.
    pub(super) fn write(&mut self, id: ProducerId, is_transactional: bool, records: &[Record]) {
        let epoch = if is_transactional { 500 } else { 0 };
        let known =
            self.writers.entry(id).or_insert(Writer { id, epoch, sequence: 0, is_transactional });
        let batch = known.batch(records);
        known.sequence += i32::try_from(records.len()).expect("a few");
        self.append(batch, records.iter().copied().map(Content::Record));
    }

    pub(super) fn end_transaction(&mut self, id: ProducerId, commits: bool) {
        let writer = self.writers.get_mut(&id).expect("it has written");
        if pick(&[true, false]) {
            (writer.epoch, writer.sequence) = (writer.epoch + 1, 0);
        }
        let marker = EndMarker { commits, coordinator_epoch: COORDINATOR_EPOCH };
        let batch = marker.batch(id, writer.epoch, time::wall_ms());
        self.append(batch, [Content::Marker { commits }]);
    }

    pub(super) fn elect(&mut self, leader: i32) {
        let last_base = self.batches.last().map_or(self.end(), |it| it.header.base_offset);
        self.handover = Handover {
            until: elapsed() + Duration::from_millis(pick(&[0, 0, 50, 400])),
            leader: self.leader,
            epoch: self.epoch,
            high_watermark: last_base.max(self.cleaned_end),
        };
        (self.leader, self.epoch) = (leader, self.epoch + pick(&[1, 1, 2]));
        let end = self.end();
        self.epochs.retain(|(_, first)| *first < end);
        self.epochs.push((self.epoch, end));
    }

    /// Elects a replica that lacks the last batches. Returns where its log ends.
    pub(super) fn elect_unclean(&mut self, leader: i32) -> Option<Offset> {
        let bases = self.batches.iter().rev().take(4).map(|it| it.header.base_offset);
        let cuts: Vec<_> = bases.filter(|it| *it >= self.start.max(self.cleaned_end)).collect();
        let cut = (!cuts.is_empty()).then(|| pick(&cuts))?;
        self.lost.push(self.lineage.clone());
        self.lineage.0.truncate(usize::try_from(cut).expect("an offset"));
        self.batches.retain(|it| it.header.base_offset < cut);
        for (id, first) in self.lineage.open_transactions() {
            let mut entries = self.lineage.0.iter().skip(first.try_into().expect("an offset"));
            let is_thinned = entries.any(|it| it.transaction_of == Some(id) && it.is_removed);
            assert!(!is_thinned, "the source has compacted the open transaction at {first}");
        }
        self.elect(leader);
        Some(cut)
    }

    /// Kafka's answer to OffsetForLeaderEpoch.
    pub(super) fn epoch_end(&self, asked: i32) -> (i32, Offset) {
        if asked == self.epoch {
            return (asked, self.end());
        }
        let Some((_, end)) = self.epochs.iter().find(|(epoch, _)| *epoch > asked) else {
            return (-1, -1);
        };
        let floor = self.epochs.iter().rfind(|(epoch, _)| *epoch <= asked);
        (floor.map_or(asked, |(epoch, _)| *epoch), *end)
    }

    /// Deletes all but the last `keep` offsets below the high watermark. The new log start offset may lie inside a batch.
    pub(super) fn trim(&mut self, keep: Offset) {
        self.start = self.start.max(self.high_watermark() - keep);
        let start = self.start;
        self.batches.retain(|it| it.header.next_offset() > start);
        let below = self.epochs.partition_point(|(_, first)| *first <= start);
        self.epochs.drain(..below.saturating_sub(1));
        self.epochs[0].1 = self.epochs[0].1.max(start);
    }

    /// Runs one round of Kafka's log cleaner. If `expires` is false, tombstones and markers outlive their delete horizon.
    pub(super) fn compact(&mut self, delete_retention_ms: i64, expires: bool) {
        let open = self.lineage.open_transactions().into_values();
        let stable = open.min().unwrap_or(Offset::MAX).min(self.high_watermark());
        let count = self.batches.partition_point(|it| it.header.next_offset() <= stable);
        let count = count.saturating_sub(random(|random| random.below(3)));
        let dirty: Vec<_> = self.batches.drain(..count).collect();
        let Some(end) = dirty.last().map(|it| it.header.next_offset()) else { return };
        // The round relies on the markers of all transactions that began below `end`.
        let is_decided = |at: &Offset| self.lineage.open_before(*at).values().all(|it| *it >= end);
        let decided_end = (end..self.end()).find(is_decided).unwrap_or(self.end());
        self.cleaned_end = self.cleaned_end.max(decided_end);
        let committed = self.lineage.committed(Offset::MAX);
        let latest = committed.range(..end).map(|(offset, record)| (record.key, *offset));
        let latest: BTreeSet<_> = BTreeMap::from_iter(latest).into_values().collect();
        let all = dirty.iter().chain(&self.batches);
        let last_of: BTreeMap<_, _> =
            all.map(|it| (it.header.producer_id, it.header.base_offset)).collect();
        // Before KAFKA-17076, even the last batch could vanish.
        let (keeps_ends, now_ms) = (pick(&[true, false]), time::wall_ms());
        let (mut cleaned, mut has_records) = (Vec::new(), BTreeSet::new());
        for Stored { header, bytes } in &dirty {
            let batch = Batch { header: *header, bytes };
            let has_expired =
                expires && header.has_delete_horizon() && header.base_timestamp_ms <= now_ms;
            let is_needed = header.is_control() && has_records.remove(&header.producer_id);
            let mut awaits_expiry = false;
            let keep = |record: &KeyedRecord<'_>| {
                let is_deletion = header.is_control() || !record.has_value;
                let is_current = header.is_control() || latest.contains(&record.offset);
                let stays = is_needed || (is_current && !(is_deletion && has_expired));
                awaits_expiry |= stays && is_deletion && !is_needed;
                if !stays {
                    self.is_thinned = true;
                    self.lineage.0[usize::try_from(record.offset).expect("an offset")].is_removed =
                        true;
                }
                match (is_current && !stays, header.is_control()) {
                    (true, true) => mark("link: a marker expires at the source"),
                    (true, false) => mark("link: a tombstone expires at the source"),
                    _ => {}
                }
                stays
            };
            let selection = select(&batch, DECOMPRESSED_SIZE_MAX, keep).expect("a sound batch");
            let is_last =
                last_of[&header.producer_id] == header.base_offset || header.next_offset() == end;
            let horizon = (awaits_expiry && !header.has_delete_horizon())
                .then_some(now_ms + delete_retention_ms);
            cleaned.push(Stored::new(match selection.is_empty() {
                false => selection.encode(horizon),
                true if is_last && keeps_ends => without_records(header),
                true => continue,
            }));
            if header.is_transactional() && !header.is_control() {
                has_records.insert(header.producer_id);
            }
        }
        self.batches.splice(..0, cleaned);
    }
}
