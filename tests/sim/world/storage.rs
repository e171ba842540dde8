//! Runs the storage threads of a real process as simulated tasks: the flusher (journal commits), the syncer (segment
//! syncs), the housekeeper (checkpoints and retention) and the log cleaner.

use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::simulation::random;
use kontiki_protocol::types::tasks::spawn;
use kontiki_storage::storage::OnDurable;

use super::{Cluster, HOUSEKEEPING_MS, elapsed};
use crate::cluster::pause_up_to;
use crate::nemesis::pick;

impl Cluster {
    pub(super) fn run_storage(&self, node: NodeId, broker: &Arc<Broker>) {
        let held = broker.clone();
        let on_durable: OnDurable = Arc::new(move |log| {
            if let Some(partition) = held.partition(log.id()) {
                partition.on_durable();
            }
        });
        let (cluster, logs, on_flushed) = (self.clone(), broker.logs().clone(), on_durable.clone());
        let (mut syncer, mut last_sync, mut stalled_for) = (logs.syncer(), elapsed(), 0_usize);
        let mut is_first = true;
        self.repeat(node, self.layout.flush_pause_ms, move || {
            let wait = cluster.sync_wait(node);
            if elapsed() < last_sync + wait {
                return;
            }
            last_sync = elapsed();
            logs.set_sync_wait(wait);
            logs.commit_journals(&on_flushed);
            stalled_for = stalled_for.saturating_sub(1);
            while stalled_for == 0 && syncer(&on_flushed) {
                stalled_for = cluster.draw_stall(is_first);
                cluster.host(node, |host| host.watch.is_in_first_flush = is_first);
                is_first = false;
            }
        });
        let logs = broker.logs().clone();
        self.repeat(node, HOUSEKEEPING_MS, move || logs.keep_house(&on_durable));
        self.repeat(node, pick(&[40, 200]), broker.logs().cleaner());
    }

    /// Draws for how many flusher rounds the syncer pauses in the middle of a flush. The first flush also syncs new
    /// directories, and pauses more often.
    fn draw_stall(&self, is_first: bool) -> usize {
        match random(|random| random.below(if is_first { 2 } else { 40 })) {
            _ if self.links.lock().is_calm => 0,
            0 if is_first => pick(&[3, 10]) * HOUSEKEEPING_MS / self.layout.flush_pause_ms,
            0 => 3 * HOUSEKEEPING_MS / self.layout.flush_pause_ms,
            1..8 => 1,
            _ => 0,
        }
    }

    fn repeat(&self, node: NodeId, pause_ms_max: usize, mut work: impl FnMut() + Send + 'static) {
        let cluster = self.clone();
        spawn(async move {
            loop {
                pause_up_to(pause_ms_max).await;
                if !cluster.host(node, |host| host.is_frozen) {
                    cluster.rehearse_sometimes(node, pause_ms_max, &mut work);
                }
            }
        });
    }
}
