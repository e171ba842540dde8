//! A member of a group of consumers that read one topic, by the classic protocol.
//!
//! It says which partitions are whose; reading them is up to the caller, with a [`Consumer`](super::Consumer).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::exchange::{Exchange, Whom};
use super::groups::{commit_error, commit_request, fetch_offsets};
use super::{Client, Error};
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupProtocol,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeavingMember, Reader,
    SyncGroupAssignment, SyncGroupRequest, Text, TopicPartitions, Wire, decode_stored,
    encode_stored,
};
use crate::protocol::{ErrorCode, Refusal};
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
    /// How many partitions of each topic it has assigned. Empty unless it leads the group.
    assigned_counts: BTreeMap<String, usize>,
}

impl Client {
    /// Joins a group; who does not let it hear for `session` is thrown out.
    pub async fn member(
        &self,
        group: &str,
        topic: &str,
        session: Duration,
    ) -> Result<Member, Error> {
        let mut member = Member::new(self, group, topic, session);
        member.join().await?;
        Ok(member)
    }
}

impl Member {
    /// It has not joined yet.
    pub(super) fn new(client: &Client, group: &str, topic: &str, session: Duration) -> Self {
        Self {
            exchange: Exchange::new(client.cluster.clone()),
            group: group.into(),
            topic: topic.to_owned(),
            session_ms: i32::try_from(session.as_millis()).unwrap_or(i32::MAX),
            id: String::new(),
            generation: -1,
            partitions: Vec::new(),
            assigned_counts: BTreeMap::new(),
        }
    }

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
        self.assigned_counts.clear();
        let leads = joined.leader == joined.member_id;
        let assignments = if leads { self.assign(joined).await? } else { Vec::new() };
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

    /// Deals the partitions of each topic to its subscribers. Other members may read other topics than this one.
    async fn assign(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupAssignment>, Error> {
        let mut subscribers = BTreeMap::<String, BTreeSet<usize>>::new();
        for (index, member) in joined.members.iter().enumerate() {
            for topic in subscribed_topics(&member.metadata)? {
                subscribers.entry(topic.to_string()).or_default().insert(index);
            }
        }
        let mut shares = vec![ConsumerProtocolAssignment::default(); joined.members.len()];
        for (topic, members) in subscribers {
            let count = match self.exchange.topic(&topic).await {
                Err(Error::UnknownTopic { .. }) if topic != self.topic => 0,
                view => view?.partitions.len(),
            };
            for (place, &index) in members.iter().enumerate() {
                let partitions = (0..).take(count).skip(place).step_by(members.len()).collect();
                let share = TopicPartitions { topic: topic.clone().into(), partitions };
                shares[index].assigned_partitions.push(share);
            }
            self.assigned_counts.insert(topic, count);
        }
        let assignments = joined.members.iter().zip(shares).map(|(member, share)| {
            Ok(SyncGroupAssignment {
                member_id: member.member_id.clone(),
                assignment: encode(&share)?,
            })
        });
        assignments.collect()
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
        match &answer {
            Err(error) if is_outdated(error) => Ok(false),
            _ => {
                answer?;
                Ok(!self.has_topic_grown().await)
            }
        }
    }

    /// In the classic protocol, only the leader can notice it.
    async fn has_topic_grown(&mut self) -> bool {
        for (topic, &assigned) in &self.assigned_counts {
            let topic = timeout(METADATA_WAIT, self.exchange.topic(topic)).await;
            if matches!(topic, Ok(Ok(topic)) if topic.partitions.len() > assigned) {
                return true;
            }
        }
        false
    }

    /// Commits offsets by partition, in this member's generation.
    pub(super) async fn commit(&mut self, offsets: &BTreeMap<i32, Offset>) -> Result<(), Error> {
        let offsets = offsets.iter().map(|(&partition, &offset)| (partition, offset, None));
        let mut request = commit_request(&self.group, &[(&*self.topic, offsets.collect())].into());
        request.generation_id_or_member_epoch = self.generation;
        request.member_id = self.id.clone().into();
        let whom = Whom::Group(self.group.clone());
        let answer = self.exchange.ask(&whom, 9, &request, commit_error).await;
        answer.map(drop).map_err(|error| match error.code() {
            Some(code) if is_outdated(&error) => {
                Refusal::new(code, format!("{whom} rebalanced before the commit")).into()
            }
            Some(code @ ErrorCode::TopicAuthorizationFailed) => {
                let topic = &*self.topic;
                let message =
                    format!("authorization failed: this user may not read topic {topic:?}");
                Refusal::new(code, message).into()
            }
            _ => error,
        })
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

/// Reads only what every version begins with: some clients state a version and leave out its fields.
fn subscribed_topics(subscription: &[u8]) -> Result<Vec<Text>, Error> {
    let mut reader = Reader::new(subscription.get(size_of::<i16>()..).unwrap_or_default().into());
    reader.set_version(0, false);
    Wire::read(&mut reader).map_err(|error| Error::Protocol(error.to_string()))
}

/// Whether the member must join again.
pub(super) fn is_outdated(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::RebalanceInProgress
                | ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
        )
    )
}

fn encode(message: &impl Wire) -> Result<Bytes, Error> {
    let encoded = encode_stored(PROTOCOL_VERSION, false, message);
    encoded.map(Bytes::from).map_err(|error| Error::Protocol(error.to_string()))
}
