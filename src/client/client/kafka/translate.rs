//! Our requests as Kafka's, and Kafka's answers as ours.

#[cfg(test)]
#[path = "translate_test.rs"]
mod translate_test;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use serde::Serialize;

use crate::codec;
use crate::controller::{
    ConfigOperation, ControllerCall, ControllerReply, ControllerRequest, CreatedTopic,
    DeletedTopic, Refusal, TopicSelector,
};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{self as wire, Encoded, Error, Records, Request, Text};
use crate::protocol::native::{
    BrokerView, FetchEntry, FetchReply, FetchRequest, Fetched, Frame, InitProducerIdReply, Kind,
    ListOffsetsReply, ListOffsetsRequest, ListedOffset, MetadataReply, MetadataRequest,
    OffsetQuery, PartitionError, PartitionView, ProduceEntry, ProduceReply, ProduceRequest,
    Produced, TopicView, WireError,
};
use crate::types::{
    ClusterId, ConfigResource, Endpoints, HostPort, LeaderEpoch, NodeId, PartitionEpoch, TopicId,
};

/// The lowest versions in which topics have ids.
const METADATA_MIN: i16 = 10;
const CLIENT_ID: &str = "kontiki";
/// How long a controller may take.
const ADMIN_TIMEOUT_MS: i32 = 10_000;

/// Names of topics: requests of ours have ids.
pub(super) type Topics = Mutex<BTreeMap<TopicId, String>>;
/// Correlation id, body and payload of the answer.
pub(super) type ReadReply =
    Box<dyn FnOnce(BytesMut) -> Result<(i32, (Bytes, Bytes)), Error> + Send>;

/// The versions that both sides know, by API.
#[derive(Debug)]
pub(super) struct Versions(BTreeMap<i16, RangeInclusive<i16>>);

impl Versions {
    pub(super) fn of(answer: &wire::ApiVersionsResponse) -> Self {
        let common = answer.api_keys.iter().filter_map(|range| {
            let own = wire::Api::from_key(range.api_key)?.served();
            let common = range.min_version.max(*own.start())..=range.max_version.min(*own.end());
            (!common.is_empty()).then_some((range.api_key, common))
        });
        Self(common.collect())
    }

    pub(super) fn highest(&self, api: wire::Api) -> Option<i16> {
        self.0.get(&api.key()).map(|common| *common.end())
    }

    pub(super) fn has(&self, api: wire::Api, version: i16) -> bool {
        self.0.get(&api.key()).is_some_and(|common| common.contains(&version))
    }
}

#[derive(Debug)]
pub(super) struct Translator {
    pub(super) versions: Versions,
    pub(super) topics: std::sync::Arc<Topics>,
}

type Translated = Result<(Encoded, ReadReply), WireError>;

impl Translator {
    /// The request that stands for this frame. Produce frames go through [`Translator::produce`].
    pub(super) fn translate(&self, frame: &Frame, correlation_id: i32) -> Translated {
        match frame.kind {
            Kind::ClientMetadata => self.metadata(body(frame)?, correlation_id),
            Kind::ClientFetch => self.fetch(body(frame)?, correlation_id),
            Kind::ClientListOffsets => self.list_offsets(body(frame)?, correlation_id),
            Kind::ClientInitProducerId => self.init_producer_id(correlation_id),
            Kind::Controller => {
                let call: ControllerCall = body(frame)?;
                self.admin(call.request, correlation_id)
            }
            kind => {
                Err(WireError::Failed(format!("{kind:?} is not supported over the Kafka protocol")))
            }
        }
    }

    fn request<Q: Request, R: Serialize>(
        &self,
        request: &Q,
        correlation_id: i32,
        read: impl FnOnce(Q::Response) -> (R, Bytes) + Send + 'static,
    ) -> Translated {
        let missing = || WireError::Failed(format!("the broker is too old for {}", Q::API.name()));
        let version = self.versions.highest(Q::API).ok_or_else(missing)?;
        if Q::API == wire::Api::Metadata && version < METADATA_MIN {
            return Err(missing());
        }
        let encoded =
            wire::encode_request(version, correlation_id, Some(CLIENT_ID.into()), request)
                .map_err(|error| WireError::Malformed(error.to_string()))?;
        let read = move |bytes: BytesMut| {
            let (correlation_id, response) = wire::decode_response::<Q>(version, bytes)?;
            let (reply, payload) = read(response);
            Ok((correlation_id, (codec::encode(&reply).into(), payload)))
        };
        Ok((encoded, Box::new(read)))
    }

    fn name(&self, id: TopicId) -> Text {
        self.topics.lock().get(&id).cloned().unwrap_or_default().into()
    }

    fn metadata(&self, asked: MetadataRequest, correlation_id: i32) -> Translated {
        let name = |name: String| wire::MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        };
        let request = wire::MetadataRequest {
            topics: asked.topics.map(|topics| topics.into_iter().map(name).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let topics = self.topics.clone();
        self.request(&request, correlation_id, move |response: wire::MetadataResponse| {
            let reply = metadata_reply(response);
            let known = reply.topics.iter().map(|topic| (topic.topic_id, topic.name.clone()));
            topics.lock().extend(known);
            (reply, Bytes::new())
        })
    }

    /// The request has one gap for the batch of each entry. Entries of one topic must be adjacent.
    pub(super) fn produce(&self, asked: ProduceRequest, correlation_id: i32) -> Translated {
        let partition = |entry: &ProduceEntry| wire::ProducePartition {
            index: entry.partition,
            records: Records::Gap(entry.size as usize),
        };
        let topic = |entries: &[ProduceEntry]| wire::ProduceTopic {
            name: self.name(entries[0].topic_id),
            topic_id: entries[0].topic_id,
            partition_data: entries.iter().map(partition).collect(),
        };
        let by_topic = asked.entries.chunk_by(|a, b| a.topic_id == b.topic_id);
        let request = wire::ProduceRequest {
            transactional_id: None,
            acks: asked.acks,
            timeout_ms: i32::try_from(asked.timeout_ms).unwrap_or(i32::MAX),
            topic_data: by_topic.map(topic).collect(),
        };
        let names = request.topic_data.iter().map(|it| (it.topic_id, it.name.clone())).collect();
        self.request(&request, correlation_id, move |response: wire::ProduceResponse| {
            let mut answers = Answers::new(&names);
            for topic in &response.responses {
                let partitions = topic.partition_responses.iter().map(|it| (it.index, it));
                answers.add(topic.topic_id, &topic.name, partitions);
            }
            let result = |entry: &ProduceEntry| {
                let it = answers.find(entry.topic_id, entry.partition).ok_or_else(unanswered)?;
                let message = it.error_message.as_deref().unwrap_or_default();
                check(it.error_code, message, &it.current_leader)?;
                Ok(Produced {
                    base_offset: it.base_offset,
                    log_append_time_ms: it.log_append_time_ms,
                    log_start_offset: it.log_start_offset,
                })
            };
            (ProduceReply { results: asked.entries.iter().map(result).collect() }, Bytes::new())
        })
    }

    fn fetch(&self, asked: FetchRequest, correlation_id: i32) -> Translated {
        let partition = |entry: &FetchEntry| wire::FetchPartition {
            partition: entry.partition,
            current_leader_epoch: entry.leader_epoch.0,
            last_fetched_epoch: entry.last_fetched_epoch.0,
            fetch_offset: entry.fetch_offset,
            partition_max_bytes: i32::try_from(entry.bytes_max).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let topic = |entries: &[FetchEntry]| wire::FetchTopic {
            topic: self.name(entries[0].topic_id),
            topic_id: entries[0].topic_id,
            partitions: entries.iter().map(partition).collect(),
        };
        let request = wire::FetchRequest {
            max_wait_ms: i32::try_from(asked.wait_ms).unwrap_or(i32::MAX),
            min_bytes: i32::try_from(asked.bytes_min).unwrap_or(i32::MAX),
            max_bytes: i32::try_from(asked.bytes_max).unwrap_or(i32::MAX),
            isolation_level: i8::from(asked.committed_only),
            topics: asked.entries.chunk_by(|a, b| a.topic_id == b.topic_id).map(topic).collect(),
            ..Default::default()
        };
        let names = request.topics.iter().map(|it| (it.topic_id, it.topic.clone())).collect();
        self.request(&request, correlation_id, move |response: wire::FetchResponse| {
            let mut answers = Answers::new(&names);
            for topic in &response.responses {
                let partitions = topic.partitions.iter().map(|it| (it.partition_index, it));
                answers.add(topic.topic_id, &topic.topic, partitions);
            }
            let mut payload = BytesMut::new();
            let result = |entry: &FetchEntry| {
                let answer = answers.find(entry.topic_id, entry.partition);
                fetched(response.error_code, answer, &mut payload)
            };
            let results = asked.entries.iter().map(result).collect();
            (FetchReply { results }, payload.freeze())
        })
    }

    fn list_offsets(&self, asked: ListOffsetsRequest, correlation_id: i32) -> Translated {
        let topic = |(id, partition, query): &(TopicId, i32, OffsetQuery)| wire::ListOffsetsTopic {
            name: self.name(*id),
            partitions: vec![wire::ListOffsetsPartition {
                partition_index: *partition,
                timestamp: match query {
                    OffsetQuery::Earliest => wire::TIMESTAMP_EARLIEST,
                    OffsetQuery::Latest | OffsetQuery::LastStable => wire::TIMESTAMP_LATEST,
                    OffsetQuery::MaxTimestamp => wire::TIMESTAMP_MAX,
                    OffsetQuery::Timestamp(time) => *time,
                },
                ..Default::default()
            }],
        };
        let topics = asked.entries.iter().map(topic).collect();
        let committed_only =
            asked.entries.iter().any(|(.., query)| *query == OffsetQuery::LastStable);
        let isolation_level = i8::from(committed_only);
        let request = wire::ListOffsetsRequest { topics, isolation_level, ..Default::default() };
        let asked = asked.entries.into_iter().map(|(id, partition, _)| (self.name(id), partition));
        let asked: Vec<(Text, i32)> = asked.collect();
        self.request(&request, correlation_id, move |response: wire::ListOffsetsResponse| {
            let result = |(name, partition): (Text, i32)| {
                let topics = response.topics.iter().filter(|topic| topic.name == name);
                let mut answers = topics.flat_map(|topic| &topic.partitions);
                let answer = answers.find(|it| it.partition_index == partition);
                let it = answer.ok_or_else(unanswered)?;
                check(it.error_code, "", &wire::LeaderIdAndEpoch::default())?;
                let (offset, timestamp) = (it.offset, it.timestamp);
                let leader_epoch = LeaderEpoch(it.leader_epoch);
                Ok(ListedOffset { offset, timestamp, leader_epoch })
            };
            (ListOffsetsReply { results: asked.into_iter().map(result).collect() }, Bytes::new())
        })
    }

    fn init_producer_id(&self, correlation_id: i32) -> Translated {
        let request =
            wire::InitProducerIdRequest { transaction_timeout_ms: 60_000, ..Default::default() };
        self.request(&request, correlation_id, |response: wire::InitProducerIdResponse| {
            let identity = InitProducerIdReply {
                producer_id: response.producer_id,
                producer_epoch: response.producer_epoch,
            };
            (refusal_of(response.error_code, None).map(|()| identity), Bytes::new())
        })
    }

    fn admin(&self, request: ControllerRequest, correlation_id: i32) -> Translated {
        let timeout_ms = ADMIN_TIMEOUT_MS;
        match request {
            ControllerRequest::CreateTopics { topics, validate_only } => {
                let topics = topics.into_iter().map(creatable).collect();
                let request = wire::CreateTopicsRequest { topics, timeout_ms, validate_only };
                self.admin_request(&request, correlation_id, |answer| {
                    let results = answer.topics.into_iter().map(created).collect();
                    ControllerReply::CreateTopics { results, index: 0 }
                })
            }
            ControllerRequest::DeleteTopics { topics } => {
                let (mut request, mut names) = (wire::DeleteTopicsRequest::default(), Vec::new());
                for topic in topics {
                    let (name, topic_id) = match topic {
                        TopicSelector::Name(name) => (Some(Text::from(name)), TopicId::ZERO),
                        TopicSelector::Id(id) => (None, id),
                    };
                    names.extend(name.clone());
                    request.topics.push(wire::DeleteTopicState { name, topic_id });
                }
                (request.topic_names, request.timeout_ms) = (names, timeout_ms);
                self.admin_request(&request, correlation_id, |answer| {
                    let results = answer.responses.into_iter().map(|it| {
                        refusal_of(it.error_code, it.error_message.as_deref())?;
                        let name = it.name.as_deref().unwrap_or_default().into();
                        Ok(DeletedTopic { name, topic_id: it.topic_id })
                    });
                    ControllerReply::DeleteTopics { results: results.collect(), index: 0 }
                })
            }
            ControllerRequest::CreatePartitions { topics, validate_only } => {
                let more = |topic: crate::controller::MorePartitions| wire::CreatePartitionsTopic {
                    name: topic.name.into(),
                    count: topic.count,
                    assignments: None,
                };
                let topics = topics.into_iter().map(more).collect();
                let request = wire::CreatePartitionsRequest { topics, timeout_ms, validate_only };
                self.admin_request(&request, correlation_id, |answer| {
                    let results = answer.results.iter();
                    let results =
                        results.map(|it| refusal_of(it.error_code, it.error_message.as_deref()));
                    ControllerReply::CreatePartitions { results: results.collect(), index: 0 }
                })
            }
            ControllerRequest::AlterConfigs { changes, validate_only } => {
                let resources = changes.into_iter().map(altered).collect::<Result<_, _>>()?;
                let request = wire::IncrementalAlterConfigsRequest { resources, validate_only };
                self.admin_request(&request, correlation_id, |answer| {
                    let results = answer.responses.iter();
                    let results =
                        results.map(|it| refusal_of(it.error_code, it.error_message.as_deref()));
                    ControllerReply::AlterConfigs { results: results.collect(), index: 0 }
                })
            }
            other => {
                Err(WireError::Failed(format!("not supported over the Kafka protocol: {other:?}")))
            }
        }
    }

    fn admin_request<Q: Request>(
        &self,
        request: &Q,
        correlation_id: i32,
        reply: impl FnOnce(Q::Response) -> ControllerReply + Send + 'static,
    ) -> Translated {
        self.request(request, correlation_id, |response: Q::Response| {
            (Ok::<_, Refusal>(reply(response)), Bytes::new())
        })
    }
}

/// The partitions of a response by topic id. A response carries topic names or ids, depending on its version.
struct Answers<'a, T> {
    /// Topics of the request.
    names: &'a BTreeMap<TopicId, Text>,
    partitions: BTreeMap<(TopicId, i32), &'a T>,
}

impl<'a, T> Answers<'a, T> {
    fn new(names: &'a BTreeMap<TopicId, Text>) -> Self {
        Self { names, partitions: BTreeMap::new() }
    }

    fn add(&mut self, id: TopicId, name: &Text, partitions: impl Iterator<Item = (i32, &'a T)>) {
        let by_name = || self.names.iter().find(|(_, it)| *it == name).map(|(id, _)| *id);
        let id = if id == TopicId::ZERO { by_name().unwrap_or(id) } else { id };
        self.partitions.extend(partitions.map(|(partition, answer)| ((id, partition), answer)));
    }

    fn find(&self, id: TopicId, partition: i32) -> Option<&'a T> {
        self.partitions.get(&(id, partition)).copied()
    }
}

pub(super) fn body<T: serde::de::DeserializeOwned>(frame: &Frame) -> Result<T, WireError> {
    frame.body().map_err(|error| WireError::Malformed(error.to_string()))
}

/// Apache Kafka sends most error codes without a message.
fn or_generic(message: &str) -> &str {
    if message.is_empty() { "the broker refused the request" } else { message }
}

fn refusal_of(code: i16, message: Option<&str>) -> Result<(), Refusal> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(Refusal::new(code, or_generic(message.unwrap_or_default()))),
    }
}

fn check(code: i16, message: &str, leader: &wire::LeaderIdAndEpoch) -> Result<(), PartitionError> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(PartitionError {
            code,
            message: or_generic(message).to_owned(),
            leader: (leader.leader_id >= 0)
                .then_some((NodeId(leader.leader_id), LeaderEpoch(leader.leader_epoch))),
            record_errors: Vec::new(),
        }),
    }
}

/// As if the answer had been lost.
fn unanswered() -> PartitionError {
    PartitionError::new(ErrorCode::NetworkException, "the response omits the partition")
}

fn fetched(
    error_code: i16,
    answer: Option<&wire::FetchPartitionResponse>,
    payload: &mut BytesMut,
) -> Result<Fetched, PartitionError> {
    check(error_code, "", &wire::LeaderIdAndEpoch::default())?;
    let it = answer.ok_or_else(unanswered)?;
    check(it.error_code, "", &it.current_leader)?;
    let mut size = 0;
    if let Records::Bytes(bytes) = &it.records {
        let whole = whole_batches(bytes);
        payload.extend_from_slice(whole);
        size = u32::try_from(whole.len()).expect("frames are below 2 GiB");
    }
    let (high_watermark, log_start_offset) = (it.high_watermark, it.log_start_offset);
    let aborted = it.aborted_transactions.iter().flatten();
    let aborted = aborted.map(|it| (it.producer_id, it.first_offset)).collect();
    let wire::DivergingEpoch { epoch, end_offset } = it.diverging_epoch;
    let diverging = (epoch >= 0).then_some((LeaderEpoch(epoch), end_offset));
    Ok(Fetched { high_watermark, log_start_offset, size, aborted, diverging })
}

/// A broker may send the beginning of a batch that did not fit; it is fetched again.
pub(super) fn whole_batches(bytes: &[u8]) -> &[u8] {
    /// Offset and length come before what the length counts.
    const PREFIX_SIZE: usize = 12;
    let mut end = 0;
    while let Some(length) = bytes[end..].get(8..PREFIX_SIZE) {
        let length = u32::from_be_bytes(length.try_into().expect("four bytes")) as usize;
        match end.checked_add(PREFIX_SIZE + length) {
            Some(next) if next <= bytes.len() => end = next,
            _ => break,
        }
    }
    &bytes[..end]
}

fn metadata_reply(response: wire::MetadataResponse) -> MetadataReply {
    let broker = |it: wire::NodeEndpoint| {
        let port = u16::try_from(it.port).unwrap_or_default();
        let address = HostPort { host: it.host.to_string(), port };
        BrokerView {
            node_id: NodeId(it.node_id),
            endpoints: Endpoints { client: address.clone(), peer: address.clone(), admin: address },
            rack: it.rack.map(|rack| rack.to_string()),
            broker_epoch: -1,
            fenced: false,
            in_controlled_shutdown: false,
            offline_directories: BTreeMap::new(),
            offline_replicas: 0,
        }
    };
    let (mut topics, mut unknown) = (Vec::new(), Vec::new());
    for topic in response.topics {
        let name = topic.name.as_deref().unwrap_or_default().to_owned();
        if topic.error_code != ErrorCode::None.code() {
            unknown.extend(MetadataReply::missing(name, ErrorCode::from_code(topic.error_code)));
            continue;
        }
        let mut partitions: Vec<PartitionView> =
            topic.partitions.into_iter().map(partition_view).collect();
        // Ours are in order; Kafka's are not.
        partitions.sort_unstable_by_key(|partition| partition.partition);
        let (topic_id, configs) = (topic.topic_id, BTreeMap::new());
        topics.push(TopicView { topic_id, name, partitions, configs });
    }
    MetadataReply {
        cluster_id: (response.cluster_id.as_deref())
            .and_then(|id| id.parse().ok())
            .unwrap_or(ClusterId::ZERO),
        controller: (response.controller_id >= 0).then_some(NodeId(response.controller_id)),
        brokers: response.brokers.into_iter().map(broker).collect(),
        topics,
        unknown,
    }
}

fn partition_view(it: wire::MetadataPartition) -> PartitionView {
    let nodes = |ids: Vec<i32>| ids.into_iter().map(NodeId).collect();
    PartitionView {
        partition: it.partition_index,
        leader: NodeId(it.leader_id),
        leader_epoch: LeaderEpoch(it.leader_epoch),
        partition_epoch: PartitionEpoch(-1),
        replicas: nodes(it.replica_nodes),
        isr: nodes(it.isr_nodes),
        elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
    }
}

fn creatable(topic: crate::controller::CreatableTopic) -> wire::CreatableTopic {
    let assignment = |(partition_index, nodes): (i32, Vec<NodeId>)| wire::CreatableAssignment {
        partition_index,
        broker_ids: nodes.into_iter().map(|node| node.0).collect(),
    };
    let config = |(name, value): (String, Option<String>)| wire::CreatableConfig {
        name: name.into(),
        value: value.map(Text::from),
    };
    wire::CreatableTopic {
        name: topic.name.into(),
        num_partitions: topic.partition_count,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.into_iter().map(assignment).collect(),
        configs: topic.configs.into_iter().map(config).collect(),
    }
}

fn created(it: wire::CreatedTopic) -> Result<CreatedTopic, Refusal> {
    refusal_of(it.error_code, it.error_message.as_deref())?;
    Ok(CreatedTopic {
        name: it.name.to_string(),
        topic_id: it.topic_id,
        partition_count: it.num_partitions,
        replication_factor: it.replication_factor,
    })
}

fn altered(
    change: crate::controller::ConfigChange,
) -> Result<wire::AlterConfigsResource, WireError> {
    let ConfigResource::Topic(name) = change.resource else {
        return Err(WireError::Failed("only topic configs can be altered".to_owned()));
    };
    let config = |(name, operation): (String, ConfigOperation)| {
        let (config_operation, value) = match operation {
            ConfigOperation::Set(value) => (0, Some(value)),
            ConfigOperation::Delete => (1, None),
            ConfigOperation::Append(value) => (2, Some(value)),
            ConfigOperation::Subtract(value) => (3, Some(value)),
        };
        wire::AlterableConfig { name: name.into(), config_operation, value: value.map(Text::from) }
    };
    Ok(wire::AlterConfigsResource {
        resource_type: wire::RESOURCE_TOPIC,
        resource_name: name.into(),
        configs: change.operations.into_iter().map(config).collect(),
    })
}
