//! Limits log lines that a reconnecting client would repeat many times a second.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::types::time;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Option<Instant>>);

impl LogLimit {
    /// Returns true, at most once per second, if the line should be logged.
    pub fn is_due(&self) -> bool {
        let (now, mut last) = (time::now(), self.0.lock());
        let is_due = last.is_none_or(|at| now >= at + INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}
