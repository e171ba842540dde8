//! Writes to the schema registry. They are forwarded to the leader of `_schemas`, which makes one change at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join_all;
use kontiki_schemas::registry::{Call, Code, Failure, Record, Request};

use super::peer_calls::{AwaitSchemas, Leader, WriteSchemas};
use super::{PATIENCE, Position, Snapshot, TIMEOUT, Visibility, unavailable, unconfirmed};
use crate::broker::{Broker, InternalTopicConfig, Partition, ProduceOutcome};
use crate::controller::CreatableTopic;
use crate::link::source::fence_of;
use crate::metadata::MetadataImage;
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::protocol::ErrorCode;
use crate::record::{BatchBuilder, Compression};
use crate::types::settings::keys::REGISTRY_TAKEOVER;
use crate::types::{NodeId, time};

/// How long a schema registry change waits for the other brokers to apply it. Without this wait, schema validation on
/// those brokers would ask producers of a new schema to retry.
const SPREAD_WAIT: Duration = Duration::from_millis(250);

impl Broker {
    /// The partition count, replication factor and configs with which `_schemas` is created.
    pub fn schemas_topic(&self, image: &MetadataImage) -> CreatableTopic {
        let config = InternalTopicConfig {
            partition_count: 1,
            ..self.config.internal_topics.offsets.clone()
        };
        let safe = schemas::SAFE_CONFIGS.map(|(key, value)| (key, value.to_owned()));
        Self::compacted_topic(SCHEMAS_TOPIC, &config, safe.into(), image)
    }

    /// Forwards a write request to the leader of `_schemas`. Only the first write creates that topic, so that an unused
    /// registry leaves the name free for a link or a restore.
    pub(super) async fn forward(&self, request: &Request) -> Result<String, Failure> {
        let image = self.image();
        if image.topic(SCHEMAS_TOPIC).is_none() {
            self.create_own_topic(self.schemas_topic(&image))
                .await
                .map_err(|it| unavailable(it.message))?;
        }
        let leader = self.publication.with_image(Leader::of).filter(|it| it.node.known().is_some());
        let leader = leader.ok_or_else(|| unavailable(format!("{SCHEMAS_TOPIC} has no leader")))?;
        self.ask_writer(leader, WriteSchemas(leader, request.call.clone()), TIMEOUT)
            .await
            .map_err(unconfirmed)?
    }

    pub(super) async fn write_schemas(
        &self,
        leader: Leader,
        call: Call,
    ) -> Result<String, Failure> {
        // The sender has authorized the request for its subject, and for no other.
        let request = Arc::new(Request::route(call)?.direct());
        let turn = self.schemas.writing.lock().await;
        let (partition, mut end) = leader.committed(self).map_err(|it| unavailable(it.message))?;
        let (snapshot, image) = (self.schemas.reach(end).await?, self.image());
        // Before the decision too, which must know of a cut-over.
        partition.check_not_mirror().map_err(|it| refused(it.code, it.message))?;
        if let Some(cause) = obstacle(&image, &snapshot) {
            return Err(read_only(&cause));
        }
        if snapshot.end != Some(end) {
            return Err(unavailable(format!("{SCHEMAS_TOPIC} is being written")));
        }
        let everything: Visibility = Arc::new(|_| true);
        let decision = self.decide(snapshot, &request, &everything).await?;
        if !decision.records.is_empty() {
            append(&partition, end, &decision.records).await?;
            end.offset += decision.records.len() as i64;
        }
        drop(turn);
        let live = image.brokers.iter().filter(|(_, it)| !it.fenced);
        join_all(Vec::from_iter(
            live.map(|(node, _)| self.ask_any(*node, AwaitSchemas(end), SPREAD_WAIT)),
        ))
        .await;
        Ok(decision.body)
    }
}

async fn append(partition: &Partition, end: Position, records: &[Record]) -> Result<(), Failure> {
    let mut batch = BatchBuilder::new(Compression::None);
    for record in records {
        batch.push(time::wall_ms(), Some(&record.key), record.value.as_deref(), &[]);
    }
    let appended = partition.append_at(
        end.leader_epoch,
        end.offset,
        BytesMut::from(&batch.build()[..]),
        time::now() + PATIENCE,
    );
    let committed = match appended.map_err(|it| refused(it.code, it.message))? {
        ProduceOutcome::Done(result) => result,
        ProduceOutcome::Wait(waiter) => waiter.await,
    };
    committed.map(drop).map_err(|it| unconfirmed(it.message))
}

fn refused(code: ErrorCode, message: String) -> Failure {
    match code {
        ErrorCode::PolicyViolation => read_only(&message),
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Code::NotPermitted
            .because(format!("The change is too large for {SCHEMAS_TOPIC}: {message}")),
        ErrorCode::KafkaStorageError => unconfirmed(message),
        _ => unavailable(format!("{SCHEMAS_TOPIC}: {message}")),
    }
}

fn read_only(cause: &str) -> Failure {
    Code::NotPermitted.because(format!("The registry is read-only: {cause}"))
}

/// Returns the reason why the schema registry must refuse changes even if the `_schemas` partition accepts writes.
/// `None` if there is none.
pub(super) fn obstacle(image: &MetadataImage, snapshot: &Snapshot) -> Option<String> {
    let is_foreign = snapshot.end.is_some_and(|it| it.offset > 0)
        && snapshot.state.writer().is_none()
        && image.mirror_topic(SCHEMAS_TOPIC).is_none();
    if is_foreign && !schemas::takes_over(image) {
        return Some(format!(
            "another registry has written {SCHEMAS_TOPIC}; stop it, and set {REGISTRY_TAKEOVER}=true"
        ));
    }
    if image.acls().get(&fence_of(SCHEMAS_TOPIC)).is_some() {
        return Some(format!(
            "an ACL denies all users to write to {SCHEMAS_TOPIC}; use the cluster that was promoted, or run `kontiki link unfence` there"
        ));
    }
    topic_problem(image, Leader::of(image)?.node)
}

/// Returns the reason why the partition count or configs of `_schemas` make it unsafe for schemas, as when the
/// registry did not create it.
pub(super) fn topic_problem(image: &MetadataImage, leader: NodeId) -> Option<String> {
    let count = image.topic(SCHEMAS_TOPIC)?.partitions.len();
    if count > 1 {
        return Some(format!("{SCHEMAS_TOPIC} has {count} partitions instead of one"));
    }
    if schemas::is_being_restored(image) {
        return Some(format!(
            "{SCHEMAS_TOPIC} has the configs of an unfinished restore; wait for it, or run `kontiki restore --resume`. If there is none, set cleanup.policy=compact"
        ));
    }
    let config = image.topic_config(SCHEMAS_TOPIC, leader);
    let expires =
        config.cleanup_policy.delete && (config.retention_ms >= 0 || config.retention_bytes >= 0);
    expires.then(|| {
        format!("retention would delete schemas; set cleanup.policy=compact on {SCHEMAS_TOPIC}")
    })
}
