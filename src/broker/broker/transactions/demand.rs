//! Which markers a coordinator still waits for.
//!
//! What it has given up comes again, or has, and a producer that keeps its epoch may be in its next transaction by then:
//! only the request tells which one a marker is to end. Any append may hang, so this is asked for each marker, where
//! nothing overtakes it any more: under the lock of its partition, or in its shard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::broker::publication::Publication;
use crate::metadata::kept_outcome::{KeptOutcome, OutcomeKey};
use crate::protocol::ErrorCode;
use crate::storage::PartitionLog;
use crate::storage::inspect::ProducerEntry;
use crate::types::{IncarnationId, NodeId};

/// A request for markers.
#[derive(Debug, Clone)]
pub(in crate::broker) struct Demand {
    number: u64,
    given_up: Arc<AtomicU64>,
    /// The state that the producer must still have in the partition.
    producer: Option<Arc<ProducerEntry>>,
    /// The row that the published metadata must still have.
    kept: Option<Arc<(Arc<Publication>, OutcomeKey, KeptOutcome)>>,
}

impl Demand {
    /// Of somebody who waits to the end.
    pub(in crate::broker) fn lasting() -> Self {
        Self { number: u64::MAX, given_up: Arc::default(), producer: None, kept: None }
    }

    /// Lasts until the producer's next batch or marker.
    pub(super) fn while_unchanged(producer: ProducerEntry) -> Self {
        Self { producer: Some(Arc::new(producer)), ..Self::lasting() }
    }

    /// Lasts while the metadata has this outcome. Once it is gone, the producer may be in its next transaction.
    pub(super) fn while_kept(publication: Arc<Publication>, key: OutcomeKey, outcome: KeptOutcome) -> Self {
        Self { kept: Some(Arc::new((publication, key, outcome))), ..Self::lasting() }
    }

    /// An error means that nobody waits any more.
    pub(in crate::broker) fn check(&self, log: &PartitionLog) -> Result<(), ErrorCode> {
        if let Some((publication, key, outcome)) = self.kept.as_deref()
            && publication.with_image(|it| it.kept_outcome(key)) != Some(*outcome)
        {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if self.producer.as_deref().is_some_and(|it| !log.producers().contains(it)) {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let is_over = self.number <= self.given_up.load(Ordering::Relaxed);
        if is_over { Err(ErrorCode::RequestTimedOut) } else { Ok(()) }
    }
}

/// Of the coordinators on each broker, in its present life, the last request that they gave up.
#[derive(Debug, Default)]
pub(in crate::broker) struct Demands(Mutex<BTreeMap<NodeId, (IncarnationId, Arc<AtomicU64>)>>);

impl Demands {
    /// Takes note of what `sender` has given up, and of its request `number`.
    pub(super) fn add(
        &self,
        (node_id, sender): (NodeId, IncarnationId),
        number: u64,
        given_up: u64,
    ) -> Demand {
        let mut known = self.0.lock();
        let (life, last) = known.entry(node_id).or_insert_with(|| (sender, Arc::default()));
        if *life != sender {
            last.store(u64::MAX, Ordering::Relaxed);
            (*life, *last) = (sender, Arc::default());
        }
        last.fetch_max(given_up, Ordering::Relaxed);
        Demand { number, given_up: last.clone(), producer: None, kept: None }
    }
}
