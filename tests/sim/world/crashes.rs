//! Simulates crashes between two disk operations.
//!
//! An *interruption* kills a node at such a point. A *rehearsal* opens a copy of what a power loss at that point would
//! leave, and compares it with the running node. So it also finds a loss that replication would have repaired
//! unnoticed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::Durability;
use kontiki_protocol::types::simulation::{Group, World, mark, random, with_world};
use kontiki_protocol::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};
use kontiki_storage::storage::tape::{Crash, Tape};
use kontiki_storage::storage::{
    CompactionConfig, LogDirs, Opener, Owner, PartitionLog, StorageConfig,
};

use super::{Cluster, HOUSEKEEPING_MS, note};
use crate::nemesis::{crash, pick};

/// The mean time between two rehearsals (checks of what a power loss would leave on disk) in one storage thread, if it
/// is busy.
const REHEARSAL_EVERY_MS: usize = 1500;

#[derive(Clone, Copy)]
pub(super) struct Interruption {
    /// The number of recorded disk operations that take effect before the node is killed.
    len: usize,
    crash: Option<Crash>,
    /// If true, the killed node restarts at once, and the planned kill is cancelled if the node opens its logs before
    /// it is due.
    restarts: bool,
}

/// The state of a node's disk when it was last examined.
#[derive(Default)]
pub(super) struct Watch {
    /// The last leader epoch and the end offset of each log.
    logs: BTreeMap<TopicIdPartition, (Weak<PartitionLog>, LeaderEpoch, Offset)>,
    /// The topic name and the flushed offset of each log.
    names: BTreeMap<TopicIdPartition, (Arc<str>, Offset)>,
    operations: usize,
    /// True if the thread that syncs segments has paused within the first flush since the node started. That flush also
    /// syncs new directories.
    pub(super) is_in_first_flush: bool,
}

/// An event in a log after which a missing sync is detectable only until the next flush.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Truncated,
    Recovered,
}

impl Watch {
    /// Returns the logs that have a new name, each with its flushed offset before the rename.
    fn find_renamed(&mut self, logs: &[Arc<PartitionLog>]) -> Flushed {
        let renamed = logs.iter().filter_map(|log| {
            let (name, flushed) = (&log.name().topic, log.flushed_offset());
            let (earlier, earlier_flushed) =
                self.names.insert(log.id(), (name.clone(), flushed))?;
            (earlier != *name).then(|| (earlier_flushed.min(flushed), log.clone()))
        });
        renamed.collect()
    }

    fn look(&mut self, logs: &[Arc<PartitionLog>]) -> Option<Event> {
        let events = logs.iter().filter(|it| it.end_offset() > 0).filter_map(|log| {
            let end = log.end_offset();
            let now =
                (Arc::downgrade(log), log.epoch_of(end - 1).unwrap_or(LeaderEpoch::NONE), end);
            let (known, epoch, earlier) = self.logs.insert(log.id(), now)?;
            if known.as_ptr() != Arc::as_ptr(log) {
                return Some(Event::Recovered);
            }
            (end < earlier || log.epoch_of(earlier - 1).is_some_and(|it| it != epoch))
                .then_some(Event::Truncated)
        });
        events.max()
    }
}

/// Each log with the offset up to which it is flushed.
type Flushed = Vec<(Offset, Arc<PartitionLog>)>;

fn flushed(broker: &Broker) -> Flushed {
    broker.logs().all().into_iter().map(|it| (it.flushed_offset(), it)).collect()
}

impl Cluster {
    fn tape_len(&self, node: NodeId) -> usize {
        self.host(node, |host| host.tape.as_ref().map_or(0, Tape::len))
    }

    /// Like [`Cluster::kill`], but kills the node in the middle of one of its next storage calls.
    pub(crate) fn interrupt(&self, node: NodeId, crash: Option<Crash>) {
        self.plan_interruption(node, crash, false);
    }

    pub(super) fn endanger_start(&self, node: NodeId) {
        if !self.links.lock().is_calm && pick(&[true, false, false, false]) {
            self.plan_interruption(node, None, true);
        }
    }

    fn plan_interruption(&self, node: NodeId, crash: Option<Crash>, restarts: bool) {
        let within = pick(&[10, 60]);
        let len = self.tape_len(node) + random(|random| random.below(within));
        if self.host(node, |host| host.group.is_some()) {
            self.state.lock().interruptions.insert(node, Interruption { len, crash, restarts });
        }
    }

    pub(crate) fn was_interrupted(&self, life: Group) -> bool {
        self.state.lock().interrupted.contains(&life)
    }

    /// Ends the background faults: no more messages are lost, no flush stalls, and no node is interrupted.
    pub(crate) fn calm_down(&self) {
        self.links.lock().is_calm = true;
        self.state.lock().interruptions.clear();
    }

    /// Runs one step of the simulated world, and kills the nodes that are due to crash between two disk operations.
    /// Returns false when nothing can happen any more.
    pub(crate) fn step(&self) -> bool {
        let goes_on = World::step();
        self.watch_last_step();
        if self.state.lock().interruptions.is_empty() {
            return goes_on;
        }
        let planned = self.state.lock().interruptions.clone();
        for (node, Interruption { len, crash, restarts }) in planned {
            if self.tape_len(node) > len {
                mark("a node dies within a storage call");
                note(format!(
                    "{node} is interrupted {} operations before the end of a step",
                    self.tape_len(node) - len
                ));
                let life = self.host(node, |host| host.group);
                self.state.lock().interrupted.extend(life);
                self.kill_at(node, crash, Some(len));
                if restarts {
                    self.start(node);
                }
            } else if restarts && self.broker(node).is_some() {
                self.state.lock().interruptions.remove(&node);
            }
        }
        goes_on
    }

    /// Runs `work`, one iteration of a storage thread, and sometimes checks what a power loss within it would leave on
    /// disk. `work` must not truncate the end of a log.
    pub(super) fn rehearse_sometimes(
        &self,
        node: NodeId,
        pause_ms_max: usize,
        work: &mut dyn FnMut(),
    ) {
        let is_calm = self.links.lock().is_calm;
        let Some(broker) = self.broker(node).filter(|_| !is_calm) else { return work() };
        let is_overtaking = self.host(node, |host| host.watch.is_in_first_flush);
        let every_ms = if is_overtaking { HOUSEKEEPING_MS } else { REHEARSAL_EVERY_MS };
        if random(|random| random.below(2 * every_ms)) >= pause_ms_max {
            return work();
        }
        let (flushed, before) = (flushed(&broker), self.tape_len(node));
        work();
        let after = self.tape_len(node);
        if after > before {
            let len =
                pick(&[before, after, before + random(|random| random.below(after - before))]);
            self.rehearse(&broker, &flushed, len, crash());
        }
    }

    /// Checks what a power loss would leave on disk if the last step truncated, recovered or renamed a log. Those events are too
    /// rare to be hit by chance.
    fn watch_last_step(&self) -> Option<()> {
        let node = self.node_of(with_world(|world| world.last_group()))?;
        let (broker, after) = (self.broker(node)?, self.tape_len(node));
        let before = self.host(node, |host| std::mem::replace(&mut host.watch.operations, after));
        let logs = (before != after).then(|| broker.logs().all())?;
        let renamed = self.host(node, |host| host.watch.find_renamed(&logs));
        if !renamed.is_empty() && after > before {
            let len = before + random(|random| random.below(after - before));
            self.rehearse(&broker, &renamed, len, crash());
        }
        let event = self.host(node, |host| host.watch.look(&logs))?;
        if self.links.lock().is_calm {
            return None;
        }
        self.rehearse(&broker, &flushed(&broker), after, pick(&[Crash::PowerLost, crash()]));
        if event == Event::Truncated && self.layout.interrupts_truncations && pick(&[true, false]) {
            let len = before + random(|random| random.below(after - before));
            let interruption = Interruption { len, crash: None, restarts: true };
            self.state.lock().interruptions.entry(node).or_insert(interruption);
        }
        Some(())
    }

    fn rehearse(&self, broker: &Broker, flushed: &Flushed, len: usize, crash: Crash) {
        if !broker.logs().offline().is_empty() {
            return;
        }
        mark("a power loss is rehearsed");
        let (node, copy) = (broker.node_id(), self.new_directory());
        self.host(node, |host| host.tape.iter().for_each(|it| it.restore(len, crash, &copy)));
        let problem = self.compare(broker, &copy, flushed).err();
        assert_eq!(problem, None, "{node} after {crash:?} at operation {len}");
        fs::remove_dir_all(copy).expect("removed");
    }

    fn compare(&self, broker: &Broker, copy: &Path, flushed: &Flushed) -> Result<(), String> {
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
            opener: Opener::Broker { kept_page_cache: false },
            // Small enough to wrap around, and to be full at times.
            journal_bytes: 256 << 10,
            on_trouble: Arc::new(|| {}),
        };
        let (_open, recovered) =
            LogDirs::open(config, Arc::new(|_| {})).map_err(|it| it.to_string())?;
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

/// Describes how the recovered log `found` differs from `live`. It must be a prefix of the live log, and contain
/// everything that was flushed.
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
