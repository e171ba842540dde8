//! Enforces `max.partitions` on the topics and partitions that one request creates.

use super::Refusal;
use crate::metadata::partition_limit::NAME;
use crate::metadata::{InternalTopic, MetadataImage};
use crate::protocol::ErrorCode;
use crate::types::NodeId;

pub(super) struct PartitionBudget {
    limit: Option<(usize, NodeId)>,
    used: usize,
}

impl PartitionBudget {
    pub(super) fn of(image: &MetadataImage) -> Self {
        Self { limit: image.partition_limit(), used: image.user_partition_count() }
    }

    /// Counts `added` new partitions of `topic`, or refuses all of them. Internal topics are exempt.
    pub(super) fn take(&mut self, topic: &str, added: usize) -> Result<(), Refusal> {
        if InternalTopic::of_name(topic).is_some() {
            return Ok(());
        }
        let total = self.used + added;
        if let Some((max, broker)) = self.limit.filter(|(max, _)| total > *max) {
            let message = format!(
                "topic {topic} would bring the cluster to {total} partitions, over {NAME}={max} of \
                 broker {broker}; remove topics with `kontiki topic delete`, or restart that broker \
                 with more memory or a higher {NAME}"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        self.used = total;
        Ok(())
    }
}
