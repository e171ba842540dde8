//! Kafka API keys 71 and 72: metrics that clients push (KIP-714).

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    pub struct GetTelemetrySubscriptionsRequest {
        /// The client's instance id, or zero to request a new id.
        [0..] client_instance_id: Uuid = Uuid::ZERO,
    }

    pub struct GetTelemetrySubscriptionsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] client_instance_id: Uuid = Uuid::ZERO,
        [0..] subscription_id: i32,
        [0..] accepted_compression_types: Vec<i8>,
        [0..] push_interval_ms: i32,
        [0..] telemetry_max_bytes: i32,
        [0..] delta_temporality: bool,
        /// The name prefixes of the metrics to push. A single `*` requests all metrics.
        [0..] requested_metrics: Vec<Text>,
    }

    pub struct PushTelemetryRequest {
        [0..] client_instance_id: Uuid = Uuid::ZERO,
        [0..] subscription_id: i32,
        [0..] terminating: bool,
        [0..] compression_type: i8,
        /// The metrics, encoded as an OpenTelemetry `MetricsData` message.
        [0..] metrics: Bytes,
    }

    pub struct PushTelemetryResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
    }
}
