//! The leader's lease on this voter: while it holds, the voter considers the leader alive and rejects pre-votes.
//!
//! openraft's own lease cannot be renewed in a term in which it was ended. This one is renewed by the next append, so
//! wrong evidence of the leader's death has no lasting effect.

use std::time::Instant;

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(super) struct Lease(Mutex<Option<Instant>>);

impl Lease {
    pub(super) fn renew(&self, until: Instant) {
        let mut known = self.0.lock();
        *known = (*known).max(Some(until));
    }

    pub(super) fn end(&self) {
        *self.0.lock() = None;
    }

    pub(super) fn holds(&self, now: Instant) -> bool {
        self.0.lock().is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::types::time;

    #[test]
    fn an_ended_lease_is_renewed_by_a_leader_that_lives() {
        let (lease, now) = (Lease::default(), time::now());
        let until = now + Duration::from_millis(300);
        lease.renew(until);
        lease.end();
        assert!(!lease.holds(now));
        lease.renew(until);
        lease.renew(now);
        assert!(lease.holds(now) && !lease.holds(until));
    }
}
