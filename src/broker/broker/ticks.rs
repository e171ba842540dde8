//! Lets time pass for the partitions that asked for it: somebody waits there, or a follower is behind.
//!
//! Invariant: while no partition asks, nothing runs here.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::registry::Registry;
use crate::storage::LogDirs;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{TopicIdPartition, time};

const TICK: Duration = Duration::from_millis(100);
/// A broker whose disk, or whose processor, has not served it for so long may not have heard its followers.
const STALL_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Ticks {
    wanted: Mutex<Vec<TopicIdPartition>>,
    news: Notify,
}

impl Ticks {
    pub(super) fn want(&self, partition: TopicIdPartition) {
        let mut wanted = self.wanted.lock();
        if wanted.is_empty() {
            self.news.notify_one();
        }
        wanted.push(partition);
    }

    pub(super) async fn run(&self, registry: &Registry, logs: &LogDirs) {
        loop {
            if self.wanted.lock().is_empty() {
                self.news.notified().await;
            }
            let since = time::now();
            tokio::time::sleep(TICK).await;
            self.tick(registry, (time::now() - since).max(logs.stall()) > STALL_MAX);
        }
    }

    /// Partitions are called outside of the lock: they ask for the next tick themselves when something new happens.
    fn tick(&self, registry: &Registry, is_stalled: bool) {
        let mut ticked = std::mem::take(&mut *self.wanted.lock());
        ticked.sort();
        ticked.dedup();
        let (now, partitions) = (time::now(), registry.all());
        let again: Vec<_> = ticked
            .into_iter()
            .filter(|id| {
                partitions.get(*id).is_some_and(|partition| {
                    if !partition.is_responsive() {
                        return true;
                    }
                    if is_stalled {
                        partition.on_stall(now);
                    }
                    partition.on_tick(now)
                })
            })
            .collect();
        self.wanted.lock().extend(again);
    }
}
