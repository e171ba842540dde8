//! Upper bounds on the amount of state that a reply could list. Front ends use these numbers to reserve memory,
//! and never show them to a caller.

use super::content_calls::{ReportGroups, ReportTopics};
use super::link_calls::DescribeLinks;
use super::usage::bridge_8::MeasureShareLag;
use super::{BrokerService, Service};
use crate::broker::Quotas;
use crate::protocol::envelope::{Message, Sealed};
use crate::protocol::native::Frame;
use crate::types::TopicId;

impl Service {
    /// The number of topics plus the number of partitions in the cluster.
    pub fn metadata_rows(&self) -> usize {
        self.node.image().topics.values().map(|topic| 1 + topic.partitions.len()).sum()
    }
}

impl BrokerService {
    /// The number of the given topics plus the number of their partitions. A topic with a zero id is looked up by
    /// name.
    pub(crate) fn metadata_rows_of(
        &self,
        topics: &mut dyn Iterator<Item = (TopicId, &str)>,
    ) -> usize {
        let image = self.broker.image();
        let rows = |(id, name): (TopicId, &str)| {
            let topic = if id.is_zero() { image.topic(name) } else { image.topic_by_id(id) };
            1 + topic.map_or(0, |topic| topic.partitions.len())
        };
        topics.map(rows).sum()
    }

    /// An upper bound on the entries (such as topics, partitions or groups) in the reply to the versioned
    /// native-protocol call in `frame`. `None` if that reply does not grow with the cluster.
    pub(crate) fn enveloped_rows(&self, frame: &Frame) -> Option<usize> {
        let number = Sealed::from_frame(frame).ok()?.number();
        if number == ReportTopics::SCHEMA.number {
            return Some(self.metadata_rows());
        }
        if number == DescribeLinks::SCHEMA.number {
            return Some(self.broker.mirror_partition_count());
        }
        let of_groups = [ReportGroups::SCHEMA.number, MeasureShareLag::SCHEMA.number];
        of_groups.contains(&number).then(|| self.group_rows())
    }

    /// The memory, in bytes, used by the members of the groups that this broker coordinates.
    pub(crate) fn member_bytes(&self) -> usize {
        self.used(|it| it.members.used())
    }

    /// The number of groups plus the number of committed offsets on this broker.
    pub(crate) fn group_rows(&self) -> usize {
        self.used(|it| it.groups.used() + it.offsets.used())
    }

    /// The total number of producer ids, transactional ids and partitions of open transactions on this broker.
    pub(crate) fn producer_rows(&self) -> usize {
        self.used(|it| {
            it.producer_ids.used() + it.transactional_ids.used() + it.transaction_partitions.used()
        })
    }

    fn used(&self, count: fn(&Quotas) -> u64) -> usize {
        self.broker.quotas().map_or(0, count).min(u32::MAX.into()).try_into().unwrap_or(0)
    }
}
