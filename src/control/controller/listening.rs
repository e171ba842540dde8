//! The periods in which the active controller could hear other nodes. Only they count as a node's silence.
//!
//! The first stall of the controller after a node was heard restarts that node's time-out, because the node may have been
//! paused too. Further stalls only suspend it, so a controller that keeps stalling still notices a frozen node.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// At one tick each, these add up to more than the longest session.
const PERIODS_MAX: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Listening {
    /// The start of the present period.
    since: Duration,
    /// Newest first.
    earlier: VecDeque<Range<Duration>>,
}

impl Listening {
    pub(super) fn since(since: Duration) -> Self {
        Self { since, earlier: VecDeque::new() }
    }

    /// Stalls may overlap.
    pub(super) fn on_stall(&mut self, stall: Range<Duration>) {
        if self.since < stall.start {
            self.earlier.truncate(PERIODS_MAX - 1);
            self.earlier.push_front(self.since..stall.start);
        }
        self.since = self.since.max(stall.end);
    }

    pub(super) fn silence(&self, last_heard: Duration, now: Duration) -> Duration {
        let unheard = self.earlier.iter().take_while(|it| it.start > last_heard);
        let earlier: Duration = unheard.map(|it| it.end.saturating_sub(it.start)).sum();
        earlier + now.saturating_sub(self.since.max(last_heard))
    }
}
