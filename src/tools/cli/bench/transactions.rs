//! Collects one producer's records into transactions, and commits one at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::tally::Tally;
use crate::client::{
    Client, Compression, Error, MultiPartitionTransactions, Record, partition_of_key,
};
use crate::types::random;

/// The Java client's default `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Transactions {
    producer: MultiPartitionTransactions,
    records_per_transaction: usize,
    pending: Pending,
}

impl Transactions {
    /// Initializes a transactional producer with a new, random transactional id.
    pub(super) async fn start(
        client: &Client,
        (topic, partition_count): (&str, usize),
        records_per_transaction: u32,
        compression: Compression,
    ) -> Result<Self, Error> {
        let seed = random::seed();
        let id = format!("kontiki-bench-{seed:016x}");
        let owner = client.transactional(&id, TRANSACTION_TIMEOUT).await?;
        let keyless_partition = partition_of_key(id.as_bytes(), partition_count);
        Ok(Self {
            producer: MultiPartitionTransactions::new(client, owner, topic, compression),
            records_per_transaction: records_per_transaction as usize,
            pending: Pending { partition_count, keyless_partition, ..Pending::default() },
        })
    }

    /// Adds a record to the pending transaction, and commits the transaction once it is full.
    pub(super) async fn add(&mut self, record: Record, due: Duration, tally: &Tally) {
        self.pending.push(record, due);
        if self.pending.records.len() == self.records_per_transaction {
            self.commit(tally).await;
        }
    }

    /// Commits the pending records, if any. The transaction's latency is measured from the
    /// scheduled send time of its last record.
    pub(super) async fn commit(&mut self, tally: &Tally) {
        let Pending { batches, records, .. } = &self.pending;
        let Some(&(last_due, _)) = records.last() else { return };
        match Box::pin(self.producer.write_and_commit(batches)).await {
            Ok(()) => {
                let now = tally.now();
                tally.committed.lock().add(now, 0, Some(last_due));
                let mut meter = tally.produced.lock();
                for &(due, size) in records {
                    meter.add(now, size, Some(due));
                }
            }
            Err(error) => tally.fail(records.len() as u64, error),
        }
        self.pending.begin_next();
    }
}

/// The records of the next transaction.
#[derive(Debug, Default)]
struct Pending {
    partition_count: usize,
    keyless_partition: i32,
    batches: BTreeMap<i32, Vec<Record>>,
    /// The scheduled send time and the value size of each record in the transaction.
    records: Vec<(Duration, u64)>,
}

impl Pending {
    fn push(&mut self, record: Record, due: Duration) {
        let partition = match &record.key {
            Some(key) => partition_of_key(key, self.partition_count),
            None => self.keyless_partition,
        };
        self.records.push((due, record.value.as_ref().map_or(0, |value| value.len() as u64)));
        self.batches.entry(partition).or_default().push(record);
    }

    fn begin_next(&mut self) {
        let count = i32::try_from(self.partition_count.max(1)).unwrap_or(i32::MAX);
        self.keyless_partition = (self.keyless_partition + 1) % count;
        self.batches.clear();
        self.records.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyless_transactions_rotate_and_keys_spread_a_transaction() {
        let mut pending = Pending { partition_count: 3, ..Pending::default() };
        for partition in [0, 1, 2, 0] {
            pending.push(Record::to("t"), Duration::ZERO);
            pending.push(Record::to("t"), Duration::ZERO);
            assert_eq!(pending.batches[&partition].len(), 2);
            pending.begin_next();
        }
        for key in 0..100 {
            pending.push(Record::to("t").key(format!("key-{key}")), Duration::ZERO);
        }
        assert_eq!((pending.batches.len(), pending.records.len()), (3, 100));
    }
}
