//! What the source has written at each offset, and whether a replica of the mirror is a true copy of it.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_protocol::types::{Offset, ProducerId};
use kontiki_verify::model::{Anomaly, Record, Seen, Served};

use super::source_log::SourceLog;

/// The lowest record id that clients of the mirror use. The source's records have lower ids.
pub(super) const LOCAL_IDS: u64 = 1_000_000;

pub(super) type Objection = (Anomaly, String);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Record(Record),
    Marker { commits: bool },
}

#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) content: Content,
    pub(super) transaction_of: Option<ProducerId>,
    /// True if compaction has removed the entry.
    pub(super) is_removed: bool,
}

/// The full history of a source log: an entry for each offset from 0 on, including deleted offsets.
#[derive(Clone, Default)]
pub(super) struct Lineage(pub(super) Vec<Entry>);

/// The records copied from the source cluster, and the offset bounds, that one replica of a mirror partition serves.
struct Copy {
    /// The source's log start offset. The mirror may be about to delete the records below it.
    start: Offset,
    stable: Offset,
    end: Offset,
    all: BTreeMap<Offset, Record>,
    committed: BTreeMap<Offset, Record>,
    is_compacted: bool,
}

impl Lineage {
    pub(super) fn end(&self) -> Offset {
        self.0.len().try_into().expect("an offset")
    }

    fn at(&self, offset: Offset) -> Option<&Entry> {
        self.0.get(usize::try_from(offset).ok()?)
    }

    fn has(&self, offset: Offset, record: Record) -> bool {
        self.at(offset).is_some_and(|it| it.content == Content::Record(record))
    }

    /// The first offset of each open transaction, by producer id.
    pub(super) fn open_transactions(&self) -> BTreeMap<ProducerId, Offset> {
        self.open_before(self.end())
    }

    pub(super) fn open_before(&self, end: Offset) -> BTreeMap<ProducerId, Offset> {
        let mut open = BTreeMap::new();
        for (offset, entry) in (0..end).zip(&self.0) {
            match (entry.content, entry.transaction_of) {
                (Content::Record(_), Some(id)) => _ = open.entry(id).or_insert(offset),
                (Content::Marker { .. }, Some(id)) => _ = open.remove(&id),
                _ => {}
            }
        }
        open
    }

    /// The records that are committed in the log up to `end`.
    pub(super) fn committed(&self, end: Offset) -> BTreeMap<Offset, Record> {
        let (mut committed, mut outcomes) = (BTreeMap::new(), BTreeMap::new());
        for offset in (0..end.min(self.end())).rev() {
            let entry = self.at(offset).expect("it is below the end");
            match (entry.content, entry.transaction_of) {
                (Content::Marker { commits }, id) => _ = outcomes.insert(id, commits),
                (Content::Record(record), id)
                    if id.is_none() || outcomes.get(&id) == Some(&true) =>
                {
                    committed.insert(offset, record);
                }
                _ => {}
            }
        }
        committed
    }

    fn judge(&self, copy: &Copy) -> Result<(), Objection> {
        let Copy { start, stable, end, .. } = *copy;
        if end > self.end() {
            let text = format!("it ends at {end}, and the source at {}", self.end());
            return Err((Anomaly::Phantom, text));
        }
        if let Some((offset, record)) = copy.all.range(start..).find(|it| !self.has(*it.0, *it.1)) {
            let text = format!("it has #{} at {offset}, which the source has lost", record.id);
            return Err((Anomaly::OffsetReused, text));
        }
        let committed = self.committed(end);
        if let Some(offset) =
            copy.committed.range(start..).map(|it| it.0).find(|it| !committed.contains_key(it))
        {
            let text = format!("the record at {offset} is served, but not committed below {end}");
            return Err((Anomaly::AbortedRead, text));
        }
        let latest_of = |records: &BTreeMap<Offset, Record>| -> BTreeMap<u32, Offset> {
            records.iter().map(|(offset, record)| (record.key, *offset)).collect()
        };
        let latest = latest_of(&committed);
        for offset in start..end {
            let entry = self.at(offset).expect("it is below the end");
            let Content::Record(record) = entry.content else { continue };
            let is_visible = offset < stable && committed.contains_key(&offset);
            let may_go = entry.is_removed
                || copy.is_compacted
                    && (!is_visible || record.size.is_none() || latest[&record.key] > offset);
            let served = if is_visible { &copy.committed } else { &copy.all };
            if !may_go && !served.contains_key(&offset) {
                return Err((Anomaly::Lost, format!("it lacks #{} at {offset}", record.id)));
            }
        }
        // The source may have compacted away what a record beyond the mirror's end replaces.
        let newest = latest_of(&self.committed(Offset::MAX));
        for (key, offset) in latest_of(&copy.committed) {
            let due = newest.get(&key).filter(|it| **it < stable && committed.contains_key(it));
            if let Some(due) = due.filter(|due| (start..**due).contains(&offset)) {
                let text =
                    format!("key {key} has its value from {offset}, and lacks that of {due}");
                return Err((Anomaly::Revived, text));
            }
        }
        Ok(())
    }
}

fn of_source(seen: &[Seen]) -> BTreeMap<Offset, Record> {
    let records = seen.iter().filter_map(|it| Some((it.offset, it.record?)));
    records.filter(|(_, record)| record.id < LOCAL_IDS).collect()
}

impl SourceLog {
    fn lineages(&self) -> impl Iterator<Item = &Lineage> {
        [&self.lineage].into_iter().chain(&self.lost)
    }

    /// Checks what must hold at any moment: the source had each served record at its offset, and has committed those
    /// that are served as committed.
    pub(super) fn judge_delivery(&self, served: &Served) -> Result<(), Objection> {
        let is_foreign = |seen: &&Seen| {
            let is_known = |it: Record| self.lineages().any(|of| of.has(seen.offset, it));
            seen.record.is_none_or(|it| it.id < LOCAL_IDS && !is_known(it))
        };
        if let Some(seen) = served.uncommitted.iter().find(is_foreign) {
            return Err((Anomaly::Phantom, format!("the source never had {seen:?}")));
        }
        let committed = self.lineages().flat_map(|it| it.committed(Offset::MAX).into_values());
        let committed: BTreeSet<_> = committed.map(|it| it.id).collect();
        match of_source(&served.committed).iter().find(|(_, it)| !committed.contains(&it.id)) {
            Some((offset, _)) => {
                let text = format!("the record at {offset} is served, but was never committed");
                Err((Anomaly::AbortedRead, text))
            }
            None => Ok(()),
        }
    }

    /// Checks that the records below `end` are a copy of the source's log. Unless `is_current`, a copy of the log from
    /// before an unclean election is accepted too.
    pub(super) fn judge_copy(
        &self,
        served: &Served,
        end: Offset,
        (is_current, is_compacted): (bool, bool),
    ) -> Result<(), Objection> {
        self.judge_delivery(served)?;
        if served.log_start > self.start {
            let text =
                format!("it starts at {}, and the source at {}", served.log_start, self.start);
            return Err((Anomaly::Lost, text));
        }
        let copy = Copy {
            start: self.start,
            stable: served.last_stable_offset.min(end),
            end,
            all: of_source(&served.uncommitted),
            committed: of_source(&served.committed),
            is_compacted,
        };
        if let Some((offset, _)) = copy.all.range(end..).next() {
            let text =
                format!("it has a mirrored record at {offset}, beyond the cut-over at {end}");
            return Err((Anomaly::Phantom, text));
        }
        let verdict = self.lineage.judge(&copy);
        let is_earlier = || !is_current && self.lost.iter().any(|it| it.judge(&copy).is_ok());
        verdict.or_else(|objection| if is_earlier() { Ok(()) } else { Err(objection) })
    }
}
