//! Code shared by the handlers of Kafka's share coordinator APIs (API keys 83 to 87).

use super::refusal::outcome;
use crate::controller::Refusal;
use crate::protocol::kafka::ShareStateResult;
use crate::types::TopicIdPartition;

/// Evaluates the block `$row` for each partition in `$topics`, and returns one `$result` struct per topic with the
/// results of its partitions.
macro_rules! for_each_partition {
    ($topics:expr, $result:ident, |$id:ident, $asked:ident| $row:block) => {{
        let mut results = Vec::new();
        for topic in $topics {
            let (topic_id, mut partitions) = (topic.topic_id, Vec::new());
            for $asked in topic.partitions {
                let $id = $crate::types::TopicIdPartition { topic_id, partition: $asked.partition };
                partitions.push($row);
            }
            results.push($result { topic_id, partitions });
        }
        results
    }};
}
pub(super) use for_each_partition;

pub(super) fn changed(id: TopicIdPartition, result: Result<(), Refusal>) -> ShareStateResult {
    let (error_code, error_message) = outcome(result);
    ShareStateResult { partition: id.partition, error_code, error_message }
}
