//! Pins: the roots that a generation of the scheduled backups refers to, in `CLUSTER_ID/backups/pins`.
//!
//! A backup writes `NAME.begun`, then reads the current rows, then writes them to `NAME.rows`. A deletion first fixes its
//! row, and then lists the pins. So one whose row is newer than the backup's finds at least `NAME.begun`, and waits.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Corrupt;
use crate::codec::Envelope;
use crate::metadata::tier::Tier;
use crate::types::{TopicId, TopicIdPartition};

pub const PINS: &str = "pins";
/// A backup that takes longer to write a pin fails. Deletions wait twice as long for one.
pub const NOTING_MAX: Duration = Duration::from_mins(5);
const ENVELOPE: Envelope = Envelope { what: "pin", magic: *b"KTtp", version: 1, size_max: 1 << 28 };

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// Each has a live root.
    pub rows: BTreeMap<TopicIdPartition, Tier>,
}

impl Pins {
    pub fn encode(&self) -> Vec<u8> {
        ENVELOPE.seal(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Corrupt> {
        ENVELOPE.open(bytes).map_err(Corrupt::because)
    }

    /// A row that borrows does not say from which topic.
    pub fn may_need(&self, topic_id: TopicId) -> bool {
        self.rows.iter().any(|(id, row)| id.topic_id == topic_id || row.is_borrowing())
    }
}

/// The random part keeps a late write of a failed backup from replacing the pin of the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PinName {
    /// Of the backup.
    pub generation: u32,
    pub random: u64,
}

impl PinName {
    pub fn begun(self) -> String {
        format!("{}-{:016x}.begun", self.generation, self.random)
    }

    pub fn rows(self) -> String {
        format!("{}-{:016x}.rows", self.generation, self.random)
    }

    /// Of either file.
    pub fn of(name: &str) -> Option<Self> {
        let (generation, rest) = name.split_once('-')?;
        let random = u64::from_str_radix(rest.split_once('.')?.0, 16).ok()?;
        let found = Self { generation: generation.parse().ok()?, random };
        (found.begun() == name || found.rows() == name).then_some(found)
    }
}
