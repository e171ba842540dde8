//! Injects and heals the mixed workload's faults of processes, network links, clocks and disks.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::admin::items;
use super::site::RESERVE;
use super::trial::{Done, Miss, RETRY, Trial};
use crate::chaos::act::Act;
use crate::chaos::barrier::Rule;
use crate::chaos::partial::SYNC_DELAY_MS;
use crate::chaos::victim::disturb;
use crate::model::{Anomaly, Fault, FaultKind, Finding, Partition};
use crate::types::{NodeId, time};

/// How long to wait for a restarted node to become ready. Another fault may keep it from becoming ready at
/// all.
const READY_MAX: Duration = Duration::from_millis(1500);
/// The free bytes that a full-disk fault leaves: enough for followers but not for clients, almost none, or
/// none.
const FULL_LEFT: [u64; 3] = [RESERVE / 2, 256 << 10, 0];
/// The free bytes that a small-disk fault leaves beyond `log.dirs.min.free`.
const SMALL_ROOM: u64 = 512 << 10;
/// The bytes of a small disk that indexes, transaction markers and internal topics may use.
const SMALL_SLACK: u64 = 512 << 10;
const FILLER: &str = "../squeeze";
const METADATA_COPY: &str = "metadata-copy";

/// Tracks the expected disk usage of a broker during a small-disk fault, which leaves it little free space.
#[derive(Debug, Clone, Copy)]
pub(super) struct Squeeze {
    /// The bytes that the broker's logs may hold without a reassignment: their size when the fault began,
    /// plus client writes since.
    explained: u64,
}

pub(super) fn needs_volume(kind: FaultKind) -> bool {
    use FaultKind::{FailSync, FreezeDisk, FullDisk, PowerLoss, PowerLossAll, SmallDisk};
    matches!(kind, PowerLoss | PowerLossAll | FreezeDisk | FailSync | FullDisk | SmallDisk)
}

fn network_act(kind: FaultKind) -> Option<Act> {
    Some(match kind {
        FaultKind::Isolate => Act::Cut,
        FaultKind::CutPair => Act::CutPair,
        FaultKind::Mute => Act::Mute,
        FaultKind::Deaf => Act::Deaf,
        FaultKind::SlowLink => Act::SlowLink,
        _ => return None,
    })
}

fn barrier_rule(kind: FaultKind, refuses: bool) -> Option<Rule> {
    Some(match kind {
        FaultKind::ClosePort => Rule::Inbound { refuses },
        FaultKind::NoDialling => Rule::Outbound { refuses },
        FaultKind::CutReplication => Rule::Replication,
        FaultKind::DropLarge => Rule::DropLarge,
        FaultKind::NoMetadata => Rule::Metadata,
        _ => return None,
    })
}

impl Trial {
    pub(super) async fn inflict(&mut self, fault: &Fault) -> Done {
        let (kind, ids) = (fault.kind, &fault.nodes[..]);
        // It never ends, and the cluster must do without the node.
        self.faults.extend((kind != FaultKind::Lose).then(|| fault.clone()));
        for &id in ids {
            self.connections.remove(&id);
            self.site.update(id, |node| {
                node.fault = Some(kind);
                node.may_give_up |= matches!(kind, FaultKind::FailSync | FaultKind::FullDisk);
            });
        }
        self.set_links();
        match kind {
            FaultKind::Kill | FaultKind::KillAll | FaultKind::Lose => {
                _ = self.site.end(ids, Signal::KILL).await
            }
            FaultKind::Stop | FaultKind::StopAll => {
                if !self.site.end(ids, Signal::TERM).await {
                    return Err(Miss::unknown("a node did not stop cleanly"));
                }
            }
            FaultKind::Pause => ids.iter().for_each(|id| self.site.signal(*id, Signal::STOP)),
            FaultKind::PowerLoss | FaultKind::PowerLossAll => {
                // No node may see another one's power fail first, and sync in time.
                ids.iter().for_each(|id| self.site.signal(*id, Signal::STOP));
                let done = self.act_on_disks(Act::PowerOff, ids).await;
                self.site.end(ids, Signal::KILL).await;
                done?;
            }
            FaultKind::FreezeDisk => self.act_on_disks(Act::FreezeDisk, ids).await?,
            FaultKind::FailSync => self.act_on_disks(Act::FailSync, ids).await?,
            FaultKind::FullDisk => {
                let left = FULL_LEFT[self.steps % FULL_LEFT.len()];
                self.model.note(None, &format!("{left} bytes are left"));
                ids.iter().try_for_each(|id| fill(&self.site.data(*id), left))?
            }
            FaultKind::SmallDisk => {
                for &id in ids {
                    fill(&self.site.data(id), RESERVE + SMALL_ROOM)?;
                    if let Ok(explained) = self.stored_bytes(id).await {
                        self.squeezes.insert(id, Squeeze { explained });
                    }
                }
            }
            FaultKind::ClockAhead | FaultKind::ClockBehind => {
                let steps_ms = kind.clock_steps_ms();
                let shift_ms = steps_ms[self.steps % steps_ms.len()];
                self.model.note(None, &format!("by {} min", shift_ms / 60_000));
                ids.iter().for_each(|id| self.site.shift_clock(*id, shift_ms));
            }
            FaultKind::Wipe => {
                self.site.end(ids, Signal::KILL).await;
                ids.iter().try_for_each(|id| empty(&self.site.data(*id)))?;
            }
            FaultKind::OldMetadata => {
                self.site.end(ids, Signal::TERM).await;
                let copied = ids.iter().try_for_each(|id| {
                    copy(&self.site.data(*id), &self.site.directory.join(METADATA_COPY))
                });
                self.restart(ids).await?;
                copied?;
            }
            FaultKind::SlowSyncs => {
                ids.iter().for_each(|id| self.site.delay_syncs(*id, SYNC_DELAY_MS))
            }
            FaultKind::Stalls => ids.iter().try_for_each(|id| self.site.stall(*id))?,
            FaultKind::ClosePort
            | FaultKind::NoDialling
            | FaultKind::CutReplication
            | FaultKind::DropLarge
            | FaultKind::NoMetadata
            | FaultKind::Isolate
            | FaultKind::CutPair
            | FaultKind::Mute
            | FaultKind::Deaf
            | FaultKind::SlowLink => {}
        }
        Ok(())
    }

    /// Undoes a fault and restarts the nodes that it stopped. Safe to call again for the same fault.
    pub(super) async fn heal(&mut self, fault: &Fault) -> Done {
        let ids = &fault.nodes[..];
        self.faults.retain(|it| it != fault);
        self.set_links();
        match fault.kind {
            FaultKind::Pause => ids.iter().for_each(|id| self.site.signal(*id, Signal::CONT)),
            FaultKind::SlowSyncs => ids.iter().for_each(|id| self.site.delay_syncs(*id, 0)),
            FaultKind::Stalls => {
                ids.iter().for_each(|id| self.site.update(*id, |it| it.stalls = None))
            }
            FaultKind::ClockAhead | FaultKind::ClockBehind => {
                ids.iter().for_each(|id| self.site.shift_clock(*id, 0))
            }
            FaultKind::PowerLoss | FaultKind::PowerLossAll => {
                self.act_on_disks(Act::PowerOn, ids).await?
            }
            FaultKind::FreezeDisk => self.act_on_disks(Act::ThawDisk, ids).await?,
            FaultKind::FailSync => {
                self.site.end(ids, Signal::KILL).await;
                self.act_on_disks(Act::MendDisk, ids).await?;
            }
            FaultKind::FullDisk | FaultKind::SmallDisk => {
                self.squeezes.retain(|id, _| !ids.contains(id));
                ids.iter().try_for_each(|id| unfill(&self.site.data(*id)))?;
            }
            FaultKind::OldMetadata => {
                // A broker that has not learned of a move may lead again without the later records (docs/known-gaps.md).
                let deadline = time::now() + self.options.heal_timeout;
                while !self.are_all_ready().await && time::now() < deadline {
                    sleep(RETRY).await;
                }
                self.site.end(ids, Signal::KILL).await;
                self.site.nodes.values_mut().for_each(|node| node.may_give_up = true);
                // The copy may list topics that were deleted since.
                self.metadata.deleted.clear();
                for &id in ids {
                    empty(&self.site.data(id))?;
                    copy(&self.site.directory.join(METADATA_COPY), &self.site.data(id))?;
                }
            }
            _ => {}
        }
        for &id in ids {
            self.connections.remove(&id);
            self.site.update(id, |node| node.fault = None);
        }
        self.restart(ids).await
    }

    /// Starts the nodes of `ids` that are not running, and waits briefly for them to become ready.
    pub(super) async fn restart(&mut self, ids: &[NodeId]) -> Done {
        let ended: Vec<NodeId> =
            ids.iter().copied().filter(|id| !self.site.is_running(*id)).collect();
        ended.iter().try_for_each(|id| self.site.spawn(*id))?;
        let deadline = time::now() + READY_MAX;
        for id in ended {
            while time::now() < deadline && self.look(id, "/readyz").await.is_err() {
                sleep(RETRY).await;
            }
        }
        Ok(())
    }

    fn set_links(&self) {
        let Some(network) = &self.site.network else { return };
        let all: Vec<i32> = self.site.nodes.keys().map(|id| id.0).collect();
        network.heal();
        for fault in &self.faults {
            let targets: Vec<i32> = fault.nodes.iter().map(|id| id.0).collect();
            if let Some(rule) = barrier_rule(fault.kind, self.setup.seed % 2 == 1) {
                targets.iter().for_each(|id| network.bar(*id, rule));
            }
            network_act(fault.kind)
                .into_iter()
                .for_each(|act| disturb(network, act, &targets, &all));
        }
    }

    async fn act_on_disks(&mut self, act: Act, ids: &[NodeId]) -> Done {
        let disks = self
            .site
            .disks
            .clone()
            .ok_or_else(|| Miss::refused("the nodes have no disks of their own"))?;
        let ids = ids.to_vec();
        let done = spawn_blocking(move || ids.iter().try_for_each(|id| disks.act(act, id.0))).await;
        Ok(done.map_err(io::Error::other)??)
    }

    async fn stored_bytes(&mut self, broker: NodeId) -> Done<u64> {
        let view = self.look(broker, &format!("/v1/brokers/{broker}/log-dirs")).await?;
        Ok(items(&view["directories"]).filter_map(|dir| dir["bytes"].as_u64()).sum())
    }

    /// Adds a client write to the expected disk usage of each replica whose broker has a small-disk fault.
    pub(super) fn count_written(&mut self, partition: &Partition, bytes: usize) {
        let replicas =
            self.metadata.facts.find_partition(partition).into_iter().flat_map(|it| &it.replicas);
        for id in replicas {
            self.squeezes.entry(*id).and_modify(|it| it.explained += bytes as u64);
        }
    }

    /// Reports a finding if reassignments have filled a small disk beyond `log.dirs.min.free`, where the
    /// broker refuses client writes.
    pub(super) async fn check_squeezes(&mut self) {
        for (id, Squeeze { explained }) in self.squeezes.clone() {
            let Some(free) = free_bytes(&self.site.data(id)).ok().filter(|free| *free < RESERVE)
            else {
                continue;
            };
            let copied = self.stored_bytes(id).await.unwrap_or(0).saturating_sub(explained);
            if copied > SMALL_ROOM + SMALL_SLACK {
                let text = format!(
                    "moves have copied {copied} bytes to broker {id}, which had room for {SMALL_ROOM}; \
                     with {free} bytes free it is below log.dirs.min.free and refuses clients"
                );
                self.findings.push(Finding::new(Anomaly::Blocked, None, text));
            }
        }
    }
}

fn free_bytes(directory: &Path) -> io::Result<u64> {
    let space = rustix::fs::statvfs(directory)?;
    Ok(space.f_bavail * space.f_frsize)
}

/// Allocates all but `left` bytes of the node's disk to a filler file, without writing them.
fn fill(data: &Path, left: u64) -> io::Result<()> {
    let filler = File::create(data.join(FILLER))?;
    let size = free_bytes(data)?.saturating_sub(left);
    match rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, size.max(1)) {
        // The node has taken the rest meanwhile.
        Err(rustix::io::Errno::NOSPC) => Ok(()),
        done => Ok(done?),
    }
}

/// Truncates the filler file and syncs it, so that a power loss cannot bring it back.
fn unfill(data: &Path) -> io::Result<()> {
    File::create(data.join(FILLER))?.sync_all()
}

/// Removes the contents of a directory but keeps the directory itself, which may be a link to a disk.
fn empty(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    File::open(directory)?.sync_all()
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    empty(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?
        } else {
            _ = fs::copy(entry.path(), target)?
        }
    }
    Ok(())
}
