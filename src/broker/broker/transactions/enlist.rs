//! Before the first batch of a transaction in a partition: its coordinator must know that the partition takes part
//! (KIP-890).
//!
//! The log gives a guard before the question; it is good for the append only while nothing has ended or begun a
//! transaction of the producer there meanwhile. So an answer that comes late opens nothing. A producer whose transactions
//! have an epoch each may be there while the marker of its last one is still on its way: then the question is asked again,
//! with another guard.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::super::{Broker, disk_watch};
use super::Addition;
use crate::broker::envelope::calls::PeerCall;
use crate::controller::Refusal;
use crate::coordinator::transaction::{EPOCH_BUMP_FROM, TopicIds};
use crate::coordinator::{InternalTopic, Producer, partition_of};
use crate::metadata::MetadataImage;
use crate::net;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Form, Message, Schema};
use crate::protocol::native::{EnlistReply, EnlistRequest, Kind, PartitionError};
use crate::record::BatchHeader;
use crate::storage::VerificationGuard;
use crate::types::log::debug;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, TopicPartition};

/// How long the coordinator may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// What a client understands, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionProtocol {
    /// It adds partitions itself, and takes INVALID_TXN_STATE for an answer.
    Oldest,
    /// It adds partitions itself, and knows TRANSACTION_ABORTABLE.
    Abortable,
    /// Its writes add their partitions.
    Implicit,
}

/// For each batch: the guard to append it with, or why it must not be appended.
pub type Enlisting = Vec<Result<Option<VerificationGuard>, PartitionError>>;

/// A leader's question to the coordinator, with the topics that it means by the names.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::broker) struct Enlist {
    pub(super) request: EnlistRequest,
    pub(super) topic_ids: TopicIds,
}

impl Message for Enlist {
    const SCHEMA: Schema = Schema { name: "Enlist", number: 239, version: 1, level: 9 };
}

impl PeerCall for Enlist {
    type Reply = EnlistReply;

    async fn serve(self, broker: &Broker) -> Result<EnlistReply, Refusal> {
        Ok(EnlistReply { codes: broker.enlist_here(self).await })
    }
}

/// A batch that waits for the word of the coordinator.
struct Unverified {
    index: usize,
    producer: Producer,
    sequence: i32,
    at: TopicIdPartition,
    partition: TopicPartition,
    /// `None`: it is open by now.
    guard: Option<VerificationGuard>,
}

impl Broker {
    /// Asks the coordinator of `id` about those of the batches that begin a transaction. `None`: there are none, and
    /// nothing is to be waited for.
    pub fn enlist(
        self: &Arc<Self>,
        id: Arc<str>,
        batches: &[(TopicIdPartition, BytesMut)],
        protocol: TransactionProtocol,
    ) -> Option<impl Future<Output = Enlisting> + Send + 'static + use<>> {
        // The topic may be deleted and its open transaction over, and only a new epoch would tell the next one from it.
        let may_have_ended = protocol != TransactionProtocol::Implicit && !self.clock().has_current_metadata();
        let image = self.image();
        let mut refused = Vec::new();
        let unverified = batches.iter().enumerate().filter_map(|(index, (at, batch))| {
            let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_transactional)?;
            let topic = image.topic_by_id(at.topic_id)?.name.clone();
            let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
            let sequence = header.base_sequence;
            let begun = self.find_partition(*at).and_then(|replica| {
                // After the look-up: the image that brings a replica back from a deletion has all its outcomes.
                if self.has_kept_outcome(*at, producer.id) {
                    let message = "the producer's last transaction has not ended in this partition yet".to_owned();
                    return Err(PartitionError::new(ErrorCode::NotEnoughReplicas, message));
                }
                let bumps_epochs = protocol == TransactionProtocol::Implicit;
                replica.begin_verification((producer.id, producer.epoch), sequence, bumps_epochs)
            });
            // The refusal stands. If this broker leads by the time of the append, an unverified batch would fail there
            // with INVALID_TXN_STATE, which is fatal to the producer.
            let guard = begun.map_err(|error| refused.push((index, error))).ok()?;
            if guard.is_none() && (!may_have_ended || crate::types::probes::regressed!(TrustOpenTransactions)) {
                return None;
            }
            let partition = TopicPartition { topic, partition: at.partition };
            Some(Unverified { index, producer, sequence, at: *at, partition, guard })
        });
        let unverified: Vec<_> = unverified.collect();
        if unverified.is_empty() && refused.is_empty() {
            return None;
        }
        let (broker, count) = (self.clone(), batches.len());
        Some(async move {
            let mut results = broker.enlist_all(id, unverified, count, protocol).await;
            for (index, error) in refused {
                results[index] = Err(error);
            }
            results
        })
    }

    fn guard(
        &self,
        at: TopicIdPartition,
        producer: Producer,
        sequence: i32,
        protocol: TransactionProtocol,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let replica = self.partition(at).map_or_else(|| self.find_partition(at), Ok);
        let replica = replica.map_err(|error| error.code)?;
        let bumps_epochs = protocol == TransactionProtocol::Implicit;
        replica
            .begin_verification((producer.id, producer.epoch), sequence, bumps_epochs)
            .map_err(|error| error.code)
    }

    async fn enlist_all(
        &self,
        id: Arc<str>,
        mut unverified: Vec<Unverified>,
        count: usize,
        protocol: TransactionProtocol,
    ) -> Enlisting {
        let mut results: Enlisting = (0..count).map(|_| Ok(None)).collect();
        let Some(producer) = unverified.first().map(|it| it.producer) else { return results };
        let is_one = unverified.iter().all(|it| it.producer == producer);
        let codes = if is_one {
            self.ask_coordinator(id, producer, &mut unverified, protocol).await
        } else {
            Err(ErrorCode::InvalidProducerIdMapping)
        };
        for (position, it) in unverified.iter().enumerate() {
            let code = codes.as_ref().map_or_else(|code| *code, |codes| codes[position]);
            results[it.index] = match told(code, protocol) {
                ErrorCode::None => Ok(it.guard),
                told => Err(refusal(told, code)),
            };
        }
        results
    }

    /// As [`Broker::enlist`], for the offsets of a group that its coordinator, which is this broker, is to write.
    pub async fn enlist_offsets(
        &self,
        id: Arc<str>,
        producer: Producer,
        partition: i32,
        protocol: TransactionProtocol,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let topic = InternalTopic::ConsumerOffsets;
        let find = |image: &_| topic.find(image);
        let (topic_id, _) =
            self.publication.with_image(find).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let at = TopicIdPartition { topic_id, partition };
        let guard = self.guard(at, producer, -1, protocol)?;
        if guard.is_none() {
            return Ok(None);
        }
        let partition = TopicPartition { topic: topic.name().into(), partition };
        let mut asked = [Unverified { index: 0, producer, sequence: -1, at, partition, guard }];
        let codes = self.ask_coordinator(id, producer, &mut asked, protocol).await;
        match codes.map_or_else(|code| code, |codes| codes[0]) {
            ErrorCode::None => Ok(asked[0].guard),
            code => Err(code),
        }
    }

    /// Of `asked`, which gets the guards of the moment before the last question.
    async fn ask_coordinator(
        &self,
        id: Arc<str>,
        producer: Producer,
        asked: &mut [Unverified],
        protocol: TransactionProtocol,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let count = asked.len();
        let request = EnlistRequest {
            transactional_id: id.as_ref().to_owned(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            partitions: asked.iter().map(|it| it.partition.clone()).collect(),
            verify_only: protocol != TransactionProtocol::Implicit,
        };
        let topic_ids = asked.iter().map(|it| (it.partition.topic.clone(), it.at.topic_id)).collect();
        let call = Enlist { request, topic_ids };
        // A verification writes nothing, so a deposed coordinator would confirm a transaction that its successor has ended.
        let verified = asked.iter().filter(|_| call.request.verify_only);
        let epoch_min = verified
            .filter_map(|it| self.partition(it.at))
            .map(|it| disk_watch::on_log(it.log(), || it.log().coordinator_epoch(producer.id)))
            .fold(-1, i32::max);
        loop {
            let codes = self.ask_coordinator_once(&id, &call, epoch_min).await?;
            let asks_again = match codes {
                // A batch that was asked about in a way that names no epoch could be one of a transaction that has ended.
                _ if call.request.verify_only => false,
                Ok(_) => self.renew_guards(asked, protocol)?,
                Err(_) => false,
            };
            if asks_again {
                continue;
            }
            return codes.and_then(|codes| {
                let is_whole = codes.len() == count;
                if is_whole { Ok(codes) } else { Err(ErrorCode::UnknownServerError) }
            });
        }
    }

    /// Whether a transaction of the producer has ended or begun since the last ones.
    fn renew_guards(
        &self,
        asked: &mut [Unverified],
        protocol: TransactionProtocol,
    ) -> Result<bool, ErrorCode> {
        let mut is_changed = false;
        for it in asked {
            let guard = self.guard(it.at, it.producer, it.sequence, protocol)?;
            is_changed |= guard != it.guard;
            it.guard = guard;
        }
        Ok(is_changed)
    }

    async fn ask_coordinator_once(
        &self,
        id: &str,
        call: &Enlist,
        epoch_min: i32,
    ) -> Result<Result<Vec<ErrorCode>, ErrorCode>, ErrorCode> {
        // The newest, as `while_led` looks at that.
        let image = self.control.images().borrow().clone();
        let found = InternalTopic::TransactionState.find(&image).and_then(|(topic_id, count)| {
            let shard = TopicIdPartition { topic_id, partition: partition_of(id, count) };
            let state = image.partition(shard).filter(|it| it.leader_epoch.0 >= epoch_min)?;
            Some((shard, state.leader.known()?))
        });
        let (shard, leader) = found.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let is_level_8 = image.form() == Form::Level8;
        let answer = async {
            if leader == self.node_id() {
                // Its shard never answers if an append of it hangs.
                let topic_ids = if is_level_8 { TopicIds::new() } else { call.topic_ids.clone() };
                return Ok(self.enlist_here(Enlist { request: call.request.clone(), topic_ids }).await);
            }
            if is_level_8 {
                let answer = self.call_peer(leader, Kind::Enlist, &call.request, CALL_TIMEOUT).await;
                return answer.map(|(EnlistReply { codes }, _)| codes);
            }
            let answer = self.ask_peer(leader, call, CALL_TIMEOUT).await?;
            Ok(answer.map_or(Err(ErrorCode::CoordinatorNotAvailable), |it| it.codes))
        };
        match self.while_led(leader, &[shard], answer).await {
            Some(Ok(codes)) => Ok(codes),
            other => {
                debug!(%leader, ?other, "transaction coordinator did not respond");
                Err(ErrorCode::NetworkException)
            }
        }
    }

    /// The coordinator's side of it.
    pub(super) async fn enlist_here(&self, Enlist { request, topic_ids }: Enlist) -> Result<Vec<ErrorCode>, ErrorCode> {
        let EnlistRequest { transactional_id, producer_id, producer_epoch, partitions, verify_only } = request;
        let (id, producer) = (Arc::from(transactional_id), Producer { id: producer_id, epoch: producer_epoch });
        // The leader's metadata may be ahead. What is not known here when the markers are written counts as purged, and
        // would never hear how the transaction ended. It may also be behind, and lack a deletion and a kept outcome.
        let image = self.control.images().borrow().clone();
        let is_open = |it: &TopicPartition| {
            let topic = topic_ids.get(&it.topic).map_or_else(|| image.topic(&it.topic), |id| image.live_topic(*id));
            topic.is_some_and(|topic| {
                let at = TopicIdPartition { topic_id: topic.topic_id, partition: it.partition };
                topic.partition(it.partition).is_some() && image.kept_outcome(&(at, producer_id)).is_none()
            })
        };
        if !partitions.iter().all(is_open) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        drop(image);
        if verify_only {
            return self.verify_in(id, producer, partitions, topic_ids).await;
        }
        let codes = vec![ErrorCode::None; partitions.len()];
        let addition = Addition { id, producer, partitions, topic_ids, version: EPOCH_BUMP_FROM };
        self.completions.add_after_last(&self.coordinators.transactions, addition).await.map(|()| codes)
    }

    /// What a call of `leader` comes to; `None` once it does not lead all of the partitions: a broker that is frozen never
    /// answers.
    pub(in crate::broker) async fn while_led<T>(
        &self,
        leader: NodeId,
        partitions: &[TopicIdPartition],
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let is_led = |image: &MetadataImage| {
            partitions.iter().all(|&id| image.partition(id).is_some_and(|it| it.leader == leader))
        };
        // What is published may be late: it waits for the partitions here.
        let mut images = self.control.images();
        tokio::select! {
            biased;
            Ok(_) = images.wait_for(|image| !is_led(image)) => None,
            result = call => Some(result),
        }
    }

    /// Calls another broker from the data runtime.
    pub(in crate::broker) async fn call_peer<Q: serde::Serialize, R: serde::de::DeserializeOwned>(
        &self,
        node_id: NodeId,
        kind: Kind,
        request: &Q,
        within: Duration,
    ) -> Result<(R, Bytes), net::Error> {
        let peer = self
            .publication
            .with_image(|image| Some(image.broker(node_id)?.registration.endpoints.peer.clone()));
        let peer = peer.ok_or_else(|| net::Error::Lost(format!("unknown broker {node_id}")))?;
        self.data_peers.call(&peer, kind, request, Bytes::new(), within).await
    }
}

/// What the coordinator says, in terms that a producer knows.
fn told(code: ErrorCode, protocol: TransactionProtocol) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if protocol == TransactionProtocol::Oldest => {
            ErrorCode::InvalidTxnState
        }
        // A producer knows no coordinators where it writes, but it tries this one again.
        ErrorCode::NetworkException
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ConcurrentTransactions if protocol != TransactionProtocol::Implicit => {
            ErrorCode::NotEnoughReplicas
        }
        code => code,
    }
}

fn refusal(code: ErrorCode, said: ErrorCode) -> PartitionError {
    let message = format!("the transaction coordinator returned {}", said.name());
    PartitionError::new(code, message)
}
