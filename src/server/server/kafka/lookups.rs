//! Disconnects a client that keeps asking where to go while this broker's metadata may be outdated.
//!
//! librdkafka asks a broker that it is connected to, and connects to another only when it has none. It would poll an
//! isolated broker for as long as the isolation lasts.
//!
//! Invariant: the look-up is answered first, and any other request starts the count again. Without a quorum every broker
//! may be outdated, and they must keep serving.

use std::time::{Duration, Instant};

use super::connection::{Answer, Started};
use crate::protocol::kafka::Api;
use crate::types::time;

/// A client polls if it sends this many look-ups in a row, over at least [`POLLING_TIME`].
const POLLING_COUNT: u32 = 3;
/// A starting client sends several look-ups at once.
const POLLING_TIME: Duration = Duration::from_millis(250);

/// The look-ups in a row that one connection sent to a possibly outdated broker.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    count: u32,
    since: Option<Instant>,
}

impl Lookups {
    /// Makes the request the last of its connection if the client polls.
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
