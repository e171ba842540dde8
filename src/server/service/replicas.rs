//! Operations on the replicas and log directories of this broker, for operators' tools.

use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::AclOperation::{Alter, Describe, Read, Write};
use super::{BrokerService, RequestContext, Resource};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    ImportRequest, PartitionError, Produced, ReadReplicaRequest, ReplicaRange, ReplicaState,
};
use crate::record::{self, Batch};
use crate::security::audit::Change;
use crate::storage::DescribedDir;
use crate::storage::inspect::ProducerEntry;
use crate::types::TopicIdPartition;

impl BrokerService {
    pub(crate) fn describe_log_dirs(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<DescribedDir>, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        let (mut dirs, image) = (self.broker.describe_log_dirs(), self.broker.image());
        // A deleted topic's logs get their hidden name in the background.
        for dir in &mut dirs {
            dir.logs.retain(|it| image.any_topic(&it.name.topic).is_some());
        }
        Ok(dirs)
    }

    /// Starts to move a replica to the log directory at `path`.
    pub(crate) fn move_replica(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
        path: &Path,
    ) -> Result<(), Refusal> {
        let moved = self
            .authorize(context, Alter, Resource::Cluster)
            .and_then(|()| self.broker.move_replica(topic, partition, path));
        let details = || json!({ "partition": partition, "directory": path.to_string_lossy() });
        self.trail(context, || [Change::new("MoveLogDir", "Topic", topic).with(details())])
            .finish(moved.as_ref().err().map(|refusal| refusal.code));
        moved
    }

    pub(crate) fn describe_producers(
        &self,
        context: &RequestContext,
        id: TopicIdPartition,
    ) -> Result<Vec<ProducerEntry>, PartitionError> {
        self.authorize_partition(context, Read, id)?;
        self.broker.describe_producers(id)
    }

    pub fn replica_state(
        &self,
        context: &RequestContext,
        id: TopicIdPartition,
    ) -> Result<ReplicaState, PartitionError> {
        self.authorize_partition(context, Describe, id)?;
        self.broker.replica_state(id)
    }

    /// Appends batches at the offsets that they already carry. A normal producer cannot choose offsets, so the
    /// caller needs Alter on the topic as well as Write.
    pub async fn import(
        &self,
        context: &RequestContext,
        request: ImportRequest,
        batches: BytesMut,
    ) -> Result<Produced, PartitionError> {
        let ImportRequest { partition, expected_end, timeout_ms } = request;
        let mut trail = self
            .trail(context, || [self.partition_change("Import", partition, json!({})).routine()]);
        self.authorize_partition(context, Write, partition)
            .and_then(|()| self.authorize_partition(context, Alter, partition))
            .inspect_err(|error| trail.finish(Some(error.code)))?;
        // Such batches could join or end the transaction of any producer.
        let is_transactional =
            |it: Batch<'_>| it.header.is_transactional() || it.header.is_control();
        if record::batches(&batches).map_while(Result::ok).any(is_transactional) {
            self.authorize(context, self.marker_permission(context), Resource::Cluster)
                .inspect_err(|it| trail.finish(Some(it.code)))
                .map_err(|it| PartitionError::new(it.code, it.message))?;
        }
        let (timeout, size) = (Duration::from_millis(timeout_ms.into()), batches.len() as u64);
        let imported = self.broker.import(partition, batches, expected_end, timeout).await;
        if let Some(client) = context.client().filter(|_| imported.is_ok()) {
            client.writes().add(partition.topic_id, size);
        }
        trail.finish(imported.as_ref().err().map(|error| error.code));
        imported
    }

    /// Reads batches from the local replica, whether or not it is the leader. The read continues across segment
    /// boundaries, because replicas roll their segments at different offsets.
    pub fn read_replica(
        &self,
        context: &RequestContext,
        request: &ReadReplicaRequest,
        bytes_max: usize,
    ) -> Result<(ReplicaRange, Vec<u8>), PartitionError> {
        self.authorize_partition(context, Read, request.partition)?;
        let bytes_max = usize::try_from(request.bytes_max).unwrap_or(bytes_max).min(bytes_max);
        let (mut from, mut bytes) = (request.from, Vec::new());
        loop {
            let left = bytes_max.saturating_sub(bytes.len());
            let found = self.broker.read_replica(request.partition, from, request.upper, left)?;
            if found.slice.is_empty() || (!bytes.is_empty() && found.slice.size > left) {
                let range = ReplicaRange {
                    log_start_offset: found.log_start_offset,
                    high_watermark: found.high_watermark,
                    next_offset: from.max(found.log_start_offset),
                    size: u32::try_from(bytes.len()).expect("frames are smaller than 4 GiB"),
                    digest: xxh3_64(&bytes),
                };
                return Ok((range, bytes));
            }
            let read = found.slice.read_into(&mut bytes);
            read.map_err(|error| {
                PartitionError::new(ErrorCode::KafkaStorageError, error.to_string())
            })?;
            from = found.slice.next_offset;
        }
    }
}
