//! Runs the group consumer of `kontiki consume --group`: for a few records between steps, and to the log end after
//! a round.
//!
//! A consumer that exceeds its deadline is dropped, as if it had crashed.

use std::collections::BTreeMap;

use tokio::time::{Instant, timeout_at};

use super::read::seen;
use super::trial::{Done, Miss, Trial};
use super::wire::{Whom, text};
use crate::client::group_consumer::{Bounds, GroupConsumer};
use crate::client::subscriber::{Polled, Subscriber};
use crate::client::{Client, ConsumerConfig, Error, OffsetQuery};
use crate::model::{FaultKind, Finding, Partition};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{LeaveGroupRequest, LeavingMember};
use crate::types::Offset;

pub(super) const GROUP: &str = "members";
/// The most records that the group consumer reads between two steps of the chaos test; few, so that it commits offsets
/// inside batches and transactions.
const RECORDS_MAX: usize = 5;
/// The fetch size per partition; small, so that the group consumer needs several fetches.
const FETCH_BYTES_MAX: u32 = 512;

impl From<Error> for Miss {
    fn from(error: Error) -> Self {
        Self::unknown(error.to_string())
    }
}

impl Trial {
    /// Returns true if this chaos test may use group and transaction coordinators. It may not if it restores old
    /// cluster metadata (the `OldMetadata` fault), which would lose their internal topics.
    pub(super) fn has_coordinators(&self) -> bool {
        !self.setup.faults.contains(&FaultKind::OldMetadata)
    }

    /// Consumes a few records as a group member. A failure is only noted in the history, because faults may be
    /// active.
    pub(super) async fn read_as_member(&mut self, topic: &str) {
        if self.has_coordinators()
            && self.led_partitions().iter().any(|it| it.topic == topic)
            && let Err(miss) = self.run_member(topic, RECORDS_MAX).await
        {
            self.model.note(None, &format!("a member of {topic} has failed: {}", miss.text));
        }
    }

    pub(super) async fn inspect_group(&mut self, topic: &str) -> Done<Vec<Finding>> {
        let mut findings = Vec::new();
        for (index, end) in self.run_member(topic, usize::MAX).await? {
            let partition = Partition { topic: topic.to_owned(), index };
            let leader = self.leader(&partition).ok_or_else(|| Miss::unknown("no leader"))?;
            let kept = self.read_replica(&partition, leader).await?.committed;
            findings.extend(self.model.judge_progress(&partition, end, &kept));
        }
        Ok(findings)
    }

    /// Consumes up to `wanted` records as a group member. Returns each partition's last stable offset, which
    /// bounded the read.
    async fn run_member(&mut self, topic: &str, wanted: usize) -> Done<BTreeMap<i32, Offset>> {
        let deadline = self.deadline.into();
        let run = Box::pin(async {
            let brokers = self.site.sound_brokers().into_iter();
            let addresses: Vec<_> =
                brokers.map(|id| self.site.client_address(id).to_string()).collect();
            let client = Client::connect(&addresses).await?;
            self.remove_members(&client).await?;
            let (admin, partitions) = (client.admin(), self.model.partitions());
            let indexes: Vec<_> =
                partitions.iter().filter(|it| it.topic == topic).map(|it| it.index).collect();
            let ends = admin.list_offsets(topic, &indexes, OffsetQuery::LastStable).await?;
            let ends: BTreeMap<_, _> = ends.into_iter().map(|(at, it)| (at, it.offset)).collect();
            let config = ConsumerConfig {
                committed_only: true,
                partition_bytes_max: FETCH_BYTES_MAX,
                ..ConsumerConfig::default()
            };
            let bounds = Bounds { starts: BTreeMap::new(), ends: Some(ends.clone()) };
            let member = GroupConsumer::new(&client, GROUP, topic, config, bounds);
            self.drive(member, topic, wanted).await?;
            Done::Ok(ends)
        });
        timeout_at(deadline, run).await.map_err(|_| Miss::unknown("the member is out of time"))?
    }

    /// Removes all members from the group, so that the next rebalance does not wait for the session of a crashed
    /// member.
    async fn remove_members(&mut self, client: &Client) -> Done {
        let members = match client.admin().describe_group(GROUP).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(()),
            group => group?.members,
        };
        let leaving = |id: &str| LeavingMember { member_id: text(id), ..Default::default() };
        let members: Vec<_> = members.iter().map(|it| leaving(&it.id)).collect();
        if !members.is_empty() {
            let request =
                LeaveGroupRequest { group_id: text(GROUP), members, ..Default::default() };
            self.ask(Whom::Group(GROUP), &request, |it| it.error_code).await?;
        }
        Ok(())
    }

    async fn drive(&mut self, mut member: GroupConsumer, topic: &str, mut wanted: usize) -> Done {
        let mut positions = BTreeMap::new();
        while wanted > 0 && !member.is_at_end() {
            if member.upkeep_at() <= Instant::now() {
                member.upkeep().await?;
            }
            let Some(Polled { partition: index, records, next_offset }) = member.poll(1).await?
            else {
                continue;
            };
            let partition = Partition { topic: topic.to_owned(), index };
            let processed: Vec<_> = records.iter().take(wanted).map(seen).collect();
            let next_offset = records.get(wanted).map_or(next_offset, |it| it.offset);
            wanted -= processed.len();
            let note = format!("a member processes {} up to {next_offset}", processed.len());
            self.model.note(Some(&partition), &note);
            self.findings.extend(self.model.process(&partition, &processed));
            member.advance(index, next_offset);
            positions.insert(partition, next_offset);
        }
        // A member that has lost its generation warns that it goes back to the committed offsets.
        let has_warned = !member.take_warnings().is_empty();
        member.close().await?;
        for (partition, offset) in positions.into_iter().filter(|_| !has_warned) {
            self.model.note(Some(&partition), &format!("the member has committed {offset}"));
            self.model.confirm_progress(&partition, offset);
        }
        Ok(())
    }
}
