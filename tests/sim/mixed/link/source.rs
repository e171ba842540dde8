//! An in-memory Kafka cluster that answers a link's requests. It can be slow or unreachable, or send corrupt responses.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_broker::link::simulated::ScriptedSource;
use kontiki_net::BoxFuture;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    Api, DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult, DescribedConfig,
    EpochEndOffset, FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse,
    FetchTopicResponse, ListGroupsRequest, ListGroupsResponse, ListOffsetsPartitionResponse,
    ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse, ListedGroup,
    MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopic, NodeEndpoint,
    OffsetFetchGroupResponse, OffsetFetchPartitionResponse, OffsetFetchRequest,
    OffsetFetchResponse, OffsetFetchTopicResponse, OffsetFetchTopicsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult, Reader,
    Records, Request, RequestHeader, TIMESTAMP_EARLIEST, Text, decode_body, encode_response,
};
use kontiki_protocol::record::HEADER_SIZE;
use kontiki_protocol::types::simulation::{mark, random};
use kontiki_protocol::types::tasks::timeout;
use kontiki_protocol::types::{HostPort, Offset, TopicId};
use kontiki_verify::model::Partition;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::super::elapsed;
use super::source_log::SourceLog;
use crate::cluster::pause_up_to;
use crate::nemesis::pick;

pub(super) const BROKERS: [i32; 2] = [1, 2];
pub(super) const CLUSTER_ID: &str = "scripted-source";
/// The broker that coordinates all groups.
const COORDINATOR: i32 = 2;
/// The DescribeConfigs source of a config that is set on the topic.
const OF_TOPIC: i8 = 1;

/// The address of a source broker, whose id serves as the port. No socket is opened there.
pub(super) fn address(broker: i32) -> HostPort {
    HostPort { host: "source.invalid".to_owned(), port: broker.try_into().expect("a few") }
}

pub(super) struct Topic {
    pub(super) id: TopicId,
    pub(super) policy: &'static str,
    pub(super) delete_retention_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// New connections are refused, and existing ones are closed.
    Down,
    /// No response arrives, and the connection times out after some seconds.
    Silent,
    /// Some responses are truncated or are random bytes, and some batches fail their checksum.
    Garbled,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) logs: BTreeMap<Partition, SourceLog>,
    /// Every committed offset, by group and partition.
    pub(super) commits: BTreeMap<&'static str, BTreeMap<Partition, Vec<Offset>>>,
    /// The source's latest fault, and the time at which it ends.
    pub(super) trouble: Option<(Trouble, Duration)>,
    /// The limit on record bytes in one fetch response. The first batch may exceed it.
    pub(super) response_size: usize,
}

/// A handle to the scripted source cluster. Cheap to clone.
#[derive(Clone)]
pub(super) struct Source {
    state: Arc<Mutex<State>>,
    news: Arc<Notify>,
    /// If true, the source has the API versions of Kafka 2.7, without topic ids.
    is_old: bool,
}

impl Source {
    pub(super) fn new(state: State, is_old: bool) -> Self {
        Self { state: Arc::new(Mutex::new(state)), news: Arc::default(), is_old }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Applies `change` to a partition's log, and wakes the waiting fetches.
    pub(super) fn change<R>(&self, of: &Partition, change: impl FnOnce(&mut SourceLog) -> R) -> R {
        let result = change(self.state().logs.get_mut(of).expect("a partition of the source"));
        self.news.notify_waiters();
        result
    }

    async fn travel(&self) -> io::Result<()> {
        pause_up_to(4).await;
        let trouble = self.state().trouble();
        match trouble {
            Some(Trouble::Down) => Err(io::ErrorKind::ConnectionRefused.into()),
            Some(Trouble::Silent) => {
                mark("link: the source does not answer");
                pause_up_to(7000).await;
                Err(io::ErrorKind::TimedOut.into())
            }
            _ => Ok(()),
        }
    }

    async fn serve(self, broker: i32, frame: BytesMut) -> io::Result<BytesMut> {
        self.travel().await?;
        let mut reader = Reader::new(frame);
        let header = RequestHeader::read(&mut reader).expect("a sound request");
        let mut frame = match Api::from_key(header.api_key).expect("a known API") {
            Api::Fetch => {
                let request: FetchRequest = decode_body(reader).expect("a sound request");
                let (mut response, news) =
                    (self.state().fetch(broker, &request), self.news.notified());
                if response.responses.iter().flat_map(|it| &it.partitions).all(is_idle) {
                    let wait = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
                    let _ = timeout(wait, news).await;
                    response = self.state().fetch(broker, &request);
                }
                encode::<FetchRequest>(&header, &response)
            }
            api => self.state().answer(api, broker, &header, reader),
        };
        self.travel().await?;
        if self.state().garbles() {
            mark("link: an answer of the source is malformed");
            frame.truncate(random(|random| random.below(frame.len())));
            if pick(&[true, false]) {
                frame.iter_mut().for_each(|byte| *byte = pick(&[0x01, 0x7f, 0x80, 0xff]));
            }
        }
        Ok(frame)
    }
}

fn is_idle(row: &FetchPartitionResponse) -> bool {
    row.error_code == 0 && !matches!(&row.records, Records::Bytes(bytes) if !bytes.is_empty())
}

fn encode<Q: Request>(header: &RequestHeader, response: &Q::Response) -> BytesMut {
    let encoded = encode_response::<Q>(header.api_version, header.correlation_id, response);
    encoded.expect("a sound response").bytes[..].into()
}

fn reply<Q: Request>(
    header: &RequestHeader,
    reader: Reader,
    answer: impl FnOnce(Q) -> Q::Response,
) -> BytesMut {
    encode::<Q>(header, &answer(decode_body(reader).expect("a sound request")))
}

impl ScriptedSource for Source {
    fn connect(&self, _: HostPort) -> BoxFuture<'static, io::Result<u64>> {
        let source = self.clone();
        Box::pin(async move { source.travel().await.map(|()| 0) })
    }

    fn highest(&self, api: Api) -> Option<i16> {
        let (old, new) = match api {
            Api::Fetch => (12, 17),
            Api::Metadata => (9, 12),
            Api::ListOffsets => (5, 8),
            Api::OffsetFetch => (7, 9),
            Api::ListGroups => (4, 5),
            Api::OffsetForLeaderEpoch | Api::DescribeConfigs => (3, 4),
            _ => return None,
        };
        Some(if self.is_old { old } else { new })
    }

    fn exchange(
        &self,
        address: HostPort,
        _: u64,
        request: BytesMut,
    ) -> BoxFuture<'static, io::Result<BytesMut>> {
        Box::pin(self.clone().serve(address.port.into(), request))
    }
}

impl State {
    fn trouble(&self) -> Option<Trouble> {
        self.trouble.filter(|(_, until)| elapsed() < *until).map(|(trouble, _)| trouble)
    }

    fn garbles(&self) -> bool {
        self.trouble() == Some(Trouble::Garbled) && pick(&[true, false, false, false])
    }

    fn answer(&self, api: Api, broker: i32, header: &RequestHeader, reader: Reader) -> BytesMut {
        match api {
            Api::Metadata => reply(header, reader, |it: MetadataRequest| self.metadata(&it)),
            Api::ListOffsets => {
                reply(header, reader, |it: ListOffsetsRequest| self.list_offsets(broker, it))
            }
            Api::OffsetForLeaderEpoch => {
                reply(header, reader, |it: OffsetForLeaderEpochRequest| self.epoch_ends(broker, it))
            }
            Api::DescribeConfigs => {
                reply(header, reader, |it: DescribeConfigsRequest| self.configs(it))
            }
            Api::ListGroups => reply(header, reader, |_: ListGroupsRequest| self.groups(broker)),
            Api::OffsetFetch => reply(header, reader, |it: OffsetFetchRequest| self.offsets(it)),
            _ => panic!("the source does not serve {api:?}"),
        }
    }

    /// Returns the partition's log, or an error code if `broker` is not its leader or the client's leader `epoch` is stale.
    fn led(&self, broker: i32, topic: &str, index: i32, epoch: i32) -> Result<&SourceLog, i16> {
        let log = &self.logs[&Partition { topic: topic.to_owned(), index }];
        if (0..log.epoch).contains(&epoch) {
            return Err(ErrorCode::FencedLeaderEpoch.code());
        }
        if log.leader == broker { Ok(log) } else { Err(ErrorCode::NotLeaderOrFollower.code()) }
    }

    fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let is_stale = pick(&[true, false]);
        let partition = |(partition, log): (&Partition, &SourceLog)| {
            let before = log.handover().filter(|_| is_stale).map(|it| (it.leader, it.epoch));
            let (leader_id, leader_epoch) = before.unwrap_or((log.leader, log.epoch));
            let partition_index = partition.index;
            MetadataPartition { partition_index, leader_id, leader_epoch, ..Default::default() }
        };
        let is_asked = |name: &String| {
            let asked = request.topics.as_ref();
            asked.is_none_or(|asked| asked.iter().any(|it| it.name.as_deref() == Some(name)))
        };
        let topics = self.topics.iter().filter(|(name, _)| is_asked(name)).map(|(name, topic)| {
            let partitions = self.logs.iter().filter(|(it, _)| it.topic == *name).map(partition);
            let (name, partitions) = (Some(name.clone().into()), partitions.collect());
            MetadataTopic { name, topic_id: topic.id, partitions, ..Default::default() }
        });
        let broker = |node_id| {
            let HostPort { host, port } = address(node_id);
            NodeEndpoint { node_id, host: host.into(), port: port.into(), rack: None }
        };
        MetadataResponse {
            brokers: BROKERS.map(broker).into(),
            cluster_id: Some(CLUSTER_ID.into()),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn fetch(&self, broker: i32, request: &FetchRequest) -> FetchResponse {
        let size_max = self.response_size.min(request.max_bytes.try_into().expect("a size"));
        let (mut size, mut responses) = (0, Vec::new());
        for asked in &request.topics {
            let by_id = self.topics.iter().find(|(_, it)| it.id == asked.topic_id);
            let name = by_id.map_or(asked.topic.as_str(), |(name, _)| name);
            let partitions = asked.partitions.iter().map(|it| {
                let log = self.led(broker, name, it.partition, it.current_leader_epoch);
                let row = log.and_then(|log| self.read(log, it, &mut size, size_max));
                let refused = |error_code| FetchPartitionResponse {
                    error_code,
                    high_watermark: -1,
                    ..Default::default()
                };
                FetchPartitionResponse {
                    partition_index: it.partition,
                    ..row.unwrap_or_else(refused)
                }
            });
            let (topic, topic_id) = (asked.topic.clone(), asked.topic_id);
            responses.push(FetchTopicResponse {
                topic,
                topic_id,
                partitions: partitions.collect(),
            });
        }
        FetchResponse { responses, ..Default::default() }
    }

    /// Reads one partition for a fetch. As in Kafka, only the first batch of a response is guaranteed to be complete.
    fn read(
        &self,
        log: &SourceLog,
        asked: &FetchPartition,
        size: &mut usize,
        size_max: usize,
    ) -> Result<FetchPartitionResponse, i16> {
        let (offset, high_watermark) = (asked.fetch_offset, log.high_watermark());
        if !(log.start..=log.end()).contains(&offset) {
            return Err(ErrorCode::OffsetOutOfRange.code());
        }
        let (mut bytes, room) = (BytesMut::new(), size_max.saturating_sub(*size));
        let is_due = |next: Offset| offset < next && next <= high_watermark;
        for batch in log.batches.iter().filter(|it| is_due(it.header.next_offset())) {
            let is_first = *size == 0 && bytes.is_empty();
            bytes.extend_from_slice(&batch.bytes);
            if batch.bytes.len() > HEADER_SIZE && self.garbles() {
                mark("link: a batch of the source is corrupt");
                *bytes.last_mut().expect("a batch") ^= 1;
            }
            if bytes.len() >= room {
                bytes.truncate(if is_first { bytes.len() } else { room });
                break;
            }
        }
        *size += bytes.len();
        Ok(FetchPartitionResponse {
            high_watermark,
            log_start_offset: log.start,
            records: Records::Bytes(bytes),
            ..Default::default()
        })
    }

    fn list_offsets(&self, broker: i32, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                let partition_index = it.partition_index;
                let log = self.led(broker, &topic.name, partition_index, it.current_leader_epoch);
                let (error_code, offset) = match log {
                    Err(code) => (code, -1),
                    Ok(log) if it.timestamp == TIMESTAMP_EARLIEST => (0, log.start),
                    Ok(log) if log.handover().is_some() => {
                        (ErrorCode::OffsetNotAvailable.code(), -1)
                    }
                    Ok(log) => (0, log.end()),
                };
                ListOffsetsPartitionResponse {
                    partition_index,
                    error_code,
                    offset,
                    ..Default::default()
                }
            });
            ListOffsetsTopicResponse { partitions: partitions.collect(), name: topic.name }
        });
        ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn epoch_ends(
        &self,
        broker: i32,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let topics = request.topics.into_iter().map(|asked| {
            let partitions = asked.partitions.iter().map(|it| {
                let log = self.led(broker, &asked.topic, it.partition, it.current_leader_epoch);
                let (leader_epoch, end_offset) =
                    log.map_or((-1, -1), |log| log.epoch_end(it.leader_epoch));
                let error_code = log.err().unwrap_or(0);
                EpochEndOffset { error_code, partition: it.partition, leader_epoch, end_offset }
            });
            OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: asked.topic }
        });
        OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    fn configs(&self, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|resource| {
            let topic = &self.topics[resource.resource_name.as_str()];
            let configs = [
                ("cleanup.policy", topic.policy.to_owned()),
                ("delete.retention.ms", topic.delete_retention_ms.to_string()),
                ("retention.ms", "-1".to_owned()),
                ("segment.ms", "200".to_owned()),
                ("min.cleanable.dirty.ratio", "0".to_owned()),
            ];
            let config = |(name, value): (&'static str, String)| DescribedConfig {
                name: name.into(),
                value: Some(value.into()),
                config_source: OF_TOPIC,
                ..Default::default()
            };
            DescribeConfigsResult {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
                configs: configs.map(config).into(),
                ..Default::default()
            }
        });
        DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }

    fn groups(&self, broker: i32) -> ListGroupsResponse {
        let groups =
            self.commits.keys().filter(|_| broker == COORDINATOR).map(|name| ListedGroup {
                group_id: (*name).into(),
                group_state: "Empty".into(),
                ..Default::default()
            });
        ListGroupsResponse { groups: groups.collect(), ..Default::default() }
    }

    /// Answers OffsetFetch in both the single-group and the multi-group form. The API version decides which is encoded.
    fn offsets(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        let rows = |group: &Text| {
            self.commits.get(group.as_str()).into_iter().flatten().map(|(partition, commits)| {
                let row = OffsetFetchPartitionResponse {
                    partition_index: partition.index,
                    committed_offset: *commits.last().expect("a commit"),
                    ..Default::default()
                };
                (Text::from(partition.topic.clone()), vec![row])
            })
        };
        let groups =
            request.groups.into_iter().map(|it| {
                let topics = rows(&it.group_id).map(|(name, partitions)| {
                    OffsetFetchTopicsResponse { name, partitions, ..Default::default() }
                });
                OffsetFetchGroupResponse {
                    topics: topics.collect(),
                    group_id: it.group_id,
                    error_code: 0,
                }
            });
        let topics = rows(&request.group_id)
            .map(|(name, partitions)| OffsetFetchTopicResponse { name, partitions });
        OffsetFetchResponse {
            topics: topics.collect(),
            groups: groups.collect(),
            ..Default::default()
        }
    }
}
