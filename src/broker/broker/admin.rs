//! Requests that go to the active controller on behalf of clients, and calls of other brokers.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Broker;
use super::membership::visibility::VISIBLE_WAIT_MAX;
use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::net::BoxFuture;
use crate::net::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{Frame, Kind, WireError};
use crate::types::ProducerId;
use crate::types::log::info;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::{boxed, spawn_on};

impl Broker {
    /// Asks the active controller, wherever it is, and waits (a bounded time) until every live broker serves the result.
    /// What changes nothing waits only until this broker knows the metadata that it was decided on.
    /// REQUEST_TIMED_OUT means that the request may have been applied.
    pub async fn admin(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> Result<ControllerReply, Refusal> {
        let deadline = Instant::now() + timeout;
        let changes_nothing = call.request.is_validate_only();
        let reply = self
            .control
            .submit(call, timeout)
            .await
            .map_err(|error| Refusal::new(ErrorCode::RequestTimedOut, error.to_string()))??;
        if let Some(index) = reply.index() {
            let deadline = deadline.min(Instant::now() + VISIBLE_WAIT_MAX);
            let have_followed = if changes_nothing {
                timeout_at(deadline, self.publication.wait_applied(index)).await.is_ok()
            } else {
                self.visibility.wait_everywhere(self.control.images(), index, deadline).await
            };
            if !have_followed {
                info!(index, "admin request answered before all brokers applied the change");
            }
        }
        Ok(reply)
    }

    /// A producer id that nobody had before, and its first epoch.
    pub async fn init_producer_id(&self) -> Result<(ProducerId, i16), Refusal> {
        let (node_id, broker_epoch) = (self.node_id(), self.identity.broker_epoch());
        let id = self.producer_ids.next(&*self.control, node_id, broker_epoch).await?;
        if self.producer_ids.wants_block() {
            self.signals.want_producer_ids();
        }
        Ok((id, 0))
    }

    /// Serves the kinds of calls between nodes that are a broker's.
    pub async fn on_peer_call(self: &Arc<Self>, frame: Frame) -> Result<Reply, WireError> {
        self.serve_peer_call(frame).await
    }

    /// Boxed, so that it is compiled once, with the optimisation of this crate.
    fn serve_peer_call(self: &Arc<Self>, frame: Frame) -> BoxFuture<'_, Result<Reply, WireError>> {
        Box::pin(async move {
            match frame.kind {
                Kind::WaitApplied => {
                    let request =
                        frame.body().map_err(|error| WireError::Malformed(error.to_string()))?;
                    Ok(Reply::new(&self.visibility.on_wait_applied(request).await))
                }
                // Partitions are no business of the control runtime.
                Kind::Enlist | Kind::WriteMarkers => {
                    let broker = self.clone();
                    let served = spawn_on(
                        &self.data,
                        boxed(async move { broker.on_transaction_call(frame).await }),
                    );
                    served.await.map_err(|error| WireError::Failed(error.to_string()))?
                }
                Kind::ShareState | Kind::DeadLetters => {
                    let served = spawn_on(&self.data, boxed(self.clone().on_share_call(frame)));
                    served.await.map_err(|error| WireError::Failed(error.to_string()))?
                }
                Kind::ClientListOffsets => {
                    let request =
                        frame.body().map_err(|error| WireError::Malformed(error.to_string()))?;
                    let broker = self.clone();
                    let served =
                        spawn_on(&self.data, boxed(async move { broker.led_offsets(&request).await }));
                    let reply = served.await.map_err(|error| WireError::Failed(error.to_string()))?;
                    Ok(Reply::new(&reply?))
                }
                _ if Sealed::is_in(&frame) => {
                    let served = spawn_on(&self.data, boxed(self.clone().on_enveloped_call(frame)));
                    served.await.map_err(|error| WireError::Failed(error.to_string()))
                }
                _ => Err(WireError::Unexpected),
            }
        })
    }
}
