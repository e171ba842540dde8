//! For fault injection: extracts the topics and groups that a request names, and builds its API's
//! error response.

use bytes::BytesMut;

use crate::protocol::ErrorCode;
use crate::protocol::kafka::{self as wire, Api, Reader, Request, Text, Wire};
use crate::server::faults::INJECTED;
use crate::server::kafka::connection::Answer;
use crate::server::kafka::dispatch::encode;
use crate::server::kafka::offset_fetch;
use crate::types::Uuid;

/// The APIs whose requests a fault rule can match by topic, and can fail with an error code.
pub const TOPIC_APIS: &[Api] =
    &[Api::Produce, Api::Fetch, Api::ListOffsets, Api::OffsetCommit, Api::TxnOffsetCommit];
/// The APIs whose requests a fault rule can match by group, and can fail with an error code.
pub const GROUP_APIS: &[Api] = &[
    Api::OffsetCommit,
    Api::TxnOffsetCommit,
    Api::OffsetFetch,
    Api::FindCoordinator,
    Api::JoinGroup,
    Api::SyncGroup,
    Api::Heartbeat,
    Api::LeaveGroup,
    Api::ConsumerGroupHeartbeat,
    Api::ShareGroupHeartbeat,
    Api::AddOffsetsToTxn,
];
pub const OTHER_FAILING_APIS: &[Api] =
    &[Api::InitProducerId, Api::EndTxn, Api::ShareFetch, Api::ShareAcknowledge];

#[derive(Default)]
pub(super) struct Probe {
    /// The (name, id) of each topic in the request. The request's version determines which of the
    /// two is set.
    pub(super) topics: Vec<(Text, Uuid)>,
    pub(super) groups: Vec<Text>,
    pub(super) member: Text,
    pub(super) is_partial: bool,
    pub(super) is_unanswered: bool,
    pub(super) refuse: Option<Box<dyn FnOnce(i16) -> Answer + Send>>,
}

#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) api: Api,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
}

impl Header {
    fn probe<Q: Request<Response: 'static>>(
        self,
        refuse: impl FnOnce(i16) -> Q::Response + Send + 'static,
    ) -> Probe {
        let refuse = move |code| encode::<Q>(self.version, self.correlation_id, refuse(code));
        Probe { refuse: Some(Box::new(refuse)), ..Probe::default() }
    }
}

/// Parses a request's body for fault injection. `None` if the request is malformed, or if rules can
/// match its API only by the API's name.
pub(super) fn probe(call: Header, body: &mut Reader) -> Option<Probe> {
    if TOPIC_APIS.contains(&call.api) {
        of_partitions(call, body)
    } else {
        of_coordinators(call, body)
    }
}

fn of_partitions(call: Header, body: &mut Reader) -> Option<Probe> {
    Some(match call.api {
        Api::Produce => {
            let request = wire::ProduceRequest::read(body).ok()?;
            let topics =
                request.topic_data.iter().map(|it| (it.name.clone(), it.topic_id)).collect();
            Probe {
                topics,
                is_unanswered: request.acks == 0,
                ..call.probe::<wire::ProduceRequest>(move |error_code| {
                    let topics =
                        request.topic_data.into_iter().map(|it| wire::ProduceTopicResponse {
                            name: it.name,
                            topic_id: it.topic_id,
                            partition_responses: it
                                .partition_data
                                .iter()
                                .map(|it| wire::ProducePartitionResponse {
                                    index: it.index,
                                    error_code,
                                    base_offset: -1,
                                    error_message: Some(INJECTED.into()),
                                    ..Default::default()
                                })
                                .collect(),
                        });
                    wire::ProduceResponse { responses: topics.collect(), ..Default::default() }
                })
            }
        }
        Api::Fetch => {
            let request = wire::FetchRequest::read(body).ok()?;
            let topics = request.topics.iter().map(|it| (it.topic.clone(), it.topic_id)).collect();
            Probe {
                topics,
                is_partial: request.session_epoch > 0,
                ..call.probe::<wire::FetchRequest>(move |error_code| {
                    let topics = request.topics.into_iter().map(|it| wire::FetchTopicResponse {
                        topic: it.topic,
                        topic_id: it.topic_id,
                        partitions: it
                            .partitions
                            .iter()
                            .map(|it| wire::FetchPartitionResponse {
                                partition_index: it.partition,
                                error_code,
                                high_watermark: -1,
                                records: wire::Records::Bytes(BytesMut::new()),
                                ..Default::default()
                            })
                            .collect(),
                    });
                    wire::FetchResponse {
                        responses: topics.collect(),
                        error_code: if request.session_epoch > 0 { error_code } else { 0 },
                        ..Default::default()
                    }
                })
            }
        }
        Api::ListOffsets => {
            let request = wire::ListOffsetsRequest::read(body).ok()?;
            let topics = request.topics.iter().map(|it| (it.name.clone(), Uuid::ZERO)).collect();
            Probe {
                topics,
                ..call.probe::<wire::ListOffsetsRequest>(move |error_code| {
                    let topics =
                        request.topics.into_iter().map(|it| wire::ListOffsetsTopicResponse {
                            name: it.name,
                            partitions: it
                                .partitions
                                .iter()
                                .map(|it| wire::ListOffsetsPartitionResponse {
                                    partition_index: it.partition_index,
                                    error_code,
                                    ..Default::default()
                                })
                                .collect(),
                        });
                    wire::ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
                })
            }
        }
        Api::OffsetCommit => {
            let request = wire::OffsetCommitRequest::read(body).ok()?;
            let topics = request.topics.iter().map(|it| (it.name.clone(), it.topic_id)).collect();
            Probe {
                topics,
                groups: vec![request.group_id.clone()],
                ..call.probe::<wire::OffsetCommitRequest>(move |error_code| {
                    let topics =
                        request.topics.into_iter().map(|it| wire::OffsetCommitTopicResponse {
                            name: it.name,
                            topic_id: it.topic_id,
                            partitions: it
                                .partitions
                                .iter()
                                .map(|it| wire::PartitionCode {
                                    partition_index: it.partition_index,
                                    error_code,
                                })
                                .collect(),
                        });
                    wire::OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
                })
            }
        }
        Api::TxnOffsetCommit => {
            let request = wire::TxnOffsetCommitRequest::read(body).ok()?;
            let topics = request.topics.iter().map(|it| (it.name.clone(), it.topic_id)).collect();
            Probe {
                topics,
                groups: vec![request.group_id.clone()],
                ..call.probe::<wire::TxnOffsetCommitRequest>(move |error_code| {
                    let topics =
                        request.topics.into_iter().map(|it| wire::TxnOffsetCommitResponseTopic {
                            name: it.name,
                            topic_id: it.topic_id,
                            partitions: it
                                .partitions
                                .iter()
                                .map(|it| wire::PartitionCode {
                                    partition_index: it.partition_index,
                                    error_code,
                                })
                                .collect(),
                        });
                    wire::TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
                })
            }
        }
        _ => return None,
    })
}

fn of_coordinators(call: Header, body: &mut Reader) -> Option<Probe> {
    macro_rules! flat {
        ($request:ident, $response:ident) => {
            call.probe::<wire::$request>(|error_code| wire::$response { error_code, ..Default::default() })
        };
        ($request:ident, $response:ident, $group:ident $(, $member:ident)?) => {{
            let it = wire::$request::read(body).ok()?;
            Probe { groups: vec![it.$group], $(member: it.$member,)? ..flat!($request, $response) }
        }};
    }
    Some(match call.api {
        Api::InitProducerId => flat!(InitProducerIdRequest, InitProducerIdResponse),
        Api::EndTxn => flat!(EndTxnRequest, EndTxnResponse),
        Api::ShareFetch => flat!(ShareFetchRequest, ShareFetchResponse),
        Api::ShareAcknowledge => flat!(ShareAcknowledgeRequest, ShareAcknowledgeResponse),
        Api::SyncGroup => flat!(SyncGroupRequest, SyncGroupResponse, group_id),
        Api::LeaveGroup => flat!(LeaveGroupRequest, LeaveGroupResponse, group_id),
        Api::AddOffsetsToTxn => flat!(AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, group_id),
        Api::Heartbeat => flat!(HeartbeatRequest, HeartbeatResponse, group_id, member_id),
        Api::ConsumerGroupHeartbeat => flat!(
            ConsumerGroupHeartbeatRequest,
            ConsumerGroupHeartbeatResponse,
            group_id,
            member_id
        ),
        Api::ShareGroupHeartbeat => {
            flat!(ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, group_id, member_id)
        }
        Api::JoinGroup => {
            let wire::JoinGroupRequest { group_id, member_id, .. } = Wire::read(body).ok()?;
            let protocol_name = Some(Text::default());
            let refuse = |error_code| wire::JoinGroupResponse {
                error_code,
                member_id,
                protocol_name,
                ..Default::default()
            };
            Probe { groups: vec![group_id], ..call.probe::<wire::JoinGroupRequest>(refuse) }
        }
        Api::OffsetFetch => {
            let request = wire::OffsetFetchRequest::read(body).ok()?;
            let groups = request
                .groups
                .iter()
                .map(|it| it.group_id.clone())
                .chain([request.group_id.clone()])
                .collect();
            Probe {
                groups,
                ..call.probe::<wire::OffsetFetchRequest>(move |code| {
                    offset_fetch::refuse(call.version, request, ErrorCode::from_code(code))
                })
            }
        }
        Api::FindCoordinator => {
            let request = wire::FindCoordinatorRequest::read(body).ok()?;
            let groups = request
                .coordinator_keys
                .iter()
                .cloned()
                .chain([request.key])
                .filter(|_| request.key_type == 0)
                .collect();
            Probe {
                groups,
                ..call.probe::<wire::FindCoordinatorRequest>(move |error_code| {
                    let found = request.coordinator_keys.into_iter().map(|key| wire::Coordinator {
                        key,
                        node_id: -1,
                        error_code,
                        ..Default::default()
                    });
                    wire::FindCoordinatorResponse {
                        error_code,
                        node_id: -1,
                        coordinators: found.collect(),
                        ..Default::default()
                    }
                })
            }
        }
        _ => return None,
    })
}
