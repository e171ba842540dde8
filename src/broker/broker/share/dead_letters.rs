//! Writes rejected and exhausted records to the group's dead-letter topic (KIP-1191).
//!
//! A record is Archiving in the durable state before its dead letter is written, and Archived after, so a failover can
//! repeat a dead letter but not lose one. Writes are retried while the topic is unavailable. If the topic cannot take
//! dead letters at all, they are dropped with a warning, so that the group goes on.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::sleep;

use super::partition::SharePartition;
use super::persistence::BACKOFF;
use crate::broker::{Broker, ProduceQuery, cold_read};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, CreatableTopic};
use crate::coordinator::group::share::window::{DeadLetters, Failure};
use crate::metadata::config::{ACCEPTS_DEAD_LETTERS, DeadLetterValues};
use crate::protocol::ErrorCode;
use crate::protocol::native::{DeadLettersReply, DeadLettersRequest, Kind};
use crate::record::{self, BatchBuilder, Compression, DECOMPRESSED_SIZE_MAX};
use crate::types::log::warn;
use crate::types::metrics::shortened;
use crate::types::{Offset, TimestampMs, TopicIdPartition, random, time};

const TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes read from the source partition at a time, and the size at which a batch of dead letters is sent.
const BATCH_SIZE: usize = 256 << 10;
/// The most offset ranges of records awaiting a dead letter that are taken from the share-partition at a time.
const RUNS_MAX: usize = 256;
const WARNING_PAUSE_MS: TimestampMs = 30_000;

#[derive(Debug)]
enum Trouble {
    Retry(String),
    /// A failure that only an operator can fix. The records are archived without a dead letter.
    Drop(String),
}

/// A batch of records to be written to a share group's dead-letter topic.
struct Letters {
    batch: BatchBuilder,
    /// The offset in the share-partition up to which (exclusive) this batch covers the records that await a dead
    /// letter.
    end: Offset,
}

/// The contents of a dead-letter batch. If the topic refuses a batch as too large or invalid, the
/// next smaller form is tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Many,
    One,
    OneWithoutCopy,
}

/// Writes the dead letters of one share-partition, alongside its persistence task. Returns only when the
/// share-partition has ended.
pub(super) async fn keep(
    broker: &Weak<Broker>,
    shared: &Arc<SharePartition>,
) -> Result<(), ErrorCode> {
    let (mut stored, mut backoff, mut quiet_ms) = (shared.stored.subscribe(), BACKOFF, 0);
    loop {
        let seen = (*stored.borrow_and_update())?;
        let (due, version) = {
            let state = shared.state.lock();
            let due = state.window.iter().flat_map(|window| window.dead_letters());
            (Vec::from_iter(due.take(RUNS_MAX)), state.version)
        };
        let version = if due.is_empty() { seen + 1 } else { version };
        let reached = stored.wait_for(|stored| !stored.is_ok_and(|it| it < version)).await;
        reached.map_or(Err(ErrorCode::NotLeaderOrFollower), |stored| *stored)?;
        let (Some(first), Some(last)) = (due.first(), due.last()) else { continue };
        let broker = broker.upgrade().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let written = Box::pin(broker.write_dead_letters(shared, &due)).await;
        if let Err(trouble) = &written
            && time::steady_ms() >= quiet_ms
        {
            quiet_ms = time::steady_ms() + WARNING_PAUSE_MS;
            let (group, partition) = (shortened(&shared.group), shared.partition.name());
            let (reason, outcome) = match trouble {
                Trouble::Retry(reason) => (reason.as_str(), "retrying"),
                Trouble::Drop(reason) => {
                    (reason.as_str(), "archiving records without a dead letter")
                }
            };
            let offset = first.offsets.start;
            warn!(group, %partition, offset, reason, "cannot write to the dead-letter topic; {outcome}");
        }
        let metrics = &broker.metrics.workload.shares.metrics;
        let end = match written {
            Ok((end, count)) => {
                metrics.dead_letters_written.fetch_add(count, Ordering::Relaxed);
                end
            }
            Err(Trouble::Drop(_)) => {
                let count = due.iter().map(|it| it.offsets.end.abs_diff(it.offsets.start)).sum();
                metrics.dead_letters_dropped.fetch_add(count, Ordering::Relaxed);
                last.offsets.end
            }
            Err(Trouble::Retry(_)) => {
                sleep(backoff.next_pause()).await;
                continue;
            }
        };
        backoff.reset();
        shared.change(&broker.share_config(&shared.group).limits, |window| {
            due.iter().for_each(|it| window.archive(it.offsets.start..it.offsets.end.min(end)));
            (true, ())
        });
    }
}

impl Broker {
    /// Writes one batch of dead letters. Returns the offset up to which `due` has been handled, and the
    /// number of records written.
    async fn write_dead_letters(
        &self,
        shared: &SharePartition,
        due: &[DeadLetters],
    ) -> Result<(Offset, u64), Trouble> {
        let target = self.dead_letter_partition(shared).await?;
        let mut code = ErrorCode::None;
        for form in [Form::Many, Form::One, Form::OneWithoutCopy] {
            let Letters { batch, end } =
                cold_read::run(true, || self.letters(shared, due, form)).await?;
            let count = u64::from(batch.record_count().unsigned_abs());
            let sent = if count == 0 {
                Ok(())
            } else {
                self.send_dead_letters(target, batch.build().into()).await
            };
            code = match sent {
                Ok(()) => return Ok((end, count)),
                Err(code @ (ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)) => code,
                Err(
                    code @ (ErrorCode::InvalidRecord
                    | ErrorCode::InvalidTimestamp
                    | ErrorCode::CorruptMessage),
                ) => code,
                Err(code) => return Err(Trouble::Retry(code.name().to_owned())),
            };
        }
        Err(Trouble::Drop(format!("the topic refuses them with {}", code.name())))
    }

    /// Returns the partition of the dead-letter topic to write to. Creates the topic if it is missing and
    /// auto-creation is enabled.
    async fn dead_letter_partition(
        &self,
        shared: &SharePartition,
    ) -> Result<TopicIdPartition, Trouble> {
        let settings = &self.group_settings(&shared.group).dead_letters;
        let (name, prefix) = (settings.topic.as_str(), settings.prefix.as_str());
        if name.is_empty() || !name.starts_with(prefix) {
            let (name_key, prefix_key) = (DeadLetterValues::TOPIC, DeadLetterValues::PREFIX);
            return Err(Trouble::Drop(format!(
                "{name_key}={name} does not start with {prefix_key}={prefix}"
            )));
        }
        if self.is_registry_topic(name) {
            return Err(Trouble::Drop(format!("topic {name} belongs to the schema registry")));
        }
        if self.image().topic(name).is_none() {
            if !settings.creates_topic {
                let key = DeadLetterValues::CREATES_TOPIC;
                return Err(Trouble::Drop(format!("topic {name} does not exist, and {key}=false")));
            }
            self.create_dead_letter_topic(name).await?;
        }
        let image = self.image();
        let topic = image
            .topic(name)
            .ok_or_else(|| Trouble::Retry(format!("topic {name} is being created")))?;
        if !image.topic_config(name, self.node_id()).accepts_dead_letters {
            return Err(Trouble::Drop(format!("topic {name} needs {ACCEPTS_DEAD_LETTERS}=true")));
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Ok(TopicIdPartition {
            topic_id: topic.topic_id,
            partition: shared.partition.id().partition % count,
        })
    }

    async fn create_dead_letter_topic(&self, name: &str) -> Result<(), Trouble> {
        let topic = CreatableTopic {
            name: name.to_owned(),
            topic_id: random::uuid(),
            partition_count: -1,
            replication_factor: -1,
            assignments: BTreeMap::new(),
            configs: [(ACCEPTS_DEAD_LETTERS.to_owned(), Some("true".to_owned()))]
                .into_iter()
                .collect(),
        };
        let create = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        let refusal = match self.admin(ControllerCall::new("coordinator", create), TIMEOUT).await {
            Ok(ControllerReply::CreateTopics { results, .. }) => {
                results.into_iter().find_map(Result::err)
            }
            other => other.err(),
        };
        let Some(refusal) = refusal else { return Ok(()) };
        let reason = format!("cannot create topic {name}: {refusal}");
        match refusal.code {
            ErrorCode::TopicAlreadyExists => Ok(()),
            ErrorCode::InvalidTopicException | ErrorCode::PolicyViolation => {
                Err(Trouble::Drop(reason))
            }
            _ => Err(Trouble::Retry(reason)),
        }
    }

    /// Builds the next batch of dead letters. Reads the source partition, so that an offset without a record gets
    /// no dead letter. May block.
    fn letters(
        &self,
        shared: &SharePartition,
        due: &[DeadLetters],
        form: Form,
    ) -> Result<Letters, Trouble> {
        let unreadable = |error: &dyn std::fmt::Display| {
            Trouble::Retry(format!("cannot read the source: {error}"))
        };
        let (from, end) = (due[0].offsets.start, due[due.len() - 1].offsets.end);
        let read = self.read_records(shared.partition.id(), from, BATCH_SIZE);
        let read = read.map_err(|error| unreadable(&error.message))?;
        if from < read.log_start_offset {
            // The record is gone, but the headers can still name it.
            let mut letters = Letters { batch: BatchBuilder::new(Compression::None), end: from };
            let last = due[0].offsets.end.min(read.log_start_offset);
            while letters.end < last && letters.has_room(form) {
                letters.push(shared, &due[0], letters.end, (None, None));
                letters.end += 1;
            }
            return Ok(letters);
        }
        if read.slice.is_empty() && read.high_watermark < end {
            return Err(unreadable(&"the high watermark has not caught up"));
        }
        let mut bytes = Vec::new();
        read.slice.read_into(&mut bytes).map_err(|error| unreadable(&error))?;
        let copies = form != Form::OneWithoutCopy
            && self.group_settings(&shared.group).dead_letters.copies_records;
        let end = if bytes.is_empty() { end } else { end.min(read.slice.next_offset) };
        let mut letters = Letters { batch: BatchBuilder::new(Compression::None), end };
        for batch in record::batches(&bytes) {
            let batch = batch.map_err(|error| unreadable(&error))?;
            if batch.header.base_offset >= end {
                break;
            }
            let records = record::records(&batch, DECOMPRESSED_SIZE_MAX)
                .map_err(|it| Trouble::Drop(format!("cannot read the source: {it}")))?;
            for record in records.iter().map_while(Result::ok) {
                let Some(run) = due.iter().find(|it| it.offsets.contains(&record.offset)) else {
                    continue;
                };
                if !letters.has_room(form) {
                    return Ok(Letters { end: record.offset, ..letters });
                }
                let copy = if copies { (record.key, record.value) } else { (None, None) };
                letters.push(shared, run, record.offset, copy);
            }
        }
        Ok(letters)
    }

    async fn send_dead_letters(
        &self,
        partition: TopicIdPartition,
        batch: Bytes,
    ) -> Result<(), ErrorCode> {
        let image = self.image();
        let leader = image.partition(partition).and_then(|it| image.broker(it.leader.known()?));
        let leader = &leader.ok_or(ErrorCode::LeaderNotAvailable)?.registration;
        if leader.node_id == self.node_id() {
            return self.append_dead_letters(partition, &batch).await;
        }
        let request = DeadLettersRequest { partition };
        let call = self.data_peers.call(
            &leader.endpoints.peer,
            Kind::DeadLetters,
            &request,
            batch,
            TIMEOUT,
        );
        match self.while_led(leader.node_id, &[partition], call).await {
            Some(Ok((DeadLettersReply { appended }, _))) => appended,
            _ => Err(ErrorCode::NetworkException),
        }
    }

    /// Appends a batch of dead letters with `acks=all`. Runs on the leader of the dead-letter partition.
    pub(super) async fn append_dead_letters(
        &self,
        partition: TopicIdPartition,
        batch: &[u8],
    ) -> Result<(), ErrorCode> {
        let results = self
            .produce(ProduceQuery::new(vec![(partition, BytesMut::from(batch))], -1, TIMEOUT))
            .await;
        results.into_iter().try_for_each(|result| result.map(drop).map_err(|error| error.code))
    }
}

impl Letters {
    fn has_room(&self, form: Form) -> bool {
        self.batch.is_empty() || (form == Form::Many && self.batch.size() < BATCH_SIZE)
    }

    fn push(
        &mut self,
        shared: &SharePartition,
        run: &DeadLetters,
        offset: Offset,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
    ) {
        let source = shared.partition.name();
        let [partition, offset, deliveries] =
            [source.partition.into(), offset, run.deliveries.into()].map(|it: i64| it.to_string());
        let message = match run.failure {
            Failure::Rejected => "Offset rejected by client.",
            Failure::Exhausted => "Offset delivery count exceeded the threshold.",
        };
        let headers = [
            ("__dlq.errors.topic", &*source.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &shared.group),
            ("__dlq.errors.delivery.count", &deliveries),
            ("__dlq.errors.message", message),
        ];
        self.batch.push(
            time::wall_ms(),
            key,
            value,
            &headers.map(|(name, text)| (name, Some(text.as_bytes()))),
        );
    }
}
