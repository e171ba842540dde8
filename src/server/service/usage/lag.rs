//! The native call that asks one broker for the offsets, lag and backlog of the groups that it coordinates.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::broker::usage::backlog::{Backlog, Backlogs};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::coordinator::group::positions::Positions;
use crate::metadata::InternalTopic;
use crate::protocol::envelope::{Message, Schema};
use crate::service::AclOperation::Describe;
use crate::service::content_calls::BrokerAnswer;
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext, Resource};
use crate::types::Offset;

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

/// Covers groups of every type. The reply has only the groups and topics that the caller may describe.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReportLag {
    /// Only these groups.
    pub groups: Option<BTreeSet<String>>,
    /// Only this topic.
    pub topic: Option<String>,
    pub with_partitions: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct LagReport {
    /// The number of partitions of `__consumer_offsets`. `shards` lists those that this report covers.
    pub shard_count: i32,
    pub shards: Vec<i32>,
    pub rows: Vec<LagRow>,
    /// The groups that also have offsets in topics that the caller may not describe.
    pub partly_hidden: BTreeSet<Arc<str>>,
}

/// One group in one topic.
#[derive(Debug, Serialize, Deserialize)]
pub struct LagRow {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub lag: Option<i64>,
    pub backlog: Option<Backlog>,
    /// Each partition's number, the group's position as in [`Positions::offsets`], and its backlog. A share group also
    /// has a position where it has never fetched, unless finding it needs a leader that does not answer.
    pub partitions: Vec<(i32, Offset, Option<Backlog>)>,
}

impl Message for ReportLag {
    const SCHEMA: Schema = Schema { name: "ReportLag", number: 143, version: 1, level: 8 };
}

impl ClientCall for ReportLag {
    type Reply = BrokerAnswer<LagReport>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (mut report, mut all) = self.read_positions(service).await;
        all.retain(|it| {
            let is_wanted = self.groups.as_ref().is_none_or(|groups| groups.contains(&*it.group))
                && service.allows(context, Describe, Resource::Group(&it.group));
            let is_hidden =
                is_wanted && !service.allows(context, Describe, Resource::Topic(&it.topic));
            report.partly_hidden.extend(is_hidden.then(|| it.group.clone()));
            is_wanted && !is_hidden
        });
        let mut backlogs = Backlogs::default();
        service.broker.locate_starts(&mut all, &mut BTreeSet::new()).await;
        service.broker.measure_backlogs(&all, &mut backlogs).await;
        report.rows = all.into_iter().map(|it| self.row(it, &backlogs)).collect();
        Ok(BrokerAnswer::new(service, report))
    }
}

impl ReportLag {
    /// The offsets in the shards that can hold a wanted group, and a report that lists the covered shards.
    async fn read_positions(&self, service: &BrokerService) -> (LagReport, Vec<Positions>) {
        let (image, shards) = (service.broker.image(), &service.broker.coordinators().groups);
        let shard_count = InternalTopic::ConsumerOffsets.find(&image).map_or(0, |it| it.1);
        let topic_id = self.topic.as_ref().map(|name| image.topic(name).map(|it| it.topic_id));
        let wanted: Option<BTreeSet<_>> = self
            .groups
            .as_ref()
            .map(|it| it.iter().filter_map(|it| shards.partition_of(it)).collect());
        let (mut report, mut reads) =
            (LagReport { shard_count, ..LagReport::default() }, Vec::new());
        for number in shards.led() {
            if wanted.as_ref().is_some_and(|it| !it.contains(&number)) {
                report.shards.push(number);
                continue;
            }
            let is_wanted = move |id| topic_id.is_none_or(|it| it == Some(id));
            reads.push((
                number,
                shards.read_on(Some(number), move |shard, turn| {
                    shard.positions_in(turn.image, is_wanted)
                }),
            ));
        }
        let (deadline, mut all) = (Instant::now() + COORDINATOR_TIMEOUT, Vec::new());
        for (number, read) in reads {
            if let Ok(Ok(positions)) = timeout_at(deadline, read).await {
                report.shards.push(number);
                all.extend(positions);
            }
        }
        (report, all)
    }

    fn row(&self, positions: Positions, backlogs: &Backlogs) -> LagRow {
        let partitions = (positions.offsets.iter())
            .map(|&it| (it.0, it.1, backlogs.at(&positions, it).map(|it| it.1)));
        LagRow {
            lag: backlogs.lag(&positions),
            backlog: backlogs.of(&positions),
            partitions: if self.with_partitions { partitions.collect() } else { Vec::new() },
            group: positions.group,
            topic: positions.topic,
        }
    }
}
