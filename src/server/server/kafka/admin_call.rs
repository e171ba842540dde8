//! The handler context for the Kafka APIs that controller listeners serve as well as client listeners.
//!
//! The type of a handler's first argument decides where its API is served: [`Call`] needs a broker, and [`AdminCall`]
//! does not.

use std::sync::Arc;

use super::dispatch::Call;
use super::{ControllerListener, Front};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::protocol::kafka::Api;
use crate::server::memory::work::WorkMemory;
use crate::service::{AdminService, RequestContext};

#[derive(Debug)]
pub(super) struct AdminCall {
    front: Arc<Front>,
    pub(super) version: i16,
    pub(super) context: RequestContext,
}

impl AdminCall {
    pub(super) fn service(&self) -> &AdminService {
        &self.front.admin_service
    }

    pub(super) fn memory(&self) -> &WorkMemory {
        &self.front.config.memory.work
    }

    /// The controller listener that received the request. `None` on a client listener.
    pub(super) fn controller_listener(&self) -> Option<&ControllerListener> {
        self.front.controller.as_ref()
    }

    /// The APIs of the listener that received the request.
    pub(super) fn apis(&self) -> impl Iterator<Item = Api> {
        Api::ALL.iter().copied().filter(|api| self.front.serves(*api))
    }

    /// Submits `request` to the active controller on behalf of the caller, like [`Call::submit`].
    pub(super) async fn submit(
        &self,
        request: ControllerRequest,
        timeout_ms: i32,
    ) -> Result<ControllerReply, Refusal> {
        self.service().submit(&self.context, request, super::admin_timeout(timeout_ms)).await
    }
}

/// The context that a request handler takes as its first argument: [`Call`] or [`AdminCall`].
pub(super) trait HandlerCall {
    const NEEDS_BROKER: bool;

    fn of(call: Call) -> Self;
}

impl HandlerCall for Call {
    const NEEDS_BROKER: bool = true;

    fn of(call: Call) -> Self {
        call
    }
}

impl HandlerCall for AdminCall {
    const NEEDS_BROKER: bool = false;

    fn of(call: Call) -> Self {
        Self { front: call.front, version: call.version, context: call.context }
    }
}

pub(super) fn takes_broker<C: HandlerCall, Q, F>(_handler: impl FnOnce(C, Q) -> F) -> bool {
    C::NEEDS_BROKER
}
