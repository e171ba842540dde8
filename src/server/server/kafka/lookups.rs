//! Disconnects a client that keeps sending look-ups (Metadata or FindCoordinator) while this broker's metadata may be
//! outdated.
//!
//! librdkafka sends look-ups to a broker that it is connected to, and connects to another broker only when it has no
//! connection. It would poll an isolated broker for as long as the isolation lasts.
//!
//! Invariant: the look-up is answered before the disconnect, and any other request resets the count. Without a quorum
//! every broker may be outdated, and the brokers must keep serving.

use std::time::{Duration, Instant};

use super::connection::{Answer, Started};
use crate::protocol::kafka::Api;
use crate::types::time;

/// A client counts as polling once it has sent this number of consecutive look-ups, over at least [`POLLING_TIME`].
const POLLING_COUNT: u32 = 3;
/// The minimum duration of a series of look-ups that counts as polling. A starting client sends several look-ups at
/// once, which must not count.
const POLLING_TIME: Duration = Duration::from_millis(250);

/// Counts the consecutive Metadata and FindCoordinator requests of one connection while this broker may be outdated.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    count: u32,
    since: Option<Instant>,
}

impl Lookups {
    /// Counts the request. If the client is polling an outdated broker, marks the response so that the connection is
    /// closed after it is sent.
    pub(super) fn on_request(
        &mut self,
        api: Api,
        started: Started,
        may_be_outdated: impl FnOnce() -> bool,
    ) -> Started {
        if !matches!(api, Api::Metadata | Api::FindCoordinator) || !may_be_outdated() {
            *self = Self::default();
            return started;
        }
        let now = time::now();
        let lasted = now.saturating_duration_since(*self.since.get_or_insert(now));
        self.count = self.count.saturating_add(1);
        match started {
            Started::Alone(work) if self.count >= POLLING_COUNT && lasted >= POLLING_TIME => {
                Started::Alone(Box::pin(async move {
                    match work.await {
                        Answer::Response(response) | Answer::NoCoordinator(response) => {
                            Answer::Outdated(response)
                        }
                        answer => answer,
                    }
                }))
            }
            started => started,
        }
    }
}
