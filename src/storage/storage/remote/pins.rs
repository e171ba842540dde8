//! Pins, which keep the objects that a scheduled backup refers to from being deleted. They are stored in
//! `CLUSTER_ID/backups/pins`.
//!
//! A backup writes `NAME.begun`, then reads the partitions' current tiered state (`Tier` rows), then writes it to
//! `NAME.rows`. A deletion first reads the row that tells it which objects are unused, and only then lists the pins. So
//! a deletion whose row is newer than the backup's finds at least `NAME.begun`, and waits.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Corrupt;
use crate::codec::Envelope;
use crate::metadata::tier::Tier;
use crate::types::{TopicId, TopicIdPartition};

pub const PINS: &str = "pins";
/// The longest time that a backup may take to write its pin before it fails. Deletions wait twice as long for an
/// unfinished pin.
pub const NOTING_MAX: Duration = Duration::from_mins(5);
const ENVELOPE: Envelope = Envelope { what: "pin", magic: *b"KTtp", version: 1, size_max: 1 << 28 };

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// The tiered storage state of each partition when the backup read it. The objects that it refers to must not be
    /// deleted. Only partitions that have undeleted records in the bucket are included.
    pub rows: BTreeMap<TopicIdPartition, Tier>,
}

impl Pins {
    pub fn encode(&self) -> Vec<u8> {
        ENVELOPE.seal(self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Corrupt> {
        ENVELOPE.open(bytes).map_err(Corrupt::because)
    }

    /// Returns true if the backup that these pins protect may need bucket objects of this topic. A partition that still
    /// uses objects of another topic or cluster counts for every topic, because its metadata does not say whose they
    /// are.
    pub fn may_need(&self, topic_id: TopicId) -> bool {
        self.rows.iter().any(|(id, row)| id.topic_id == topic_id || row.is_borrowing())
    }
}

/// The name of a pin, the pair of files that keeps a backup's tiered objects from being deleted. The random part keeps
/// a late write of a failed backup from replacing the pin of the next backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PinName {
    /// The sequence number of the scheduled backup run that wrote this pin to keep its objects from being deleted.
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

    /// Parses the name of either file of a backup's pin: `GENERATION-RANDOM.begun` or `GENERATION-RANDOM.rows`.
    pub fn of(name: &str) -> Option<Self> {
        let (generation, rest) = name.split_once('-')?;
        let random = u64::from_str_radix(rest.split_once('.')?.0, 16).ok()?;
        let found = Self { generation: generation.parse().ok()?, random };
        (found.begun() == name || found.rows() == name).then_some(found)
    }
}
