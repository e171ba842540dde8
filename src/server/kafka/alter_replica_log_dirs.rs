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
    // A topic may be there once for each directory.
    let mut topics: BTreeMap<&str, Vec<PartitionCode>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let partitions = topic.partitions.iter().map(|&partition_index| {
                let moved = call.service().move_replica(
                    &call.context,
                    &topic.name,
                    partition_index,
                    Path::new(&*dir.path),
                );
                PartitionCode {
                    partition_index,
                    error_code: moved.err().map_or(0, |refusal| refusal.code.code()),
                }
            });
            topics.entry(&topic.name).or_default().extend(partitions);
        }
    }
    let results = topics.into_iter().map(|(name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name: name.to_owned().into(),
        partitions,
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }.into()
}
