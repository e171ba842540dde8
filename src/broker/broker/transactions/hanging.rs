//! Finds and aborts hanging transactions: those that are open in a partition and that no coordinator will end, as
//! after the loss of a marker.
//!
//! A coordinator knows a partition before the first batch, and forgets it only after the marker. So a transaction hangs
//! if it is open both before and after an answer of its coordinator that lacks the partition. No clock is involved.
//!
//! Invariant: an abort never covers a record that was written after that answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::Demand;
use crate::broker::envelope::calls::PeerCall;
use crate::broker::{Broker, Partition};
use crate::controller::Refusal;
use crate::coordinator::transaction::{TransactionShard, Transactions};
use crate::coordinator::{Changes, InternalTopic};
use crate::metadata::deleted::is_hidden;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::Marker;
use crate::storage::inspect::ProducerEntry;
use crate::types::gather::Gather;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, Offset, ProducerId, TopicIdPartition, TopicPartition};

const LIST_TIMEOUT: Duration = Duration::from_secs(1);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

/// An open transaction that no coordinator will end. It blocks `read_committed` consumers, compaction and uploads of its
/// partition from `first_offset` on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HangingTransaction {
    pub topic: String,
    pub partition: i32,
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub first_offset: Offset,
    /// The producer's transactional id. `None` if no coordinator knows the producer.
    pub transactional_id: Option<String>,
}

impl HangingTransaction {
    /// Returns the id that `kontiki txn abort` takes: the transactional id, or else `producer:ID`.
    pub fn id(&self) -> String {
        self.transactional_id.clone().unwrap_or_else(|| format!("producer:{}", self.producer_id))
    }
}

/// The hanging transactions that one broker finds in the partitions that it leads.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HangingSearch {
    pub found: Vec<HangingTransaction>,
    /// The reasons why the search may be incomplete, as sentences that name no topic.
    pub gaps: Vec<String>,
}

/// An inter-broker request that asks the transaction coordinator which transactional ids own the given producer ids.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct FindOwners {
    shards: Vec<i32>,
    producers: BTreeSet<ProducerId>,
    /// If true, each coordinator proves that it is still in charge by committing a record before it answers.
    is_confirmed: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct Owner {
    producer_id: ProducerId,
    transactional_id: String,
    /// The partitions of the producer's open transaction, which will get a marker.
    partitions: Vec<TopicPartition>,
}

impl Message for FindOwners {
    const SCHEMA: Schema = Schema { name: "FindOwners", number: 60, version: 1, level: 7 };
}

impl PeerCall for FindOwners {
    /// The owners found in each requested shard; `None` for a shard that cannot answer.
    type Reply = Vec<Option<Vec<Owner>>>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        let (producers, is_confirmed) = (Arc::new(self.producers), self.is_confirmed);
        let mut asked = Vec::new();
        for number in self.shards {
            let producers = producers.clone();
            asked.push(broker.coordinators.transactions.run_on(Some(number), move |shard, _| {
                let changes =
                    if is_confirmed { TransactionShard::barrier() } else { Changes::none() };
                (changes, owners_in(shard.transactions(), &producers))
            }));
        }
        Ok(join_all(asked).await.into_iter().map(Result::ok).collect())
    }
}

fn owners_in(transactions: &Transactions, producers: &BTreeSet<ProducerId>) -> Vec<Owner> {
    let found = transactions.iter().filter(|(_, it)| producers.contains(&it.producer.id));
    let owners = found.map(|(id, it)| Owner {
        producer_id: it.producer.id,
        transactional_id: id.to_string(),
        partitions: it.partitions.iter().filter(|_| it.state.is_open()).cloned().collect(),
    });
    owners.collect()
}

/// The combined answers of the transaction coordinators to [`FindOwners`].
#[derive(Default)]
struct Owners {
    by_producer: BTreeMap<ProducerId, Owner>,
    lacks_shards: bool,
}

impl Owners {
    /// Returns the `open` transaction of partition `name` as hanging, if it is certain that no coordinator will end it.
    fn disowned(&self, name: &TopicPartition, open: &ProducerEntry) -> Option<HangingTransaction> {
        let owner = self.by_producer.get(&open.producer_id);
        let may_end = owner.map_or(self.lacks_shards, |it| it.partitions.contains(name));
        (!may_end).then(|| HangingTransaction {
            topic: name.topic.to_string(),
            partition: name.partition,
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            first_offset: open.transaction_first_offset,
            transactional_id: owner.map(|it| it.transactional_id.clone()),
        })
    }
}

impl Broker {
    /// Finds the hanging transactions (open, but no coordinator will end them) in the partitions that this broker
    /// leads. Waits up to a second for the coordinators. Call it on the Tokio runtime that serves records.
    pub async fn hanging_transactions(&self) -> HangingSearch {
        let mut open: Vec<(Arc<Partition>, ProducerEntry)> = Vec::new();
        for partition in self.registry.all().values().filter(|it| !is_hidden(&it.name().topic)) {
            open.extend(
                partition.local_transactions().into_iter().map(|it| (partition.clone(), it)),
            );
        }
        if open.is_empty() {
            return HangingSearch::default();
        }
        let producers = open.iter().map(|(_, it)| it.producer_id).gather();
        let owners = self.find_owners(producers, false).await;
        let hanging = open.iter().filter_map(|(partition, entry)| {
            let disowned = owners.disowned(partition.name(), entry)?;
            (!self.has_kept_outcome(partition.id(), entry.producer_id)
                && partition.local_transactions().contains(entry))
            .then_some(disowned)
        });
        let is_unsure = owners.lacks_shards
            && open.iter().any(|(_, it)| !owners.by_producer.contains_key(&it.producer_id));
        let gap = is_unsure
            .then(|| format!("a transaction coordinator did not answer broker {}", self.node_id()));
        HangingSearch { found: hanging.collect(), gaps: Vec::from_iter(gap) }
    }

    /// Writes an abort marker, after checking again that exactly this transaction hangs.
    pub async fn abort_hanging(&self, hanging: &HangingTransaction) -> Result<(), Refusal> {
        let refusal = |code, why: &str| {
            let HangingTransaction { topic, partition, .. } = hanging;
            let what = format!("cannot abort the transaction in {topic}-{partition}");
            Refusal::new(code, format!("{what}: {why}; check `kontiki txn list` and try again"))
        };
        let found = self.image().topic(&hanging.topic).and_then(|topic| {
            let (topic_id, partition) = (topic.topic_id, hanging.partition);
            let partition = self.partition(TopicIdPartition { topic_id, partition })?;
            let mut open = partition.local_transactions().into_iter();
            Some((partition, open.find(|it| it.producer_id == hanging.producer_id)?))
        });
        let Some((partition, entry)) = found else {
            return Err(refusal(ErrorCode::InvalidTxnState, "it has ended, or the leader changed"));
        };
        let owners = self.find_owners([entry.producer_id].into(), true).await;
        if owners.disowned(partition.name(), &entry).as_ref() != Some(hanging) {
            let why = "its coordinator does not confirm that it hangs";
            return Err(refusal(ErrorCode::InvalidTxnState, why));
        }
        // The coordinator may have left the outcome in the metadata, if the topic was deleted meanwhile.
        if !self.catch_up_with_controller(CONFIRM_TIMEOUT).await
            || self.has_kept_outcome(partition.id(), entry.producer_id)
        {
            let why = "the active controller does not confirm that it hangs";
            return Err(refusal(ErrorCode::InvalidTxnState, why));
        }
        let marker = Marker {
            partition: partition.id(),
            producer_id: entry.producer_id,
            producer_epoch: entry.producer_epoch,
            commit: false,
            coordinator_epoch: entry.coordinator_epoch.max(0),
            is_epoch_bumped: false,
        };
        match self.write_demanded(vec![marker], &Demand::while_unchanged(entry)).await[0] {
            ErrorCode::None => Ok(()),
            code => Err(refusal(code, code.name())),
        }
    }

    async fn find_owners(&self, producers: BTreeSet<ProducerId>, is_confirmed: bool) -> Owners {
        let image = self.control.images().borrow().clone();
        let mut by_leader: BTreeMap<NodeId, Vec<i32>> = BTreeMap::new();
        if let Some(topic) = image.topic(InternalTopic::TransactionState.name()) {
            for (number, shard) in (0..).zip(&topic.partitions) {
                by_leader.entry(shard.leader).or_default().push(number);
            }
        }
        let mut asked = Vec::new();
        for (leader, shards) in by_leader {
            let call = FindOwners { shards, producers: producers.clone(), is_confirmed };
            asked.push(self.ask_for_owners(leader, call));
        }
        let answers = join_all(asked).await;
        let mut owners = Owners::default();
        for shard in answers.into_iter().flat_map(|it| it.unwrap_or_else(|| vec![None])) {
            owners.lacks_shards |= shard.is_none();
            owners.by_producer.extend(shard.into_iter().flatten().map(|it| (it.producer_id, it)));
        }
        // A topic that was undeleted under another name still gets the markers for its former name.
        for owner in owners.by_producer.values_mut() {
            for TopicPartition { topic, partition } in owner.partitions.clone() {
                let former = image.former_topics(&topic).into_iter();
                let names = former.filter_map(|(id, _)| Some(image.live_topic(id)?.name.clone()));
                owner.partitions.extend(names.map(|topic| TopicPartition { topic, partition }));
            }
        }
        owners
    }

    async fn ask_for_owners(
        &self,
        leader: NodeId,
        call: FindOwners,
    ) -> Option<Vec<Option<Vec<Owner>>>> {
        let within = if call.is_confirmed { CONFIRM_TIMEOUT } else { LIST_TIMEOUT };
        if leader == self.node_id() {
            return tokio::time::timeout(within, call.serve(self)).await.ok()?.ok();
        }
        self.ask_peer(leader, &call, within).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::transactions::transactions_test::{Client, cluster};
    use crate::codec::testing::Golden;

    #[tokio::test]
    async fn a_live_transaction_is_not_aborted_even_after_an_outdated_check() {
        let (nodes, topic_id) = cluster().await;
        let mut client = Client::begin(&nodes, topic_id, "live", 1).await;
        client.write(&nodes, "first").await.expect("written");
        let at = TopicIdPartition { topic_id, partition: 0 };
        let broker = nodes.broker(nodes.leader(at));
        let partition = broker.partition(at).expect("held");
        assert_eq!(broker.hanging_transactions().await.found, []);

        let entry = partition.local_transactions()[0];
        let claimed = Owners::default().disowned(partition.name(), &entry).expect("no owner");
        let refusal = broker.abort_hanging(&claimed).await.expect_err("it is live");
        assert!(refusal.message.contains("does not confirm"), "{refusal}");

        let demand = Demand::while_unchanged(entry);
        assert_eq!(demand.check(partition.log()), Ok(()));
        client.write(&nodes, "second").await.expect("written");
        assert_eq!(demand.check(partition.log()), Err(ErrorCode::ConcurrentTransactions));
    }

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("transaction-owners")
            .with::<FindOwners>("FindOwners")
            .with::<Owner>("Owner")
            .check();
    }
}
