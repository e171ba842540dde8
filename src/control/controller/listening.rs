//! The periods in which the active controller was not stalled and could receive heartbeats. Only these periods count
//! towards a node's time-out.
//!
//! The first stall of the controller after a node was heard restarts that node's time-out, because the node may have been
//! paused too. Further stalls only suspend it, so a controller that keeps stalling still notices a frozen node.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// How many periods between controller stalls are kept. Even at one tick each, they add up to more than the longest
/// broker session.
const PERIODS_MAX: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Listening {
    /// The start of the current period without a controller stall.
    since: Duration,
    /// The earlier periods without a controller stall, newest first.
    earlier: VecDeque<Range<Duration>>,
}

impl Listening {
    pub(super) fn since(since: Duration) -> Self {
        Self { since, earlier: VecDeque::new() }
    }

    /// Records a period in which the controller was stalled. It may overlap earlier stalls.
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
