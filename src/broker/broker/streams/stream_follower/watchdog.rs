//! Detects a replica stream that makes no progress.
//!
//! The watchdog counts ticks of the stream's own task, so time in which this broker did not run is
//! not held against the leader.

use std::time::Duration;

use crate::broker::streams::ping::Ping;
use crate::controller::judge::StreamFailure;

/// The ticks without progress until a stream is reported as failing. After `RESET` silent ticks, its connection is
/// replaced. A broker session lasts three ticks.
const FAILING: u32 = 6;
const RESET: u32 = 24;
/// The leader answers no ping while it adds partitions to the replica stream or drops them. So the stream may be silent
/// for one extra watchdog tick per this many such partitions.
const SUBSCRIPTIONS_PER_TICK: usize = 500;
/// The most bytes of an error message that are kept, so that a stream failure report fits into one packet.
const ERROR_SIZE_MAX: usize = 160;

#[derive(Debug, Default)]
pub(super) struct Watchdog {
    connection: Option<Connection>,
    /// The number of watchdog ticks since the replica stream last made progress, counted across reconnections.
    failing: u32,
    /// True after a connection fell silent, perhaps because the network drops large packets. Received bytes then do not
    /// count as progress until the leader has answered a ping with a large, padded reply.
    has_stalled: bool,
    last_error: Option<String>,
}

#[derive(Debug, Default)]
struct Connection {
    has_received: bool,
    is_pinging: bool,
    silent: u32,
    /// An estimate of the partitions that the leader has yet to add to the replica stream or drop from it. Silence is
    /// not counted while any remain.
    subscriptions: usize,
}

impl Watchdog {
    pub(super) fn on_connected(&mut self) {
        self.connection = Some(Connection::default());
    }

    pub(super) fn on_error(&mut self, error: &str) {
        self.connection = None;
        self.last_error = Some(error[..error.floor_char_boundary(ERROR_SIZE_MAX)].to_owned());
    }

    /// Resets the count of failing ticks, for example when the leader changes or no stream is needed.
    pub(super) fn start_over(&mut self) {
        self.failing = 0;
    }

    pub(super) fn on_subscribed(&mut self, count: usize) {
        self.connection.iter_mut().for_each(|it| it.subscriptions += count);
    }

    pub(super) fn on_bytes(&mut self) {
        self.connection.iter_mut().for_each(|it| it.has_received = true);
    }

    pub(super) fn on_ping_returned(&mut self) {
        self.connection.iter_mut().for_each(|it| (it.is_pinging, it.silent) = (false, 0));
        (self.failing, self.has_stalled) = (0, false);
    }

    pub(super) fn take_ping(&mut self) -> Option<Ping> {
        let is_due = |it: &&mut Connection| !it.is_pinging && (it.silent > 0 || self.failing > 0);
        self.connection.as_mut().filter(is_due)?.is_pinging = true;
        Some(Ping { wants_padding: self.has_stalled })
    }

    /// Advances the watchdog by one timer tick. Returns true if the connection to the leader has been silent for so
    /// long that it must be replaced.
    pub(super) fn on_tick(&mut self) -> bool {
        let Some(connection) = &mut self.connection else {
            self.failing = self.failing.saturating_add(1);
            return false;
        };
        connection.subscriptions = connection.subscriptions.saturating_sub(SUBSCRIPTIONS_PER_TICK);
        if std::mem::take(&mut connection.has_received) {
            connection.silent = 0;
            if !self.has_stalled {
                self.failing = 0;
            }
        } else if connection.subscriptions == 0 {
            connection.silent += 1;
            self.failing = self.failing.saturating_add(1);
            self.has_stalled |= connection.silent >= FAILING;
        }
        connection.silent >= RESET
    }

    pub(super) fn failure(&self, tick: Duration) -> Option<StreamFailure> {
        let error = match (&self.connection, &self.last_error) {
            (Some(_), _) => "the replica stream is connected, but its data does not arrive",
            (None, Some(error)) => error,
            (None, None) => "the connection attempt gets no answer",
        };
        (self.failing >= FAILING)
            .then(|| StreamFailure { length: tick * self.failing, error: error.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connected() -> Watchdog {
        let mut watchdog = Watchdog::default();
        watchdog.on_connected();
        watchdog
    }

    fn fails(watchdog: &Watchdog) -> bool {
        watchdog.failure(Duration::from_secs(1)).is_some()
    }

    #[test]
    fn an_answered_ping_is_not_followed_by_another_at_once() {
        let mut watchdog = connected();
        watchdog.on_tick();
        assert!(watchdog.take_ping().is_some());
        watchdog.on_bytes();
        watchdog.on_ping_returned();
        assert!(watchdog.take_ping().is_none());
    }

    #[test]
    fn a_slow_frame_and_many_subscriptions_are_progress() {
        let mut watchdog = connected();
        for _ in 0..100 {
            watchdog.on_bytes();
            assert!(!watchdog.on_tick() && watchdog.take_ping().is_none());
        }
        watchdog.on_subscribed(100 * SUBSCRIPTIONS_PER_TICK);
        assert!((0..100).all(|_| !watchdog.on_tick() && !fails(&watchdog)));
    }

    #[test]
    fn a_stalled_stream_is_replaced_and_fails_until_a_padded_ping_returns() {
        let mut watchdog = connected();
        watchdog.on_tick();
        assert!(!watchdog.take_ping().unwrap().wants_padding);
        assert_eq!((2..100).find(|_| watchdog.on_tick()), Some(RESET));
        watchdog.on_error("reset");
        watchdog.on_connected();
        assert!(watchdog.take_ping().unwrap().wants_padding);
        watchdog.on_bytes();
        watchdog.on_tick();
        assert!(fails(&watchdog) && watchdog.take_ping().is_none());
        watchdog.on_ping_returned();
        assert!(!fails(&watchdog));
    }
}
