//! The memory of one connection's produce requests while they wait for the disk and for replicas.
//!
//! Their records are in the log by then, but each partition keeps a waiter and a row of the reply. A connection has a little
//! room of its own, so a narrow request waits only for that connection's earlier ones.
//!
//! Invariant: a request takes this memory after that of its frame.

use std::sync::Arc;

use super::work::{Lane, WorkMemory};
use crate::net::pool::{Grant, Pool};

const OWN_SIZE: usize = 8 << 10;
const REQUEST_SIZE: usize = 1 << 10;
const PARTITION_SIZE: usize = 384;

#[derive(Debug)]
pub(in crate::server) struct ProduceMemory {
    own: Arc<Pool>,
    shared: Arc<WorkMemory>,
}

impl ProduceMemory {
    pub(in crate::server) fn new(shared: &Arc<WorkMemory>) -> Self {
        Self { own: Pool::new(OWN_SIZE), shared: shared.clone() }
    }

    pub(in crate::server) fn try_take(&self, partitions: usize) -> Option<Grant> {
        let size = size_of_request(partitions);
        let own = (size <= OWN_SIZE).then(|| self.own.try_take(size)).flatten();
        own.or_else(|| self.shared.work_for(Lane::Write, size).try_take(size))
    }

    /// The connection's earlier requests must be answered meanwhile, or before.
    pub(in crate::server) async fn take(&self, partitions: usize) -> Grant {
        if let Some(grant) = self.try_take(partitions) {
            return grant;
        }
        let size = size_of_request(partitions);
        let pool =
            if size <= OWN_SIZE { &self.own } else { self.shared.work_for(Lane::Write, size) };
        self.shared.take(pool, size).await
    }
}

fn size_of_request(partitions: usize) -> usize {
    REQUEST_SIZE + partitions * PARTITION_SIZE
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_full_pool_holds_up_wide_requests_and_long_pipelines_only() {
        let shared = Arc::new(WorkMemory::new(32 << 20));
        let (stalled, other) = (ProduceMemory::new(&shared), ProduceMemory::new(&shared));
        let mut held: Vec<_> = std::iter::from_fn(|| stalled.try_take(1)).collect();
        assert_eq!(held.len(), 4 + 512);
        assert!(other.try_take(18).is_some());

        let (mut narrow, mut wide) = (pin!(stalled.take(1)), pin!(other.take(19)));
        assert!(narrow.as_mut().now_or_never().is_none());
        held.remove(0);
        assert!(narrow.now_or_never().is_some());
        assert!(wide.as_mut().now_or_never().is_none());
        drop(held);
        assert!(wide.now_or_never().is_some());
    }
}
