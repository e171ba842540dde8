//! Share group membership: sends a member's heartbeats and tracks the assignment in the responses.

use std::collections::BTreeSet;

use super::{Identity, succeeded};
use crate::client::exchange::{Exchange, Whom, is_passing};
use crate::client::{Client, Error};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    LEAVE_EPOCH, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, Text,
};
use crate::types::gather::Gather;
use crate::types::random;

/// The membership of one share group member. The first heartbeat joins the group. The last assignment stays in force
/// while the coordinator is unavailable.
#[derive(Debug)]
pub struct Membership {
    exchange: Exchange,
    topic: Text,
    epoch: i32,
    pub identity: Identity,
    pub partitions: BTreeSet<i32>,
}

impl Membership {
    pub fn new(client: &Client, group: &str, topic: &str) -> Self {
        let (group, member) = (group.to_owned().into(), random::uuid().to_string().into());
        Self {
            exchange: Exchange::new(client.cluster.clone()),
            topic: topic.to_owned().into(),
            epoch: 0,
            identity: Identity { group, member },
            partitions: BTreeSet::new(),
        }
    }

    /// Sends a heartbeat, retrying across coordinator changes until the client's deadline. A member that was removed
    /// from the group rejoins on the next call.
    pub async fn heartbeat(&mut self) -> Result<(), Error> {
        let answer = self.send(self.epoch).await;
        let code = answer.as_ref().err().and_then(Error::code);
        if matches!(code, Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch)) {
            self.epoch = 0;
            return Ok(());
        }
        let response = answer?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment.0 {
            let topics = assignment.topic_partitions.into_iter();
            self.partitions = topics.flat_map(|it| it.partitions).gather();
        }
        Ok(())
    }

    pub(super) async fn leave(&mut self) -> Result<(), Error> {
        self.send(LEAVE_EPOCH).await.map(drop)
    }

    async fn send(&mut self, member_epoch: i32) -> Result<ShareGroupHeartbeatResponse, Error> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.identity.group.clone(),
            member_id: self.identity.member.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![self.topic.clone()]),
        };
        // A lasting refusal comes back as a response, so that the coordinator's message is kept.
        let retried = |it: &ShareGroupHeartbeatResponse| match succeeded(it.error_code, None) {
            Err(error) if is_passing(&error) => it.error_code,
            _ => 0,
        };
        let whom = Whom::Group(self.identity.group.as_str().into());
        let response = Box::pin(self.exchange.ask(&whom, 1, &request, retried)).await?;
        succeeded(response.error_code, response.error_message.as_ref()).map(|()| response)
    }
}
