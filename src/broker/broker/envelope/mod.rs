//! Envelopes between brokers: the place for new calls, and for new messages on a replica stream.

#![cfg_attr(not(test), expect(dead_code, reason = "reports have no user yet"))]

pub(super) mod calls;
#[cfg(test)]
mod envelope_test;
pub(super) mod stream;
