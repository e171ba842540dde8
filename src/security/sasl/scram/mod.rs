//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677). As in Kafka, there is no channel binding and no SASLprep.

mod client;
mod keys;
mod messages;
mod server;

pub(super) use client::ScramClient;
pub use keys::random_salt;
#[cfg(any(test, feature = "testing", fuzzing))]
pub use messages::fuzz;
pub(super) use server::ScramServer;

use super::Mechanism;
use crate::metadata::security::ScramMechanism;

fn hash_of(mechanism: Mechanism) -> ScramMechanism {
    ScramMechanism::from_name(mechanism.name()).expect("only SCRAM mechanisms get a SCRAM exchange")
}
