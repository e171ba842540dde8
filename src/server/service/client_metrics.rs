//! The requests with which clients push their metrics. As in Kafka, they need no permission.

use super::{BrokerService, RequestContext, Service};
use crate::broker::client_metrics::Client;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use crate::types::Uuid;
use crate::types::metrics::shortened;

impl Service {
    pub(crate) fn has_metrics_subscriptions(&self) -> bool {
        self.node.image().subscriptions().next().is_some()
    }
}

impl BrokerService {
    pub(crate) fn telemetry_subscription(
        &self,
        context: &RequestContext,
        instance: Uuid,
    ) -> Result<GetTelemetrySubscriptionsResponse, ErrorCode> {
        self.broker.telemetry_subscription(instance, client(context))
    }

    pub(crate) fn push_telemetry(
        &self,
        context: &RequestContext,
        request: &PushTelemetryRequest,
    ) -> Result<(), ErrorCode> {
        self.broker.push_telemetry(request, client(context))
    }
}

fn client(context: &RequestContext) -> Client {
    Client {
        principal: context.principal().as_str().to_owned(),
        id: context.client_id().map(|id| shortened(id).to_owned()),
        software: context.socket().and_then(|socket| socket.software.get().cloned()),
        address: context.address().to_canonical().to_string(),
        port: context.socket().map(|socket| socket.port),
    }
}
