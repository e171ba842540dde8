//! Removes replicas from this broker without letting a hung log directory stop the reconciler, which applies metadata
//! changes.
//!
//! With several log directories, the removals run on threads of the data runtime that `disk_watch` monitors. The
//! reconciler waits until they end, or until their directory is known to hang.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, sync_channel};

use tokio::runtime::Handle;

use super::disk_watch;
use super::partition::Partition;
use crate::storage::{LogDirs, PartitionLog};
use crate::types::TopicPartition;

pub(super) enum Removal {
    /// Closes a replica that was in service, and deletes its log.
    Close(Arc<Partition>),
    /// As `Close`, for a replica whose topic is deleted.
    Withdraw(Arc<Partition>),
    CloseAndSetAside(Arc<Partition>),
    Delete(Arc<PartitionLog>),
    SetAside(Arc<PartitionLog>),
}

impl Removal {
    fn log(&self) -> &Arc<PartitionLog> {
        match self {
            Self::Close(it) | Self::Withdraw(it) | Self::CloseAndSetAside(it) => it.log(),
            Self::Delete(log) | Self::SetAside(log) => log,
        }
    }

    fn run(&self, logs: &LogDirs) {
        disk_watch::on_log(self.log(), || match self {
            Self::Close(partition) => {
                partition.close();
                logs.delete(partition.log());
            }
            Self::Withdraw(partition) => {
                partition.withdraw();
                logs.delete(partition.log());
            }
            Self::CloseAndSetAside(partition) => {
                partition.withdraw();
                logs.set_aside(partition.log());
            }
            Self::Delete(log) => logs.delete(log),
            Self::SetAside(log) => logs.set_aside(log),
        });
    }
}

/// The replica removals that run together in one log directory.
struct Job {
    logs: Vec<Arc<PartitionLog>>,
    /// Disconnects when all removals of this job have ended.
    ended: Receiver<()>,
}

pub(super) struct Deletions {
    logs: LogDirs,
    /// The runtime that runs replica removals, on threads that are watched for hung disk I/O. `None` with a single log
    /// directory, which is not watched.
    data: Option<Handle>,
    hung: Vec<Job>,
}

impl Deletions {
    pub(super) fn new(logs: LogDirs, data: Option<Handle>) -> Self {
        Self { logs, data, hung: Vec::new() }
    }

    pub(super) fn run(&mut self, removals: Vec<Removal>) {
        let Some(data) = &self.data else {
            return removals.iter().for_each(|removal| removal.run(&self.logs));
        };
        let mut by_dir = BTreeMap::<usize, Vec<Removal>>::new();
        for removal in removals {
            by_dir.entry(removal.log().dir_key()).or_default().push(removal);
        }
        for removals in by_dir.into_values() {
            let ((running, ended), dirs) = (sync_channel(0), self.logs.clone());
            let logs: Vec<_> = removals.iter().map(|removal| removal.log().clone()).collect();
            data.spawn_blocking(move || {
                disk_watch::off_worker(|| removals.iter().for_each(|removal| removal.run(&dirs)));
                drop(running);
            });
            while ended.recv_timeout(disk_watch::TICK) == Err(RecvTimeoutError::Timeout) {
                if logs.iter().any(|log| !log.blocked_for().is_zero()) {
                    self.hung.push(Job { logs, ended });
                    break;
                }
            }
        }
    }

    /// Returns the partitions whose log deletion is still stuck on a hung disk. Their names cannot be reused yet.
    pub(super) fn unfinished(&mut self) -> HashSet<TopicPartition> {
        self.hung.retain(|job| job.ended.try_recv() == Err(TryRecvError::Empty));
        self.hung.iter().flat_map(|job| &job.logs).map(|log| log.name().clone()).collect()
    }
}
