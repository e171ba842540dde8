//! DescribeLogDirs: what lies in which log directory of this broker, and which of them are offline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::metadata::deleted::{ALL_DELETED, is_hidden};
use crate::protocol::kafka::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic, TopicPartitions,
};
use crate::storage::{DescribedDir, DescribedLog};
use crate::types::TopicPartition;
use crate::types::gather::Gather;

pub(super) async fn handle(
    call: Call,
    request: DescribeLogDirsRequest,
) -> Reply<DescribeLogDirsResponse> {
    let asked = request.topics.as_deref().map(partitions);
    let wants_deleted = request.topics.iter().flatten().any(|it| *it.topic == *ALL_DELETED);
    let is_asked = |name: &TopicPartition| {
        if is_hidden(&name.topic) {
            return wants_deleted;
        }
        asked.as_ref().is_none_or(|asked| asked.contains(&(&*name.topic, name.partition)))
    };
    let dirs = match call.service().describe_log_dirs(&call.context) {
        Ok(dirs) => dirs,
        Err(refusal) => {
            let error_code = refusal.code.code();
            return DescribeLogDirsResponse { error_code, ..Default::default() }.into();
        }
    };
    let results = dirs.into_iter().map(|dir| describe(dir, is_asked)).collect();
    DescribeLogDirsResponse { results, ..Default::default() }.into()
}

fn partitions(asked: &[TopicPartitions]) -> BTreeSet<(&str, i32)> {
    let of_topics = asked
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (&*topic.topic, *partition)));
    of_topics.gather()
}

fn describe(
    dir: DescribedDir,
    is_asked: impl Fn(&TopicPartition) -> bool,
) -> DescribeLogDirsResult {
    let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut result = DescribeLogDirsResult {
        log_dir: dir.path.display().to_string().into(),
        total_bytes: dir.space.map_or(-1, |space| bytes(space.total)),
        usable_bytes: dir.space.map_or(-1, |space| bytes(space.free)),
        ..Default::default()
    };
    if dir.is_offline {
        result.error_code = ErrorCode::KafkaStorageError.code();
        return result;
    }
    let mut topics: BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for DescribedLog { name, size, future_lag } in
        dir.logs.into_iter().filter(|log| is_asked(&log.name))
    {
        topics.entry(name.topic).or_default().push(DescribeLogDirsPartition {
            partition_index: name.partition,
            partition_size: bytes(size),
            // A log's high watermark is never beyond its end.
            offset_lag: future_lag.unwrap_or(0),
            is_future_key: future_lag.is_some(),
        });
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| DescribeLogDirsTopic { name: name.into(), partitions });
    result.topics = topics.collect();
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Space;

    #[test]
    fn what_was_asked_for_is_listed_and_offline_directories_say_so() {
        let log = |topic: &str, partition| DescribedLog {
            name: TopicPartition { topic: topic.into(), partition },
            size: 7,
            future_lag: (partition == 1).then_some(3),
        };
        let dir = |is_offline| DescribedDir {
            path: "/a".into(),
            is_offline,
            space: Some(Space { free: 10, total: 100 }),
            logs: vec![log("t", 0), log("t", 1), log("u", 0)],
        };
        let asked = [TopicPartitions { topic: "t".into(), partitions: vec![1, 9] }];
        let asked = partitions(&asked);
        let shown = describe(dir(false), |name| asked.contains(&(&*name.topic, name.partition)));
        let partitions: Vec<_> =
            shown.topics[0].partitions.iter().map(|p| p.partition_index).collect();
        assert_eq!((shown.topics.len(), partitions), (1, vec![1]));
        assert_eq!((shown.error_code, shown.usable_bytes, shown.total_bytes), (0, 10, 100));
        let shown = describe(dir(false), |_| true).topics.remove(0).partitions;
        let lags: Vec<_> = shown.iter().map(|p| (p.is_future_key, p.offset_lag)).collect();
        assert_eq!(lags, [(false, 0), (true, 3)]);
        assert_eq!(describe(dir(false), |_| true).topics.len(), 2);
        let offline = describe(dir(true), |_| true);
        assert_eq!((offline.error_code, offline.topics.len()), (56, 0));
    }
}
