//! A member of a group of consumers that read one topic, by the classic protocol.
//!
//! It says which partitions are whose; reading them is up to the caller, with a [`Consumer`](super::Consumer).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::exchange::{Exchange, Whom};
use super::groups::fetch_offsets;
use super::{Client, Error};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupProtocol,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeavingMember, SyncGroupAssignment,
    SyncGroupRequest, TopicPartitions, decode_stored, encode_stored,
};
use crate::types::Offset;

/// Of the messages that members exchange.
const PROTOCOL_VERSION: i16 = 1;
const PROTOCOL: &str = "range";
const PROTOCOL_TYPE: &str = "consumer";
/// How long a heartbeat waits for the topic's metadata. The next one asks again.
const METADATA_WAIT: Duration = Duration::from_secs(1);

/// Call [`Member::heartbeat`] every few seconds, and [`Member::join`] again when it says so.
#[derive(Debug)]
pub struct Member {
    exchange: Exchange,
    group: Arc<str>,
    topic: String,
    session_ms: i32,
    /// Empty before the group gave one.
    id: String,
    generation: i32,
    partitions: Vec<i32>,
    /// How many partitions it has assigned, if it leads the group.
    assigned_count: Option<usize>,
}

impl Client {
    /// Joins a group; who does not let it hear for `session` is thrown out.
    pub async fn member(
        &self,
        group: &str,
        topic: &str,
        session: Duration,
    ) -> Result<Member, Error> {
        let mut member = Member {
            exchange: Exchange::new(self.cluster.clone()),
            group: group.into(),
            topic: topic.to_owned(),
            session_ms: i32::try_from(session.as_millis()).unwrap_or(i32::MAX),
            id: String::new(),
            generation: -1,
            partitions: Vec::new(),
            assigned_count: None,
        };
        member.join().await?;
        Ok(member)
    }
}

impl Member {
    pub fn group(&self) -> &str {
        &self.group
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn id(&self) -> &str {
        &self.id
    }

    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// What this member reads until it joins again.
    pub fn partitions(&self) -> &[i32] {
        &self.partitions
    }

    /// Waits for the other members, and takes part in the next generation.
    pub async fn join(&mut self) -> Result<(), Error> {
        loop {
            let done = match self.join_once().await {
                Ok(Some(joined)) => self.sync(&joined).await,
                Ok(None) => continue,
                Err(error) => Err(error),
            };
            match done.as_ref().err().and_then(Error::code) {
                Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => self.id.clear(),
                Some(ErrorCode::RebalanceInProgress) => {}
                _ => return done,
            }
        }
    }

    /// `None` when the group gave an id to join with.
    async fn join_once(&mut self) -> Result<Option<JoinGroupResponse>, Error> {
        let subscription = ConsumerProtocolSubscription {
            topics: vec![self.topic.clone().into()],
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.to_string().into(),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.session_ms,
            member_id: self.id.clone().into(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![JoinGroupProtocol {
                name: PROTOCOL.into(),
                metadata: encode(&subscription)?,
            }],
            ..Default::default()
        };
        let id_required = ErrorCode::MemberIdRequired.code();
        let refused = |it: &JoinGroupResponse| match it.error_code {
            code if code == id_required => 0,
            code => code,
        };
        let whom = Whom::Group(self.group.clone());
        let joined = self.exchange.ask(&whom, 9, &request, refused).await?;
        self.id = joined.member_id.to_string();
        Ok((joined.error_code != id_required).then_some(joined))
    }

    /// The leader says who reads what; everybody is told.
    async fn sync(&mut self, joined: &JoinGroupResponse) -> Result<(), Error> {
        let mut assignments = Vec::new();
        self.assigned_count = None;
        if joined.leader == joined.member_id {
            let view = self.exchange.topic(&self.topic).await?;
            self.assigned_count = Some(view.partitions.len());
            let count = joined.members.len().max(1);
            for (place, member) in joined.members.iter().enumerate() {
                let partitions = view.partitions.iter().map(|it| it.partition);
                let partitions = partitions.skip(place).step_by(count).collect();
                let topic = self.topic.clone().into();
                let assignment = ConsumerProtocolAssignment {
                    assigned_partitions: vec![TopicPartitions { topic, partitions }],
                    ..Default::default()
                };
                assignments.push(SyncGroupAssignment {
                    member_id: member.member_id.clone(),
                    assignment: encode(&assignment)?,
                });
            }
        }
        let request = SyncGroupRequest {
            group_id: self.group.to_string().into(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(PROTOCOL.into()),
            assignments,
            ..Default::default()
        };
        let whom = Whom::Group(self.group.clone());
        let synced = self.exchange.ask(&whom, 5, &request, |it| it.error_code).await?;
        let assignment: ConsumerProtocolAssignment =
            decode_stored(&synced.assignment, |_| Some(false))
                .map_err(|error| Error::Protocol(error.to_string()))?;
        let assigned = assignment.assigned_partitions.into_iter().flat_map(|it| it.partitions);
        (self.generation, self.partitions) = (joined.generation_id, assigned.collect());
        Ok(())
    }

    /// False when the group has another generation, or will have: join again before anything else is committed.
    /// The group's leader is also told so when the topic has grown, so that the added partitions are assigned.
    pub async fn heartbeat(&mut self) -> Result<bool, Error> {
        let request = HeartbeatRequest {
            group_id: self.group.to_string().into(),
            generation_id: self.generation,
            member_id: self.id.clone().into(),
            group_instance_id: None,
        };
        let whom = Whom::Group(self.group.clone());
        let answer = self.exchange.ask(&whom, 4, &request, |it| it.error_code).await;
        match answer.as_ref().err().and_then(Error::code) {
            Some(
                ErrorCode::RebalanceInProgress
                | ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId,
            ) => Ok(false),
            _ => {
                answer?;
                Ok(!self.has_topic_grown().await)
            }
        }
    }

    /// In the classic protocol, only the leader can notice it.
    async fn has_topic_grown(&mut self) -> bool {
        let Some(assigned) = self.assigned_count else { return false };
        let topic = timeout(METADATA_WAIT, self.exchange.topic(&self.topic)).await;
        matches!(topic, Ok(Ok(topic)) if topic.partitions.len() > assigned)
    }

    /// Where the group goes on reading, by partition, once no open transaction will change it.
    pub async fn committed(&mut self) -> Result<BTreeMap<i32, Offset>, Error> {
        let fetched = fetch_offsets(&mut self.exchange, &self.group, true).await?;
        let topics = fetched.groups.into_iter().flat_map(|group| group.topics);
        let rows = topics.filter(|it| *it.name == *self.topic).flat_map(|it| it.partitions);
        Ok(rows.map(|it| (it.partition_index, it.committed_offset)).collect())
    }

    /// The others need not wait for the end of the session.
    pub async fn leave(mut self) -> Result<(), Error> {
        let member = LeavingMember { member_id: self.id.clone().into(), ..Default::default() };
        let (group_id, members) = (self.group.to_string().into(), vec![member]);
        let request = LeaveGroupRequest { group_id, members, ..Default::default() };
        let whom = Whom::Group(self.group.clone());
        self.exchange.ask(&whom, 5, &request, |it| it.error_code).await.map(drop)
    }
}

fn encode(message: &impl crate::protocol::kafka::Wire) -> Result<Bytes, Error> {
    let encoded = encode_stored(PROTOCOL_VERSION, false, message);
    encoded.map(Bytes::from).map_err(|error| Error::Protocol(error.to_string()))
}
