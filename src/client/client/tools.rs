//! What the tools for operators need: importing batches with their offsets, and reading one replica.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};

use super::admin::{only, unexpected};
use super::error::{failed_at, retriable_cause};
use super::exchange::Exchange;
use super::groups::fetch_offsets;
use super::retry::{Retry, is_retriable};
use super::{Admin, Error};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::metadata::{Explanation, PartitionState};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{
    DescribeReplicaRequest, ExplainRequest, ImportReply, ImportRequest, Kind, PartitionError,
    Produced, ReadReplicaReply, ReadReplicaRequest, ReplicaRange, ReplicaState,
};
use crate::types::quota::weight;
use crate::types::{NodeId, Offset, TopicIdPartition, TopicPartition};

impl Admin {
    /// Appends batches that have their offsets already to a partition that ends at `expected_end`. Done when all in-sync
    /// replicas have them. The leader leaves out what it has, so trying again is safe.
    pub async fn import(
        &self,
        topic: &str,
        partition: i32,
        batches: Bytes,
        expected_end: Offset,
    ) -> Result<Produced, Error> {
        let topic_id = self.cluster.topic_with(topic, partition).await?.topic_id;
        let deadline = Instant::now() + self.cluster.deadline;
        let mut retry = Retry::until(deadline);
        loop {
            let view = self.cluster.view();
            let cause = match view.leader(topic, partition) {
                None => format!("partition {partition} has no leader"),
                Some(leader) => {
                    let within = deadline.saturating_duration_since(Instant::now());
                    let request = ImportRequest {
                        partition: TopicIdPartition { topic_id, partition },
                        expected_end,
                        timeout_ms: u32::try_from(within.as_millis()).unwrap_or(u32::MAX),
                    };
                    let asked = self.cluster.peers.call::<_, ImportReply>(
                        &leader.address,
                        Kind::ClientImport,
                        &request,
                        batches.clone(),
                        within,
                    );
                    match asked.await {
                        Ok((ImportReply { result: Ok(produced) }, _)) => return Ok(produced),
                        Ok((ImportReply { result: Err(error) }, _)) if is_retriable(error.code) => {
                            self.cluster.learn_leader(topic, partition, &error);
                            Error::from(error).to_string()
                        }
                        Ok((ImportReply { result: Err(error) }, _)) => return Err(error.into()),
                        Err(error) => retriable_cause(&error)?,
                    }
                }
            };
            if !retry.pause().await {
                let within = self.cluster.deadline;
                return Err(Error::Deadline { what: "importing", within, cause });
            }
            // If nobody can be asked, the pause has been all that could be done.
            let _ = timeout_at(deadline, self.cluster.refresh(&view)).await;
        }
    }

    /// How far the replica is that one broker has, leader or not.
    pub async fn replica_state(
        &self,
        node: NodeId,
        partition: TopicIdPartition,
    ) -> Result<ReplicaState, Error> {
        let view = self.cluster.view();
        let broker = view.brokers.get(&node);
        let broker =
            broker.ok_or_else(|| Error::Protocol(format!("no broker has the id {node}")))?;
        let question = DescribeReplicaRequest { partition };
        let address = &broker.endpoints.client;
        let answer: Result<ReplicaState, PartitionError> =
            self.ask_at(address, Kind::ClientDescribeReplica, &question).await?;
        Ok(answer?)
    }

    /// Makes `leader` lead a partition that nobody leads, although it may lack acknowledged records: they are lost.
    pub async fn elect_unclean(
        &self,
        partition: TopicIdPartition,
        leader: NodeId,
    ) -> Result<(), Error> {
        let partitions = Some(vec![partition]);
        let request = ControllerRequest::ElectUnclean { partitions, leader: Some(leader) };
        match self.submit(request).await?.reply {
            ControllerReply::ElectLeaders { results, .. } => Ok(only(results)?.1?),
            _ => Err(unexpected()),
        }
    }

    /// Reads the replica that one broker has, leader or not; the batches are there if they were asked for.
    pub async fn read_replica(
        &self,
        node: NodeId,
        request: ReadReplicaRequest,
    ) -> Result<(ReplicaRange, Bytes), Error> {
        let deadline = Instant::now() + self.cluster.deadline;
        let view = self.cluster.view();
        let broker = view.brokers.get(&node);
        let broker =
            broker.ok_or_else(|| Error::Protocol(format!("no broker has the id {node}")))?;
        let asked = self.cluster.peers.call::<_, ReadReplicaReply>(
            &broker.endpoints.client,
            Kind::ClientReadReplica,
            &request,
            Bytes::new(),
            deadline.saturating_duration_since(Instant::now()),
        );
        let (reply, bytes) =
            asked.await.map_err(|error| failed_at(&broker.endpoints.client, &error))?;
        Ok((reply.result?, bytes))
    }
}

#[doc(hidden)]
impl Admin {
    /// What each offset of a group counts towards `max.broker.group.offsets`.
    pub async fn offset_weights(
        &self,
        group: &str,
        is_share: bool,
    ) -> Result<BTreeMap<TopicPartition, u64>, Error> {
        if is_share {
            return Ok(self.share_progress(group).await?.into_keys().map(|id| (id, 1)).collect());
        }
        let fetched = fetch_offsets(&mut Exchange::new(self.cluster.clone()), group, false).await?;
        let mut weights = BTreeMap::new();
        for topic in fetched.groups.iter().flat_map(|group| &group.topics) {
            for row in &topic.partitions {
                let partition = row.partition_index;
                let id = TopicPartition { topic: topic.name.as_str().into(), partition };
                weights.insert(id, weight(row.metadata.as_deref().unwrap_or_default()));
            }
        }
        Ok(weights)
    }

    /// Unlike [`Admin::call_enveloped`], never asks two brokers at once, and a second only if the call `is_repeatable`.
    pub async fn call_one_broker<R: DeserializeOwned>(
        &self,
        call: &Sealed,
        within: Duration,
        is_repeatable: bool,
    ) -> Result<R, Error> {
        let within = within.min(self.cluster.deadline);
        let mut retry = Retry::until(Instant::now() + self.cluster.deadline);
        loop {
            let address = self.cluster.candidates().into_iter().next().ok_or(Error::NoAddress)?;
            match self.call_enveloped_within(&address, call, within).await {
                Err(error) if is_repeatable && error.is_unreachable() && retry.pause().await => {}
                answer => return Ok(answer??),
            }
            // The broker that answers becomes the first candidate.
            self.cluster.fetch(Some(Vec::new())).await?;
        }
    }

    /// Sends a call that can be repeated to the partition's leader. It waits for one for `patience`, or else until the
    /// client's deadline.
    pub async fn call_leader<R: DeserializeOwned>(
        &self,
        (topic, partition): (&str, i32),
        call: &Sealed,
        patience: Option<Duration>,
    ) -> Result<R, Error> {
        self.cluster.topic_with(topic, partition).await?;
        let deadline = Instant::now() + patience.unwrap_or(self.cluster.deadline);
        let mut retry = Retry::until(deadline);
        loop {
            let view = self.cluster.view();
            let answer = match view.leader(topic, partition) {
                Some(leader) => self.call_enveloped_at(&leader.address, call).await,
                None => Ok(Err(Refusal::new(ErrorCode::NotLeaderOrFollower, "it has no leader"))),
            };
            let error = match answer {
                Ok(Ok(reply)) => return Ok(reply),
                Ok(Err(refusal)) => refusal.into(),
                Err(error) => error,
            };
            let is_moving = matches!(error.code(), Some(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId));
            if !(is_moving || error.is_unreachable()) || !retry.pause().await {
                return Err(error);
            }
            let _ = timeout_at(deadline, self.cluster.refresh(&view)).await;
        }
    }

    /// Waits until `node`, which was elected, reports that the partition is available with its replica. At the deadline,
    /// returns the last reason.
    pub async fn wait_until_served(
        &self,
        node: NodeId,
        (topic, partition): (&str, i32),
    ) -> Result<(), String> {
        let deadline = Instant::now() + self.cluster.deadline;
        let view = self.cluster.view();
        let broker = view.brokers.get(&node).ok_or("its broker is not registered")?;
        let question = ExplainRequest { topic: topic.to_owned(), partition };
        let serves = |found: &Explanation| {
            found.state != PartitionState::Unavailable
                && found.replicas.iter().any(|it| it.node_id == node && it.may_lead)
        };
        let (mut retry, mut reason) = (Retry::until(deadline), "it does not answer".to_owned());
        loop {
            let address = &broker.endpoints.client;
            let asked =
                self.ask_at::<_, Option<Explanation>>(address, Kind::ClientExplain, &question);
            match timeout_at(deadline, asked).await {
                Ok(Ok(Some(found))) if serves(&found) => return Ok(()),
                Ok(Ok(Some(found))) => reason = found.summary,
                Ok(Ok(None)) => "it does not know the partition".clone_into(&mut reason),
                Ok(Err(error)) => reason = error.to_string(),
                Err(_) => {}
            }
            if !retry.pause().await {
                return Err(reason);
            }
        }
    }
}
