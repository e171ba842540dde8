//! Offset commits, and short-lived members of consumer groups (KIP-848) and share groups (KIP-932) that join,
//! consume and leave.

use serde_json::json;

use super::read::seen;
use super::trial::{Done, Miss, Trial};
use super::wire::{Whom, text};
use crate::client::decode_records;
use crate::model::{Op, Partition, Seen, Step};
use crate::protocol::kafka::{
    ACKNOWLEDGE_ACCEPT, AcknowledgementBatch, ConsumerGroupHeartbeatRequest, OffsetCommitPartition,
    OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup, OffsetFetchPartitionResponse,
    OffsetFetchRequest, OffsetFetchResponse, OffsetFetchTopics, Records, SHARE_SESSION_OPEN,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    SharePartitionAcknowledgements, ShareTopic, TIMESTAMP_EARLIEST,
};
use crate::types::{Offset, Uuid};

/// The id of every group member, so that a new member replaces one that failed to leave.
const MEMBER: &str = "bWl4ZWQtbWVtYmVyLWlkMQ";
const LEAVE_EPOCH: i32 = -1;
const SHARE_RECORDS_MAX: i32 = 50;

fn committed(response: &OffsetFetchResponse) -> Option<&OffsetFetchPartitionResponse> {
    response.groups.first()?.topics.first()?.partitions.first()
}

fn share_topics(
    topic_id: Uuid,
    partition_index: i32,
    acknowledgement_batches: Vec<AcknowledgementBatch>,
) -> Vec<ShareTopic> {
    vec![ShareTopic {
        topic_id,
        partitions: vec![SharePartitionAcknowledgements {
            partition_index,
            acknowledgement_batches,
        }],
    }]
}

impl Trial {
    /// Commits an offset as a group member with `member_epoch`, or as a non-member if that is `None`.
    pub(super) async fn commit(
        &mut self,
        group: &str,
        member_epoch: Option<i32>,
        partition: &Partition,
        offset: Offset,
    ) -> Done {
        let topic_id = self.topic_id(&partition.topic)?;
        let row = OffsetCommitPartition {
            partition_index: partition.index,
            committed_offset: offset,
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: text(group),
            generation_id_or_member_epoch: member_epoch.unwrap_or(-1),
            member_id: member_epoch.map_or("", |_| MEMBER).into(),
            topics: vec![OffsetCommitTopic {
                name: text(&partition.topic),
                topic_id,
                partitions: vec![row],
            }],
            ..Default::default()
        };
        self.ask(Whom::Group(group), &request, |it| {
            it.topics.first().and_then(|it| it.partitions.first()).map_or(-1, |it| it.error_code)
        })
        .await
        .map(drop)
    }

    /// Fetches the group's committed offset with `require_stable`. `None` if the group has none.
    pub(super) async fn fetch_offset(
        &mut self,
        group: &str,
        partition: &Partition,
    ) -> Done<Option<Offset>> {
        let topic_id = self.topic_id(&partition.topic)?;
        let topic = OffsetFetchTopics {
            name: text(&partition.topic),
            topic_id,
            partition_indexes: vec![partition.index],
        };
        let groups = vec![OffsetFetchGroup {
            group_id: text(group),
            topics: Some(vec![topic]),
            ..Default::default()
        }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let code_of =
            |it: &OffsetFetchResponse| match it.groups.first().map_or(-1, |group| group.error_code)
            {
                0 => committed(it).map_or(0, |row| row.error_code),
                code => code,
            };
        let response = self.ask(Whom::Group(group), &request, code_of).await?;
        Ok(committed(&response).map(|row| row.committed_offset).filter(|offset| *offset >= 0))
    }

    pub(super) async fn consume(&mut self, group: &str, topic: &str) -> Done {
        let leave = ConsumerGroupHeartbeatRequest {
            group_id: text(group),
            member_id: MEMBER.into(),
            member_epoch: LEAVE_EPOCH,
            ..Default::default()
        };
        let join = ConsumerGroupHeartbeatRequest {
            member_epoch: 0,
            rebalance_timeout_ms: 10_000,
            subscribed_topic_names: Some(vec![text(topic)]),
            topic_partitions: Some(Vec::new()),
            ..leave.clone()
        };
        let joined = self.ask(Whom::Group(group), &join, |it| it.error_code).await?;
        // It is the only member.
        for partition in self.led_partitions().into_iter().filter(|it| it.topic == topic) {
            let start =
                self.list_offset(Whom::Leader(&partition), &partition, TIMESTAMP_EARLIEST).await?;
            let from = self.fetch_offset(group, &partition).await?.unwrap_or(0).max(start);
            let pass = self.read(Whom::Leader(&partition), &partition, from, true).await?;
            self.findings.extend(self.model.judge_delivery(
                &partition,
                "a consumer group",
                &pass.records,
            ));
            let offset = pass.next_offset;
            let step = Step::Do(Op::CommitOffset {
                group: group.to_owned(),
                partition: partition.clone(),
                offset,
                within: None,
            });
            self.begin(&step);
            let done = self.commit(group, Some(joined.member_epoch), &partition, offset).await;
            self.end(&step, &done);
        }
        self.ask(Whom::Group(group), &leave, |it| it.error_code).await.map(drop)
    }

    pub(super) async fn share_consume(&mut self, group: &str, partition: &Partition) -> Done {
        let topic_id = self.topic_id(&partition.topic)?;
        let configs = json!({ "share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed" });
        self.change("PATCH", &format!("/v1/groups/{group}"), json!({ "configs": configs })).await?;
        let join = ShareGroupHeartbeatRequest {
            group_id: text(group),
            member_id: MEMBER.into(),
            member_epoch: 0,
            rack_id: None,
            subscribed_topic_names: Some(vec![text(&partition.topic)]),
        };
        self.ask(Whom::Group(group), &join, |it| it.error_code).await?;
        let fetch = ShareFetchRequest {
            group_id: Some(text(group)),
            member_id: Some(MEMBER.into()),
            share_session_epoch: SHARE_SESSION_OPEN,
            max_wait_ms: 100,
            min_bytes: 1,
            max_records: SHARE_RECORDS_MAX,
            batch_size: SHARE_RECORDS_MAX,
            topics: share_topics(topic_id, partition.index, Vec::new()),
            ..Default::default()
        };
        let response = self
            .ask(Whom::Leader(partition), &fetch, |it| {
                it.responses
                    .first()
                    .and_then(|it| it.partitions.first())
                    .map_or(it.error_code, |it| it.error_code)
            })
            .await?;
        let Some(row) = response.responses.first().and_then(|it| it.partitions.first()) else {
            return Ok(());
        };
        let (Records::Bytes(bytes), false) = (&row.records, row.acquired_records.is_empty()) else {
            return Ok(());
        };
        let is_acquired = |it: &Seen| {
            row.acquired_records
                .iter()
                .any(|range| (range.first_offset..=range.last_offset).contains(&it.offset))
        };
        let records = decode_records(bytes).map_err(|error| Miss::unknown(error.to_string()))?;
        let records: Vec<Seen> = records.iter().map(seen).filter(is_acquired).collect();
        self.findings.extend(self.model.judge_share_delivery(partition, &records));
        let accepts = row.acquired_records.iter().map(|range| AcknowledgementBatch {
            first_offset: range.first_offset,
            last_offset: range.last_offset,
            acknowledge_types: vec![ACKNOWLEDGE_ACCEPT],
        });
        let accept = ShareAcknowledgeRequest {
            group_id: Some(text(group)),
            member_id: Some(MEMBER.into()),
            share_session_epoch: SHARE_SESSION_OPEN + 1,
            is_renew_ack: false,
            topics: share_topics(topic_id, partition.index, accepts.collect()),
        };
        self.ask_once(Whom::Leader(partition), &accept, |it| {
            it.responses.first().and_then(|it| it.partitions.first()).map_or(-1, |it| it.error_code)
        })
        .await?;
        self.model.accept(partition, &records);
        Ok(())
    }
}
