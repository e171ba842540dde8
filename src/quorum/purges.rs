//! Purges deleted topics at their deadline, on the active controller.

use std::time::{Duration, Instant};

use super::controller_loop::ControllerLoop;
use crate::controller::deleted::PurgeTopics;
use crate::controller::envelope::Request;
use crate::controller::{ControllerCall, DecisionRequest};

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a request, because more topics may be due than one request takes.
const PAUSE: Duration = Duration::from_millis(200);

impl ControllerLoop {
    /// Nothing is purged unless the clocks of most nodes agree.
    pub(super) fn tend_purges(&mut self, now: Instant) {
        if now < self.next_purge || self.is_stalled {
            return;
        }
        let due = self.agreed_ms(now).and_then(|now_ms| PurgeTopics::due(&self.image(), now_ms));
        self.next_purge = now + if due.is_some() { PAUSE } else { INTERVAL };
        if let Some(request) = due {
            let call = ControllerCall::new("controller", request.to_request());
            self.enqueue(DecisionRequest::Call(call), None);
        }
    }
}
