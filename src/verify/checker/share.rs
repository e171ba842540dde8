//! Checks the history of one share group (KIP-932): every record acknowledged to a producer is delivered, and no record is
//! delivered again after its acceptance was confirmed.
//!
//! These lines stand in a history beside the [`Event`](super::Event)s, whose sends write the records.
//!
//! ```text
//! {"event":"share-subscribe","keys":[20000]}
//! {"event":"share-fetch","process":9000,"key":20000,"begin_us":20,"end_us":90,"outcome":"ok","records":[[3,17,1]]}
//! {"event":"share-acknowledge","process":9000,"key":20000,"begin_us":95,"end_us":99,"outcome":"ok","accepted":[3],"released":[]}
//! {"event":"share-drained"}
//! ```

use std::collections::{BTreeMap, HashSet};

use serde::{Deserialize, Serialize};

use super::history::Outcome;
use super::key::KeyHistory;
use super::report::{AnomalyKind, Findings};

/// One share group line of a history file. The order of the lines does not matter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event")]
pub enum ShareEvent {
    /// The group subscribes to these keys (partitions), and must deliver all their records.
    #[serde(rename = "share-subscribe")]
    Subscribe { keys: Vec<u32> },
    #[serde(rename = "share-fetch")]
    Fetch {
        #[serde(flatten)]
        call: ShareCall,
        /// Offset, value and delivery count of each acquired record. The value is `None` if it is damaged or missing.
        records: Vec<(i64, Option<u64>, i16)>,
    },
    #[serde(rename = "share-acknowledge")]
    Acknowledge {
        #[serde(flatten)]
        call: ShareCall,
        accepted: Vec<i64>,
        released: Vec<i64>,
    },
    /// The faults are healed, the producers have stopped, and the group delivers nothing more.
    #[serde(rename = "share-drained")]
    Drained,
}

/// The part of a ShareFetch or ShareAcknowledge request that concerns one key (partition).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareCall {
    pub process: u32,
    pub key: u32,
    pub begin_us: u64,
    pub end_us: u64,
    pub outcome: Outcome,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct ShareHistory {
    keys: BTreeMap<u32, SharePartition>,
    is_drained: bool,
}

#[derive(Debug, Default)]
struct SharePartition {
    values: HashSet<u64>,
    /// For each offset, the start time (µs) and the process of the last fetch that delivered it.
    delivered: BTreeMap<i64, (u64, u32)>,
    /// For each offset, the end time (µs) and the process of the first confirmed acknowledgement that accepted it.
    accepted: BTreeMap<i64, (u64, u32)>,
}

impl ShareHistory {
    pub(super) fn add(&mut self, event: ShareEvent) {
        match event {
            ShareEvent::Subscribe { keys } => {
                for key in keys {
                    self.keys.entry(key).or_default();
                }
            }
            ShareEvent::Fetch { call, records } => {
                let partition = self.keys.entry(call.key).or_default();
                for (offset, value, _) in records {
                    partition.values.extend(value);
                    let last = partition.delivered.entry(offset).or_default();
                    *last = (call.begin_us, call.process).max(*last);
                }
            }
            ShareEvent::Acknowledge { call, accepted, .. } if call.outcome == Outcome::Ok => {
                let partition = self.keys.entry(call.key).or_default();
                let confirmed = (call.end_us, call.process);
                for offset in accepted {
                    let first = partition.accepted.entry(offset).or_insert(confirmed);
                    *first = confirmed.min(*first);
                }
            }
            ShareEvent::Acknowledge { .. } => {}
            ShareEvent::Drained => self.is_drained = true,
        }
    }

    pub(super) fn is_read(&self) -> bool {
        self.is_drained || self.keys.is_empty()
    }

    /// Reports records that were never delivered, or were delivered again after a confirmed accept. The contents of delivered
    /// records are checked with those of all other reads, in `logs`.
    pub(super) fn judge(&self, logs: &BTreeMap<u32, KeyHistory>, findings: &mut Findings) {
        let kind = if self.is_drained { AnomalyKind::Lost } else { AnomalyKind::Unseen };
        for (key, partition) in &self.keys {
            let sent = logs.get(key).into_iter().flat_map(KeyHistory::acknowledged);
            let mut missing: Vec<_> =
                sent.filter(|(_, value)| !partition.values.contains(value)).collect();
            missing.sort_unstable();
            for (offset, value) in missing {
                let at = offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default();
                let sentence = format!(
                    "key {key} value {value}, acknowledged{at}, was never delivered to the share group"
                );
                findings.add(kind, sentence);
            }
            for (offset, (confirmed_us, acceptor)) in &partition.accepted {
                if let Some((begin_us, process)) = partition.delivered.get(offset)
                    && confirmed_us < begin_us
                {
                    let sentence = format!(
                        "key {key} offset {offset}: the accept of process {acceptor} was confirmed at {confirmed_us} us, and a fetch that process {process} began at {begin_us} us delivered it again"
                    );
                    findings.add(AnomalyKind::Resurrected, sentence);
                }
            }
        }
    }
}
