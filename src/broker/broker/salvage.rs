//! Recovers damaged replicas that an operator has made leaders (`kontiki partition recover`), accepting the loss of
//! records. Also truncates replicas that become mirrors of a cluster link.
//!
//! Both can read much of a log, so they run off the partitions thread. The replica is out of the broker's partition
//! registry meanwhile. If a truncation takes long or fails, the replica is reported as offline, so that it leaves the
//! ISR and another one leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Partition;
use crate::metadata::link::Truncation;
use crate::metadata::{LeaderRecovery, MetadataImage, PartitionDelta};
use crate::storage::PartitionLog;
use crate::types::gather::Gather;
use crate::types::log::{error, warn};
use crate::types::probes::mark;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, TopicPartition, time};

/// Returns true if `change` is an operator's order to recover the replica on broker `me`: it elects that replica
/// although the controller knows that it is offline, which only an operator does.
pub(super) fn is_ordered(change: &PartitionDelta, image: &MetadataImage, me: NodeId) -> bool {
    change.new.as_ref().is_some_and(|new| {
        new.leader == me
            && new.recovery == LeaderRecovery::Recovering
            && !image.is_online(me, change.partition)
            && change.old.as_ref().is_none_or(|old| old.leader_epoch != new.leader_epoch)
    })
}

/// The backoff before a failed truncation of a replica that becomes a mirror is retried.
const RETRY: Duration = Duration::from_secs(5);
/// A replica that stays closed for truncation this long is reported as offline. Shorter truncations cause no election.
const CLOSED_MAX: Duration = Duration::from_secs(2);

/// The replicas that are closed until they have been truncated to become mirrors, each with its name and why the last
/// attempt failed, if one did.
pub(super) type Closed = BTreeMap<TopicIdPartition, (TopicPartition, Option<String>)>;

/// A log whose background recovery or truncation has ended, and the earliest time at which [`Salvages::take_ended`]
/// hands it back to the broker.
type Ended = (Arc<PartitionLog>, Instant);

#[derive(Debug, Default)]
pub(super) struct Salvages {
    running: BTreeMap<TopicIdPartition, TopicPartition>,
    ended: Arc<Mutex<Vec<Ended>>>,
    truncations: BTreeMap<TopicIdPartition, Attempts>,
}

/// The state of one replica's truncation across retries: since when the replica is closed, and the last failure.
#[derive(Debug)]
struct Attempts {
    name: TopicPartition,
    closed_since: Instant,
    last_failure: Arc<Mutex<Option<String>>>,
}

impl Salvages {
    /// Starts to recover a damaged `log` on a blocking thread, accepting its loss. Signals `news` when
    /// [`Salvages::take_ended`] can return the log.
    pub(super) fn begin(&mut self, log: Arc<PartitionLog>, news: Arc<watch::Sender<()>>) {
        self.running.insert(log.id(), log.name().clone());
        let ended = Arc::clone(&self.ended);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = log.accept_loss() {
                error!(
                    partition = %log.name(), %error,
                    "cannot recover a damaged replica; fix the cause, restart this node and run `kontiki partition recover` again"
                );
            }
            ended.lock().push((log, time::now()));
            news.send_replace(());
        });
    }

    /// Truncates a replica that becomes a mirror of a cluster link. On a blocking thread, closes the replica, saves a
    /// copy of its records from offset `to.offset` on, and removes them.
    pub(super) fn begin_truncation(
        &mut self,
        partition: Arc<Partition>,
        to: Arc<Truncation>,
        news: Arc<watch::Sender<()>>,
    ) {
        self.running.insert(partition.id(), partition.name().clone());
        let attempts = self.truncations.entry(partition.id()).or_insert_with(|| Attempts {
            name: partition.name().clone(),
            closed_since: time::now(),
            last_failure: Arc::default(),
        });
        let last_failure = Arc::clone(&attempts.last_failure);
        let ended = Arc::clone(&self.ended);
        tokio::task::spawn_blocking(move || {
            partition.close();
            let (log, mut due) = (partition.log(), time::now());
            let (name, from, end) = (log.name(), to.offset, log.end_offset());
            match partition.awaits_truncation().then(|| log.set_tail_aside(from)) {
                None => {}
                Some(Ok(saved)) => {
                    mark!("a replica is truncated to become a mirror");
                    warn!(partition = %name, from, to = end, saved = %saved.display(), "truncated to follow the link's source; `kontiki log replay` reads the saved records");
                }
                Some(Err(error)) => {
                    if last_failure.lock().replace(error.to_string()).is_none() {
                        error!(partition = %name, %error, "cannot save and truncate the end of a replica; it is offline until a retry succeeds");
                    }
                    due += RETRY;
                }
            }
            ended.lock().push((log.clone(), due));
            news.send_replace(());
        });
    }

    /// Returns true if a truncation or an ended log is pending, so the caller must poll on a timer
    /// instead of waiting for a signal.
    pub(super) fn needs_tick(&self) -> bool {
        !self.truncations.is_empty() || !self.ended.lock().is_empty()
    }

    /// Returns the replicas that have been closed for truncation for at least [`CLOSED_MAX`]. Call it after failed
    /// truncations were restarted.
    pub(super) fn overdue(&mut self) -> Closed {
        self.truncations.retain(|id, _| self.running.contains_key(id));
        let overdue =
            self.truncations.iter().filter(|(_, it)| time::now() >= it.closed_since + CLOSED_MAX);
        overdue.map(|(id, it)| (*id, (it.name.clone(), it.last_failure.lock().clone()))).gather()
    }

    pub(super) fn is_running(&self, id: TopicIdPartition) -> bool {
        self.running.contains_key(&id)
    }

    /// The replicas that are being recovered or truncated, with the names of their logs.
    pub(super) fn running(&self) -> &BTreeMap<TopicIdPartition, TopicPartition> {
        &self.running
    }

    pub(super) fn take_ended(&mut self) -> Vec<Arc<PartitionLog>> {
        let ended = Vec::from_iter(
            self.ended.lock().extract_if(.., |it| it.1 <= time::now()).map(|it| it.0),
        );
        for log in &ended {
            self.running.remove(&log.id());
        }
        ended
    }
}
