//! Accepts the loss in damaged replicas that an operator has made leaders (`kontiki partition recover`).
//!
//! That reads the whole log, so it runs off the partitions thread. The replica is out of the registry meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::metadata::{LeaderRecovery, MetadataImage, PartitionDelta};
use crate::storage::PartitionLog;
use crate::types::log::error;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition};

/// Whether `change` elects the replica of `me` although the controller knows that it is offline. Only an operator does that.
pub(super) fn is_ordered(change: &PartitionDelta, image: &MetadataImage, me: NodeId) -> bool {
    change.new.as_ref().is_some_and(|new| {
        new.leader == me
            && new.recovery == LeaderRecovery::Recovering
            && !image.is_online(me, change.partition)
            && change.old.as_ref().is_none_or(|old| old.leader_epoch != new.leader_epoch)
    })
}

#[derive(Debug, Default)]
pub(super) struct Salvages {
    running: BTreeSet<TopicIdPartition>,
    ended: Arc<Mutex<Vec<Arc<PartitionLog>>>>,
}

impl Salvages {
    /// Sends `news` when [`Salvages::take_ended`] has the log.
    pub(super) fn begin(&mut self, log: Arc<PartitionLog>, news: Arc<watch::Sender<()>>) {
        self.running.insert(log.id());
        let ended = Arc::clone(&self.ended);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = log.accept_loss() {
                error!(
                    partition = %log.name(), %error,
                    "cannot recover a damaged replica; fix the cause, restart this node and run `kontiki partition recover` again"
                );
            }
            ended.lock().push(log);
            news.send_replace(());
        });
    }

    pub(super) fn is_running(&self, id: TopicIdPartition) -> bool {
        self.running.contains(&id)
    }

    pub(super) fn take_ended(&mut self) -> Vec<Arc<PartitionLog>> {
        let ended = std::mem::take(&mut *self.ended.lock());
        for log in &ended {
            self.running.remove(&log.id());
        }
        ended
    }
}
