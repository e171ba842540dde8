//! Crashes between two operations on a disk.
//!
//! An *interruption* ends a node there. A *rehearsal* opens a copy of what a power loss there would leave, and compares it
//! with the running node. So it also finds a loss that replication would have repaired unnoticed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::Durability;
use kontiki_protocol::types::simulation::{Group, World, mark, random};
use kontiki_protocol::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};
use kontiki_storage::storage::tape::{Crash, Tape};
use kontiki_storage::storage::{CompactionConfig, LogDirs, Owner, PartitionLog, StorageConfig};

use super::{Cluster, note};
use crate::nemesis::{crash, pick};

/// The mean time between two rehearsals in one storage thread, if it is busy.
const REHEARSAL_EVERY_MS: usize = 1500;

#[derive(Clone, Copy)]
pub(super) struct Interruption {
    /// The operations that reach the disk.
    len: usize,
    crash: Option<Crash>,
    /// It applies only until the logs are open, and the node then starts again.
    is_of_start: bool,
}

/// The epoch and the end of each log at the last look.
#[derive(Default)]
pub(super) struct Watch(BTreeMap<TopicIdPartition, (Weak<PartitionLog>, LeaderEpoch, Offset)>);

impl Watch {
    /// Whether a log was recovered or truncated since. A missing sync shows only until its next flush.
    fn look(&mut self, logs: &[Arc<PartitionLog>]) -> bool {
        let mut is_eventful = false;
        for log in logs.iter().filter(|it| it.end_offset() > 0) {
            let end = log.end_offset();
            let now =
                (Arc::downgrade(log), log.epoch_of(end - 1).unwrap_or(LeaderEpoch::NONE), end);
            if let Some((known, epoch, earlier)) = self.0.insert(log.id(), now) {
                is_eventful |= known.as_ptr() != Arc::as_ptr(log)
                    || end < earlier
                    || log.epoch_of(earlier - 1).is_some_and(|it| it != epoch);
            }
        }
        is_eventful
    }
}

impl Cluster {
    fn tape_len(&self, node: NodeId) -> usize {
        self.host(node, |host| host.tape.as_ref().map_or(0, Tape::len))
    }

    /// As [`Cluster::kill`], within one of the next storage calls.
    pub(crate) fn interrupt(&self, node: NodeId, crash: Option<Crash>) {
        self.plan_interruption(node, crash, false);
    }

    pub(super) fn endanger_start(&self, node: NodeId) {
        if !self.links.lock().is_calm && pick(&[true, false, false, false]) {
            self.plan_interruption(node, None, true);
        }
    }

    fn plan_interruption(&self, node: NodeId, crash: Option<Crash>, is_of_start: bool) {
        let within = pick(&[10, 60]);
        let len = self.tape_len(node) + random(|random| random.below(within));
        if self.host(node, |host| host.group.is_some()) {
            self.state.lock().interruptions.insert(node, Interruption { len, crash, is_of_start });
        }
    }

    pub(crate) fn was_interrupted(&self, life: Group) -> bool {
        self.state.lock().interrupted.contains(&life)
    }

    /// No message is lost any more, no flush stalls, and no node is interrupted.
    pub(crate) fn calm_down(&self) {
        self.links.lock().is_calm = true;
        self.state.lock().interruptions.clear();
    }

    /// One step of the world. False when nothing can happen any more.
    pub(crate) fn step(&self) -> bool {
        let goes_on = World::step();
        if self.state.lock().interruptions.is_empty() {
            return goes_on;
        }
        let planned = self.state.lock().interruptions.clone();
        for (node, Interruption { len, crash, is_of_start }) in planned {
            if self.tape_len(node) > len {
                mark("a node dies within a storage call");
                note(format!(
                    "{node} is interrupted {} operations before the end of a step",
                    self.tape_len(node) - len
                ));
                let life = self.host(node, |host| host.group);
                self.state.lock().interrupted.extend(life);
                self.kill_at(node, crash, Some(len));
                if is_of_start {
                    self.start(node);
                }
            } else if is_of_start && self.broker(node).is_some() {
                self.state.lock().interruptions.remove(&node);
            }
        }
        goes_on
    }

    /// Runs a round of a storage thread, which never cuts off the end of a log.
    pub(super) fn rehearse_sometimes(
        &self,
        node: NodeId,
        pause_ms_max: usize,
        work: &mut dyn FnMut(),
    ) {
        let is_calm = self.links.lock().is_calm;
        let Some(broker) = self.broker(node).filter(|_| !is_calm) else { return work() };
        let logs = broker.logs().all();
        let is_eventful = self.host(node, |host| host.watch.look(&logs));
        if !is_eventful && random(|random| random.below(2 * REHEARSAL_EVERY_MS)) >= pause_ms_max {
            return work();
        }
        let flushed = Vec::from_iter(logs.into_iter().map(|it| (it.flushed_offset(), it)));
        let before = self.tape_len(node);
        work();
        let after = self.tape_len(node);
        if (after == before && !is_eventful) || !broker.logs().offline().is_empty() {
            return;
        }
        mark("a power loss is rehearsed");
        let len = pick(&[before, after, before + random(|random| random.below(after - before))]);
        let (crash, copy) = (crash(), self.new_directory());
        self.host(node, |host| host.tape.iter().for_each(|it| it.restore(len, crash, &copy)));
        let problem = self.compare(&broker, &copy, &flushed).err();
        assert_eq!(problem, None, "{node} after {crash:?} at operation {len} of {after}");
        fs::remove_dir_all(copy).expect("removed");
    }

    fn compare(
        &self,
        broker: &Broker,
        copy: &Path,
        flushed: &[(Offset, Arc<PartitionLog>)],
    ) -> Result<(), String> {
        let cluster_id = broker.identity().cluster_id().expect("it is a member");
        let is_page_cache = self.settings.contains(&("log.durability", "page-cache".to_owned()));
        let config = StorageConfig {
            owner: Owner { cluster_id, node_id: broker.node_id() },
            metadata: broker.image(),
            dirs: self.dirs_in(copy),
            durability: if is_page_cache { Durability::PageCache } else { Durability::Fsync },
            retention_check_interval: Duration::from_secs(300),
            producer_expiration_ms: 86_400_000,
            recovery_threads: 1,
            progress: Arc::default(),
            compaction: CompactionConfig::default(),
            min_free: Some(0),
            on_trouble: Arc::new(|| {}),
        };
        let (_open, recovered) =
            LogDirs::open_simulated(&config, false).map_err(|it| it.to_string())?;
        // In the place of a log without files, a deleted one may come back.
        for (flushed, live) in
            flushed.iter().filter(|(_, it)| !it.is_damaged() && it.end_offset() > 0)
        {
            let found = recovered.iter().find(|it| it.id() == live.id());
            if let Some(problem) = find_difference(live, *flushed, found.map(Arc::as_ref)) {
                return Err(format!("{problem}: {found:?} for {live:?}"));
            }
        }
        Ok(())
    }
}

/// The recovered log must be a beginning of the live one, with all that was flushed.
fn find_difference(
    live: &PartitionLog,
    flushed: Offset,
    found: Option<&PartitionLog>,
) -> Option<String> {
    let (start, end) = (live.start_offset(), found.map_or(0, PartitionLog::end_offset));
    if let Some(damaged) = found.filter(|it| it.is_damaged()) {
        return Some(format!("{:?}", damaged.read(end, end, 1, true).err()));
    }
    if end.max(start) < flushed || found?.start_offset() > start {
        return Some(format!("records that were flushed up to {flushed} are lost"));
    }
    let differs = end > start && found?.epoch_of(end - 1) != live.epoch_of(end - 1);
    (differs || end > live.end_offset()).then(|| "truncated records are back".to_owned())
}
