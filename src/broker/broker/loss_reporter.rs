//! Reports the records and the metadata that this node gives up to the controller, which keeps their trace.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ControlPlane;
use crate::controller::ControllerCall;
use crate::controller::envelope::Request;
use crate::controller::losses::{LOSSES_MAX, ReportLosses};
use crate::metadata::losses::Loss;
use crate::protocol::envelope::Form;
use crate::types::NodeId;
use crate::types::tasks::sleep;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_secs(1);

/// The losses that the controller has yet to store.
#[derive(Debug, Default)]
pub struct LossReporter {
    pending: Mutex<Vec<Loss>>,
    news: Notify,
}

impl LossReporter {
    pub fn note(&self, loss: Loss) {
        self.pending.lock().push(loss);
        self.news.notify_one();
    }

    /// Returns once the controller has stored all pending losses. That waits for format level 9.
    pub async fn flush(&self, control: &dyn ControlPlane, me: NodeId) {
        loop {
            let losses = Vec::from_iter(self.pending.lock().iter().take(LOSSES_MAX).cloned());
            let count = losses.len();
            if count == 0 {
                return;
            }
            let call = ControllerCall::new(format!("node-{me}"), ReportLosses(losses).to_request());
            let is_known = control.images().borrow().form() == Form::Current;
            if is_known && matches!(control.submit(call, ANSWER_TIMEOUT).await, Ok(Ok(_))) {
                self.pending.lock().drain(..count);
            } else {
                sleep(RETRY).await;
            }
        }
    }

    /// Reports each loss that is noted, and never returns.
    pub(super) async fn run(&self, control: &dyn ControlPlane, me: NodeId) {
        loop {
            self.flush(control, me).await;
            self.news.notified().await;
        }
    }
}
