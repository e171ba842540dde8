//! Offset commits, plain and transactional, and members of a consumer group.

use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_control::coordinator::Producer;
use kontiki_control::coordinator::group::Caller;
use kontiki_control::coordinator::group::consumer::RegexScope;
use kontiki_control::metadata::{InternalTopic, partition_of};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, LEAVE_EPOCH,
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup,
    OffsetFetchTopics, Text,
};
use kontiki_protocol::types::{Offset, TopicIdPartition, TopicPartition, random};
use kontiki_verify::model::{Outcome, Partition, Transaction};

use super::driver::Driver;
use super::producers::Within;
use super::reads::read;
use super::requests::{Failed, retry};
use crate::world::Cluster;

const OFFSETS: InternalTopic = InternalTopic::ConsumerOffsets;

fn check(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code)) }
}

/// Builds an OffsetCommit request. It uses the topic id, so that a late request spares the next topic of the same name.
pub(super) fn commit_request(
    group: &str,
    id: TopicIdPartition,
    offset: Offset,
) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitPartition {
        partition_index: id.partition,
        committed_offset: offset,
        ..Default::default()
    }];
    let topic = OffsetCommitTopic { topic_id: id.topic_id, partitions, ..Default::default() };
    OffsetCommitRequest {
        group_id: group.to_owned().into(),
        topics: vec![topic],
        ..Default::default()
    }
}

async fn store(
    broker: Arc<Broker>,
    request: OffsetCommitRequest,
    transaction: Option<(Within, Producer)>,
) -> Result<(), ErrorCode> {
    let (shards, group) = (&broker.coordinators().groups, request.group_id.clone());
    let (mut producer, mut guard) = (None, None);
    if let Some(((id, protocol), of)) = transaction {
        let partition = shards.partition_of(&group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        guard = broker.enlist_offsets(id, of, partition, protocol).await?;
        producer = Some(of);
    }
    let stored = shards.run_in_transaction(&group, guard, move |shard, turn| {
        shard.commit_offsets(&request, producer, None, turn)
    });
    check(stored.await?.topics[0].partitions[0].error_code)
}

impl Cluster {
    pub(super) async fn commit(
        &self,
        request: &OffsetCommitRequest,
        transaction: Option<(Within, Producer)>,
    ) -> Result<(), Failed> {
        retry(async || {
            let (sent, transaction) = (request.clone(), transaction.clone());
            let work = move |broker| store(broker, sent, transaction);
            self.at_coordinator(OFFSETS, &request.group_id, work).await
        })
        .await
    }

    /// Fetches a group's stable committed offset in a partition.
    pub(super) async fn fetch_offset(
        &self,
        group: &str,
        partition: &Partition,
    ) -> Result<Option<Offset>, Failed> {
        let topic = OffsetFetchTopics {
            name: partition.topic.clone().into(),
            partition_indexes: vec![partition.index],
            ..Default::default()
        };
        let group_id = group.to_owned().into();
        let request =
            OffsetFetchGroup { group_id, topics: Some(vec![topic]), ..Default::default() };
        let fetch = move |broker: Arc<Broker>| async move {
            let (shards, group) = (&broker.coordinators().groups, request.group_id.clone());
            let asked =
                shards.read(&group, move |shard, turn| shard.fetch_offsets(&request, true, turn));
            let answer = asked.await?;
            check(answer.error_code)?;
            let found = &answer.topics[0].partitions[0];
            check(found.error_code)?;
            Ok::<_, ErrorCode>(Some(found.committed_offset).filter(|offset| *offset >= 0))
        };
        retry(async || self.at_coordinator(OFFSETS, group, fetch.clone()).await).await
    }

    async fn heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Failed> {
        let sent = request.clone();
        let beat = move |broker: Arc<Broker>| async move {
            let caller = Caller { version: 1, client_id: "sim".into(), client_host: "/sim".into() };
            let (shards, group) = (&broker.coordinators().groups, sent.group_id.clone());
            let answer = shards.run(&group, move |shard, turn| {
                shard.consumer_heartbeat(&sent, &caller, RegexScope::default(), turn)
            });
            answer.await?.map_err(|refusal| refusal.code)
        };
        retry(async || self.at_coordinator(OFFSETS, &request.group_id, beat.clone()).await).await
    }
}

impl Driver<'_> {
    pub(super) async fn commit_offset(
        &mut self,
        group: &str,
        partition: &Partition,
        offset: Offset,
        within: Option<Transaction>,
    ) -> Result<(), Failed> {
        let (cluster, request) = (self.cluster, commit_request(group, self.id(partition)?, offset));
        let Some(transaction) = within else { return cluster.commit(&request, None).await };
        let count = |broker: Arc<Broker>| async move {
            let found = OFFSETS.find(&broker.image());
            found.map(|(_, count)| count).ok_or(ErrorCode::CoordinatorNotAvailable)
        };
        let count = retry(async || cluster.at_coordinator(OFFSETS, group, count).await).await;
        let count = count.map_err(|failed| Failed { outcome: Outcome::Refused, ..failed })?;
        let shard =
            TopicPartition { topic: OFFSETS.name().into(), partition: partition_of(group, count) };
        let (session, within) = self.enter(transaction, shard).await?;
        cluster.commit(&request, Some((within, session.producer))).await?;
        self.keep_session(transaction, session);
        Ok(())
    }

    /// Joins the group, reads and commits the assigned partitions, and leaves. After a failure the member does not
    /// leave, and its session expires.
    pub(super) async fn consume(&mut self, group: &str, topic: &str) -> Result<(), Failed> {
        let member_id = Text::from(random::uuid().to_string());
        let member = ConsumerGroupHeartbeatRequest {
            group_id: group.to_owned().into(),
            member_id: member_id.clone(),
            ..Default::default()
        };
        let joining = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 1000,
            subscribed_topic_names: Some(vec![topic.to_owned().into()]),
            topic_partitions: Some(Vec::new()),
            ..member.clone()
        };
        let joined = self.cluster.heartbeat(&joining).await?;
        for assigned in joined.assignment.0.iter().flat_map(|it| &it.topic_partitions) {
            for &index in &assigned.partitions {
                let partition = Partition { topic: topic.to_owned(), index };
                let id = TopicIdPartition { topic_id: assigned.topic_id, partition: index };
                let position = self.poll(group, &partition, id).await?;
                let request = OffsetCommitRequest {
                    member_id: member_id.clone(),
                    generation_id_or_member_epoch: joined.member_epoch,
                    ..commit_request(group, id, position)
                };
                self.cluster.commit(&request, None).await?;
            }
        }
        let leaving = ConsumerGroupHeartbeatRequest { member_epoch: LEAVE_EPOCH, ..member };
        self.cluster.heartbeat(&leaving).await.map(drop)
    }

    /// Reads committed records from the group's offset on, and returns the next position.
    async fn poll(
        &mut self,
        group: &str,
        partition: &Partition,
        id: TopicIdPartition,
    ) -> Result<Offset, Failed> {
        let cluster = self.cluster;
        let from = cluster.fetch_offset(group, partition).await?.unwrap_or(0);
        let fetch = move |broker: Arc<Broker>| async move { read(&broker, id, from, true).await };
        let fetched = retry(async || cluster.at(cluster.leader(id)?, fetch).await).await?;
        if self.id(partition).is_ok_and(|known| known == id) {
            let findings = self.model.judge_delivery(partition, "a consumer", &fetched.records);
            self.findings.extend(findings);
        }
        Ok(fetched.last_stable_offset)
    }
}
