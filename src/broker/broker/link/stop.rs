//! Completes the cut-over (the switch from mirroring to local writes) of the mirror partitions that this broker leads.
//!
//! Once the whole log is committed, the leader records the log end offset in the metadata. It then aborts the
//! transactions that the source left open (INV-30), and records the offset after their abort markers. Each step follows
//! from the partition's metadata row and its log, so a new leader continues where the last one stopped.

use std::sync::Arc;
use std::time::Duration;

use super::View;
use crate::broker::{Broker, Partition};
use crate::controller::link::{MirrorUpdate, UpdateMirrors};
use crate::metadata::link::{CutOver, Mirror};
use crate::types::LeaderEpoch;
use crate::types::log::{info, warn};
use crate::types::probes::regressed;
use crate::types::tasks::timeout;

/// The interval between checks of the partitions whose cut-over waits for their followers.
const POLL: Duration = Duration::from_millis(20);
/// The most aborted transactions listed in the cut-over metadata of a partition.
const LISTED_MAX: usize = 100;

pub(super) async fn run(broker: Arc<Broker>) {
    let mut views = broker.links.view.subscribe();
    loop {
        let view = views.borrow_and_update().clone();
        let stopping = stopping(&broker, &view);
        let steps = stopping.iter().filter_map(|(partition, leader_epoch)| {
            let row = step(partition, *leader_epoch)?;
            Some(MirrorUpdate { partition: partition.id(), leader_epoch: *leader_epoch, row })
        });
        let updates: Vec<_> = steps.take(UpdateMirrors::COUNT_MAX).collect();
        if !updates.is_empty() {
            let count = updates.len();
            match broker.update_mirrors(updates).await {
                Ok(_) => info!(count, "recorded the cut-over offsets of mirror partitions"),
                Err(refusal) => warn!(%refusal, "cannot record a cut-over; retrying"),
            }
        }
        let changed = match stopping.is_empty() {
            true => views.changed().await,
            false => timeout(POLL, views.changed()).await.unwrap_or(Ok(())),
        };
        if changed.is_err() {
            return;
        }
    }
}

fn stopping(broker: &Broker, view: &View) -> Vec<(Arc<Partition>, LeaderEpoch)> {
    let topics = view.mirrors.topics.iter().filter(|(_, topic)| !topic.intent.follows());
    let ids = topics.flat_map(|(id, _)| view.mirrors.partitions_of(*id)).map(|(id, _)| *id);
    let led = ids.filter_map(|id| {
        let state = view.image.partition(id).filter(|it| it.leader == broker.node_id())?;
        let partition = broker.partition(id)?;
        let is_done = partition.mirror()?.is_cut_over(partition.log());
        (!is_done).then_some((partition, state.leader_epoch))
    });
    led.collect()
}

/// Advances a partition's cut-over from mirroring to local writes. Returns the new mirror state to store in the cluster
/// metadata, or `None` if there is nothing to record yet.
fn step(partition: &Partition, epoch: LeaderEpoch) -> Option<Mirror> {
    let role =
        partition.mirror().filter(|it| !it.topic.intent.follows() && !partition.is_blocked())?;
    let high_watermark = partition.committed_under(&(epoch..=epoch)).ok()??;
    let end = partition.log().end_offset();
    if high_watermark < end || role.is_cut_over(partition.log()) {
        return None;
    }
    let mut open = partition.open_transactions();
    open.retain(|_| !regressed!(KeepMirroredTransactions));
    let own_from = open.is_empty().then_some(end);
    let cut_over = match role.cut_over(partition.log()) {
        Some(known) if known.own_from.is_none() && own_from.is_none() => {
            if let Err(error) = partition.abort_mirrored(epoch) {
                warn!(partition = %partition.name(), error = error.message, "cannot abort a mirrored transaction");
            }
            return None;
        }
        Some(known) => CutOver { own_from, ..known.clone() },
        None => {
            let aborted = open.iter().map(|it| (it.producer_id, it.transaction_first_offset));
            let aborted = aborted.take(LISTED_MAX).collect();
            CutOver { offset: end, aborted, own_from, leader_epoch: epoch }
        }
    };
    Some(Mirror {
        cut_over: Some(cut_over),
        current_ms: partition.log().with_clock(|it| it.now_ms()),
        ..role.row.next()
    })
}
