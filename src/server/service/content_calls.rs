//! Native calls that ask one broker about the contents of topics, the groups that consume them, and its disks.
//! `cluster::contents` combines the brokers' answers.
//!
//! Invariant: only `ReportGroups` waits for other nodes, and only briefly: for the writes of this broker's group
//! coordinators to commit, and in `usage::bridge_8`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::AclOperation::Describe;
use super::envelope::ClientCall;
use super::usage::bridge_8;
use super::{BrokerService, RequestContext, Resource};
use crate::broker::contents::{DiskReport, TopicReport};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::kafka::ListGroupsRequest;
use crate::types::gather::Gather;
use crate::types::{ClusterId, NodeId, Offset, TopicId};

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(1);

/// A broker's report, with the identity of the broker that sent it, because an advertised address can lead to a different
/// broker.
#[derive(Debug, Serialize, Deserialize)]
pub struct BrokerAnswer<T> {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    pub report: T,
}

impl<T> BrokerAnswer<T> {
    pub(super) fn new(service: &BrokerService, report: T) -> Self {
        let status = service.node.quorum_status();
        Self { cluster_id: status.cluster_id, node_id: status.node_id, report }
    }
}

/// A call that asks a broker to report on its replicas of the given topics. Topics that the caller may not describe are
/// omitted.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportTopics {
    /// The topics to report on. `None` means all topics.
    pub topics: Option<BTreeSet<TopicId>>,
}

impl Message for ReportTopics {
    const SCHEMA: Schema = Schema { name: "ReportTopics", number: 30, version: 1, level: 6 };
}

impl ClientCall for ReportTopics {
    type Reply = BrokerAnswer<BTreeMap<TopicId, TopicReport>>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (image, mut reports) = (service.broker.image(), BTreeMap::new());
        let ids = self.topics.unwrap_or_else(|| image.topics.keys().copied().gather());
        for id in ids {
            if let Some(topic) = image.topic_by_id(id)
                && service.allows(context, Describe, Resource::Topic(&topic.name))
            {
                reports.insert(id, service.broker.report_topic(topic).await);
            }
        }
        Ok(BrokerAnswer::new(service, reports))
    }
}

/// Asks for the groups that have offsets in a topic, and that the caller may describe.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportGroups {
    pub topic: String,
    /// The high watermark of each partition, where it is known. Only release 0.4.0 sends any.
    pub ends: Vec<Option<Offset>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct GroupsReport {
    /// The number of partitions of `__consumer_offsets`. `shards` lists those that this report covers.
    pub shard_count: i32,
    pub shards: Vec<i32>,
    pub groups: Vec<GroupReport>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct GroupReport {
    pub name: String,
    pub kind: String,
    pub state: String,
    /// `None` unless the call has `ends`. `ReportLag` measures lag.
    pub lag: Option<i64>,
}

impl Message for ReportGroups {
    const SCHEMA: Schema = Schema { name: "ReportGroups", number: 31, version: 1, level: 6 };
}

impl ClientCall for ReportGroups {
    type Reply = BrokerAnswer<GroupsReport>;

    fn access(&self) -> Access {
        Access::Topic(Describe, self.topic.clone())
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (image, shards) = (service.broker.image(), &service.broker.coordinators().groups);
        let unknown = || Refusal::new(ErrorCode::UnknownTopicOrPartition, "unknown topic");
        let topic_id = image.topic(&self.topic).ok_or_else(unknown)?.topic_id;
        let shard_count = InternalTopic::ConsumerOffsets.find(&image).map_or(0, |it| it.1);
        let mut report = GroupsReport { shard_count, ..GroupsReport::default() };
        let (deadline, mut reads) = (Instant::now() + COORDINATOR_TIMEOUT, Vec::new());
        for number in shards.led() {
            let read = shards.read_on(Some(number), move |shard, turn| {
                let positions = shard.positions_in(turn.image, |id| id == topic_id).into_iter();
                let mut offsets: BTreeMap<_, _> =
                    positions.map(|it| (it.group.clone(), it)).gather();
                if offsets.is_empty() {
                    return Vec::new();
                }
                let groups = shard.list(&ListGroupsRequest::default()).into_iter();
                groups.filter_map(|it| Some((offsets.remove(it.group_id.as_str())?, it))).collect()
            });
            reads.push((number, read));
        }
        let mut positions = Vec::new();
        for (number, read) in reads {
            let Ok(Ok(groups)) = timeout_at(deadline, read).await else { continue };
            report.shards.push(number);
            for (offsets, group) in groups {
                if service.allows(context, Describe, Resource::Group(group.group_id.as_str())) {
                    report.groups.push(GroupReport {
                        name: group.group_id.to_string(),
                        kind: group.group_type.to_string(),
                        state: group.group_state.to_string(),
                        lag: None,
                    });
                    positions.push(offsets);
                }
            }
        }
        bridge_8::add_lag(service, &self.ends, &mut report.groups, positions, deadline).await;
        Ok(BrokerAnswer::new(service, report))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ReportDisks;

impl Message for ReportDisks {
    const SCHEMA: Schema = Schema { name: "ReportDisks", number: 32, version: 1, level: 6 };
}

impl ClientCall for ReportDisks {
    type Reply = BrokerAnswer<DiskReport>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let failed = || {
            Refusal::new(
                ErrorCode::KafkaStorageError,
                "a log directory does not respond, or none has a size",
            )
        };
        Ok(BrokerAnswer::new(service, service.broker.report_disks().ok_or_else(failed)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("contents")
            .with::<ReportTopics>("ReportTopics")
            .with::<<ReportTopics as ClientCall>::Reply>("TopicReports")
            .with::<ReportGroups>("ReportGroups")
            .with::<<ReportGroups as ClientCall>::Reply>("GroupsReport")
            .with::<ReportDisks>("ReportDisks")
            .with::<<ReportDisks as ClientCall>::Reply>("DiskReport")
            .check();
    }
}
