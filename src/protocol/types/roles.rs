//! The roles of a node, as in Kafka's `process.roles`.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Roles {
    #[default]
    Combined,
    /// A broker-only node: it hosts partitions and follows the metadata log, but never votes in the
    /// quorum.
    Broker,
    /// A dedicated controller: it takes part in the metadata quorum and hosts no partitions.
    Controller,
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Combined => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        })
    }
}
