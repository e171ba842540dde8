//! A compacted map: in the end, each name has the value that was put last.

use std::collections::BTreeMap;

use super::history::{Outcome, Put};
use super::report::{AnomalyKind, Findings};

#[derive(Debug, Default)]
pub(super) struct MapHistory {
    puts: BTreeMap<u64, Vec<Put>>,
    /// `None`: nobody read it.
    last: Option<BTreeMap<u64, Option<u64>>>,
}

impl MapHistory {
    /// Of one name, in the order in which they were made.
    pub(super) fn on_put(&mut self, put: Put) {
        self.puts.entry(put.name).or_default().push(put);
    }

    pub(super) fn on_end(&mut self, entries: Vec<(u64, Option<u64>)>) {
        self.last = Some(entries.into_iter().collect());
    }

    pub(super) fn is_read(&self) -> bool {
        self.last.is_some() || self.puts.is_empty()
    }

    pub(super) fn judge(&self, findings: &mut Findings) {
        let Some(last) = &self.last else { return };
        for (name, puts) in &self.puts {
            let found = last.get(name).copied().flatten();
            let settled = puts.iter().rposition(|put| put.outcome == Outcome::Ok);
            let acknowledged = settled.and_then(|index| puts[index].value);
            let later = &puts[settled.map_or(0, |index| index + 1)..];
            let is_possible = |put: &Put| put.outcome == Outcome::Unknown && put.value == found;
            if found == acknowledged || later.iter().any(is_possible) {
                continue;
            }
            let was_put = found.is_none_or(|found| puts.iter().any(|put| put.value == Some(found)));
            let kind = match (was_put, acknowledged) {
                (false, _) => AnomalyKind::Phantom,
                (true, None) => AnomalyKind::Resurrected,
                (true, Some(_)) => AnomalyKind::Lost,
            };
            let sentence = format!(
                "name {name} holds {found:?}; the last acknowledged write was {acknowledged:?}"
            );
            findings.add(kind, sentence);
        }
        for name in last.keys().filter(|name| !self.puts.contains_key(name)) {
            findings.add(AnomalyKind::Phantom, format!("name {name} was never written"));
        }
    }
}
