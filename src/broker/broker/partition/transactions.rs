//! What transactions ask of a partition, as leader (replication.md 3.7, 5.3).

use std::time::Instant;

use super::{Partition, ProduceOutcome};
use crate::broker::disk_watch;
use crate::broker::transactions::Demand;
use crate::protocol::native::PartitionError;
use crate::storage::inspect::ProducerEntry;
use crate::storage::{TransactionMarker, VerificationGuard};
use crate::types::{Offset, ProducerId, RESTORED_PRODUCER};

impl Partition {
    /// Ends the transaction of a producer here, if somebody still wants that. Counts as a produce request with `acks` -1
    /// does.
    pub(in crate::broker) fn write_marker(
        &self,
        marker: &TransactionMarker,
        demand: &Demand,
        deadline: Instant,
    ) -> ProduceOutcome {
        let append = |epoch| self.log.write_marker(marker, epoch, self.log.with_clock(|it| it.now_ms()));
        self.update(|state, context, after| {
            let demanded = demand.check(&self.log).map_err(|code| {
                PartitionError::new(code, "the transaction marker is no longer pending")
            });
            demanded
                .and_then(|()| match self.ignores_markers() {
                    true => self.ignored_marker(state),
                    false => self.append(state, append, -1, deadline, context, after),
                })
                .unwrap_or_else(|error| ProduceOutcome::Done(Err(error)))
        })
    }

    /// What has to go with the first batch of a transaction. See
    /// [`begin_verification`](crate::storage::PartitionLog::begin_verification).
    pub fn begin_verification(
        &self,
        producer: (ProducerId, i16),
        sequence: i32,
        bumps_epochs: bool,
    ) -> Result<Option<VerificationGuard>, PartitionError> {
        self.state.lock().leader(self.me)?;
        Ok(disk_watch::on_log(&self.log, || {
            self.log.begin_verification(producer, sequence, bumps_epochs, self.log.with_clock(|it| it.now_ms()))
        }))
    }

    /// What readers of committed records may read: below it, every transaction has ended for good.
    pub fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.high_watermark())
    }

    /// The producers with an open transaction, on a leader. A mirror or a restore copies the markers of its own.
    pub(in crate::broker) fn local_transactions(&self) -> Vec<ProducerEntry> {
        if self.is_blocked()
            || self.ignores_markers()
            || self.last_stable_offset() >= self.high_watermark()
        {
            return Vec::new();
        }
        let mut all = disk_watch::on_log(&self.log, || self.describe_producers()).unwrap_or_default();
        all.retain(|it| it.transaction_first_offset >= 0 && it.producer_id < RESTORED_PRODUCER);
        all
    }

    /// The producers that are known, with their open transactions.
    pub fn describe_producers(&self) -> Result<Vec<ProducerEntry>, PartitionError> {
        self.state.lock().leader(self.me)?;
        Ok(self.log.producers())
    }
}
