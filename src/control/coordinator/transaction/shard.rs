//! The transactions of one partition of `__transaction_state`, as the runtime of coordinators runs them.

use std::sync::Arc;

use super::record::{decode_key, decode_value, encode_key, encode_value};
use super::{Decision, Ending, Given, Producer, TopicIds, Transaction, Transactions};
use crate::coordinator::{
    Changes, Context, CoordinatorRecord, Malformed, RecordView, StateMachine,
};
use crate::protocol::ErrorCode;
use crate::types::quota::{Asker, Claim, Quota, weight};
use crate::types::{ProducerId, TimestampMs, TopicPartition};

/// How often open transactions are looked at.
const TIMEOUT_CHECK_MS: TimestampMs = 1000;
/// The most ids that are forgotten at a time, so that the records fit a batch.
const EXPIRED_MAX: usize = 1000;

/// What an operator decides about transactions. Names in quotes are config keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionConfig {
    /// "transaction.max.timeout.ms"
    pub timeout_ms_max: i32,
    /// "transactional.id.expiration.ms"
    pub id_expiration_ms: TimestampMs,
    /// The longest time between two searches for expired ids.
    pub cleanup_interval_ms: TimestampMs,
}

impl Default for TransactionConfig {
    /// Kafka's.
    fn default() -> Self {
        Self { timeout_ms_max: 900_000, id_expiration_ms: 7 * 24 * 3_600_000, cleanup_interval_ms: 3_600_000 }
    }
}

/// One shard of all transactions.
#[derive(Debug)]
pub struct TransactionShard {
    config: Arc<TransactionConfig>,
    transactions: Transactions,
    /// See [`Ending`].
    loading: u64,
    timeouts_due_ms: TimestampMs,
    expiration_due_ms: TimestampMs,
    /// See [`StateMachine::set_expiry_limit`].
    expiry_limit_ms: Option<TimestampMs>,
    /// Its part of the broker's quota of transactional ids.
    ids: Option<Claim>,
    /// Likewise of the partitions in open transactions.
    partitions: Option<Claim>,
}

impl TransactionShard {
    pub fn new(config: Arc<TransactionConfig>) -> Self {
        let transactions = Transactions::default();
        Self {
            config,
            transactions,
            loading: 0,
            timeouts_due_ms: 0,
            expiration_due_ms: 0,
            expiry_limit_ms: Some(TimestampMs::MAX),
            ids: None,
            partitions: None,
        }
    }

    /// Without this, a shard has no limit. Call it before the log is replayed.
    pub fn limit(&mut self, ids: &Arc<Quota>, partitions: &Arc<Quota>) {
        self.partitions = Some(Claim::loading(partitions));
        self.ids = Some(Claim::new(ids));
    }

    /// A short expiration is checked more often, so that lowering it makes room under the quota.
    fn expiration_check_ms(&self) -> TimestampMs {
        self.config.id_expiration_ms.max(TIMEOUT_CHECK_MS).min(self.config.cleanup_interval_ms)
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// See [`Transactions::init_producer`].
    pub fn init_producer(
        &self,
        id: &str,
        timeout_ms: i32,
        expected: Option<Producer>,
        fresh_id: &dyn Fn() -> Option<ProducerId>,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<Producer, ErrorCode>) {
        if self.transactions.find(id).is_none()
            && self.ids.as_ref().is_some_and(|ids| ids.check(weight(id)).is_err())
        {
            return (Changes::none(), Err(ErrorCode::PolicyViolation));
        }
        let given = self.given(fresh_id, context);
        self.changes(id, self.transactions.init_producer(id, timeout_ms, expected, &given))
    }

    /// See [`Transactions::add_partitions`].
    pub fn add_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
        version: i16,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<(), ErrorCode>) {
        let now_ms = context.wall_ms;
        let decision = self.transactions.add_partitions(id, producer, partitions, topic_ids, version, now_ms);
        if let (Some(claim), Some(next)) = (&self.partitions, &decision.record) {
            let before = partition_count(self.transactions.find(id));
            let asker = if before == 0 { Asker::Newcomer } else { Asker::Admitted };
            if claim.admit(partition_count(Some(next)).saturating_sub(before), asker).is_err() {
                // Producers retry after this one, in every version of the protocol.
                return (Changes::none(), Err(ErrorCode::CoordinatorLoadInProgress));
            }
        }
        let decided = self.changes(id, decision);
        match decided.0.records.iter().all(|record| record.fits(context)) {
            true => decided,
            // As Kafka says it.
            false => (Changes::none(), Err(ErrorCode::UnknownServerError)),
        }
    }

    /// See [`Transactions::verify_partitions`]. The answer holds once its changes are committed. A producer does not add a
    /// name again that has passed to another topic, so that topic is added here.
    pub fn confirm_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<Vec<ErrorCode>, ErrorCode>) {
        let codes = self.transactions.verify_partitions(id, producer, partitions);
        let Some(current) = self.transactions.find(id).filter(|it| codes.is_ok() && it.state.is_open()) else {
            return (Self::barrier(), codes);
        };
        let named = Vec::from_iter(partitions.iter().filter(|it| current.partitions.contains(it)).cloned());
        let (changes, added) = self.add_partitions(id, producer, &named, topic_ids, current.client_version, context);
        (changes, added.and(codes))
    }

    /// See [`Transactions::end`].
    pub fn end(
        &self,
        id: &str,
        producer: Producer,
        commit: bool,
        version: i16,
        fresh_id: &dyn Fn() -> Option<ProducerId>,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<Producer, ErrorCode>) {
        let given = self.given(fresh_id, context);
        self.changes(id, self.transactions.end(id, producer, commit, version, &given))
    }

    /// All partitions of a transaction have their markers. Nothing happens when the shard was loaded since: then markers
    /// are under way once more, and must not meet the next transaction.
    pub fn complete(&self, ending: &Ending, context: &Context<'_>) -> Changes<Self> {
        let complete = self.transactions.complete(ending, context.wall_ms);
        let complete = complete.filter(|_| ending.loading == self.loading);
        complete.map_or_else(Changes::none, |complete| self.written(&ending.id, &complete))
    }

    fn given<'a>(
        &self,
        fresh_id: &'a dyn Fn() -> Option<ProducerId>,
        context: &Context<'_>,
    ) -> Given<'a> {
        Given { now_ms: context.wall_ms, timeout_ms_max: self.config.timeout_ms_max, fresh_id }
    }

    fn expired(&mut self, context: &Context<'_>) -> Changes<Self> {
        if context.now_ms < self.expiration_due_ms {
            return Changes::none();
        }
        let Some(limit_ms) = self.expiry_limit_ms else {
            self.expiration_due_ms = context.now_ms + crate::coordinator::EXPIRY_RETRY_MS;
            return Changes::none();
        };
        let (now_ms, expiration_ms) = (context.wall_ms.min(limit_ms), self.config.id_expiration_ms);
        let expired: Vec<_> = self.transactions.expired(now_ms, expiration_ms).take(EXPIRED_MAX).collect();
        let interval_ms = if expired.len() < EXPIRED_MAX { self.expiration_check_ms() } else { 0 };
        let tombstone = |id: &Arc<str>| CoordinatorRecord { key: encode_key(id), value: None };
        let changes = Changes::of(expired.into_iter().map(tombstone).collect());
        self.expiration_due_ms = context.now_ms + interval_ms;
        changes
    }

    /// A decision as the runtime carries it out.
    fn changes<R>(&self, id: &str, decision: Decision<R>) -> (Changes<Self>, Result<R, ErrorCode>) {
        let changes = match (&decision.record, &decision.reply) {
            (Some(record), _) => self.written(&id.into(), record),
            (None, Err(code)) if !Self::is_final_refusal(*code) => Changes::none(),
            (None, _) => Self::barrier(),
        };
        (changes, decision.reply)
    }

    /// Whether it follows from the state of a transaction, and producers do not retry it.
    pub fn is_final_refusal(code: ErrorCode) -> bool {
        matches!(
            code,
            ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable
        )
    }

    /// See [`crate::coordinator`]. No transactional id is empty.
    pub fn barrier() -> Changes<Self> {
        Changes::of(vec![CoordinatorRecord { key: encode_key(&"".into()), value: None }])
    }

    fn written(&self, id: &Arc<str>, transaction: &Transaction) -> Changes<Self> {
        let (key, value) = (encode_key(id), Some(encode_value(transaction)));
        let effects = transaction.ending(id).map(|ending| self.wanted(ending));
        let effects = effects.into_iter().collect();
        Changes { effects, ..Changes::of(vec![CoordinatorRecord { key, value }]) }
    }

    fn wanted(&self, ending: Ending) -> Ending {
        Ending { loading: self.loading, ..ending }
    }
}

fn partition_count(transaction: Option<&Transaction>) -> u64 {
    transaction.map_or(0, |it| it.partitions.len() as u64)
}

impl StateMachine for TransactionShard {
    type Late = std::convert::Infallible;
    /// Write markers, then [`TransactionShard::complete`].
    type Effect = Ending;
    /// Its markers carry the epoch, and are begun anew under the next one when it is loaded.
    const OUTLIVES_EPOCHS: bool = false;

    fn replay(&mut self, record: &RecordView<'_>) -> Result<(), Malformed> {
        let id = decode_key(record.key)?;
        let transaction = record.value.map(decode_value).transpose()?;
        if let Some(ids) = &mut self.ids {
            match (self.transactions.find(&id), &transaction) {
                (None, Some(_)) => ids.set(ids.held() + weight(&id)),
                (Some(_), None) => ids.set(ids.held() - weight(&id)),
                _ => {}
            }
        }
        if let Some(claim) = &mut self.partitions {
            let before = partition_count(self.transactions.find(&id));
            claim.set(claim.held() - before + partition_count(transaction.as_ref()));
        }
        self.transactions.replay(&id, transaction);
        Ok(())
    }

    /// No record of this topic is part of a transaction.
    fn replay_end(&mut self, _: Producer, _: bool) {}

    fn on_loaded(&mut self, context: &Context<'_>) -> Changes<Self> {
        self.timeouts_due_ms = context.now_ms + TIMEOUT_CHECK_MS;
        self.expiration_due_ms = context.now_ms + self.expiration_check_ms();
        self.loading = context.seed;
        if let Some(claim) = &mut self.partitions {
            claim.on_loaded();
        }
        let effects = self.transactions.endings().map(|ending| self.wanted(ending)).collect();
        Changes { effects, ..Changes::none() }
    }

    fn on_image(&mut self, _: &Context<'_>) -> Changes<Self> {
        Changes::none()
    }

    fn next_deadline_ms(&self) -> Option<TimestampMs> {
        let has_open = !self.transactions.open.is_empty();
        Some(if has_open {
            self.timeouts_due_ms.min(self.expiration_due_ms)
        } else {
            self.expiration_due_ms
        })
    }

    fn set_expiry_limit(&mut self, limit_ms: Option<TimestampMs>) {
        self.expiry_limit_ms = limit_ms;
    }

    fn on_time(&mut self, context: &Context<'_>) -> Changes<Self> {
        let mut changes = self.expired(context);
        if context.now_ms >= self.timeouts_due_ms {
            self.timeouts_due_ms = context.now_ms + TIMEOUT_CHECK_MS;
            for (id, aborted) in self.transactions.time_out(context.wall_ms) {
                changes = changes.and(self.written(id, &aborted));
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataImage;
    use crate::types::LeaderEpoch;

    #[test]
    fn expired_ids_are_looked_for_at_the_cleanup_interval_or_sooner() {
        let (image, leader_epoch) = (MetadataImage::default(), LeaderEpoch(1));
        let context = Context { now_ms: 0, wall_ms: 0, image: &image, seed: 0, leader_epoch, batch_size_max: 0 };
        for (interval_ms, due_ms) in [(500, 500), (60_000, 10_000)] {
            let config = TransactionConfig { id_expiration_ms: 10_000, cleanup_interval_ms: interval_ms, ..Default::default() };
            let mut shard = TransactionShard::new(Arc::new(config));
            shard.on_loaded(&context);
            assert_eq!(shard.next_deadline_ms(), Some(due_ms));
        }
    }

    /// An append that fails has the shard loaded again, while somebody still tries to complete what it wanted before.
    #[test]
    fn markers_of_an_earlier_loading_complete_nothing() {
        let image = MetadataImage::default();
        let context = |seed| {
            let leader_epoch = LeaderEpoch(1);
            let batch_size_max = 10_000;
            Context { now_ms: 0, wall_ms: 1_000, image: &image, seed, leader_epoch, batch_size_max }
        };
        let mut log = Vec::new();
        let mut take = |shard: &mut TransactionShard, changes: Changes<TransactionShard>| {
            for record in changes.records {
                shard.replay(&record.view(None)).expect("its own");
                log.push(record);
            }
            changes.effects
        };
        let mut shard = TransactionShard::new(Arc::default());
        let effects = shard.on_loaded(&context(1)).effects;
        assert!(effects.is_empty());
        let (changes, given) = shard.init_producer("x", 1_000, None, &|| Some(7), &context(0));
        take(&mut shard, changes);
        let producer = given.expect("a new one");
        let partitions = [TopicPartition { topic: "t".into(), partition: 0 }];
        let (changes, added) = shard.add_partitions("x", producer, &partitions, &TopicIds::new(), 0, &context(0));
        assert_eq!((take(&mut shard, changes), added), (vec![], Ok(())));
        let too_many = (0..3_000).map(|partition| TopicPartition { topic: "t".into(), partition });
        let too_many = Vec::from_iter(too_many);
        let (changes, refused) = shard.add_partitions("x", producer, &too_many, &TopicIds::new(), 0, &context(0));
        assert_eq!((changes.records, refused), (vec![], Err(ErrorCode::UnknownServerError)));
        let (changes, ended) = shard.end("x", producer, true, 0, &|| None, &context(0));
        let before = take(&mut shard, changes);
        assert_eq!((before.len(), ended), (1, Ok(producer)));

        let mut shard = TransactionShard::new(Arc::default());
        for record in &log {
            shard.replay(&record.view(None)).expect("its own");
        }
        let after = shard.on_loaded(&context(2)).effects;
        assert_eq!(after.len(), 1, "the markers are written once more");
        assert!(shard.complete(&before[0], &context(0)).records.is_empty());
        assert_eq!(shard.complete(&after[0], &context(0)).records.len(), 1);
    }
}
