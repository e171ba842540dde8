//! Reads a topic as a member of a consumer group: a [`Member`] for the assignment and a [`Consumer`] for the records.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::member::is_outdated;
use super::subscriber::{LEAVE_MAX, Polled, Subscriber, UPKEEP_INTERVAL};
use super::{Admin, Client, Consumer, ConsumerConfig, Error, FetchedChunk, Member, StartAt};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::{Offset, TopicId};

/// The group session timeout, which is also how long a rebalance waits for this member.
const SESSION: Duration = Duration::from_secs(20);

/// The start offsets and optional end offsets of a read, by partition.
#[derive(Debug)]
pub struct Bounds {
    /// The start offset of each partition, used if the group has no committed offset. A partition with neither is read
    /// from its first record.
    pub starts: BTreeMap<i32, Offset>,
    pub ends: Option<BTreeMap<i32, Offset>>,
}

impl Bounds {
    /// Returns the exclusive end offset of `partition`: `Offset::MAX` if the read is unbounded, and 0 if the partition
    /// was created after the end offsets were taken.
    pub fn end(&self, partition: i32) -> Offset {
        self.ends.as_ref().map_or(Offset::MAX, |ends| ends.get(&partition).copied().unwrap_or(0))
    }
}

#[derive(Debug)]
pub struct GroupConsumer {
    admin: Admin,
    member: Member,
    consumer: Consumer,
    bounds: Bounds,
    /// The topic's id at the first join, used to detect that the topic was deleted and created again.
    topic_id: Option<TopicId>,
    must_join: bool,
    /// The first unprocessed offset of each assigned partition.
    positions: BTreeMap<i32, Offset>,
    committed: BTreeMap<i32, Offset>,
    upkeep_at: Instant,
    warnings: Vec<String>,
}

impl GroupConsumer {
    /// Creates the consumer without joining the group; the first poll joins it.
    pub fn new(
        client: &Client,
        group: &str,
        topic: &str,
        config: ConsumerConfig,
        bounds: Bounds,
    ) -> Self {
        Self {
            admin: client.admin(),
            member: Member::new(client, group, topic, SESSION),
            consumer: client.consumer(config),
            bounds,
            topic_id: None,
            must_join: true,
            positions: BTreeMap::new(),
            committed: BTreeMap::new(),
            upkeep_at: Instant::now(),
            warnings: Vec::new(),
        }
    }

    /// Commits and releases all partitions, rejoins the group, and resumes the newly assigned
    /// partitions at their committed offsets.
    async fn rebalance(&mut self) -> Result<(), Error> {
        match self.commit().await {
            Err(error) if is_outdated(&error) => self.warnings.push(
                "the group rebalanced without this member; some records will be delivered again"
                    .to_owned(),
            ),
            result => result?,
        }
        for partition in std::mem::take(&mut self.positions).into_keys() {
            self.consumer.unassign(self.member.topic(), partition);
        }
        if self.topic_id.is_none() {
            let topic = Box::pin(self.admin.describe_topic(self.member.topic())).await?;
            self.topic_id = Some(topic.topic_id);
        }
        Box::pin(self.join()).await?;
        self.committed = self.member.committed().await?;
        let partitions = self.member.partitions().to_vec();
        for partition in partitions {
            let committed = self.committed.get(&partition).filter(|offset| **offset >= 0);
            let start = committed.or(self.bounds.starts.get(&partition)).copied();
            self.seek(partition, start.map_or(StartAt::Earliest, StartAt::Offset)).await?;
        }
        self.must_join = false;
        Ok(())
    }

    async fn join(&mut self) -> Result<(), Error> {
        while let Err(error) = self.member.join().await {
            let (name, code) = (self.member.group(), ErrorCode::InconsistentGroupProtocol);
            if error.code() == Some(code) {
                let message = format!(
                    "cannot join group {name:?}: it is not a consumer group, or its members do not offer the range assignor"
                );
                return Err(Refusal::new(code, message).into());
            }
            // The coordinator answers when all members have joined, which may be after the client's deadline.
            if !error.is_unreachable() || self.admin.describe_group(name).await.is_err() {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn seek(&mut self, partition: i32, start: StartAt) -> Result<Offset, Error> {
        let offset = Box::pin(self.consumer.assign(self.member.topic(), partition, start)).await?;
        self.advance(partition, offset);
        Ok(offset)
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let mut moved = self.positions.clone();
        moved.retain(|partition, offset| self.committed.get(partition) != Some(&*offset));
        if !moved.is_empty() {
            // Offsets are committed by topic name, so those of a deleted topic would skip records of its successor.
            let name = self.member.topic();
            let topic = timeout(UPKEEP_INTERVAL, Box::pin(self.admin.describe_topic(name))).await;
            if matches!(topic, Ok(Ok(topic)) if Some(topic.topic_id) != self.topic_id) {
                let message = format!(
                    "topic {name:?} was deleted and created again; restart to read the new one"
                );
                return Err(Refusal::new(ErrorCode::UnknownTopicId, message).into());
            }
            Box::pin(self.member.commit(&moved)).await?;
            self.committed.append(&mut moved);
        }
        Ok(())
    }
}

impl Subscriber for GroupConsumer {
    async fn poll(&mut self, _: u64) -> Result<Option<Polled>, Error> {
        if self.must_join {
            return Box::pin(self.rebalance()).await.map(|()| None);
        }
        let Ok(fetched) = timeout_at(self.upkeep_at, self.consumer.next()).await else {
            return Ok(None);
        };
        match fetched {
            Ok(FetchedChunk { partition, mut records, next_offset, .. }) => {
                let end = self.bounds.end(partition);
                records.retain(|record| record.offset < end);
                Ok(Some(Polled { partition, records, next_offset: next_offset.min(end) }))
            }
            Err(Error::Partition { topic, partition, error })
                if error.code() == Some(ErrorCode::OffsetOutOfRange) =>
            {
                let start = self.seek(partition, StartAt::Earliest).await?;
                self.warnings.push(format!(
                    "{topic}-{partition}: {error}; reading from the start offset, {start}"
                ));
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn advance(&mut self, partition: i32, next_offset: Offset) -> bool {
        self.positions.insert(partition, next_offset);
        if next_offset >= self.bounds.end(partition) {
            self.consumer.unassign(self.member.topic(), partition);
        }
        !self.must_join
    }

    fn upkeep_at(&self) -> Instant {
        self.upkeep_at
    }

    async fn upkeep(&mut self) -> Result<(), Error> {
        if !self.must_join {
            self.must_join = match self.commit().await {
                Ok(()) => !Box::pin(self.member.heartbeat()).await?,
                Err(error) if is_outdated(&error) => true,
                Err(error) => return Err(error),
            };
        }
        self.upkeep_at = Instant::now() + UPKEEP_INTERVAL;
        Ok(())
    }

    fn is_at_end(&self) -> bool {
        self.bounds.ends.is_some()
            && !self.must_join
            && self.positions.iter().all(|(&partition, &at)| at >= self.bounds.end(partition))
    }

    fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    async fn close(mut self) -> Result<(), Error> {
        let committed = self.commit().await;
        if !self.member.id().is_empty() {
            let _ = timeout(LEAVE_MAX, Box::pin(self.member.leave())).await;
        }
        committed
    }
}
