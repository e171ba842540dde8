//! AlterReplicaLogDirs: moves replicas of this broker to other log directories of it.

use std::collections::BTreeMap;
use std::path::Path;

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{
    AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
    PartitionCode,
};

pub(super) async fn handle(
    call: Call,
    request: AlterReplicaLogDirsRequest,
) -> Reply<AlterReplicaLogDirsResponse> {
    // A topic may be there once for each directory. As in Kafka, the last directory of a repeated partition counts.
    let mut topics: BTreeMap<&str, BTreeMap<i32, &Path>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let targets = topic.partitions.iter().map(|&index| (index, Path::new(&*dir.path)));
            topics.entry(&topic.name).or_default().extend(targets);
        }
    }
    let results = topics.into_iter().map(|(name, targets)| {
        let partitions = targets.into_iter().map(|(partition_index, path)| {
            let moved = call.service().move_replica(&call.context, name, partition_index, path);
            let error_code = moved.err().map_or(0, |refusal| refusal.code.code());
            PartitionCode { partition_index, error_code }
        });
        let topic_name = name.to_owned().into();
        AlterReplicaLogDirTopicResult { topic_name, partitions: partitions.collect() }
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }.into()
}
