//! Holds the next request of a connection back until its client's quotas admit it.
//!
//! The request header is enough to decide. The body waits in the socket, so throttled clients take none of the request
//! memory that all connections share.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;

use super::frames::Frames;
use crate::net::BoxFuture;
use crate::protocol::kafka::Api;
use crate::security::quota::ConnectionMeter;
use crate::types::time;

/// The longest time that a request is held back by a quota. It exceeds the request timeouts of clients, and is needed
/// because unread bytes can hide that a client has closed its connection.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(300);

/// Decides when the next request of a connection may be read, according to client quotas. The default gate has no
/// quotas and is always open.
#[derive(Default)]
pub(super) struct Gate {
    meter: Option<Arc<ConnectionMeter>>,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    Undecided,
    PartialHeader,
    Held(Hold),
    Admitted,
}

/// The state of a request that is being held back by a quota.
pub(super) struct Hold {
    /// Completes when the quotas admit the request. Then call [`Gate::admit`].
    pub(super) admission: BoxFuture<'static, ()>,
    pub(super) since: Instant,
    pub(super) deadline: Instant,
    pub(super) saw_end_of_file: bool,
}

impl Hold {
    pub(super) fn on_end_of_file(&mut self, wait_max: Duration) {
        self.saw_end_of_file = true;
        self.deadline = self.deadline.min(time::now() + wait_max);
    }
}

impl Gate {
    pub(super) fn new(meter: Arc<ConnectionMeter>) -> Self {
        Self { meter: Some(meter), state: State::Undecided }
    }

    /// Whether the next request may be read and started.
    pub(super) fn is_open(&mut self, frames: &Frames) -> bool {
        if let State::Undecided | State::PartialHeader = self.state {
            self.state = self.decide(frames).unwrap_or_default();
        }
        matches!(self.state, State::Undecided | State::Admitted)
    }

    pub(super) fn needs_header(&self) -> bool {
        matches!(self.state, State::PartialHeader)
    }

    pub(super) fn hold(&mut self) -> Option<&mut Hold> {
        if let State::Held(hold) = &mut self.state { Some(hold) } else { None }
    }

    pub(super) fn admit(&mut self) {
        self.state = State::Admitted;
    }

    pub(super) fn on_started(&mut self) {
        self.state = State::Undecided;
    }

    /// Checks the header of the next request against the quotas. `None` if no quota is active or no request has begun
    /// to arrive.
    fn decide(&self, frames: &Frames) -> Option<State> {
        let meter = self.meter.as_ref().filter(|meter| meter.is_active())?;
        let (size, head) = frames.peek()?;
        let Some((api_key, client_id)) = peek_header(head) else {
            // The dispatcher refuses a whole frame that has no valid header.
            return Some(if head.len() < size { State::PartialHeader } else { State::Admitted });
        };
        let Some(meter) = meter.of_client(&String::from_utf8_lossy(client_id)) else {
            return Some(State::Admitted);
        };
        let mut admission = Box::pin(async move {
            meter.unmuted().await;
            meter.admit((api_key == Api::Produce.key()).then_some(size)).await;
        });
        if admission.as_mut().now_or_never().is_some() {
            return Some(State::Admitted);
        }
        let since = time::now();
        Some(State::Held(Hold {
            admission,
            since,
            deadline: since + QUOTA_WAIT_MAX,
            saw_end_of_file: false,
        }))
    }
}

/// Reads the API key and the client id from the start of a request. `None` until both have arrived. A null client id
/// is returned as empty.
pub(super) fn peek_header(head: &[u8]) -> Option<(i16, &[u8])> {
    let (&[k0, k1, .., l0, l1], rest) = head.split_first_chunk::<10>()?;
    let length = usize::try_from(i16::from_be_bytes([l0, l1])).unwrap_or(0);
    Some((i16::from_be_bytes([k0, k1]), rest.get(..length)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::security::QuotaKey::ProducerByteRate;
    use crate::security::quota::ClientQuotas;
    use crate::server::SharedMemory;

    #[test]
    fn the_gate_is_closed_wherever_a_throttled_request_is_cut() {
        let (quotas, _clock) = ClientQuotas::with_manual_clock(Default::default());
        quotas.set("client-id=me", &[(ProducerByteRate, 1.0)]);
        let request = b"\0\x01\0\0\0\0\0\x03\0\0\0\x07\0\x02mebody";
        let state = |bytes: &[u8]| {
            let mut gate = Gate::new(Arc::new(ConnectionMeter::new(quotas.clone(), "alice")));
            let is_open = gate.is_open(&Frames::new(1 << 20, SharedMemory::new(1 << 20), bytes));
            (is_open, gate.needs_header(), gate.hold().is_some())
        };
        assert_eq!(state(request), (true, false, false));
        for cut in 4..=request.len() {
            assert_eq!(state(&request[..cut]), (false, cut < 16, cut >= 16), "{cut}");
        }
        for invalid in [&b"\0\0\0\x01x"[..], b"\xff\0\0\0"] {
            assert_eq!(state(invalid), (true, false, false));
        }
    }
}
