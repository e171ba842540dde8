//! The data path: produce, fetch, offset look-ups and record deletion.
//!
//! Invariant: without an authorizer, produce and fetch add no allocation and no metadata look-up to the broker's work.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt;
use kontiki_broker::link::source::CLIENT_ID as LINK_CLIENT_ID;
use serde_json::json;

use super::AclOperation::{self, Alter, ClusterAction, Delete, Describe, Read, Write};
use super::denied::Denied;
use super::metadata_view::broker_address;
use super::throttling::{charge_fetch, limit_fetch};
use super::usage::count_fetch;
use super::{BrokerService, RequestContext, Resource};
use crate::broker::{
    FetchQuery, FetchedSlice, ProduceQuery, Search, TierQuery, TransactionProtocol, TrimResult,
    WriteOrigin,
};
use crate::metadata::{BrokerImage, InternalTopic};
use crate::protocol::ErrorCode;
use crate::protocol::native::{ListedOffset, OffsetQuery, PartitionError, Produced};
use crate::record::BatchHeader;
use crate::replication::check_leader_epoch;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

type Batches = Vec<(TopicIdPartition, BytesMut)>;

/// The future of a produce request. It yields one result for each batch, once all are acknowledged or have failed.
pub trait Acknowledgement:
    Future<Output = Vec<Result<Produced, PartitionError>>> + Send + 'static
{
}

impl<F: Future<Output = Vec<Result<Produced, PartitionError>>> + Send + 'static> Acknowledgement
    for F
{
}

/// The state of a transactional produce when the call returns: already appended, or waiting for the transaction
/// coordinator.
pub(crate) enum TransactionalWrite<A, E> {
    Appended(A),
    /// The transaction coordinator is asked first. The batches are appended when this future completes.
    Enlisting(E),
}

impl BrokerService {
    /// Authorizes and appends the batches, and returns a future of their acknowledgements. The append happens before
    /// this function returns, so consecutive calls keep their order.
    pub fn produce(
        &self,
        context: &RequestContext,
        mut batches: Batches,
        acks: i16,
        timeout: Duration,
    ) -> impl Acknowledgement + use<> {
        let denied = self.remove_denied_batches(context, None, &mut batches);
        // The client id only states the intent. The authority is that of an import, which is not checked either.
        let is_rollback = context.client_id().is_some_and(|it| it.as_str() == LINK_CLIENT_ID)
            && batches.iter().all(|it| self.authorize_partition(context, Alter, it.0).is_ok());
        let origin = if is_rollback { WriteOrigin::Rollback } else { WriteOrigin::Producer };
        let client = context.client().map(Arc::as_ref);
        let query = ProduceQuery { client, origin, ..ProduceQuery::new(batches, acks, timeout) };
        let produced = self.broker.produce(query);
        produced.map(|results| denied.merge(results))
    }

    /// As [`BrokerService::produce`], for a producer with a transactional id.
    pub(crate) fn produce_in_transaction(
        &self,
        context: &RequestContext,
        id: Arc<str>,
        protocol: TransactionProtocol,
        mut batches: Batches,
        acks: i16,
        timeout: Duration,
    ) -> TransactionalWrite<
        impl Acknowledgement + use<>,
        impl Future<Output = impl Acknowledgement + use<>> + Send + use<>,
    > {
        let denied = self.remove_denied_batches(context, Some(&id), &mut batches);
        let (merge, client) = (|results| denied.merge(results), context.client().cloned());
        let Some(enlisting) = self.broker.enlist(id, &batches, protocol) else {
            let query = ProduceQuery::new(batches, acks, timeout);
            let produced = self.broker.produce(ProduceQuery { client: client.as_deref(), ..query });
            return TransactionalWrite::Appended(produced.map(merge));
        };
        let broker = self.broker.clone();
        let append = move |guards| {
            let (client, enlisting) = (client.as_deref(), Some(guards));
            let query = ProduceQuery::new(batches, acks, timeout);
            broker.produce(ProduceQuery { client, enlisting, ..query }).map(merge)
        };
        TransactionalWrite::Enlisting(enlisting.map(append))
    }

    /// A request with a transactional batch needs Write on its transactional id, before any topic is considered.
    pub(crate) fn authorize_transactional_batches<'a>(
        &self,
        context: &RequestContext,
        id: Option<&str>,
        mut batches: impl Iterator<Item = &'a BytesMut>,
    ) -> Result<(), ErrorCode> {
        let is_transactional =
            |batch: &BytesMut| BatchHeader::parse(batch).is_ok_and(|it| it.is_transactional());
        if self.policy.allows_all() || !batches.any(is_transactional) {
            return Ok(());
        }
        let id = id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
        self.policy.require(context, Write, Resource::TransactionalId(id))
    }

    fn remove_denied_batches(
        &self,
        context: &RequestContext,
        id: Option<&str>,
        batches: &mut Batches,
    ) -> Denied<PartitionError> {
        let transaction =
            self.authorize_transactional_batches(context, id, batches.iter().map(|it| &it.1));
        let mut check = self.partition_check(context, Write);
        Denied::remove(batches, |(partition, _)| {
            transaction.map_err(|code| PartitionError::new(code, code.name()))?;
            check(*partition)
        })
    }

    /// Reads records, and returns one result for each entry of `query`. Only a broker that has the caller's listener
    /// is offered as a preferred read replica. A client over its `consumer_byte_rate` gets offsets and errors, but no
    /// records.
    pub async fn fetch(
        &self,
        context: &RequestContext,
        mut query: FetchQuery,
    ) -> Vec<Result<FetchedSlice, PartitionError>> {
        let meter = limit_fetch(context, &mut query);
        let mut check = self.partition_check(context, Read);
        let denied = Denied::remove(&mut query.entries, |it| check(it.partition));
        if !denied.is_empty() {
            query.wait = Duration::ZERO;
        }
        let is_reachable = |broker: &BrokerImage| broker_address(context, broker).is_some();
        let mut results = self.broker.fetch(&query, &is_reachable).await;
        // The client chooses how long a fetch waits, so the permission may have been revoked meanwhile.
        let (login, mut check) = (context.require_unrevoked(), self.partition_check(context, Read));
        for (entry, result) in query.entries.iter().zip(&mut results) {
            if result.is_ok()
                && let Err(denial) = login.clone().and_then(|()| check(entry.partition))
            {
                *result = Err(denial);
            }
        }
        if let Some(meter) = meter {
            charge_fetch(meter, &query.entries, &mut results).await;
        }
        count_fetch(context.client(), &query.entries, &results);
        denied.merge(results)
    }

    /// Authorizes a fetch that claims to come from a follower replica. As in Kafka, it needs ClusterAction.
    pub(crate) fn authorize_follower(&self, context: &RequestContext) -> Result<(), ErrorCode> {
        let allowed = self.policy.require(context, ClusterAction, Resource::Cluster);
        allowed.map_err(|_| ErrorCode::TopicAuthorizationFailed)
    }

    /// Returns a check like [`BrokerService::authorize_partition`] that authorizes only once for consecutive
    /// partitions of the same allowed topic.
    fn partition_check(
        &self,
        context: &RequestContext,
        operation: AclOperation,
    ) -> impl FnMut(TopicIdPartition) -> Result<(), PartitionError> {
        let mut allowed = None;
        move |id| {
            if allowed != Some(id.topic_id) {
                self.authorize_partition(context, operation, id)?;
                allowed = Some(id.topic_id);
            }
            Ok(())
        }
    }

    pub fn list_offset(
        &self,
        context: &RequestContext,
        id: TopicIdPartition,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        committed_only: bool,
    ) -> Result<Search, PartitionError> {
        self.authorize_partition(context, Describe, id)?;
        Ok(self.broker.find_offset(id, query, leader_epoch, committed_only))
    }

    /// As [`BrokerService::list_offset`], in this broker's replica whether or not it leads.
    pub(crate) fn replica_offset(
        &self,
        context: &RequestContext,
        id: TopicIdPartition,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
    ) -> Result<Search, PartitionError> {
        self.authorize_partition(context, Describe, id)?;
        Ok(self.broker.find_replica_offset(id, query, leader_epoch))
    }

    /// Returns the error `code` of a request that names the leader epoch `asked`. As in Kafka, a follower reports a wrong
    /// epoch rather than that it does not lead.
    pub(crate) fn with_epoch_checked(
        &self,
        id: TopicIdPartition,
        asked: LeaderEpoch,
        code: ErrorCode,
    ) -> ErrorCode {
        let follower = self.broker.partition(id).filter(|_| code == ErrorCode::NotLeaderOrFollower);
        follower.and_then(|it| check_leader_epoch(asked, it.leader_epoch()).err()).unwrap_or(code)
    }

    pub(crate) fn tier_offset(
        &self,
        context: &RequestContext,
        id: TopicIdPartition,
        query: TierQuery,
        leader_epoch: LeaderEpoch,
    ) -> Result<ListedOffset, PartitionError> {
        self.authorize_partition(context, Describe, id)?;
        self.broker.tier_offset(id, query, leader_epoch)
    }

    /// OffsetForLeaderEpoch: the largest leader epoch that is at most `asked`, with its end offset. `None` if the log
    /// has no such epoch.
    pub(crate) fn end_offset_for_epoch(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
        asked: LeaderEpoch,
        current: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        if !self.allows(context, ClusterAction, Resource::Cluster) {
            self.policy.require(context, Describe, Resource::Topic(topic))?;
        }
        let image = self.broker.image();
        let topic = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let id = TopicIdPartition { topic_id: topic.topic_id, partition };
        match self.broker.partition(id) {
            Some(replica) => (replica.end_offset_for_epoch(asked, current))
                .map_err(|it| self.with_epoch_checked(id, current, it.code)),
            // librdkafka would give the topic up if it were reported as unknown.
            None if topic.partition(partition).is_some() => Err(ErrorCode::NotLeaderOrFollower),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Deletes the records before each offset, and returns the low watermarks.
    pub async fn delete_records(
        &self,
        context: &RequestContext,
        mut entries: Vec<(TopicIdPartition, Offset)>,
        timeout: Duration,
    ) -> Vec<TrimResult> {
        let mut trail = self.trail(context, || {
            entries.iter().map(|(id, offset)| {
                self.partition_change("DeleteRecords", *id, json!({ "offset": offset }))
            })
        });
        let image = self.broker.image();
        let denied = Denied::remove(&mut entries, |(id, _)| {
            self.authorize_partition(context, Delete, *id)?;
            match image.topic_by_id(id.topic_id).and_then(|it| InternalTopic::of_name(&it.name)) {
                Some(_) => {
                    let message = "cannot delete records of an internal topic";
                    Err(PartitionError::new(ErrorCode::InvalidTopicException, message))
                }
                None => self
                    .spare_schemas(&self.topic_label(id.topic_id), "delete records of")
                    .map_err(|it| PartitionError::new(it.code, it.message)),
            }
        });
        trail.refuse(&denied, |error| error.code);
        let results = self.broker.delete_records(entries, timeout).await;
        trail.finish_each(results.iter().map(|it| it.as_ref().err().map(|error| error.code)));
        denied.merge(results)
    }

    /// Authorizes `operation` on the topic of a partition. With an authorizer, an unknown topic id is refused, because
    /// ACLs need the topic's name.
    pub(super) fn authorize_partition(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        id: TopicIdPartition,
    ) -> Result<(), PartitionError> {
        if self.policy.allows_all() {
            return Ok(());
        }
        let image = self.broker.image();
        let Some(topic) = image.live_topic(id.topic_id) else {
            let message = format!("no topic has the id {}", id.topic_id);
            return Err(PartitionError::new(ErrorCode::UnknownTopicId, message));
        };
        self.authorize(context, operation, Resource::Topic(&topic.name))
            .map_err(|it| PartitionError::new(it.code, it.message))
    }
}
