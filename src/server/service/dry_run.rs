//! Dry runs of changes whose requests have no validate-only form: SCRAM users and produce.
//!
//! They are decided on this node's metadata, once an active controller has confirmed that it is current.

use std::time::Duration;

use super::AclOperation::{Alter, Write};
use super::user_edit::{UserEdit, UserView, already_exists, not_found, plan_change};
use super::{RequestContext, Resource, Service};
use crate::client::{Error, Record, partition_of_key};
use crate::controller::{ControllerRequest, Refusal, UserSeed};
use crate::metadata::config::schemas::{self, Validation};
use crate::metadata::security::ScramUser;
use crate::metadata::{InternalTopic, MetadataImage, PartitionImage};
use crate::protocol::ErrorCode;
use crate::record::schema_ids::SchemaIds;
use crate::record::{BatchBuilder, Compression};
use crate::storage::check_batch;
use crate::types::gather::Gather;
use crate::types::time;

/// How long a dry run waits for the active controller to confirm that the local metadata is current. A controller
/// answers within milliseconds, and an election takes less than this.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);

impl Service {
    /// The dry run of an edit to a SCRAM user. Returns the user as the edit would leave it.
    pub async fn check_user_edit(
        &self,
        context: &RequestContext,
        name: &str,
        edit: UserEdit<'_>,
    ) -> Result<UserView, Error> {
        self.authorize(context, Alter, Resource::Cluster)?;
        self.catch_up_with_controller(context).await?;
        let image = self.node.image();
        let stored = image.scram_users().get(&name.to_owned()).unwrap_or_default();
        let iterations = stored.into_iter().map(|(mechanism, it)| (mechanism, it.iterations));
        let user = ScramUser { name: name.to_owned(), iterations: iterations.gather() };
        match (edit, user.iterations.is_empty()) {
            (UserEdit::Create(_), false) => return Err(already_exists(name)),
            (UserEdit::SetPassword(_) | UserEdit::Delete(_), true) => return Err(not_found(name)),
            (UserEdit::Delete(Some(only)), _) if !user.iterations.contains_key(&only) => {
                let message = format!("the {only} credential of the user does not exist");
                return Err(Refusal::new(ErrorCode::ResourceNotFound, message).into());
            }
            _ => {}
        }
        let (change, after) = plan_change(user, edit);
        let credentials = change.credentials.into_iter().filter_map(|(key, it)| Some((key, it?)));
        // The controller holds a seed and a change to the same limits.
        UserSeed { name: change.name, credentials: credentials.collect(), generation: 0 }
            .check()?;
        Ok(UserView::from(after).reviewed(edit))
    }

    /// The dry run of a produce. Returns, for each record, its error or its partition; the partition is `None` if
    /// the producer is free to choose one.
    pub async fn check_produce(
        &self,
        context: &RequestContext,
        topic: &str,
        records: &[Record],
    ) -> Result<Vec<Result<Option<i32>, Error>>, Error> {
        self.authorize(context, Write, Resource::Topic(topic))?;
        self.catch_up_with_controller(context).await?;
        let found = self.find_topic(context, topic)?;
        let (image, count) = (self.node.image(), found.partitions.len());
        let mut results = Vec::with_capacity(records.len());
        for record in records {
            let by_key = || record.key.as_ref().map(|key| partition_of_key(key, count));
            let number = record.partition.or_else(by_key);
            let partition = match number {
                Some(number) => {
                    usize::try_from(number).ok().and_then(|it| found.partitions.get(it))
                }
                // Any partition with a leader may be chosen, so the weakest decides.
                None => found
                    .partitions
                    .iter()
                    .min_by_key(|it| (it.leader.known().is_none(), it.isr.len())),
            };
            let partition = partition.ok_or_else(|| Error::UnknownPartition {
                topic: topic.to_owned(),
                partition: number.unwrap_or(0),
                count,
            })?;
            let checked = match self.spare_schemas(topic, "produce to") {
                Ok(()) => check_record(&image, partition, record),
                Err(it) => Err(Refusal::new(ErrorCode::InvalidTopicException, it.message)),
            };
            let refusal = match checked {
                Ok(Some((rules, ids))) => self.check_schema_ids(topic, rules, ids).await?,
                checked => checked.err(),
            };
            results.push(refusal.map_or(Ok(number), |it| Err(it.into())));
        }
        Ok(results)
    }

    /// Validates a record's schema ids against the registry. Returns the reason why the record would be refused, if
    /// any, and fails if the check cannot be made.
    async fn check_schema_ids(
        &self,
        topic: &str,
        rules: [Validation; 2],
        ids: SchemaIds,
    ) -> Result<Option<Refusal>, Refusal> {
        let broker = self.policy.own_registry.broker().ok_or_else(|| {
            let message = "the topic validates schema ids, so send its dry run to a broker";
            Refusal::new(ErrorCode::InvalidRequest, message)
        })?;
        let reason = broker.check_schema_ids(topic, rules, ids).await;
        let reason =
            reason.map_err(|it| Refusal::new(ErrorCode::LeaderNotAvailable, it.message))?;
        Ok(reason.map(|it| Refusal::new(ErrorCode::InvalidRecord, it)))
    }

    async fn catch_up_with_controller(&self, context: &RequestContext) -> Result<(), Refusal> {
        match self.submit(context, ControllerRequest::read_barrier(), CONTROLLER_TIMEOUT).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Refusal::new(
                ErrorCode::NotController,
                "a dry run needs current metadata, and no controller has confirmed it",
            )),
        }
    }
}

/// Runs the checks that the leader makes on a write with `acks=all`, except those of its disk. Returns the schema
/// ids that remain to be validated.
fn check_record(
    image: &MetadataImage,
    partition: &PartitionImage,
    record: &Record,
) -> Result<Option<([Validation; 2], SchemaIds)>, Refusal> {
    if InternalTopic::of_name(&record.topic).is_some() {
        let message = "clients cannot produce to internal topics";
        return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
    }
    let Some(leader) = partition.leader.known() else {
        return Err(Refusal::new(ErrorCode::LeaderNotAvailable, "the partition has no leader"));
    };
    let config = image.topic_config(&record.topic, leader);
    let validates = config.validation.iter().any(|it| it.is_on);
    if validates && !schemas::is_on(image) {
        let message = "the topic validates schema ids, but the schema registry is off";
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    let in_sync = partition.isr.len();
    let needed = config.min_isr(partition.settled_count());
    if in_sync < needed {
        let message = format!("{in_sync} in-sync replicas, {needed} are needed");
        return Err(Refusal::new(ErrorCode::NotEnoughReplicas, message));
    }
    let now_ms = time::wall_ms();
    let headers = record.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref()));
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(
        record.timestamp_ms.unwrap_or(now_ms),
        record.key.as_deref(),
        record.value.as_deref(),
        &Vec::from_iter(headers),
    );
    let mut found = None;
    let mut note = |ids: &SchemaIds| {
        found = validates.then_some((config.validation, *ids));
        None
    };
    match check_batch(&config, &mut batch.build(), now_ms, false, Some(&mut note)) {
        Ok(_) => Ok(found),
        Err(error) => Err(Refusal::new(error.code(), error.to_string())),
    }
}
