//! The scripted broker's responses.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::Uuid;
use parking_lot::MutexGuard;

use super::{Release, Script, Shared, Step, Topic};

const BROKER: i32 = 7;
/// Kafka's config source code for a config that is set on the topic.
const ON_TOPIC: i8 = 1;

/// The highest version of each API in Kafka 2.0, 2.1 and 3.1.
const VERSIONS: [(Api, [i16; 3]); 10] = [
    (Api::ApiVersions, [2, 2, 3]),
    (Api::Metadata, [6, 7, 12]),
    (Api::Fetch, [8, 10, 13]),
    (Api::ListOffsets, [3, 4, 7]),
    (Api::OffsetForLeaderEpoch, [1, 2, 4]),
    (Api::DescribeConfigs, [2, 2, 4]),
    (Api::ListGroups, [2, 2, 4]),
    // Version 8 asks for several groups, which Kontiki sources cover.
    (Api::OffsetFetch, [4, 5, 7]),
    (Api::DescribeAcls, [1, 1, 2]),
    (Api::CreateAcls, [1, 1, 2]),
];

fn reply<Q: Request>(
    header: &RequestHeader,
    body: Reader,
    respond: impl FnOnce(Q) -> Q::Response,
) -> Vec<u8> {
    let response = respond(decode_body(body).unwrap());
    encode_response::<Q>(header.api_version, header.correlation_id, &response).unwrap().bytes
}

pub(super) fn answer(
    shared: &Shared,
    script: &mut MutexGuard<'_, Script>,
    api: Api,
    header: &RequestHeader,
    body: Reader,
) -> Vec<u8> {
    match api {
        Api::ApiVersions => reply(header, body, |_: ApiVersionsRequest| script.versions()),
        Api::Metadata => reply(header, body, |it: MetadataRequest| script.metadata(&it)),
        Api::Fetch => reply(header, body, |request: FetchRequest| {
            let is_idle = |script: &Script| {
                let mut asked = request.topics.iter();
                asked.all(|it| script.fetched(it).is_some_and(|row| is_empty(&row)))
            };
            if is_idle(script) {
                let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap());
                shared.changed.wait_for(script, wait);
            }
            script.fetch(&request)
        }),
        Api::ListOffsets => reply(header, body, |request: ListOffsetsRequest| {
            if request.isolation_level == 1 {
                shared.pass(script, Step::ReadEnds);
            }
            script.list_offsets(request)
        }),
        Api::OffsetForLeaderEpoch => {
            reply(header, body, |it: OffsetForLeaderEpochRequest| script.epoch_ends(it))
        }
        Api::DescribeConfigs => {
            reply(header, body, |it: DescribeConfigsRequest| script.configs(it))
        }
        Api::ListGroups => reply(header, body, |_: ListGroupsRequest| script.groups()),
        Api::OffsetFetch => reply(header, body, |it: OffsetFetchRequest| script.committed(&it)),
        Api::DescribeAcls => reply(header, body, |_: DescribeAclsRequest| {
            shared.pass(script, Step::ReadAcls);
            DescribeAclsResponse::default()
        }),
        Api::CreateAcls => reply(header, body, |request: CreateAclsRequest| {
            script.fenced.extend(request.creations.iter().map(|it| it.resource_name.to_string()));
            shared.pass(script, Step::Fence);
            let results = vec![AclCreationResult::default(); request.creations.len()];
            CreateAclsResponse { results, ..Default::default() }
        }),
        other => panic!("{} is not advertised", other.name()),
    }
}

fn is_empty(row: &FetchPartitionResponse) -> bool {
    row.error_code == 0 && row.records == Records::Bytes(Default::default())
}

impl Script {
    fn versions(&self) -> ApiVersionsResponse {
        let range = |(api, highest): &(Api, [i16; 3])| ApiVersionRange {
            api_key: api.key(),
            min_version: 0,
            max_version: highest[self.release as usize],
        };
        ApiVersionsResponse {
            api_keys: VERSIONS.iter().filter(|it| Some(it.0) != self.lacks).map(range).collect(),
            ..Default::default()
        }
    }

    fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let names: Vec<Text> = match &request.topics {
            Some(topics) => topics.iter().filter_map(|it| it.name.clone()).collect(),
            None => self.topics.keys().map(|name| Text::from(*name)).collect(),
        };
        let topics = names.into_iter().map(|name| {
            let Some(topic) = self.topics.get(&*name) else {
                let error_code = ErrorCode::UnknownTopicOrPartition.code();
                return MetadataTopic { error_code, name: Some(name), ..Default::default() };
            };
            let partitions = vec![MetadataPartition {
                leader_id: BROKER,
                leader_epoch: topic.epoch(),
                replica_nodes: vec![BROKER],
                isr_nodes: vec![BROKER],
                ..Default::default()
            }];
            let topic_id = if self.release == Release::Kafka3_1 { topic.id } else { Uuid::ZERO };
            MetadataTopic { name: Some(name), topic_id, partitions, ..Default::default() }
        });
        let (host, port) = ("127.0.0.1".into(), self.port.into());
        MetadataResponse {
            brokers: vec![NodeEndpoint { node_id: BROKER, host, port, rack: None }],
            cluster_id: Some(self.cluster_id.clone().into()),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Returns the topic, or an error code if the topic is unknown or `epoch` is neither negative
    /// nor its current leader epoch.
    fn led(&self, name: &str, epoch: i32) -> Result<&Topic, i16> {
        let refusal = match self.topics.get(name) {
            None => ErrorCode::UnknownTopicOrPartition,
            Some(topic) if epoch < 0 || epoch == topic.epoch() => return Ok(topic),
            Some(topic) if epoch < topic.epoch() => ErrorCode::FencedLeaderEpoch,
            Some(_) => ErrorCode::UnknownLeaderEpoch,
        };
        Err(refusal.code())
    }

    fn name_of(&self, asked: &FetchTopic) -> Option<&'static str> {
        let mut topics = self.topics.iter();
        topics.find(|(name, it)| it.id == asked.topic_id || **name == &*asked.topic).map(|it| *it.0)
    }

    /// Builds the fetch response for the topic's only partition; `None` if the topic is unknown.
    fn fetched(&self, asked: &FetchTopic) -> Option<FetchPartitionResponse> {
        let FetchPartition { current_leader_epoch, fetch_offset, .. } = asked.partitions[0];
        Some(match self.led(self.name_of(asked)?, current_leader_epoch) {
            Ok(topic) if (topic.start..=topic.end).contains(&fetch_offset) => {
                FetchPartitionResponse {
                    high_watermark: topic.end,
                    log_start_offset: topic.start,
                    records: Records::Bytes(topic.read(fetch_offset)[..].into()),
                    ..Default::default()
                }
            }
            Ok(_) => refused_fetch(ErrorCode::OffsetOutOfRange.code()),
            Err(code) => refused_fetch(code),
        })
    }

    fn fetch(&mut self, request: &FetchRequest) -> FetchResponse {
        let responses = request.topics.iter().map(|asked| {
            let row = self.fetched(asked);
            let row =
                row.unwrap_or_else(|| refused_fetch(ErrorCode::UnknownTopicOrPartition.code()));
            if row.error_code == ErrorCode::OffsetOutOfRange.code() {
                let name = self.name_of(asked).unwrap();
                self.topic(name).out_of_range += 1;
            }
            let (topic, topic_id) = (asked.topic.clone(), asked.topic_id);
            FetchTopicResponse { topic, topic_id, partitions: vec![row] }
        });
        FetchResponse { responses: responses.collect(), ..Default::default() }
    }

    /// Answers ListOffsets. No scripted transaction stays open, so the last stable offset is the
    /// end offset.
    fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics = request.topics.into_iter().map(|ListOffsetsTopic { name, partitions }| {
            let mut row = ListOffsetsPartitionResponse::default();
            match self.led(&name, partitions[0].current_leader_epoch) {
                Ok(topic) if partitions[0].timestamp == TIMESTAMP_EARLIEST => {
                    row.offset = topic.start
                }
                Ok(topic) => row.offset = topic.end,
                Err(code) => row.error_code = code,
            }
            ListOffsetsTopicResponse { name, partitions: vec![row] }
        });
        ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn epoch_ends(&self, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let topics =
            request.topics.into_iter().map(|OffsetForLeaderTopic { topic, partitions }| {
                let mut row = EpochEndOffset::default();
                match self.led(&topic, partitions[0].current_leader_epoch) {
                    Ok(it) => {
                        (row.leader_epoch, row.end_offset) =
                            it.epoch_end(partitions[0].leader_epoch)
                    }
                    Err(code) => row.error_code = code,
                }
                OffsetForLeaderTopicResult { topic, partitions: vec![row] }
            });
        OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
    }

    fn configs(&self, request: DescribeConfigsRequest) -> DescribeConfigsResponse {
        let results = request.resources.into_iter().map(|asked| {
            let own = self.topics.get(&*asked.resource_name).into_iter().flat_map(|it| &it.configs);
            let configs = own.map(|&(name, value)| DescribedConfig {
                name: name.into(),
                value: Some(value.into()),
                config_source: ON_TOPIC,
                ..Default::default()
            });
            DescribeConfigsResult {
                configs: configs.collect(),
                resource_type: asked.resource_type,
                resource_name: asked.resource_name,
                ..Default::default()
            }
        });
        DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }

    fn groups(&self) -> ListGroupsResponse {
        let names = BTreeSet::from_iter(self.offsets.keys().map(|(group, _)| *group));
        let groups = names.into_iter().map(|name| ListedGroup {
            group_id: name.into(),
            group_state: "Empty".into(),
            ..Default::default()
        });
        ListGroupsResponse { groups: groups.collect(), ..Default::default() }
    }

    fn committed(&self, request: &OffsetFetchRequest) -> OffsetFetchResponse {
        let own = self.offsets.iter().filter(|((group, _), _)| *group == &*request.group_id);
        let topics = own.map(|(&(_, name), &committed_offset)| {
            let partitions = vec![OffsetFetchPartitionResponse {
                committed_offset,
                committed_leader_epoch: self.topics[name].epoch(),
                metadata: Some("of the source".into()),
                ..Default::default()
            }];
            OffsetFetchTopicResponse { name: name.into(), partitions }
        });
        OffsetFetchResponse { topics: topics.collect(), ..Default::default() }
    }
}

fn refused_fetch(error_code: i16) -> FetchPartitionResponse {
    FetchPartitionResponse { error_code, high_watermark: -1, ..Default::default() }
}
