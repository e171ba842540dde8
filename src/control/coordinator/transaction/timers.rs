//! What time does: transactions that were left open are aborted, ids that nobody uses are forgotten.

use std::sync::Arc;

use super::{State, Transaction, Transactions};
use crate::types::TimestampMs;

/// Far more than the clocks of two coordinators may differ.
const FUTURE_MAX_MS: TimestampMs = 600_000;

impl Transactions {
    /// Aborts what is open for longer than its producer said.
    pub fn time_out(&self, now_ms: TimestampMs) -> impl Iterator<Item = (&Arc<str>, Transaction)> {
        self.open().filter_map(move |(id, transaction)| {
            let end_ms = transaction.started_ms.saturating_add(i64::from(transaction.timeout_ms));
            // A clock that was wrong has stamped it, and it would hold up consumers until that time comes.
            let is_from_future = transaction.started_ms > now_ms.saturating_add(FUTURE_MAX_MS);
            let is_late = transaction.state == State::Ongoing && (end_ms < now_ms || is_from_future);
            is_late.then(|| (id, transaction.timed_out(now_ms)))
        })
    }

    /// The ids that nothing happened to for `transactional.id.expiration.ms`.
    pub fn expired(
        &self,
        now_ms: TimestampMs,
        expiration_ms: i64,
    ) -> impl Iterator<Item = &Arc<str>> {
        self.iter().filter_map(move |(id, transaction)| {
            let is_idle = !transaction.state.is_open();
            let idle_ms = now_ms.saturating_sub(transaction.updated_ms);
            (is_idle && idle_ms >= expiration_ms).then_some(id)
        })
    }
}
