//! Reads a topic as a member of a share group.
//!
//! A record that is acquired but not processed uses up one of its limited delivery attempts. The consumer therefore
//! fetches from one leader at a time, requests no more records than the caller wants, and fetches again only after
//! the previous records were acknowledged.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::{Acknowledgements, FetchLimits, Membership, ShareSession, acknowledged, succeeded};
use crate::client::exchange::{ANSWER_MAX, is_passing};
use crate::client::subscriber::{LEAVE_MAX, Polled, Subscriber, UPKEEP_INTERVAL};
use crate::client::{Client, Error, KafkaConnection, decode_records};
use crate::protocol::kafka::{
    ACKNOWLEDGE_ACCEPT, ACKNOWLEDGE_GAP, ACKNOWLEDGE_RENEW, Records, ShareFetchPartitionResponse,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::gather::Gather;
use crate::types::{HostPort, Offset, TopicId, TopicPartition};

const RECORDS_MAX: i32 = 500;
/// The maximum wait of a fetch request after a round (one fetch from each leader) that returned no records.
const IDLE_WAIT_MS: i32 = 100;
const RETRY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    topic: String,
    membership: Membership,
    ends: Option<BTreeMap<i32, Offset>>,
    is_at_end: bool,
    sessions: BTreeMap<HostPort, ShareSession>,
    round: Round,
    /// When fetches began to fail without a break: the end of the first failed round (one fetch from each leader).
    /// `None` if the last round had no error.
    failing_since: Option<Instant>,
    held: Option<Held>,
    upkeep_at: Instant,
    warnings: Vec<String>,
}

/// The state of one fetch round, in which each partition leader is fetched from once.
#[derive(Debug, Default)]
struct Round {
    unasked: BTreeMap<(HostPort, TopicId), BTreeSet<i32>>,
    wait_ms: i32,
    has_records: bool,
    error: Option<Error>,
}

/// The records acquired by one fetch, and the share session that must acknowledge them.
#[derive(Debug)]
struct Held {
    session: ShareSession,
    unpolled: VecDeque<Polled>,
    unprocessed: Acknowledgements,
    processed: Acknowledgements,
}

impl ShareConsumer {
    /// Creates the consumer. If `ends` is set, the consumer is finished once the group has completed all records
    /// before these offsets; until then it may also deliver later records.
    pub fn new(
        client: &Client,
        group: &str,
        topic: &str,
        ends: Option<BTreeMap<i32, Offset>>,
    ) -> Self {
        Self {
            client: client.clone(),
            topic: topic.to_owned(),
            membership: Membership::new(client, group, topic),
            ends,
            is_at_end: false,
            sessions: BTreeMap::new(),
            round: Round::default(),
            failing_since: None,
            held: None,
            upkeep_at: Instant::now(),
            warnings: Vec::new(),
        }
    }

    async fn start_round(&mut self) -> Result<(), Error> {
        let (last, cluster) = (std::mem::take(&mut self.round), &self.client.cluster);
        self.round.wait_ms = if last.has_records { 0 } else { IDLE_WAIT_MS };
        if last.error.is_some() || self.membership.partitions.is_empty() {
            sleep(RETRY).await;
            cluster.topic_now(&self.topic).await?;
        }
        let within = cluster.deadline;
        match last.error {
            None => self.failing_since = None,
            Some(_) if self.failing_since.get_or_insert_with(Instant::now).elapsed() <= within => {}
            Some(error) => {
                return Err(Error::Deadline {
                    what: "the fetch",
                    within,
                    cause: error.to_string(),
                });
            }
        }
        cluster.topic(&self.topic).await?;
        let view = cluster.view();
        for &partition in &self.membership.partitions {
            if let Some(leader) = view.leader(&self.topic, partition) {
                let key = (leader.address, leader.topic_id);
                self.round.unasked.entry(key).or_default().insert(partition);
            } else {
                let message = format!("partition {partition} has no leader");
                self.round.error =
                    Some(Refusal::new(ErrorCode::LeaderNotAvailable, message).into());
            }
        }
        self.sessions.retain(|address, _| self.round.unasked.keys().any(|it| it.0 == *address));
        Ok(())
    }

    /// Fetches from the next leader of the round. Records from successful partitions are kept even if the error of
    /// another partition is returned.
    async fn fetch(&mut self, wanted: u64) -> Result<(), Error> {
        let Some(((address, topic_id), partitions)) = self.round.unasked.pop_first() else {
            return Ok(());
        };
        let mut session = match self.sessions.remove(&address) {
            Some(it) if it.partitions == partitions && !it.connection.is_expiring() => it,
            _ => {
                let connector = &self.client.cluster.connector;
                let connection =
                    KafkaConnection::open_over(connector, &address, ANSWER_MAX).await?;
                ShareSession::new(
                    connection,
                    self.membership.identity.clone(),
                    topic_id,
                    partitions,
                )
            }
        };
        let records_max = i32::try_from(wanted).unwrap_or(i32::MAX).min(RECORDS_MAX);
        let limits = FetchLimits { wait_ms: self.round.wait_ms, records_max, is_strict: true };
        let response = session.fetch(&Acknowledgements::new(), limits, ANSWER_MAX).await?;
        let (unpolled, unprocessed, processed) = Default::default();
        let mut held = Held { session, unpolled, unprocessed, processed };
        let mut result = Ok(());
        for row in response.responses.iter().flat_map(|topic| &topic.partitions) {
            result = result.and(held.add(row));
        }
        if !held.unpolled.is_empty() {
            (self.held, self.round.has_records) = (Some(held), true);
        } else if result.is_ok() {
            self.sessions.insert(address, held.session);
        }
        result
    }

    /// Accepts the processed records and renews the acquisition locks of the rest. An error
    /// releases all held records.
    async fn acknowledge(&mut self) -> Result<(), Error> {
        let Some(mut held) = self.held.take() else { return Ok(()) };
        held.accept().await?;
        if held.unprocessed.is_empty() {
            self.sessions.insert(held.session.connection.address().clone(), held.session);
            return Ok(());
        }
        let mut renewals = held.unprocessed.clone();
        renewals.values_mut().flatten().for_each(|it| it.1 = ACKNOWLEDGE_RENEW);
        // A group may forbid renewals. A lock that has expired shows when its record is accepted.
        held.session.acknowledge(&renewals, ANSWER_MAX).await?;
        self.held = Some(held);
        Ok(())
    }

    async fn has_group_reached_ends(&self) -> Result<bool, Error> {
        let Some(ends) = &self.ends else { return Ok(false) };
        let progress = self.client.admin().share_progress(&self.membership.identity.group).await?;
        Ok(ends.iter().all(|(&partition, &end)| {
            let id = TopicPartition { topic: self.topic.as_str().into(), partition };
            progress.get(&id).is_some_and(|start| *start >= end)
        }))
    }
}

impl Subscriber for ShareConsumer {
    async fn poll(&mut self, wanted: u64) -> Result<Option<Polled>, Error> {
        if self.held.is_none() {
            if self.round.unasked.is_empty() {
                Box::pin(self.start_round()).await?;
            }
            match Box::pin(self.fetch(wanted)).await {
                Err(error) if is_transient(&error) => self.round.error = Some(error),
                result => result?,
            }
        }
        Ok(self.held.as_mut().and_then(|held| held.unpolled.pop_front()))
    }

    fn advance(&mut self, partition: i32, next_offset: Offset) -> bool {
        let Some(held) = &mut self.held else { return false };
        if let Some(offsets) = held.unprocessed.get_mut(&partition) {
            let count = offsets.partition_point(|it| it.0 < next_offset);
            held.processed.entry(partition).or_default().extend(offsets.drain(..count));
        }
        held.unprocessed.retain(|_, offsets| !offsets.is_empty());
        true
    }

    fn upkeep_at(&self) -> Instant {
        let is_processed = self.held.as_ref().is_some_and(|held| held.unprocessed.is_empty());
        if is_processed { Instant::now() } else { self.upkeep_at }
    }

    async fn upkeep(&mut self) -> Result<(), Error> {
        match Box::pin(self.acknowledge()).await {
            Err(error) if is_transient(&error) => {
                self.warnings.push(format!("some records may be delivered again: {error}"));
            }
            result => result?,
        }
        if self.upkeep_at <= Instant::now() {
            self.membership.heartbeat().await?;
            self.is_at_end = Box::pin(self.has_group_reached_ends()).await?;
            self.upkeep_at = Instant::now() + UPKEEP_INTERVAL;
        }
        Ok(())
    }

    fn is_at_end(&self) -> bool {
        self.is_at_end && self.held.is_none()
    }

    fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    async fn close(mut self) -> Result<(), Error> {
        let accepted = match self.held.take() {
            Some(mut held) => held.accept().await,
            None => Ok(()),
        };
        let _ = timeout(LEAVE_MAX, self.membership.leave()).await;
        accepted
    }
}

impl Held {
    /// Adds the acquired records of one partition. The response contains whole batches, so records outside the
    /// acquired offset ranges are dropped.
    fn add(&mut self, row: &ShareFetchPartitionResponse) -> Result<(), Error> {
        succeeded(row.error_code, row.error_message.as_ref())?;
        let ranges = row.acquired_records.iter().map(|it| it.first_offset..=it.last_offset);
        let mut kinds: BTreeMap<Offset, i8> =
            ranges.flatten().map(|offset| (offset, ACKNOWLEDGE_GAP)).gather();
        let Some(&last_offset) = kinds.keys().next_back() else { return Ok(()) };
        let mut records = match &row.records {
            Records::Bytes(bytes) => decode_records(bytes)?,
            Records::Null | Records::Gap(_) => Vec::new(),
        };
        records.retain(|record| kinds.contains_key(&record.offset));
        kinds.extend(records.iter().map(|record| (record.offset, ACKNOWLEDGE_ACCEPT)));
        let partition = row.partition_index;
        self.unprocessed.insert(partition, kinds.into_iter().collect());
        self.unpolled.push_back(Polled { partition, records, next_offset: last_offset + 1 });
        Ok(())
    }

    async fn accept(&mut self) -> Result<(), Error> {
        let sent = std::mem::take(&mut self.processed);
        if sent.is_empty() {
            return Ok(());
        }
        let response = self.session.acknowledge(&sent, ANSWER_MAX).await?;
        sent.keys().try_for_each(|&partition| acknowledged(&response, partition))
    }
}

/// Returns true if a retry with a new share session, possibly on another leader, may succeed.
fn is_transient(error: &Error) -> bool {
    is_passing(error)
        || matches!(
            error.code(),
            Some(
                ErrorCode::InvalidRecordState
                    | ErrorCode::InvalidShareSessionEpoch
                    | ErrorCode::ShareSessionNotFound
                    | ErrorCode::ShareSessionLimitReached
            )
        )
}
