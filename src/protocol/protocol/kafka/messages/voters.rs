//! Kafka API keys 80, 81 and 94: changing the members of the metadata quorum.

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    pub struct AddRaftVoterRequest {
        [0..] cluster_id: Option<Text>,
        [0..] timeout_ms: i32,
        [0..] voter_id: i32,
        [0..] voter_directory_id: Uuid = Uuid::ZERO,
        [0..] listeners: Vec<VoterListener>,
        [1..] ack_when_committed: bool = true,
    }

    pub struct VoterListener {
        [0..] name: Text,
        [0..] host: Text,
        [0..] port: u16,
    }

    pub struct AddRaftVoterResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct RemoveRaftVoterRequest {
        [0..] cluster_id: Option<Text>,
        [0..] voter_id: i32,
        [0..] voter_directory_id: Uuid = Uuid::ZERO,
    }

    pub struct RemoveRaftVoterResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct UnregisterControllerRequest {
        [0..] controller_id: i32,
    }

    pub struct UnregisterControllerResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }
}
