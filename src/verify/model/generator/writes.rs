//! Draws what producers do: batches, tombstones and transactions.

use super::Generator;
use crate::model::reference::Model;
use crate::model::step::{
    BULK_SIZE, Ending, Op, OpKind, Partition, Producer, Record, Step, Transaction, Write,
};

/// The number of distinct keys in use at any one time.
const KEYS: u32 = 5;

impl Generator {
    pub(super) fn draw_write(&mut self, kind: OpKind, model: &Model, partition: Partition) {
        let lasting = Producer::Idempotent(self.among(&[0, 1, 2]));
        match kind {
            OpKind::Transact => self.draw_transaction(model, partition),
            OpKind::ShortLivedProducer => {
                for _ in 0..self.among(&[6, 14, 14]) {
                    let records = vec![self.record(Some(8))];
                    self.write(partition.clone(), Producer::ShortLived, records, false);
                }
                if self.setup.producer_ids_max.is_some() {
                    self.queue.push_back(Step::WaitMs(2 * self.setup.producer_expiry_ms));
                }
            }
            OpKind::BulkWrite => {
                let records = (0..8).map(|_| self.record(Some(BULK_SIZE))).collect();
                self.write(partition, lasting, records, false);
            }
            OpKind::Tombstone => {
                let records = vec![self.record(None)];
                self.write(partition, lasting, records, false);
            }
            _ => {
                let records = self.records();
                self.write(partition, lasting, records, kind == OpKind::OldWrite);
            }
        }
    }

    /// Queues a write, or a step of a transaction, that coincides with a fault. If `is_in_flight`, the test driver does
    /// not wait for the write's response. It always waits for the end of a transaction.
    pub(super) fn draw_caught(&mut self, is_in_flight: bool, model: &Model, partition: &Partition) {
        let is_transactional = self.setup.ops.contains(&OpKind::Transact) && self.one_in(2);
        let kind = if is_transactional { OpKind::Transact } else { OpKind::Write };
        let drawn = self.queue.len();
        self.draw_write(kind, model, partition.clone());
        if let Some(Step::Do(Op::Write(write))) = self.queue.get_mut(drawn) {
            write.is_in_flight = is_in_flight;
        }
    }

    /// Queues writes of one record each that the test driver does not wait for, so that a later deletion of records is
    /// likely to end between two of them.
    pub(super) fn draw_tail(&mut self, partition: &Partition) {
        for _ in 0..self.among(&[1, 3, 6]) {
            let producer = Producer::Idempotent(self.among(&[0, 1, 2]));
            let write = Write { producer, is_in_flight: true, ..self.last_write(partition) };
            self.push(Op::Write(write));
        }
    }

    /// Builds a batch from a new producer, to check that the partition accepts writes once all faults are healed.
    pub fn last_write(&mut self, partition: &Partition) -> Write {
        let records = vec![self.record(Some(8))];
        Write {
            partition: partition.clone(),
            producer: Producer::ShortLived,
            records,
            is_old: false,
            is_in_flight: false,
        }
    }

    /// Queues the next step of one of the transactional producers: a write, or the end of its transaction.
    fn draw_transaction(&mut self, model: &Model, partition: Partition) {
        let producer = self.among(&[0, 0, 1]);
        let open = self.open.get(&producer).copied();
        if let Some(transaction) = open.filter(|it| model.is_spoiled(*it) || self.one_in(2)) {
            let endings =
                [Ending::Commit, Ending::Commit, Ending::Commit, Ending::Abort, Ending::Abort];
            let ending = match self.random.below(12) {
                _ if model.is_spoiled(transaction) => Ending::Fence,
                0 => Ending::Fence,
                1 => Ending::Abandon,
                _ => self.among(&endings),
            };
            self.open.remove(&producer);
            return self.push(Op::EndTransaction { transaction, ending });
        }
        if model.spec(&partition.topic).is_none_or(|spec| spec.is_page_cache) {
            return;
        }
        let transaction = self.transaction_of(producer);
        let mut records = self.records();
        if self.setup.ops.contains(&OpKind::Tombstone) && self.one_in(4) {
            records.push(self.record(None));
        }
        self.write(partition, Producer::Transactional(transaction), records, false);
    }

    pub(super) fn draw_commit(&mut self, is_within: bool, model: &Model, partition: Partition) {
        let slot = self.among(&[0, 1]);
        let within = is_within.then(|| self.transaction_of(slot));
        if within.is_some_and(|it| model.is_spoiled(it)) {
            return self.draw_transaction(model, partition);
        }
        // A group of its own for each producer: then the order of its commits is that of the steps.
        let group =
            if is_within { format!("transactional-{slot}") } else { format!("plain-{slot}") };
        let offset = self.number().cast_signed();
        self.push(Op::CommitOffset { group, partition, offset, within });
    }

    fn transaction_of(&mut self, producer: u32) -> Transaction {
        let number = self.number();
        *self.open.entry(producer).or_insert(Transaction { producer, number })
    }

    fn write(
        &mut self,
        partition: Partition,
        producer: Producer,
        records: Vec<Record>,
        is_old: bool,
    ) {
        self.push(Op::Write(Write { partition, producer, records, is_old, is_in_flight: false }));
    }

    fn records(&mut self) -> Vec<Record> {
        // The batch that a fault catches is mostly long, so that later trims end within its offsets.
        let is_caught = matches!(self.queue.back(), Some(Step::Break(_)));
        let counts: &[usize] = if is_caught { &[1, 12, 40, 40] } else { &[1, 1, 2, 3, 6, 12] };
        let (count, size) = (self.among(counts), self.among(&[1, 20, 200]));
        (0..count).map(|_| self.record(Some(size))).collect()
    }

    fn record(&mut self, size: Option<usize>) -> Record {
        let mut key =
            self.key_floor + u32::try_from(self.random.number() % u64::from(KEYS)).unwrap_or(0);
        if self.one_in(if size.is_none() { 2 } else { 16 }) {
            key = self.key_floor;
            self.key_floor += 1;
        }
        Record { id: self.number(), key, size }
    }
}
