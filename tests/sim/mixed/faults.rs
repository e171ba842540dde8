//! Injects and heals the faults that the generator draws. If a kind of fault has several variants, the seed picks one.

use std::fs;
use std::time::Duration;

use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_quorum::database;
use kontiki_storage::storage::tape;
use kontiki_verify::model::{Fault, FaultKind, Outcome};
use rustix::io::Errno;
use tokio::sync::oneshot;

use super::note;
use crate::cluster::pause_up_to;
use crate::cluster::wrong_disk::{copy_tree, lose_file};
use crate::nemesis::{crash, pick};
use crate::world::{Cluster, FREE_BYTES, HOUSEKEEPING_MS};

/// The free bytes that a full disk may have left: none, or enough for replication but not for client writes.
const FULL_LEFT: [u64; 2] = [0, 600 << 10];
/// How long a node may take to shut down before it is killed, as by a supervisor.
const STOP_MAX: Duration = Duration::from_secs(10);

impl Cluster {
    pub(super) async fn begin_fault(&self, fault: &Fault) -> Outcome {
        if matches!(fault.kind, FaultKind::Stop | FaultKind::StopAll) {
            return self.stop(&fault.nodes).await;
        }
        if let (FaultKind::PowerLoss, [node]) = (fault.kind, &fault.nodes[..])
            && pick(&[true, false])
        {
            self.interrupt(*node, Some(crash()));
            pause_up_to(HOUSEKEEPING_MS).await;
        }
        let cuts = self.cuts(fault);
        self.links.lock().cuts.extend(cuts);
        fault.nodes.iter().for_each(|node| self.strike(fault.kind, *node));
        Outcome::Ok
    }

    pub(super) async fn end_fault(&self, fault: &Fault) {
        if fault.kind == FaultKind::OldMetadata {
            let _ = timeout(STOP_MAX, self.until_brokers_know_all()).await;
        }
        for cut in self.cuts(fault) {
            let cuts = &mut self.links.lock().cuts;
            if let Some(index) = cuts.iter().position(|it| *it == cut) {
                cuts.remove(index);
            }
        }
        let mut nodes = fault.nodes.clone();
        while !nodes.is_empty() {
            self.mend(fault.kind, nodes.swap_remove(random(|random| random.below(nodes.len()))));
            pause_up_to(if nodes.is_empty() { 1 } else { pick(&[30, 500]) }).await;
        }
    }

    /// Waits until all brokers have the latest metadata, before older metadata is restored. A broker that has missed a
    /// reassignment could otherwise become leader again without the later records (`docs/known-gaps.md`).
    async fn until_brokers_know_all(&self) {
        let mut known = None;
        loop {
            let index = self.image().map(|image| image.index);
            let knows = |node| self.broker(node).is_some_and(|it| Some(it.image().index) == index);
            if self.broker_ids().into_iter().all(knows)
                && std::mem::replace(&mut known, index) == index
            {
                return;
            }
            // A deletion is on disk after the housekeeper's next round.
            sleep(Duration::from_millis(HOUSEKEEPING_MS as u64 + 50)).await;
        }
    }

    /// The directed links that the fault cuts.
    fn cuts(&self, fault: &Fault) -> Vec<(NodeId, NodeId)> {
        let is_hit = |node: &NodeId| fault.nodes.contains(node);
        let is_cut = |(from, to): &(NodeId, NodeId)| match fault.kind {
            FaultKind::Isolate => is_hit(from) != is_hit(to),
            FaultKind::CutPair => is_hit(from) && is_hit(to) && from != to,
            FaultKind::Mute => is_hit(from) && !is_hit(to),
            FaultKind::Deaf => is_hit(to) && !is_hit(from),
            _ => false,
        };
        let nodes = self.node_ids();
        let links = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (*from, *to)));
        links.filter(is_cut).collect()
    }

    fn strike(&self, kind: FaultKind, node: NodeId) {
        match kind {
            FaultKind::Kill if pick(&[true, false, false, false, false, false]) => {
                note(format!("the metadata disk of {node} fails"));
                self.host(node, |host| {
                    host.is_failing = true;
                    database::fail(&host.home.join("meta"));
                });
            }
            FaultKind::Kill if pick(&[true, false]) && self.broker(node).is_some() => {
                self.interrupt(node, None)
            }
            FaultKind::Kill | FaultKind::KillAll => self.kill(node, None),
            FaultKind::PowerLoss | FaultKind::PowerLossAll => self.kill(node, Some(crash())),
            FaultKind::Lose => {
                self.kill(node, Some(crash()));
                self.host(node, |host| host.is_gone = true);
            }
            FaultKind::Wipe => self.spoil_disks(node),
            FaultKind::Pause => {
                if let Some(group) = self.host(node, |host| host.group) {
                    with_world(|world| world.pause(group));
                }
            }
            FaultKind::SlowLink => _ = self.links.lock().slow.insert(node),
            FaultKind::FreezeDisk => self.host(node, |host| host.is_frozen = true),
            FaultKind::FailSync => self.fail_disk(node),
            // A broker that cannot write while it replays its journal does not start (`docs/known-gaps.md`).
            FaultKind::FullDisk if pick(&[true, false, false]) && self.broker(node).is_some() => {
                note(format!("writes of {node} exceed a quota, though its disk has room"));
                self.refuse_writes(node, &[tape::Kind::Write]);
            }
            FaultKind::FullDisk => {
                let left = pick(&FULL_LEFT);
                note(format!("the disk of {node} has {left} bytes left"));
                self.update_machine(node, |host| host.machine.free_bytes = left);
            }
            FaultKind::ClockAhead | FaultKind::ClockBehind => {
                self.set_clock(node, pick(kind.clock_steps_ms()));
            }
            FaultKind::OldMetadata => self.copy_metadata(node),
            FaultKind::Isolate | FaultKind::CutPair | FaultKind::Mute | FaultKind::Deaf => {}
            _ if FaultKind::PARTIAL.contains(&kind) => self.begin_partial(kind, node),
            _ => panic!("the simulator does not know the fault {kind:?}"),
        }
    }

    fn mend(&self, kind: FaultKind, node: NodeId) {
        match kind {
            FaultKind::Kill => self.kill(node, None),
            FaultKind::FailSync => self.kill(node, Some(crash())),
            FaultKind::Pause => {
                if let Some(group) = self.host(node, |host| host.group) {
                    with_world(|world| world.resume(group));
                }
            }
            FaultKind::SlowLink => _ = self.links.lock().slow.remove(&node),
            FaultKind::FreezeDisk => self.host(node, |host| host.is_frozen = false),
            FaultKind::FullDisk => {
                self.refuse_writes(node, &[]);
                self.update_machine(node, |host| host.machine.free_bytes = FREE_BYTES);
            }
            FaultKind::ClockAhead | FaultKind::ClockBehind => self.set_clock(node, 0),
            FaultKind::OldMetadata => self.restore_metadata(node),
            _ if FaultKind::PARTIAL.contains(&kind) => self.end_partial(node),
            _ => {}
        }
        self.start(node);
    }

    fn refuse_writes(&self, node: NodeId, kinds: &'static [tape::Kind]) {
        self.host(node, |host| host.tape.iter().for_each(|tape| tape.fill(kinds)));
    }

    fn set_clock(&self, node: NodeId, ahead_ms: i64) {
        note(format!("the clock of {node} is {} min ahead", ahead_ms / 60_000));
        self.update_machine(node, |host| host.clock_ahead_ms = ahead_ms);
    }

    /// Shuts the nodes down, as SIGTERM does. Returns `Ok` if every broker has closed its logs.
    pub(super) async fn stop(&self, nodes: &[NodeId]) -> Outcome {
        let mut outcome = Outcome::Ok;
        let mut exits = Vec::new();
        for &node in nodes {
            let (sender, exit) = oneshot::channel();
            exits.push((node, exit));
            let Some((group, life)) = self.life(node) else { continue };
            let stopping = async move {
                life.shut_down().await;
                let has_logs = life.broker().is_some();
                let _ = sender.send(has_logs);
            };
            with_world(|world| world.spawn_in(group, stopping));
        }
        for (node, exit) in exits {
            let has_closed_logs = timeout(STOP_MAX, exit).await == Ok(Ok(true));
            if !has_closed_logs && self.broker_ids().contains(&node) {
                outcome = Outcome::Unknown;
            }
            self.kill(node, None);
        }
        outcome
    }

    fn fail_disk(&self, node: NodeId) {
        let kind = pick(&[tape::Kind::Sync, tape::Kind::Sync, tape::Kind::Write]);
        let (after, errno) = (random(|random| random.below(6)), pick(&[Errno::IO, Errno::NOSPC]));
        let is_partial = kind == tape::Kind::Write;
        self.host(node, |host| {
            host.is_failing = true;
            if let Some(tape) = &host.tape {
                tape.fail(tape::Fault { kind, after, errno, is_partial });
            }
        });
    }

    pub(super) fn copy_logs(&self, node: NodeId) {
        let copy = self.new_directory();
        self.host(node, |host| {
            copy_tree(&host.logs, &copy);
            host.old_logs = Some(copy);
        });
    }

    /// Kills the node, and leaves it with empty disks, an old copy of its logs, or one file fewer.
    fn spoil_disks(&self, node: NodeId) {
        self.kill(node, None);
        self.host(node, |host| host.tape = None);
        match (pick(&[0, 1, 2]), self.host(node, |host| host.old_logs.take())) {
            (0, Some(copy)) => {
                note(format!("the logs of {node} are rolled back"));
                self.host(node, |host| {
                    host.logs = copy;
                    host.machine.boots += 1;
                });
            }
            (1, _) => {
                let lost = lose_file(&self.any_log_dir(node));
                note(format!("{node} loses {lost:?}"));
            }
            _ => self.replace_disks(node),
        }
    }

    fn copy_metadata(&self, node: NodeId) {
        let copy = self.new_directory();
        self.host(node, |host| {
            let meta = host.home.join("meta");
            copy_tree(&meta, &copy);
            host.old_metadata = Some((copy, database::back_up(&meta)));
        });
    }

    fn restore_metadata(&self, node: NodeId) {
        self.kill(node, None);
        self.state.lock().is_rolled_back = true;
        self.host(node, |host| {
            let (copy, log) = host.old_metadata.take().expect("the fault began with a copy");
            let meta = host.home.join("meta");
            fs::remove_dir_all(&meta).expect("removed");
            fs::rename(copy, &meta).expect("restored");
            database::restore(&meta, log);
        });
    }
}
