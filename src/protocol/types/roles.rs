//! The roles of a node, as in Kafka's `process.roles`.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Roles {
    #[default]
    Combined,
    /// Holds partitions and follows the metadata log, but never votes.
    Broker,
    /// Takes part in the metadata quorum and holds no partitions.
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
