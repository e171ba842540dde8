//! The violations that the reference model reports.

use std::fmt;

use super::step::Partition;

/// A kind of violated guarantee.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Anomaly {
    /// An acknowledged record, partition or topic is missing.
    Lost,
    Duplicated,
    /// A deleted key, or a record of a deleted topic, is served.
    Revived,
    /// A `read_committed` consumer gets a record of a transaction that was not committed.
    AbortedRead,
    /// The last stable offset stays behind although no transaction is open.
    StuckStableOffset,
    /// The log starts below an offset up to which the deletion of records was acknowledged.
    TrimUndone,
    /// Two records have had the same offset.
    OffsetReused,
    /// A served record was refused, was never written to this partition, or is out of order.
    Phantom,
    WrongFactor,
    WrongCommittedOffset,
    /// A cluster operation or a reassignment does not finish.
    Unended,
    /// A partition has no leader, or a replica stays out of the ISR.
    Unavailable,
    /// The verdict of the health check contradicts the metadata.
    WrongHealth,
    /// A request is refused or fails without a valid reason.
    Blocked,
    /// A node exited by itself, or does not start.
    NodeDown,
}

/// One detected anomaly, with the partition and key that it concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub anomaly: Anomaly,
    pub partition: Option<Partition>,
    pub key: Option<u32>,
    pub text: String,
}

impl Finding {
    /// A finding that concerns no single key.
    pub fn new(anomaly: Anomaly, partition: Option<&Partition>, text: String) -> Self {
        Self { anomaly, partition: partition.cloned(), key: None, text }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: ", self.anomaly)?;
        if let Some(partition) = &self.partition {
            write!(f, "{partition}: ")?;
        }
        f.write_str(&self.text)
    }
}
