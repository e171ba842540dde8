//! Producer ids, and the transactions that this broker coordinates.

use std::sync::Arc;

use serde_json::json;

use super::AclOperation::{self, Alter, ClusterAction, Describe, IdempotentWrite, Read, Write};
use super::{BrokerService, MetadataView, RequestContext, Resource};
use crate::controller::Refusal;
use crate::coordinator::transaction::{EPOCH_BUMP_FROM, State, Transaction, Transactions};
use crate::coordinator::{InternalTopic, Producer};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::ListedTransaction;
use crate::protocol::native::Marker;
use crate::security::audit::Change;
use crate::types::TopicPartition;

/// The three forms of AddPartitionsToTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Enlistment {
    ByProducer,
    ByLeader,
    /// A partition leader asks whether the partitions are in the transaction.
    VerifyOnly,
}

impl BrokerService {
    /// Allocates a producer id for an idempotent producer. Write on any topic is permission enough (KIP-679).
    pub(crate) async fn init_producer_id(
        &self,
        context: &RequestContext,
    ) -> Result<Producer, Refusal> {
        if !self.allows(context, Write, Resource::AnyTopic) {
            self.authorize(context, IdempotentWrite, Resource::Cluster)?;
        }
        self.broker.init_producer_id().await.map(|(id, epoch)| Producer { id, epoch })
    }

    pub(crate) async fn init_transactional_producer(
        &self,
        context: &RequestContext,
        id: &str,
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Result<Producer, ErrorCode> {
        self.policy.require(context, Write, Resource::TransactionalId(id))?;
        let is_open = |all: &Transactions, id: &str| {
            all.find(id).is_some_and(|it| it.state == State::Ongoing)
        };
        let aborts = self.policy.audit.is_on()
            && expected.is_none()
            && self.broker.look(id.into(), is_open).await == Ok(true);
        let mut trail = self.trail(context, || {
            aborts.then(|| Change::new("AbortTransaction", "TransactionalId", id).routine())
        });
        let producer =
            self.broker.init_transactional_producer(id.into(), timeout_ms, expected).await;
        // CONCURRENT_TRANSACTIONS means that the abort has begun.
        trail.finish(producer.err().filter(|code| *code != ErrorCode::ConcurrentTransactions));
        producer
    }

    /// Adds all of `partitions` to the transaction or none, and returns one error code per partition. `Err` means
    /// that the request as a whole is not authorized.
    pub(crate) async fn add_partitions_to_transaction(
        &self,
        context: &RequestContext,
        id: &str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        form: Enlistment,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let (view, version) = if form == Enlistment::ByProducer {
            self.policy.require(context, Write, Resource::TransactionalId(id))?;
            (self.view(context), 0)
        } else {
            (self.cluster_wide_view(context, ClusterAction).map_err(|it| it.code)?, EPOCH_BUMP_FROM)
        };
        let check = |it: &TopicPartition| {
            let partition = view.topic(Write, &it.topic)?.partition(it.partition);
            partition.map(drop).ok_or(ErrorCode::UnknownTopicOrPartition)
        };
        let errors: Vec<_> = partitions.iter().map(|it| check(it).err()).collect();
        if errors.iter().any(Option::is_some) {
            return Ok(errors
                .iter()
                .map(|it| it.unwrap_or(ErrorCode::OperationNotAttempted))
                .collect());
        }
        let all = |code| vec![code; errors.len()];
        Ok(if form == Enlistment::VerifyOnly {
            self.broker
                .verify_transaction(id.into(), producer, partitions)
                .await
                .unwrap_or_else(all)
        } else {
            let added =
                self.broker.add_to_transaction(id.into(), producer, partitions, version).await;
            all(added.err().unwrap_or(ErrorCode::None))
        })
    }

    pub(crate) async fn add_offsets_to_transaction(
        &self,
        context: &RequestContext,
        id: &str,
        producer: Producer,
        group: &str,
    ) -> Result<(), ErrorCode> {
        self.policy.require(context, Write, Resource::TransactionalId(id))?;
        self.policy.require(context, Read, Resource::Group(group))?;
        let (topic, groups) = (InternalTopic::ConsumerOffsets, &self.broker.coordinators().groups);
        if groups.partition_of(group).is_none() {
            // Creates the topic. A refused client would only look up its transaction coordinator, and retry forever.
            self.broker.find_coordinator(topic, group).await.map_err(|refusal| refusal.code)?;
        }
        let partition = groups.partition_of(group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let partition = TopicPartition { topic: topic.name().into(), partition };
        self.broker.add_to_transaction(id.into(), producer, vec![partition], 0).await
    }

    /// Commits or aborts a transaction, and returns the producer id and epoch for the next one. `version` is the
    /// client's `transaction.version`.
    pub async fn end_transaction(
        &self,
        context: &RequestContext,
        id: &str,
        producer: Producer,
        commit: bool,
        version: i16,
    ) -> Result<Producer, ErrorCode> {
        self.policy.require(context, Write, Resource::TransactionalId(id))?;
        self.broker.end_transaction(id.into(), producer, commit, version).await
    }

    /// Authorizes the caller to write transaction markers, and returns the metadata view in which to look up topics
    /// for [`BrokerService::write_markers`].
    pub(crate) fn marker_view<'a>(
        &'a self,
        context: &'a RequestContext,
    ) -> Result<MetadataView<'a>, ErrorCode> {
        self.cluster_wide_view(context, self.marker_permission(context)).map_err(|it| it.code)
    }

    /// Writes commit or abort markers to local partitions, and returns one error code per marker.
    pub(crate) async fn write_markers(
        &self,
        context: &RequestContext,
        markers: Vec<Marker>,
    ) -> Vec<ErrorCode> {
        let mut trail = self.trail(context, || {
            markers.iter().map(|it| {
                let details = json!({ "producer_id": it.producer_id, "commit": it.commit });
                self.partition_change("WriteTxnMarker", it.partition, details)
            })
        });
        let codes = match self.policy.require(
            context,
            self.marker_permission(context),
            Resource::Cluster,
        ) {
            Ok(()) => self.broker.write_markers(markers).await,
            Err(code) => vec![code; markers.len()],
        };
        trail.finish_each(codes.iter().copied().map(Some));
        codes
    }

    /// The cluster operation to authorize for writing transaction markers: Alter if the caller has it, otherwise
    /// ClusterAction. Either one is enough.
    pub(super) fn marker_permission(&self, context: &RequestContext) -> AclOperation {
        if self.allows(context, Alter, Resource::Cluster) { Alter } else { ClusterAction }
    }

    /// Describes a transaction, omitting the partitions of topics that the caller may not describe.
    pub async fn describe_transaction(
        &self,
        context: &RequestContext,
        id: &str,
    ) -> Result<Transaction, ErrorCode> {
        self.policy.require(context, Describe, Resource::TransactionalId(id))?;
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let found = self.broker.look(id.into(), |all, id| all.find(id).cloned()).await?;
        let mut transaction = found.ok_or(ErrorCode::TransactionalIdNotFound)?;
        transaction
            .partitions
            .retain(|it| self.allows(context, Describe, Resource::Topic(&it.topic)));
        Ok(transaction)
    }

    /// The transactions that pass `filter` and that the caller may describe.
    pub async fn list_transactions(
        &self,
        context: &RequestContext,
        filter: impl Fn(&Transaction) -> bool + Clone + Send + 'static,
    ) -> Result<Vec<ListedTransaction>, ErrorCode> {
        let look = move |all: &Transactions| -> Vec<_> {
            let row = |(id, transaction): (&Arc<str>, &Transaction)| ListedTransaction {
                transactional_id: id.clone().into(),
                producer_id: transaction.producer.id,
                transaction_state: transaction.state.name().into(),
            };
            all.iter().filter(|(_, transaction)| filter(transaction)).map(row).collect()
        };
        let mut listed = self.broker.look_at_all(look).await?.concat();
        listed.retain(|it| {
            self.allows(context, Describe, Resource::TransactionalId(&it.transactional_id))
        });
        Ok(listed)
    }
}
