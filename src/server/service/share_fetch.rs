//! ShareFetch and ShareAcknowledge: the data path of share groups.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use tokio::time::timeout;

use super::AclOperation::Read;
use super::{BrokerService, RequestContext, Resource};
use crate::broker::share::{
    Delivered, Receipt, ShareConfig, ShareConnection, ShareMember, ShareQuery,
};
use crate::controller::{Refusal, invalid};
use crate::coordinator::group::share::parse_acknowledgements;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ACKNOWLEDGE_RENEW, AcknowledgementBatch, SHARE_SESSION_CLOSE, SHARE_SESSION_OPEN, ShareTopic,
    Text,
};
use crate::protocol::native::PartitionError;
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

/// The size limit of a share group member id, in bytes. Clients send a UUID.
const MEMBER_ID_SIZE_MAX: usize = 255;

/// What ShareFetch and ShareAcknowledge have in common.
#[derive(Debug)]
pub(crate) struct ShareRequest {
    pub(crate) group_id: Option<Text>,
    pub(crate) member_id: Option<Text>,
    pub(crate) session_epoch: i32,
    pub(crate) is_renewal: bool,
    pub(crate) topics: Vec<ShareTopic>,
}

#[derive(Debug)]
pub(crate) struct ShareOutcome {
    pub(crate) lock_ms: i32,
    /// The result for each partition in the request, and for each other partition in the share session that
    /// has records or an error.
    pub(crate) partitions: BTreeMap<TopicIdPartition, PartitionOutcome>,
}

#[derive(Debug, Default)]
pub(crate) struct PartitionOutcome {
    pub(crate) acknowledge_error: Option<PartitionError>,
    pub(crate) fetch_error: Option<PartitionError>,
    pub(crate) delivered: Option<Delivered>,
}

type Receipts = Vec<(TopicIdPartition, Result<Receipt, PartitionError>)>;
type Fetched = Vec<(TopicIdPartition, Result<Option<Delivered>, PartitionError>)>;

impl ShareRequest {
    fn partitions(&self) -> impl Iterator<Item = (TopicIdPartition, &[AcknowledgementBatch])> {
        self.topics.iter().flat_map(|ShareTopic { topic_id, partitions }| {
            partitions.iter().map(|it| {
                let id = TopicIdPartition { topic_id: *topic_id, partition: it.partition_index };
                (id, it.acknowledgement_batches.as_slice())
            })
        })
    }

    fn outcome(
        &self,
        config: &ShareConfig,
        errors: Vec<(TopicIdPartition, PartitionError)>,
    ) -> ShareOutcome {
        let named = self.partitions().map(|(id, _)| (id, PartitionOutcome::default()));
        let mut partitions: BTreeMap<_, _> = named.gather();
        for (id, error) in errors {
            partitions.entry(id).or_default().acknowledge_error = Some(error);
        }
        ShareOutcome { lock_ms: config.limits.lock_ms, partitions }
    }
}

/// Waits until every acknowledgement in `receipts` is stored, and returns the partitions that failed.
async fn failures(receipts: Receipts) -> Vec<(TopicIdPartition, PartitionError)> {
    let wait = |(id, receipt): (_, Result<Receipt, _>)| async move {
        match receipt {
            Ok(receipt) => receipt.stored().await.err().map(|error| (id, error)),
            Err(error) => Some((id, error)),
        }
    };
    join_all(receipts.into_iter().map(wait)).await.into_iter().flatten().collect()
}

impl BrokerService {
    /// Applies the acknowledgements, then acquires records from the partitions of the session.
    pub(crate) async fn share_fetch(
        &self,
        context: &RequestContext,
        request: &ShareRequest,
        (query, forgotten): (ShareQuery, &[TopicIdPartition]),
        connection: &ShareConnection,
    ) -> Result<ShareOutcome, Refusal> {
        let member = self.share_member(context, request)?;
        let epoch = request.session_epoch;
        if epoch == SHARE_SESSION_OPEN && request.partitions().any(|(_, it)| !it.is_empty()) {
            return invalid("a request that opens a share session cannot acknowledge records");
        }
        let added: Vec<_> = request.partitions().map(|(id, _)| id).collect();
        let mut partitions = self
            .broker
            .update_share_session((&member, epoch), (&added, forgotten), connection)
            .inspect_err(|refusal| {
                if refusal.code == ErrorCode::ShareSessionLimitReached {
                    self.policy.note_refusal(&refusal.message);
                }
            })?;
        if epoch == SHARE_SESSION_CLOSE || query.records_max <= 0 || query.bytes_max == 0 {
            partitions.clear();
        }
        let config = self.broker.share_config(&member.group);
        let receipts = self.acknowledge_all(context, request, &member, &config);
        // In this order, the acknowledgements and an acquisition that needs no wait are stored by one write.
        let fetch = self.deliver(context, &member, partitions, query, &config);
        let (fetched, errors) = join(fetch, failures(receipts)).await;
        let mut outcome = request.outcome(&config, errors);
        for (id, result) in fetched {
            let row = outcome.partitions.entry(id).or_default();
            match result {
                Ok(delivered) => row.delivered = delivered,
                Err(error) => row.fetch_error = Some(error),
            }
        }
        Ok(outcome)
    }

    pub(crate) async fn share_acknowledge(
        &self,
        context: &RequestContext,
        request: &ShareRequest,
    ) -> Result<ShareOutcome, Refusal> {
        let member = self.share_member(context, request)?;
        self.broker.continue_share_session(&member, request.session_epoch)?;
        let config = self.broker.share_config(&member.group);
        let receipts = self.acknowledge_all(context, request, &member, &config);
        Ok(request.outcome(&config, failures(receipts).await))
    }

    fn share_member(
        &self,
        context: &RequestContext,
        request: &ShareRequest,
    ) -> Result<ShareMember, Refusal> {
        let Some(group) = request.group_id.as_deref().filter(|it| !it.is_empty()) else {
            return invalid("the request has no group id");
        };
        self.authorize(context, Read, Resource::Group(group))?;
        match request.member_id.as_deref() {
            Some(id) if (1..=MEMBER_ID_SIZE_MAX).contains(&id.len()) => {
                Ok(ShareMember { group: group.into(), id: id.into() })
            }
            _ => invalid(format!("the member id must have 1 to {MEMBER_ID_SIZE_MAX} bytes")),
        }
    }

    /// Applies the request's acknowledgements to each partition. Also closes the share session if the
    /// request's epoch asks for that.
    fn acknowledge_all(
        &self,
        context: &RequestContext,
        request: &ShareRequest,
        member: &ShareMember,
        config: &ShareConfig,
    ) -> Receipts {
        let acknowledge = |id, batches| {
            self.authorize_partition(context, Read, id)?;
            let parsed = parse_acknowledgements(batches, request.is_renewal);
            let parsed = parsed.map_err(|it| PartitionError::new(it.code, it.message))?;
            if !config.may_renew && parsed.iter().any(|it| it.kind == ACKNOWLEDGE_RENEW) {
                let message = "the group has share.renew.acknowledge.enable=false";
                return Err(PartitionError::new(ErrorCode::InvalidRecordState, message));
            }
            self.broker.acknowledge_shared(member, id, &parsed, config)
        };
        let asked = request.partitions().filter(|(_, batches)| !batches.is_empty());
        let receipts = asked.map(|(id, batches)| (id, acknowledge(id, batches))).collect();
        if request.session_epoch == SHARE_SESSION_CLOSE {
            self.broker.close_share_session(member, None);
        }
        receipts
    }

    async fn deliver(
        &self,
        context: &RequestContext,
        member: &ShareMember,
        mut partitions: Vec<TopicIdPartition>,
        mut query: ShareQuery,
        config: &ShareConfig,
    ) -> Fetched {
        let mut denied = Fetched::new();
        partitions.retain(|&id| {
            let allowed = self.authorize_partition(context, Read, id);
            allowed.map_err(|error| denied.push((id, Err(error)))).is_ok()
        });
        if partitions.is_empty() {
            return denied;
        }
        // `consumer_byte_rate` is waited for before records are locked.
        let quota = context.meter().and_then(|meter| Some((meter, meter.fetch_size_max()?)));
        if let Some((meter, size_max)) = quota {
            if timeout(query.wait, Box::pin(meter.admit_read())).await.is_err() {
                return denied;
            }
            query.bytes_max = query.bytes_max.min(size_max.max(1));
            query.bytes_min = query.bytes_min.min(size_max.div_ceil(2));
        }
        if !denied.is_empty() {
            query.wait = std::time::Duration::ZERO;
        }
        let found = self.broker.acquire_shared(member, &partitions, query, config).await;
        let confirmed = found.into_iter().map(|(id, delivery)| async move {
            // The client chooses how long a fetch waits, so the permission may have been revoked meanwhile.
            let allowed =
                || context.require_unrevoked().and(self.authorize_partition(context, Read, id));
            match delivery.and_then(|it| allowed().map(|()| it)) {
                Ok(delivery) => (id, Ok(self.broker.confirm_delivery(delivery).await)),
                Err(error) => (id, Err(error)),
            }
        });
        let mut fetched = join_all(confirmed).await;
        if let Some((meter, _)) = quota {
            let delivered = fetched.iter().filter_map(|(_, result)| result.as_ref().ok()?.as_ref());
            meter.charge_read(delivered.map(|it| it.slice.size).sum());
        }
        if let Some(mut reads) = context.client().map(|it| it.reads()) {
            // Partitions without records have no result.
            partitions
                .iter()
                .filter(|id| self.broker.partition(**id).is_some())
                .for_each(|id| reads.add(id.topic_id, 0));
            for (id, delivered) in
                fetched.iter().filter_map(|(id, it)| Some((id, it.as_ref().ok()?.as_ref()?)))
            {
                reads.add(id.topic_id, delivered.slice.size as u64);
            }
        }
        fetched.append(&mut denied);
        fetched
    }
}
