//! Renders this node's copy of the metadata log as a readable history: which principal changed what, when and why.
//!
//! Each batch of metadata records holds the index of the last batch that the controller had seen when it wrote it.
//! Replay ignores a batch that was based on outdated state, and following these indexes backwards skips such batches.
//!
//! Invariant: no password, key or token appears in an entry.

use super::wording::{sentence, state_name};
use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::metadata::change_notes::{OldValue, OldValues, VALUE_CHARS_MAX, is_secret};
use crate::metadata::operations::OperationRecord;
use crate::metadata::security::{QuotaValues, SecurityRecord};
use crate::metadata::{MetadataBatch, MetadataImage, MetadataRecord, PartitionImage};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    METADATA_LOG_LIMIT_MAX, MetadataLogEntry, MetadataLogPage, MetadataLogRequest,
};
use crate::types::text::{count, nodes};
use crate::types::{ConfigResource, MetadataIndex, TopicId};

/// The number of metadata records after which a page ends, so that a search does not hold its thread for long.
const RECORDS_MAX: usize = 20_000;
/// The most changes that one history entry lists. Further changes are only counted.
const CHANGES_MAX: usize = 20;

impl Service {
    /// Returns a page of the metadata history, newest first. Entries name every topic, config and user, so the caller
    /// needs Alter on the cluster, which can grant all other permissions.
    pub fn metadata_log(
        &self,
        context: &RequestContext,
        request: &MetadataLogRequest,
    ) -> Result<MetadataLogPage, Refusal> {
        self.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let quorum = self.policy.quorum.as_ref().ok_or_else(|| {
            Refusal::new(ErrorCode::UnsupportedVersion, "this node does not serve its metadata log")
        })?;
        let image = self.node.image();
        let limit = usize::try_from(request.limit.clamp(1, METADATA_LOG_LIMIT_MAX)).unwrap_or(1);
        // Later entries are not applied here, and may not be committed.
        let mut index = request.from.unwrap_or(image.batch_index).min(image.batch_index);
        let (mut entries, mut records) = (Vec::new(), 0);
        while entries.len() < limit && records < RECORDS_MAX {
            let batch = quorum.batch_at(index).map_err(|error| {
                Refusal::new(
                    ErrorCode::KafkaStorageError,
                    format!("cannot read entry {index}: {error}"),
                )
            })?;
            let Some(batch) = batch else { return Ok(MetadataLogPage { entries, next: None }) };
            entries.extend(entries_of(&image, index, &batch, &request.contains).into_iter().rev());
            records += batch.records.len();
            index = batch.basis;
        }
        Ok(MetadataLogPage { entries, next: Some(index) })
    }
}

/// Returns a history entry for each request in `batch` that changed something, and whose principal, description or
/// changes contain the text `wanted`.
fn entries_of(
    image: &MetadataImage,
    index: MetadataIndex,
    batch: &MetadataBatch,
    wanted: &str,
) -> Vec<MetadataLogEntry> {
    let mut records = batch.records.iter();
    let entries = batch.causes.iter().filter_map(|cause| {
        let is_match = cause.principal.contains(wanted) || cause.request.contains(wanted);
        let own = records.by_ref().take(usize::try_from(cause.record_count).unwrap_or(usize::MAX));
        let own = Vec::from_iter(own);
        let old = own.iter().rev().find_map(|it| it.written_row::<OldValues>()).unwrap_or_default();
        let described = own.iter().enumerate().filter_map(|(position, record)| {
            let change = describe(image, record)?;
            Some(match old.0.get(&position) {
                Some(OldValue::Config(Some(value))) => {
                    format!("{change} (was {})", shortened(value))
                }
                Some(OldValue::Config(None)) => format!("{change} (was not set)"),
                Some(OldValue::Quotas(values)) => format!("{change} (was {})", quotas(values)),
                None => change,
            })
        });
        let mut matching = described.filter(|change| is_match || change.contains(wanted));
        let changes: Vec<String> = matching.by_ref().take(CHANGES_MAX).collect();
        let more_changes = matching.count() as u64;
        // A refused request leaves only its stored answer.
        (!changes.is_empty()).then(|| MetadataLogEntry {
            index,
            time_ms: batch.time_ms,
            controller_epoch: batch.controller_epoch,
            principal: cause.principal.clone(),
            request: cause.request.clone(),
            changes,
            more_changes,
        })
    });
    entries.collect()
}

/// Describes a metadata record in one line. `None` for internal bookkeeping records.
fn describe(image: &MetadataImage, record: &MetadataRecord) -> Option<String> {
    let name = |id: &TopicId| match image.live_topic(*id) {
        Some(topic) => topic.name.to_string(),
        None => format!("(deleted topic {id})"),
    };
    Some(match record {
        MetadataRecord::RegisterBroker(it) => {
            format!("broker {} registered at {}", it.node_id, it.endpoints.client)
        }
        MetadataRecord::UnregisterBroker { node_id } => format!("broker {node_id} unregistered"),
        MetadataRecord::BrokerChange(it) => {
            let state = match (it.fenced, it.in_controlled_shutdown) {
                (Some(true), _) => "fenced",
                (Some(false), _) => "unfenced",
                (None, Some(true)) => "draining",
                (None, _) => "no longer draining",
            };
            format!("broker {} {state}", it.node_id)
        }
        MetadataRecord::Topic(it) => format!("topic {} created with id {}", it.name, it.topic_id),
        MetadataRecord::RemoveTopic { topic_id } => format!("topic with id {topic_id} deleted"),
        MetadataRecord::Partition(it) => {
            format!("{}-{}: created, {}", name(&it.topic_id), it.partition, state(&it.state))
        }
        MetadataRecord::PartitionChange(it) => {
            format!("{}-{}: {}", name(&it.topic_id), it.partition, state(&it.state))
        }
        MetadataRecord::Row(change) => change.describe(image)?,
        MetadataRecord::Config { resource, key, value } => config(resource, key, value.as_deref()),
        MetadataRecord::ProducerIds { next } => format!("producer ids below {next} allocated"),
        MetadataRecord::FeatureLevel { name, level } => format!("feature {name} at level {level}"),
        MetadataRecord::Offline { node_id, offline, .. } => {
            format!("broker {node_id} has {} offline replicas", offline.replicas.len())
        }
        MetadataRecord::Security(record) => security(record)?,
        MetadataRecord::Operation(record) => operation(record),
        MetadataRecord::BrokerSequence { .. }
        | MetadataRecord::Digest { .. }
        | MetadataRecord::Answer { .. } => return None,
    })
}

fn operation(record: &OperationRecord) -> String {
    match record {
        OperationRecord::State(it) => {
            let (state, done, total) = (state_name(&it.state), it.moves_done, it.moves_total);
            format!("operation {} {state}: {done} of {total} moves done", it.id)
        }
        OperationRecord::Plan(moves) => format!("{} planned", count(moves.len(), "move")),
        OperationRecord::Removed { node_id, .. } => format!("broker {node_id} decommissioned"),
        OperationRecord::Readmitted { node_id } => format!("broker id {node_id} is in use again"),
        OperationRecord::FactorChosen { topic_id } => {
            format!("the replication factor of topic {topic_id} is no longer raised automatically")
        }
        OperationRecord::Balancer(None) => "continuous balancing off".to_owned(),
        OperationRecord::Balancer(Some(it)) => {
            format!("continuous balancing every {} s", it.interval_seconds)
        }
    }
}

fn security(record: &SecurityRecord) -> Option<String> {
    Some(match record {
        SecurityRecord::Acl(acl) => format!("ACL added: {}", sentence(acl)),
        SecurityRecord::RemoveAcl(acl) => format!("ACL removed: {}", sentence(acl)),
        SecurityRecord::Scram { user, mechanism, credential } => {
            let change = if credential.is_some() { "set" } else { "deleted" };
            format!("user {user}: {} password {change}", mechanism.name())
        }
        SecurityRecord::Quota { entity, values } => {
            let parts = entity
                .parts()
                .map(|(kind, name)| format!("{kind} {}", name.unwrap_or("(default)")));
            format!("quotas of {}: {}", Vec::from_iter(parts).join(", "), quotas(values))
        }
        SecurityRecord::Token(_) => "delegation token created or renewed".to_owned(),
        SecurityRecord::RemoveToken { .. } => "delegation token removed".to_owned(),
        SecurityRecord::Seeded { .. } => return None,
    })
}

fn state(state: &PartitionImage) -> String {
    let leader = state.leader.known().map_or_else(|| "none".to_owned(), |id| id.to_string());
    let lists = [
        ("replicas", &state.replicas),
        ("isr", &state.isr),
        ("elr", &state.elr),
        ("adding", &state.adding),
        ("removing", &state.removing),
    ];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    let lists: Vec<_> = lists.map(|(name, list)| format!("{name} {}", nodes(list))).collect();
    format!("leader {leader} in epoch {}, {}", state.leader_epoch, lists.join(", "))
}

fn quotas(values: &QuotaValues) -> String {
    let pairs = values.iter().map(|(key, value)| format!("{}={}", key.name(), value.get()));
    if values.is_empty() { "none".to_owned() } else { Vec::from_iter(pairs).join(", ") }
}

fn config(resource: &ConfigResource, key: &str, value: Option<&str>) -> String {
    let owner = match resource {
        ConfigResource::ClientMetrics(name) => format!("client metrics subscription {name}"),
        ConfigResource::KeptThrottles => "topics that keep their throttles".to_owned(),
        ConfigResource::Topic(name) => format!("topic {name}"),
        ConfigResource::Group(name) => format!("group {name}"),
        ConfigResource::Broker(id) => format!("broker {id}"),
        ConfigResource::Cluster => "all brokers".to_owned(),
    };
    match value {
        None => format!("{owner}: {key} deleted"),
        Some(_) if is_secret(resource, key) => format!("{owner}: {key} set to a hidden value"),
        Some(value) => format!("{owner}: {key}={}", shortened(value)),
    }
}

fn shortened(value: &str) -> String {
    match value.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &value[..end]),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Cause;
    use crate::metadata::envelope::testing::Note;
    use crate::metadata::test_support::{batch, image_with_topic, led_by};

    #[test]
    fn a_row_is_described_by_its_table() {
        let image = MetadataImage::default();
        let put = MetadataRecord::put_row(&1, &Note::new("hello", None));
        assert_eq!(describe(&image, &put).unwrap(), "note 1: hello");
        let removal = MetadataRecord::remove_row::<Note>(&1);
        assert_eq!(describe(&image, &removal).unwrap(), "note 1: removed");
    }

    #[test]
    fn each_request_gets_its_own_records_and_passwords_are_hidden() {
        let image = image_with_topic("orders", 30);
        let topic = image.topic("orders").unwrap();
        let mut records: Vec<_> = (0..30).map(|partition| led_by(topic, partition, 2)).collect();
        records.push(MetadataRecord::Config {
            resource: ConfigResource::Cluster,
            key: "listener.name.a.ssl.keystore.password".to_owned(),
            value: Some("hunter2".to_owned()),
        });
        let cause = |principal: &str, record_count| Cause {
            principal: principal.to_owned(),
            request: "change".to_owned(),
            record_count,
        };
        let causes = vec![cause("controller", 30), cause("User:alice", 1)];
        let batch = MetadataBatch { causes, ..batch(&image, records) };
        let found = |wanted| {
            let entries = entries_of(&image, 9, &batch, wanted).into_iter();
            entries.map(|it| (it.changes.len(), it.more_changes)).collect::<Vec<_>>()
        };
        assert_eq!(found(""), [(20, 10), (1, 0)]);
        assert_eq!(found("orders-29:"), [(1, 0)]);
        assert_eq!(found("alice"), [(1, 0)]);
        assert!(found("hunter").is_empty());
    }
}
