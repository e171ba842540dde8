//! Makes a previously damaged node the leader and reads its logs from the start, because the workload's consumers read
//! only the tail.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use crate::client::{Client, ConsumerConfig, Error, OffsetQuery, StartAt};
use crate::protocol::native::{PartitionView, TopicView};
use crate::types::NodeId;

const RETRY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Audit<'a> {
    pub(super) client: &'a Client,
    /// The time limit for each step of checking a previously damaged node's logs.
    pub(super) within: Duration,
}

impl Audit<'_> {
    /// Makes `node` lead each topic in turn. Checks for missing offsets in the topics of the queue, register and share
    /// workloads, whose entries in `topics` have `Some`. `Err` describes a violation.
    pub(super) async fn run(
        &self,
        node: NodeId,
        topics: &[(String, Option<u32>)],
    ) -> Result<(), String> {
        let admin = self.client.admin();
        for (name, key) in topics {
            let describe = async || admin.describe_topic(name).await.map(Some);
            let topic = self.retry(&format!("cannot describe {name}"), describe).await?;
            let lead = async || self.lead(&topic, Some(node)).await;
            self.retry(&format!("node {node} does not lead {name}"), lead).await?;
            if key.is_some() {
                let read = async || self.find_hole(name).await.map(Some);
                if let Some(hole) = self.retry(&format!("cannot read {name}"), read).await? {
                    return Err(hole);
                }
            }
            let restore = async || self.lead(&topic, None).await;
            self.retry(&format!("leadership of {name} did not move back"), restore).await?;
        }
        Ok(())
    }

    async fn retry<T>(
        &self,
        problem: &str,
        step: impl AsyncFn() -> Result<Option<T>, Error>,
    ) -> Result<T, String> {
        let deadline = Instant::now() + self.within;
        let mut cause = String::new();
        while Instant::now() < deadline {
            match timeout_at(deadline, step()).await {
                Ok(Ok(Some(done))) => return Ok(done),
                Ok(Err(error)) => cause = format!(": {error}"),
                Ok(Ok(None)) | Err(_) => {}
            }
            sleep(RETRY).await;
        }
        Err(format!("{problem} within {:?}{cause}", self.within))
    }

    /// Moves `first` to the front of each replica list that contains it and elects the preferred leaders. Returns
    /// `None` if an election was refused.
    async fn lead(&self, topic: &TopicView, first: Option<NodeId>) -> Result<Option<()>, Error> {
        let admin = self.client.admin();
        let reorder = |view: &PartitionView| {
            let mut replicas = view.replicas.clone();
            replicas.sort_by_key(|replica| Some(*replica) != first);
            (view.partition, Some(replicas))
        };
        admin.reassign(&topic.name, topic.partitions.iter().map(reorder).collect()).await?;
        let (_, refusals) = admin.elect_preferred(Some(&topic.name)).await?;
        Ok(refusals.is_empty().then_some(()))
    }

    async fn find_hole(&self, topic: &str) -> Result<Option<String>, Error> {
        for (partition, end) in self.client.offsets(topic, OffsetQuery::Latest).await? {
            let hole = |from: i64, to: i64| {
                Some(format!("a consumer of {topic}-{partition} skipped offsets {from}..{to}"))
            };
            let mut consumer = self
                .client
                .consumer(ConsumerConfig { committed_only: false, ..ConsumerConfig::default() });
            let start = consumer.assign(topic, partition, StartAt::Earliest).await?;
            if start != 0 {
                return Ok(hole(0, start));
            }
            let mut next = 0;
            while next < end.offset {
                let chunk = consumer.next().await?;
                for record in &chunk.records {
                    if record.offset != next {
                        return Ok(hole(next, record.offset));
                    }
                    next += 1;
                }
                if chunk.next_offset != next {
                    return Ok(hole(next, chunk.next_offset));
                }
            }
        }
        Ok(None)
    }
}
