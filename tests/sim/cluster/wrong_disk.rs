//! Faults that give a node outdated disks: restored from an old copy, or missing a file.
//!
//! One node is affected at a time, and only after the cluster has healed. All nodes may be killed together with it, and
//! one other node may have fallen behind first.

use std::fs;
use std::path::Path;

use kontiki_protocol::types::simulation::mark;
use kontiki_quorum::raft::Vote;

use super::*;
use crate::nemesis::pick;

/// A snapshot of a running node's disks.
pub(crate) struct Backup {
    node: NodeId,
    directory: PathBuf,
    metadata_log: database::Db,
    granted: Option<Vote>,
}

impl Cluster {
    fn any_node(&self) -> NodeId {
        pick(&self.plan.node_ids().collect::<Vec<_>>())
    }

    fn meta(&self, node: NodeId) -> PathBuf {
        self.host(node, |host| host.home.join("meta"))
    }

    /// Saves a copy of a node's disks, which the next fault that rolls a disk back will restore.
    pub(crate) fn keep_backup(&self) {
        let backup = self.back_up(self.any_node());
        self.state.lock().backup = backup;
    }

    /// Backs up the disks of a node. Returns `None` if that node is not running, or has an offline log directory.
    pub(crate) fn back_up(&self, node: NodeId) -> Option<Backup> {
        self.broker(node).filter(|broker| broker.logs().offline().is_empty())?;
        let directory = self.root.join(format!("backup-{}", random(Seeded::number)));
        copy_tree(&self.meta(node), &directory.join("meta"));
        self.note(|| format!("{node} is backed up"));
        let (logs, granted) = self.host(node, |host| (host.logs.clone(), host.granted));
        copy_tree(&logs, &directory.join("logs"));
        Some(Backup { node, directory, metadata_log: database::back_up(&self.meta(node)), granted })
    }

    /// Kills one node or all, rolls back or damages the disk of one, and restarts the nodes in random order.
    pub(crate) async fn spoil_disk(&self) {
        let backup = self.state.lock().backup.take();
        let backup =
            backup.or_else(|| self.back_up(self.any_node())).expect("a healed cluster runs");
        let node = backup.node;
        pause_up_to(1500).await;
        if pick(&[true, true, false]) {
            if pick(&[true, false, false]) {
                self.kill(self.any_node(), None);
                pause_up_to(1000).await;
            }
            self.plan.node_ids().for_each(|node| self.kill(node, None));
        }
        self.kill(node, None);
        self.host(node, |host| host.tape = None);
        match random(|random| random.below(4)) {
            0 => self.restore_logs(&backup),
            1 => self.restore(backup),
            _ => self.lose_file(node),
        }
        let mut down: Vec<NodeId> = self.plan.node_ids().collect();
        let pause = pick(&[30, 3000]) / (down.len() - 1);
        while !down.is_empty() {
            pause_up_to(pause).await;
            self.start(down.swap_remove(random(|random| random.below(down.len()))));
        }
    }

    /// Gives a stopped node the logs and the metadata of `backup`.
    pub(crate) fn restore(&self, backup: Backup) {
        self.host(backup.node, |host| host.tape = None);
        self.restore_logs(&backup);
        self.restore_metadata(backup);
    }

    fn restore_logs(&self, backup: &Backup) {
        mark("a log directory is rolled back");
        self.note(|| format!("the logs of {} are rolled back", backup.node));
        self.host(backup.node, |host| {
            host.logs = backup.directory.join("logs");
            host.machine.boots += 1;
        });
    }

    fn restore_metadata(&self, backup: Backup) {
        mark("a metadata directory is rolled back");
        self.note(|| format!("the metadata of {} is rolled back", backup.node));
        let meta = self.meta(backup.node);
        fs::remove_dir_all(&meta).expect("removed");
        fs::rename(backup.directory.join("meta"), &meta).expect("restored");
        database::restore(&meta, backup.metadata_log);
        self.host(backup.node, |host| host.granted = backup.granted);
    }

    fn lose_file(&self, node: NodeId) {
        let root = self.any_log_dir(node);
        if let Some(path) = lose_file(&root) {
            mark("a file is lost");
            self.note(|| format!("{node} loses {path:?}"));
        }
    }
}

/// Removes a file or a partition directory from a log directory; half of the time a segment. Returns its path below `root`.
pub(crate) fn lose_file(root: &Path) -> Option<PathBuf> {
    let mut paths = entries(root);
    let partitions = paths.iter().filter(|path| path.is_dir());
    let files: Vec<PathBuf> = partitions.flat_map(|path| entries(path)).collect();
    paths.extend(files);
    if pick(&[true, false]) {
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    }
    let path = paths.get(random(|random| random.below(paths.len())))?;
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.expect("removed");
    path.strip_prefix(root).ok().map(Path::to_owned)
}

/// Lists a directory in sorted order, so that a seed replays identically.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let listing = fs::read_dir(directory).expect("listed");
    let mut paths: Vec<PathBuf> = listing.map(|entry| entry.expect("listed").path()).collect();
    paths.sort();
    paths
}

pub(crate) fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for path in entries(from) {
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_tree(&path, &target);
        } else {
            fs::copy(&path, &target).expect("copied");
        }
    }
}
