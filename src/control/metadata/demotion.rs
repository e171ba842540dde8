//! Demotions, stored in a metadata table. A broker that runs but cannot do all its work is demoted: it leads only the
//! partitions that no other broker can lead (`docs/partial-failures.md`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::envelope::Row;
use super::{MetadataImage, PartitionImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::{BrokerEpoch, ConfigResource, NodeId};

pub const AUTO_DEMOTION: &str = "auto.demotion.enable";

/// The envelope schema (name, number and version 1) of a message or metadata row about node health reports and
/// demotions.
pub const fn schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: 7 }
}

/// A kind of partial failure of a node. An earlier variant can be the cause of a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Symptom {
    Stalls,
    SlowDisk,
    StalledDisk,
    Unreachable,
    CannotConnect,
    NoMetadata,
    BrokenLink,
    /// A log directory is so full that it refuses client writes.
    FullDisk,
    ClockSkew,
    /// A log directory is so full that it also refuses replication.
    ExhaustedDisk,
}

impl Symptom {
    pub const ALL: [Self; 10] = [
        Self::Stalls,
        Self::SlowDisk,
        Self::StalledDisk,
        Self::Unreachable,
        Self::CannotConnect,
        Self::NoMetadata,
        Self::BrokenLink,
        Self::FullDisk,
        Self::ClockSkew,
        Self::ExhaustedDisk,
    ];

    pub const fn code(self) -> &'static str {
        match self {
            Self::Stalls => "node-stalling",
            Self::SlowDisk => "disk-slow",
            Self::StalledDisk => "disk-stalled",
            Self::Unreachable => "node-unreachable",
            Self::CannotConnect => "node-cannot-connect",
            Self::NoMetadata => "metadata-stale",
            Self::BrokenLink => "link-broken",
            Self::FullDisk | Self::ExhaustedDisk => "disk-full",
            Self::ClockSkew => "clock-skew",
        }
    }

    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Stalls => "check its host for CPU limits, swapping and paused virtual machines",
            Self::SlowDisk => "check the disk for errors, throttling and other users",
            Self::StalledDisk => "check the disk, its mount and the open-file limit",
            Self::Unreachable => "check its inbound firewall rules, advertised addresses and MTU",
            Self::CannotConnect => "check its outbound firewall rules, DNS, credentials and MTU",
            Self::NoMetadata => {
                "check the path from the active controller to its peer port, and its metadata disk"
            }
            Self::BrokenLink => "check the firewall rules, routes and MTU between these nodes",
            Self::FullDisk | Self::ExhaustedDisk => {
                "`kontiki topic list` shows the large topics; never delete segment files by hand"
            }
            Self::ClockSkew => {
                "correct the clock of its host, and check its time synchronisation (NTP)"
            }
        }
    }

    /// Returns true if the symptom is observed directly, so that any number of brokers can be demoted for it. Other
    /// symptoms are inferred from the views of several nodes, which can mislead.
    pub fn is_certain(self) -> bool {
        matches!(self, Self::StalledDisk | Self::FullDisk | Self::ExhaustedDisk | Self::ClockSkew)
    }

    /// Returns true if a broker with this symptom of partial failure could still catch up and rejoin ISRs, where it
    /// would delay writes.
    pub fn delays_writes(self) -> bool {
        matches!(self, Self::Stalls | Self::SlowDisk | Self::CannotConnect | Self::ExhaustedDisk)
    }
}

/// The demotion of a broker. A demoted broker leads only the partitions that no other broker can lead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demotion {
    /// The broker epoch in which the broker was demoted. The demotion applies only to that epoch, so a restart ends it.
    pub broker_epoch: BrokerEpoch,
    pub symptom: Symptom,
    pub cause: String,
    /// How often in a row the broker failed again soon after it was restored.
    pub relapses: u32,
}

impl Message for Demotion {
    const SCHEMA: Schema = schema("Demotion", 9);
}

impl Row for Demotion {
    type Key = NodeId;

    fn describe(_: &MetadataImage, node: &NodeId, row: Option<&Self>) -> Option<String> {
        Some(match row {
            Some(row) => format!("broker {node} is demoted ({})", row.symptom.code()),
            None => format!("broker {node} is no longer demoted"),
        })
    }
}

impl MetadataImage {
    /// Returns true if the active controller demotes brokers based on their work reports.
    pub fn demotes(&self) -> bool {
        let dynamic =
            self.configs.get(&ConfigResource::Cluster).and_then(|it| it.get(AUTO_DEMOTION));
        let value = dynamic.map(String::as_str).or_else(|| self.agreed_default(AUTO_DEMOTION));
        value != Some("false")
    }

    /// The demotions that are in force.
    pub fn demotions(&self) -> BTreeMap<NodeId, Demotion> {
        let is_current = |(node, row): &(NodeId, Demotion)| {
            self.broker(*node).is_some_and(|it| it.broker_epoch == row.broker_epoch)
        };
        self.rows::<Demotion>().iter().filter(is_current).gather()
    }
}

impl PartitionImage {
    /// Returns true if the ISR still has `min_isr` members, and at least two, without `node`. Always false during a
    /// reassignment, which may need that replica in order to end.
    pub fn can_spare(&self, node: NodeId, min_isr: usize) -> bool {
        !self.is_moving() && self.isr.iter().filter(|it| **it != node).count() >= min_isr.max(2)
    }
}
