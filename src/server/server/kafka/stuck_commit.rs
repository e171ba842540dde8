//! Wakes a librdkafka producer that is stuck in `send_offsets_to_transaction`.
//!
//! After AddOffsetsToTxn, librdkafka connects to the group coordinator that it has cached. If Metadata no longer lists that
//! broker, it never connects, and waits without a time-out. It looks for the coordinator again as soon as any of its
//! connections closes. So the transaction coordinator closes the connection if the transaction does not go on. A producer
//! that was merely slow connects again, and keeps its transaction.

use std::time::{Duration, Instant};

use crate::protocol::kafka::Api;
use crate::types::time;

/// How long after AddOffsetsToTxn a silent producer counts as stuck. Applications normally commit right after they have
/// sent their offsets.
const STUCK_AFTER: Duration = Duration::from_secs(3);
/// The AddOffsetsToTxn version that identifies librdkafka. It sends no other version, and the Java client sends a later
/// one.
const LIBRDKAFKA_VERSION: i16 = 0;

/// Watches the requests of one connection to detect a librdkafka producer that is stuck after AddOffsetsToTxn.
#[derive(Debug, Default)]
pub(super) struct CommitWatch {
    stuck_at: Option<Instant>,
}

impl CommitWatch {
    pub(super) fn on_request(&mut self, api: Api, version: i16) {
        self.stuck_at = match (api, version) {
            (Api::AddOffsetsToTxn, LIBRDKAFKA_VERSION) => Some(time::now() + STUCK_AFTER),
            // A stuck producer still sends these.
            (Api::Metadata | Api::FindCoordinator, _) => self.stuck_at,
            _ => None,
        };
    }

    pub(super) fn stuck_at(&self) -> Option<Instant> {
        self.stuck_at
    }
}
