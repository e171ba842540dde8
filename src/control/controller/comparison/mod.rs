//! Elections that compare logs, for partitions of which no complete replica stayed up (KIP-966).
//!
//! A restarted broker may be running on an old copy of its disk. Its eligible leader replicas are therefore
//! *unverified*: they are listed in `last_known_elr` too, and
//! lead only after a comparison. Brokers report the log positions of leaderless partitions (`position`), the controller
//! collects them (`reports`) and picks a leader once the evidence suffices (`choice`). `docs/recovery.md` has the
//! rules.
//!
//! Invariant: no replica is elected over a reported log that continues its own (INV-26).

mod choice;
#[cfg(test)]
mod comparison_test;
mod position;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use position::EPOCH_GAP;
pub use position::{LogPosition, ReportLogsRequest};
pub use position::{Provenance, spans_epoch_gap};
pub(super) use reports::LogReports;

use self::choice::{Choice, choose};
use super::brokers::registered_broker;
use super::partition_change::complete_reassignment;
use super::{Decision, Refusal};
use crate::metadata::{
    LeaderRecovery, MetadataImage, MetadataRecord, PartitionChangeRecord, PartitionImage,
};
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, NodeId};

pub(super) fn on_report(
    image: &MetadataImage,
    reports: &LogReports,
    request: &ReportLogsRequest,
) -> Result<Decision, Refusal> {
    registered_broker(image, request.node_id, request.broker_epoch)?;
    let (mut seen, mut unclean) = (BTreeSet::new(), BTreeMap::new());
    let changes = request.logs.iter().filter_map(|log| {
        let id = log.partition;
        let (topic, old) = image.topic_and_partition(id)?;
        if old.leader_epoch != log.leader_epoch || !seen.insert(id) {
            return None;
        }
        let mut state = if old.leader == request.node_id {
            reopened(old)
        } else {
            let min_isr = image.min_isr(&topic.name).of(old.settled_count());
            let choice = choose(image, reports, id)?;
            unclean.extend((!choice.is_clean).then_some((id, choice.log.end_offset)));
            elected(old, &choice, min_isr)
        };
        state.partition_epoch = old.partition_epoch.next();
        Some(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: id.topic_id,
            partition: id.partition,
            state: Arc::new(state),
        }))
    });
    let decision = Decision::done(changes.collect());
    Ok(super::losses::with_elections(image, decision, Some(&unclean)))
}

fn elected(old: &PartitionImage, choice: &Choice<'_>, min_isr: usize) -> PartitionImage {
    mark!("a leader is elected by comparing logs");
    let mut next = old.clone();
    next.leader = choice.leader;
    next.isr = vec![choice.leader];
    // The others stay complete only while the leader cannot commit alone.
    let stays = |node: &NodeId| *node != choice.leader && choice.is_clean && min_isr > 1;
    next.elr.retain(stays);
    next.last_known_elr.retain(stays);
    if !choice.is_clean {
        next.recovery = LeaderRecovery::Recovering;
    }
    // No ISR change follows if the leader is the whole target. A replica that was not compared may have more, and stays.
    if !choice.is_clean && !choice.is_partial {
        complete_reassignment(&mut next);
    }
    // Restored metadata may be older than the log.
    let last = old.leader_epoch.max(choice.log.last_epoch());
    let step = if choice.is_partial { EPOCH_GAP } else { 1 };
    next.leader_epoch = LeaderEpoch(last.0.saturating_add(step));
    next
}

/// The partition state that starts a new election: no leader, and the ISR moved to the ELR. Used when the leader has
/// found a replica with a longer log, which the comparison of logs in the last election missed.
fn reopened(old: &PartitionImage) -> PartitionImage {
    let mut next = old.clone();
    next.leader = NodeId::NONE;
    next.leader_epoch = old.leader_epoch.next();
    next.elr.append(&mut next.isr);
    next.last_known_elr.clone_from(&next.elr);
    next
}
