//! The background task (keeper) of one tiered replica. Retention runs concurrently with the work on
//! the bucket, which may hang.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join3;
use tokio::sync::{Mutex, Notify};

use super::lead::Lead;
use super::retention::Retention;
use super::{Error, Problems, Replica, Result, eviction};
use crate::broker::partition::Partition;
use crate::types::log::warn;
use crate::types::tasks::{sleep, timeout};

/// The longest pause after failures of the leader's work on the bucket, in multiples of
/// `remote.log.manager.task.interval.ms`.
const BACKOFF_MAX: u32 = 8;
/// The longest pause after failed evictions, in multiples of `remote.log.manager.task.interval.ms`. It is long because
/// each attempt may download a corrupt object.
const EVICTION_BACKOFF_MAX: u32 = 32;
const LEADER_CHECK: Duration = Duration::from_secs(1);

pub(super) async fn run(
    partition: Arc<Partition>,
    replica: Arc<Replica>,
    lead: Arc<Mutex<Option<Lead>>>,
) {
    let goes_on = || !partition.is_closed() && !replica.tiering.is_stopped();
    let interval = || replica.tiering.settings().interval;
    let eviction_due = Notify::new();
    let local = async {
        let mut retention = Retention::default();
        while goes_on() {
            if let Some(state) = partition.log().tier().filter(|_| partition.is_usable()) {
                let is_due = eviction::prepare(&partition, &replica, &state).await;
                if is_due == Ok(true) {
                    eviction_due.notify_one();
                } else {
                    replica.problems.lock().eviction = None;
                }
                let expired = retention.apply(&partition, &replica, &state).await;
                let shared = replica.share_damage(&partition).await;
                replica.note(&partition, |it| &mut it.local, is_due.and(expired).and(shared));
            }
            let _ = timeout(interval(), replica.wake.notified()).await;
        }
        eviction_due.notify_one();
    };
    let evicting = async {
        let mut pauses = 0;
        loop {
            eviction_due.notified().await;
            if !goes_on() {
                return;
            }
            let evicted = Box::pin(eviction::evict(&partition, &replica)).await;
            pauses = match &evicted {
                Ok(()) | Err(Error::Superseded) => 0,
                Err(_) => (2 * pauses).clamp(1, EVICTION_BACKOFF_MAX),
            };
            replica.note(&partition, |it| &mut it.eviction, evicted);
            sleep(interval() * pauses).await;
        }
    };
    let remote = async {
        let mut pauses = 1;
        while goes_on() {
            let stepped = Box::pin(step(&partition, &replica, &lead)).await;
            pauses = match &stepped {
                Ok(has_more) => u32::from(!has_more),
                Err(Error::Superseded) => 1,
                Err(_) => (2 * pauses).clamp(1, BACKOFF_MAX),
            };
            replica.note(&partition, |it| &mut it.lead, stepped.map(drop));
            sleep(interval() * pauses).await;
        }
    };
    join3(local, evicting, remote).await;
}

/// If this replica leads, runs one round of its tiered storage work, such as uploads. Returns true if more work is due
/// at once.
async fn step(
    partition: &Arc<Partition>,
    replica: &Arc<Replica>,
    lead: &Mutex<Option<Lead>>,
) -> Result<bool> {
    let mut slot = lead.lock().await;
    match Lead::current(&mut slot, partition, replica).await? {
        Some(lead) => {
            // A request that hangs must not hold up a later leadership.
            let (epoch, mut stepped) = (lead.epoch, pin!(lead.step()));
            while partition.led_epoch() == Some(epoch) {
                if let Ok(stepped) = timeout(LEADER_CHECK, &mut stepped).await {
                    return stepped;
                }
            }
            Err(Error::Superseded)
        }
        None => {
            replica.is_held.store(false, Ordering::Relaxed);
            Ok(false)
        }
    }
}

impl Replica {
    /// Stores `result` as the current problem of one activity (`slot`), and logs only the
    /// first of consecutive failures.
    fn note(
        &self,
        partition: &Partition,
        slot: fn(&mut Problems) -> &mut Option<String>,
        result: Result<()>,
    ) {
        let problem = match result {
            Err(Error::Superseded) => return,
            result => result.err().map(|error| error.to_string()),
        };
        let before = std::mem::replace(slot(&mut self.problems.lock()), problem.clone());
        if let (None, Some(error)) = (before, problem) {
            warn!(partition = %partition.name(), error, "tiering of a partition is stalled; retrying");
        }
    }
}
