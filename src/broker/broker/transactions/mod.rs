//! Transactions on this broker: what clients ask their coordinator, and what coordinators and leaders ask each other
//! (replication.md 5).
//!
//! ```text
//! client -- InitProducerId, AddPartitionsToTxn, EndTxn --> shard of the transactional id (`coordinator`)
//! client -- Produce --> leader: `enlist` -- Enlist -----> shard, before the first batch is appended
//! shard's effect --> `markers` -- WriteMarkers ---------> leader of each partition; when all have one: complete
//! ```

mod bridge_8;
mod completions;
#[cfg(test)]
mod completions_test;
mod demand;
#[cfg(test)]
mod deposed_test;
mod enlist;
mod hanging;
mod kept;
mod markers;
#[cfg(test)]
mod transactions_test;

use std::sync::Arc;
use std::time::Duration;

use completions::Addition;
pub(super) use completions::Completions;
pub(super) use demand::{Demand, Demands};
pub(super) use enlist::Enlist;
pub use enlist::{Enlisting, TransactionProtocol};
pub(super) use hanging::FindOwners;
pub use hanging::{HangingSearch, HangingTransaction};
pub(super) use self::kept::write_kept_outcomes;
pub(super) use markers::Markers;

use super::Broker;
use super::coordinator::Pending;
use super::disk_watch;
use super::partition::ProduceOutcome;
use super::purgatory::ProduceResult;
use super::serving::unresponsive;
use super::conditions::outcomes::Access;
use crate::coordinator::transaction::{TopicIds, TransactionShard, Transactions};
use crate::coordinator::{InternalTopic, Producer};
use crate::net::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::protocol::native::{
    EnlistReply, EnlistRequest, Frame, Kind, Marker, PartitionError, WireError, WriteMarkersReply,
    WriteMarkersRequest,
};
use crate::record::EndMarker;
use crate::storage::TransactionMarker;
use crate::storage::inspect::ProducerEntry;
use crate::types::{TopicIdPartition, TopicPartition, time};

/// How long the leader of a partition waits until a marker is committed.
const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

impl Broker {
    /// Gives the transactional id to the caller, and fences whoever had it. See `Transactions::init_producer`.
    pub async fn init_transactional_producer(
        &self,
        id: Arc<str>,
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Result<Producer, ErrorCode> {
        let init = || {
            let (ids, key) = (self.producer_ids.clone(), id.clone());
            self.coordinators.transactions.run(&id, move |shard, context| {
                shard.init_producer(&key, timeout_ms, expected, &|| ids.take(), context)
            })
        };
        let mut result = init().await?;
        if result == Err(ErrorCode::CoordinatorLoadInProgress) {
            // It needs a new producer id, and there was none.
            self.have_producer_ids().await?;
            result = init().await?;
        }
        self.replenish(result)
    }

    /// Adds partitions to a transaction, in the protocol of this version. Waits briefly for the last one to complete.
    pub async fn add_to_transaction(
        &self,
        id: Arc<str>,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        version: i16,
    ) -> Result<(), ErrorCode> {
        let addition = Addition { id, producer, topic_ids: self.topic_ids(&partitions), partitions, version };
        self.completions.add_after_last(&self.coordinators.transactions, addition).await
    }

    /// Whether the partitions are part of the open transaction of the producer.
    pub async fn verify_transaction(
        &self,
        id: Arc<str>,
        producer: Producer,
        partitions: Vec<TopicPartition>,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let topic_ids = self.topic_ids(&partitions);
        self.verify_in(id, producer, partitions, topic_ids).await
    }

    async fn verify_in(
        &self,
        id: Arc<str>,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        topic_ids: TopicIds,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let verify = move |transactions: &Transactions, id: &str| {
            let codes = transactions.verify_partitions(id, producer, &partitions);
            let is_settled = match codes {
                Ok(_) => transactions.find(id).is_some_and(|it| it.covers(&partitions, &topic_ids)),
                Err(code) => !TransactionShard::is_final_refusal(code),
            };
            if is_settled { Ok(codes) } else { Err((partitions, topic_ids)) }
        };
        let (partitions, topic_ids) = match self.look(id.clone(), verify).await? {
            Ok(codes) => return codes,
            Err(asked) => asked,
        };
        let confirmed = self.coordinators.transactions.run(&id.clone(), move |shard, context| {
            shard.confirm_partitions(&id, producer, &partitions, &topic_ids, context)
        });
        confirmed.await?
    }

    /// The topics that have the names of `partitions` here. At format level 8 no leader tells which topic it means.
    fn topic_ids(&self, partitions: &[TopicPartition]) -> TopicIds {
        self.publication.with_image(|image| {
            let named = partitions.iter().filter(|_| image.form() == Form::Current);
            named.filter_map(|it| Some((it.topic.clone(), *image.topic_ids.get(&it.topic)?))).collect()
        })
    }

    /// Ends a transaction; answers with the producer of the next one. See `Transactions::end`.
    pub async fn end_transaction(
        &self,
        id: Arc<str>,
        producer: Producer,
        commit: bool,
        version: i16,
    ) -> Result<Producer, ErrorCode> {
        let (ids, key) = (self.producer_ids.clone(), id.clone());
        let shards = &self.coordinators.transactions;
        let result = shards.run(&key, move |shard, context| {
            shard.end(&id, producer, commit, version, &|| ids.take(), context)
        });
        self.replenish(result.await?)
    }

    /// Looks at the transactions of the shard that has `id`.
    pub async fn look<R: Send + 'static>(
        &self,
        id: Arc<str>,
        look: impl FnOnce(&Transactions, &str) -> R + Send + 'static,
    ) -> Result<R, ErrorCode> {
        let key = id.clone();
        let shards = &self.coordinators.transactions;
        shards.read(&key, move |shard, _| look(shard.transactions(), &id)).await
    }

    /// Looks at the transactions of every shard here.
    pub async fn look_at_all<R: Send + 'static>(
        &self,
        look: impl Fn(&Transactions) -> R + Clone + Send + 'static,
    ) -> Result<Vec<R>, ErrorCode> {
        let shards = &self.coordinators.transactions;
        let all = shards.led().into_iter().map(|partition| {
            let look = look.clone();
            shards.read_on(Some(partition), move |shard, _| look(shard.transactions()))
        });
        let mut seen = Vec::new();
        for looked in all.collect::<Vec<_>>() {
            match looked.await {
                Ok(result) => seen.push(result),
                // It went elsewhere just now.
                Err(ErrorCode::NotCoordinator) => {}
                Err(code) => return Err(code),
            }
        }
        Ok(seen)
    }

    /// Ends transactions in partitions that this broker leads. One code for each marker, once it is committed.
    pub async fn write_markers(&self, markers: Vec<Marker>) -> Vec<ErrorCode> {
        self.write_demanded(markers, &Demand::lasting()).await
    }

    async fn write_demanded(&self, markers: Vec<Marker>, demand: &Demand) -> Vec<ErrorCode> {
        let image = self.image();
        let offsets = InternalTopic::ConsumerOffsets.find(&image).map(|(topic_id, _)| topic_id);
        let deadline = time::now() + MARKER_TIMEOUT;
        let ids = Vec::from_iter(markers.iter().map(|it| it.partition));
        let begun = markers.into_iter().map(|marker| {
            let id = marker.partition;
            let marker = TransactionMarker {
                producer_id: marker.producer_id,
                producer_epoch: marker.producer_epoch,
                end: EndMarker {
                    commits: marker.commit,
                    coordinator_epoch: marker.coordinator_epoch,
                },
                is_epoch_bumped: marker.is_epoch_bumped,
            };
            if Some(id.topic_id) == offsets {
                let groups = &self.coordinators.groups;
                Begun::Offsets(groups.write_marker(id.partition, marker, demand.clone()))
            } else {
                // Clients do not find the replica of a deleted topic, but its transactions must end too.
                let deleted = self.partition(id).filter(|it| crate::metadata::deleted::is_hidden(&it.name().topic));
                Begun::Partition(match deleted.map_or_else(|| self.find_partition(id), Ok) {
                    // The coordinator retries; waiting would hold up the markers of other partitions.
                    Ok(partition) if partition.is_blocked() => {
                        ProduceOutcome::Done(Err(unresponsive(&partition)))
                    }
                    Ok(partition) => partition.write_marker(&marker, demand, deadline),
                    Err(error) => ProduceOutcome::Done(Err(error)),
                })
            }
        });
        let mut codes = Vec::new();
        for (begun, id) in super::disk_watch::append_together(|| begun.collect::<Vec<_>>()).into_iter().zip(ids) {
            // Markers count as writes, because their producers send nothing until they are written.
            if let Begun::Partition(ProduceOutcome::Done(Err(error))) = &begun
                && error.code != ErrorCode::ConcurrentTransactions
            {
                self.work.outcomes.on_error(id, Access::Write, error);
            }
            let code = begun.code().await;
            if code == ErrorCode::None {
                self.work.outcomes.on_success(id, Access::Write);
            }
            codes.push(code);
        }
        codes
    }

    /// As a coordinator asks, as long as it lives and waits for the answer.
    async fn write_markers_of(&self, request: WriteMarkersRequest) -> Vec<ErrorCode> {
        let WriteMarkersRequest { sender, number, given_up, markers } = request;
        let image = self.image();
        let node = image.brokers.iter().find(|(_, it)| it.registration.incarnation == sender);
        let Some((node_id, _)) = node else {
            return vec![ErrorCode::RequestTimedOut; markers.len()];
        };
        let demand = self.marker_demands.add((*node_id, sender), number, given_up);
        self.write_demanded(markers, &demand).await
    }

    /// Who has written to a partition, as the replica here knows.
    pub fn describe_producers(
        &self,
        id: TopicIdPartition,
    ) -> Result<Vec<ProducerEntry>, PartitionError> {
        let partition = self.find_partition(id)?;
        Ok(disk_watch::on_log(partition.log(), || partition.log().producers()))
    }

    async fn have_producer_ids(&self) -> Result<(), ErrorCode> {
        if self.producer_ids.is_empty() {
            let (node_id, broker_epoch) = (self.node_id(), self.identity.broker_epoch());
            let filled = self.producer_ids.fill_reserve(&*self.control, node_id, broker_epoch);
            filled.await.map_err(|refusal| refusal.code)?;
        }
        Ok(())
    }

    fn replenish<R>(&self, result: R) -> R {
        if self.producer_ids.wants_block() {
            self.signals.want_producer_ids();
        }
        result
    }

    pub(super) async fn on_transaction_call(&self, frame: Frame) -> Result<Reply, WireError> {
        let malformed = |error: crate::codec::Error| WireError::Malformed(error.to_string());
        match frame.kind {
            Kind::Enlist => {
                let request: EnlistRequest = frame.body().map_err(malformed)?;
                Ok(Reply::new(&EnlistReply { codes: self.enlist_here(Enlist { request, topic_ids: TopicIds::new() }).await }))
            }
            Kind::WriteMarkers => {
                let request: WriteMarkersRequest = frame.body().map_err(malformed)?;
                let codes = self.write_markers_of(request).await;
                Ok(Reply::new(&WriteMarkersReply { codes }))
            }
            _ => Err(WireError::Unexpected),
        }
    }
}

/// A marker on its way.
enum Begun {
    Partition(ProduceOutcome),
    Offsets(Pending<()>),
}

impl Begun {
    async fn code(self) -> ErrorCode {
        let result: Result<(), ErrorCode> = match self {
            Self::Offsets(written) => written.await,
            Self::Partition(outcome) => {
                let result: ProduceResult = match outcome {
                    ProduceOutcome::Done(result) => result,
                    ProduceOutcome::Wait(waiter) => waiter.await,
                };
                result.map(|_| ()).map_err(|error| error.code)
            }
        };
        result.err().unwrap_or(ErrorCode::None)
    }
}
