//! Validation of schema ids on produce.
//!
//! A batch is checked against this broker's copy of `_schemas` while it is parsed, so appends keep their order. The
//! copy may be behind, so a refusal becomes final only after a check against an up-to-date copy; otherwise the
//! producer is told to retry.

mod dry_run;
pub(super) mod retries;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use kontiki_schemas::registry::{State, Version};

use self::retries::Sequence;
use super::{RESTORING, SHORT_PATIENCE, Snapshot};
use crate::broker::{Broker, Partition, disk_watch};
use crate::metadata::config::schemas::{self, SubjectStrategy, Validation};
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::record::schema_ids::{SchemaId, SchemaIds};
use crate::types::tasks::timeout_at;
use crate::types::time;

const PARTS: [&str; 2] = ["key", "value"];

/// Validates the schema ids of one produced batch.
pub(in crate::broker) struct Validator {
    broker: Arc<Broker>,
    snapshot: Arc<Snapshot>,
    topic: Arc<str>,
    rules: [Validation; 2],
    sequence: Option<Sequence>,
    /// The deadline for rechecking refused schema ids against the up-to-date registry. It counts from the append, so
    /// that the batches of a request share the wait.
    deadline: Instant,
    /// The last accepted key and value schema ids, cached because most records repeat them.
    accepted: SchemaIds,
    /// The refused schema ids, each with the part of the record (0 for the key, 1 for the value).
    refused: BTreeSet<(usize, SchemaId)>,
}

impl Validator {
    /// Creates the validator for `batch`. `None` if the topic does not validate schema ids.
    pub(in crate::broker) fn of(
        broker: &Broker,
        partition: &Partition,
        batch: &[u8],
    ) -> Result<Option<Box<Self>>, PartitionError> {
        let rules = partition.log().validation();
        if !rules.iter().any(|it| it.is_on) {
            return Ok(None);
        }
        let Some(broker) =
            broker.this.upgrade().filter(|it| it.publication.with_image(schemas::is_on))
        else {
            let message = "the topic validates schema ids, but the schema registry is off";
            return Err(PartitionError::new(ErrorCode::PolicyViolation, message));
        };
        let sequence = Sequence::of(partition.id(), batch);
        // The log orders the producers that it knows. It may also have the expected batch, from another attempt.
        let log = partition.log();
        let is_new = |id| !disk_watch::on_log(log, || log.knows_producer(id));
        if sequence
            .is_some_and(|it| broker.schemas.retries.holds_back(it) && is_new(it.producer_id()))
        {
            return Err(retry("an earlier batch has to be sent again"));
        }
        let (snapshot, topic) = (broker.schemas.snapshot(), partition.name().topic.clone());
        Ok(Some(Box::new(Self {
            broker,
            snapshot,
            topic,
            rules,
            sequence,
            deadline: time::now() + 2 * SHORT_PATIENCE,
            accepted: [SchemaId::Null; 2],
            refused: BTreeSet::new(),
        })))
    }

    /// Checks the key and value schema ids of one record. Returns the reason if the record is refused.
    pub(in crate::broker) fn check(&mut self, ids: &SchemaIds) -> Option<String> {
        for (part, id) in ids.iter().enumerate() {
            if !self.rules[part].is_on || *id == self.accepted[part] || *id == SchemaId::Null {
                continue;
            }
            if !self.accepts(part, *id) {
                self.refused.insert((part, *id));
                return Some(self.reason(part, *id));
            }
            self.accepted[part] = *id;
        }
        None
    }

    /// Ends the check of the batch. Returns the validator if a record was refused, so that the
    /// caller can confirm the refusal.
    pub(in crate::broker) fn finish(self: Box<Self>) -> Option<Box<Self>> {
        self.refused.first()?;
        self.sequence.inspect(|it| self.broker.schemas.retries.expect(*it));
        Some(self)
    }

    fn accepts(&self, part: usize, id: SchemaId) -> bool {
        let (state, strategy) = (&self.snapshot.state, self.rules[part].strategy);
        let prefix = match strategy {
            SubjectStrategy::Record => ["", ""],
            SubjectStrategy::Topic | SubjectStrategy::TopicAndRecord => [&self.topic, "-"],
        };
        let is_registered = |is_named: &dyn Fn(&str, &str) -> bool| {
            versions(state, id).any(|it| match strategy {
                SubjectStrategy::Topic => is_named(&it.subject, PARTS[part]),
                _ => {
                    it.record_names().into_iter().flatten().any(|name| is_named(&it.subject, name))
                }
            })
        };
        // Every batch is checked, so the usual case allocates nothing.
        is_registered(&|subject, name| {
            prefix.iter().try_fold(subject, |rest, it| rest.strip_prefix(it)) == Some(name)
        }) || is_registered(&|subject, name| {
            state.alias(&[prefix[0], prefix[1], name].concat()) == Some(subject)
        })
    }

    fn reason(&self, part: usize, id: SchemaId) -> String {
        let (topic, name) = (&self.topic, PARTS[part]);
        let schema = match id {
            SchemaId::Number(number) => format!("schema id {number}"),
            SchemaId::Guid(guid) => format!("schema GUID {:032x}", u128::from_be_bytes(guid)),
            SchemaId::Null | SchemaId::Missing => return format!("the {name} has no schema id"),
        };
        let subject = match self.rules[part].strategy {
            SubjectStrategy::Topic => format!("the subject {topic}-{name}"),
            SubjectStrategy::Record => "its record name".to_owned(),
            SubjectStrategy::TopicAndRecord => format!("{topic}- and its record name"),
        };
        format!("the {name}'s {schema} is not registered under {subject}")
    }

    /// Rechecks the batch's refused schema ids against the up-to-date registry, because the local copy may lag. Returns
    /// `error` if the refusal stands, and a retriable error otherwise.
    pub(in crate::broker) async fn confirm(
        mut self: Box<Self>,
        error: PartitionError,
    ) -> PartitionError {
        if self.refused.iter().any(|(_, id)| *id != SchemaId::Missing) {
            let refreshed = timeout_at(self.deadline, self.refresh()).await;
            let doubt = match refreshed {
                Err(_) => Some("the schema registry is too slow".to_owned()),
                Ok(Err(cause)) => Some(cause),
                Ok(Ok(())) => self
                    .refused
                    .iter()
                    .any(|(part, id)| self.accepts(*part, *id))
                    .then(|| "the schema has just been loaded".to_owned()),
            };
            if let Some(doubt) = doubt {
                return retry(&doubt);
            }
        }
        self.sequence.inspect(|it| self.broker.schemas.retries.forget(*it));
        self.broker.metrics.schemas.invalid_batches.inc();
        error
    }

    async fn refresh(&mut self) -> Result<(), String> {
        self.snapshot =
            self.broker.current_snapshot(SHORT_PATIENCE).await.map_err(|it| it.message)?;
        for (part, id) in self.refused.clone() {
            let snapshot = self.snapshot.clone();
            if self.rules[part].strategy != SubjectStrategy::Topic
                && versions(&snapshot.state, id).any(|it| it.record_names().is_none())
            {
                let parse = move || {
                    versions(&snapshot.state, id)
                        .for_each(|it| snapshot.state.find_record_names(it))
                };
                self.broker.schemas.work(parse).await.map_err(|it| it.message)?;
            }
        }
        if self.broker.publication.with_image(schemas::is_being_restored) {
            return Err(RESTORING.to_owned());
        }
        Ok(())
    }
}

/// Builds the error for a batch that cannot be validated yet. Producers retry this error, and know
/// that nothing was written.
fn retry(cause: &str) -> PartitionError {
    PartitionError::new(
        ErrorCode::NotEnoughReplicas,
        format!("cannot validate a schema id yet: {cause}"),
    )
}

/// Returns the schema versions that have `id` and are not deleted.
fn versions(state: &State, id: SchemaId) -> impl Iterator<Item = &Version> {
    let (by_number, by_guid) = match id {
        SchemaId::Number(number) => (Some(state.with_id(number)), None),
        SchemaId::Guid(guid) => (None, Some(state.with_guid(u128::from_be_bytes(guid)))),
        SchemaId::Null | SchemaId::Missing => (None, None),
    };
    by_number.into_iter().flatten().chain(by_guid.into_iter().flatten()).filter(|it| !it.deleted)
}
