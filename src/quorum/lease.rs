//! The leader's lease on this voter: while it holds, the voter considers the leader alive and rejects pre-votes.
//!
//! openraft's own lease cannot be renewed in a term in which it was ended. This one is renewed by the next append, so
//! wrong evidence of the leader's death has no lasting effect. It also keeps the voter from starting an election while
//! the leader may only have stalled.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

#[derive(Debug)]
pub(super) struct Lease {
    length: Duration,
    /// When the leader's last append arrived.
    renewed: Mutex<Option<Instant>>,
}

impl Lease {
    pub(super) fn new(length: Duration) -> Self {
        Self { length, renewed: Mutex::default() }
    }

    pub(super) fn renew(&self, received: Instant) {
        let mut renewed = self.renewed.lock();
        *renewed = (*renewed).max(Some(received));
    }

    pub(super) fn end(&self) {
        *self.renewed.lock() = None;
    }

    pub(super) fn holds(&self, now: Instant) -> bool {
        self.was_renewed_within(self.length, now)
    }

    pub(super) fn was_renewed_within(&self, span: Duration, now: Instant) -> bool {
        self.renewed.lock().is_some_and(|renewed| now < renewed + span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::time;

    #[test]
    fn an_ended_lease_is_renewed_by_a_leader_that_lives() {
        let (length, earlier) = (Duration::from_millis(300), time::now());
        let (lease, now) = (Lease::new(length), earlier + length);
        lease.renew(now);
        lease.end();
        assert!(!lease.holds(now) && !lease.was_renewed_within(2 * length, now));
        lease.renew(now);
        lease.renew(earlier);
        assert!(lease.holds(now) && !lease.holds(now + length));
        assert!(lease.was_renewed_within(2 * length, now + length));
    }
}
